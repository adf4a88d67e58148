/** Several centres of whole nodes on one simulated network, and an operator who links them. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import type { DiskImage } from '../disk.ts';
import type { Life } from '../event-loop.ts';
import { formationOf } from '../node/formation.ts';
import type { Machine } from '../node/machine.ts';
import type { RespClient } from '../node/resp-client.ts';
import { argumentsOf, CLIENT_PORT, machineName } from '../node/setting.ts';
import { SimCluster, areReady } from '../node/sim-cluster.ts';
import { Proxy } from './proxy.ts';
import { sleep } from '../../../src/env/env.ts';
import { CERTAIN_REFUSALS, UNKNOWN } from '../node/client.ts';

const ANSWER_MS = 8_000;
const WAITING_MS = 60_000;
const STEP_MS = 250;
const FIRST_PROXY_PORT = 7_000;

/** The size of the cluster. It starts from the disks of a formed one, whose machines have the first names. */
const NODES = 3;

export type Command = readonly string[];

export interface Centre {
  readonly name: string;
  readonly machines: readonly Machine[];
}

export interface CentreOptions {
  readonly isCluster?: boolean;
  readonly appendfsync?: string;
  readonly skewMs?: number;
  /** The chance that a lookup misses the cache. */
  readonly missChance?: number;
  /** More directives, which override the usual ones. */
  readonly directives?: Readonly<Record<string, string>>;
}

/** The fields of a link in KV.LINK LIST. */
export type LinkFields = ReadonlyMap<string, unknown>;

export class World extends SimCluster {
  /** By `from>to`. */
  readonly proxies = new Map<string, Proxy>();
  readonly life: Life = this.operator.life;
  private nextIndex = NODES;

  override note(event: string): void {
    super.note(`${this.nowMs.toFixed(0).padStart(7)} ${event}`);
  }

  /** Starts a centre with the policies `crdt:` and `sibling:`. Requires: a cluster is the first centre. */
  async open(name: string, options: CentreOptions = {}): Promise<Centre> {
    const formation = options.isCluster === true ? await formationOf({ nodes: NODES, replicas: NODES }) : undefined;
    this.loop.wallOffsetMs += formation?.ms ?? 0;
    const machines = formation?.images.map((image, index) => this.start(index, options, image)) ?? [
      this.start(this.nextIndex++, options),
    ];
    const centre = { name, machines };
    await this.untilServing(centre);
    await this.setPolicies(centre);
    return centre;
  }

  /** Adds a node to the cluster, and waits until its slots have moved. */
  async grow({ name, machines }: Centre): Promise<Centre> {
    const centre = { name, machines: [...machines, this.start(this.nextIndex++, { isCluster: true })] };
    await this.untilServing(centre);
    return centre;
  }

  private start(index: number, options: CentreOptions, image?: DiskImage): Machine {
    const { isCluster = false, appendfsync = 'always', skewMs = 0 } = options;
    const nodes = isCluster ? NODES : 1;
    const setting = { index, nodes, replicas: nodes, appendfsync, requestTimeoutMs: 2_000, copyThreshold: 1 << 20 };
    const directives = { 'link-secret': 'simulated', 'link-compare-interval': '0', ...options.directives };
    const args = argumentsOf({ ...setting, directives, seeds: [machineName((index + 1) % NODES)] });
    const machine = this.addMachine({ name: machineName(index), args, skewMs, image });
    machine.missChance = options.missChance ?? 0;
    machine.start();
    return machine;
  }

  private untilServing({ name, machines }: Centre): Promise<void> {
    return this.until(`${name} serves`, () => areReady(machines));
  }

  async setPolicies(centre: Centre): Promise<void> {
    await this.insist(centre, 'KV.POLICY', 'SET', 'crdt:', 'conflict', 'crdt');
    await this.insist(centre, 'KV.POLICY', 'SET', 'sibling:', 'conflict', 'siblings');
  }

  /** Links directly. One command suffices for both directions, and for third centres. */
  link(from: Centre, to: Centre): Promise<void> {
    return this.insist(from, 'KV.LINK', 'ADD', to.name, addressOf(to));
  }

  /** Links one direction, through a proxy of its own. */
  linkByProxy(from: Centre, to: Centre): Promise<void> {
    const port = FIRST_PROXY_PORT + this.proxies.size;
    const network = this.network.of(this.operator.host, this.life);
    const targets = to.machines.map(({ name }) => name);
    this.proxies.set(`${from.name}>${to.name}`, new Proxy({ network, timers: this.life, port, targets }));
    return this.insist(from, 'KV.LINK', 'ADD', to.name, `${this.operator.host.name}:${port}`);
  }

  /** Calls `affect` for each path from a node of one centre to a node of another. */
  eachPath(from: Centre, to: Centre, affect: (from: string, to: string) => void): void {
    for (const a of from.machines) for (const b of to.machines) affect(a.name, b.name);
  }

  cut(from: Centre, to: Centre): void {
    this.eachPath(from, to, (a, b) => this.network.cut(a, b));
  }

  /** Like `send`, and reports an error that neither says that nothing happened, nor that the outcome is unknown. */
  async write(machine: Machine, commands: readonly Command[]): Promise<unknown> {
    const reply = await this.send(machine, commands);
    const error = reply instanceof Error ? `-${reply.message}` : undefined;
    if (error !== undefined && !CERTAIN_REFUSALS.test(error) && !UNKNOWN.test(error))
      this.violation(`${commands.map((words) => words.slice(0, 2).join(' ')).join('; ')} is answered ${error}`);
    return reply;
  }

  /** Sends commands to a node, and resolves to the last reply, or to undefined without one. The caller drives the loop. */
  send(machine: Machine, commands: readonly Command[]): Promise<unknown> {
    let replies = 0;
    return new Promise((resolve) => {
      const end = (reply?: unknown): void => {
        timer.cancel();
        client.drop();
        resolve(reply);
      };
      const timer = this.life.after(ANSWER_MS, end);
      const client: RespClient = this.connectTo(machine.name, {
        onOpen: () => client.send(commands),
        onReply: (_text, reply) => (++replies === commands.length ? end(reply) : undefined),
        onBroken: end,
      });
    });
  }

  /** Returns the reply of a node of the centre that is up. */
  ask(centre: Centre, ...words: string[]): Promise<unknown> {
    const machine = centre.machines.find(({ node }) => node !== undefined) ?? centre.machines[0];
    return this.loop.settle(this.send(must(machine, 'a centre has a machine'), [words]));
  }

  /** Repeats a command until it succeeds. */
  async insist(centre: Centre, ...words: string[]): Promise<void> {
    await this.until(words.join(' '), async () => {
      const reply = await this.ask(centre, ...words);
      if (reply instanceof Error) this.note(`${centre.name}: ${words.join(' ')}: ${reply.message}`);
      return reply !== undefined && !(reply instanceof Error);
    });
  }

  /** Like `insist`, for a caller that does not drive the loop. */
  async repeat(centre: Centre, words: Command): Promise<void> {
    for (const untilMs = this.nowMs + WAITING_MS; this.nowMs < untilMs; await sleep(this.life, STEP_MS)) {
      const reply = await this.send(this.random.pick(centre.machines), [words]);
      if (reply !== undefined && !(reply instanceof Error)) return;
    }
    this.violation(`${words.join(' ')} never succeeds in ${centre.name}`);
  }

  async linksOf(centre: Centre): Promise<LinkFields[]> {
    const reply = await this.ask(centre, 'KV.LINK', 'LIST');
    return Array.isArray(reply) ? reply.map(fieldsOf) : [];
  }

  /** Waits until each centre is linked with exactly the others, and has nothing left to send. */
  async converge(centres: readonly Centre[]): Promise<void> {
    const isIdle = (link: LinkFields): boolean =>
      link.get('state') === 'up' && link.get('unsent-keys') === 0 && link.get('comparing') === 0;
    await this.until('all is sent', async () => {
      for (const centre of centres) {
        const links = await this.linksOf(centre);
        if (links.length !== centres.length - 1 || !links.every(isIdle)) return false;
      }
      return true;
    });
  }

  /** Waits until the floor of each centre has passed the present moment. */
  async passFloor(centres: readonly Centre[]): Promise<void> {
    const fromMs = this.nowMs;
    for (const centre of centres) {
      await this.until(`the floor of ${centre.name} rises`, async () => {
        const ageMs = fieldsOf(await this.ask(centre, 'KV.LINK', 'STATUS')).get('floor-age-ms');
        return typeof ageMs === 'number' && ageMs < this.nowMs - fromMs - 1_000;
      });
    }
  }

  async until(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
    if (await this.reaches(isSo, { withinMs: WAITING_MS, stepMs: STEP_MS })) return;
    assert.fail(`it never comes to this: ${what}\n${await this.describe()}`);
  }

  private async describe(): Promise<string> {
    const lines: string[] = [];
    for (const machine of this.machines) {
      const info = await this.loop.settle(this.send(machine, [['INFO', 'links']]));
      lines.push(`${machine.name}: ${typeof info === 'string' ? info.replaceAll('\r\n', '\n  ') : 'no answer'}`);
    }
    return lines.join('\n');
  }
}

export function addressOf({ machines }: Centre): string {
  return `${machines[0]?.name}:${CLIENT_PORT}`;
}

/** Turns a map of RESP2 into a map. Anything else has no fields. */
export function fieldsOf(reply: unknown): Map<string, unknown> {
  const words: unknown[] = Array.isArray(reply) ? reply : [];
  return new Map(words.flatMap((word, i) => (i % 2 === 0 ? [[String(word), words[i + 1]] as const] : [])));
}
