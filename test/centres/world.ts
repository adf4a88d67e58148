/**
 * Real nodes in data centres, each of which is a network namespace. This process runs in a namespace of its own, and is
 * the only route between the centres (support/slow-link.ts). All namespaces vanish with their processes.
 *
 * ```
 * 10.77.CENTRE.NODE   the address that a node announces. In other centres it leads to this process's proxy.
 * 10.78.CENTRE.NODE   a second address of the node, at which the proxy and the clients reach it without delay
 * ```
 */

import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { BUS_PORT_OFFSET } from '../../src/config/cluster-options.ts';
import { must } from '../../src/util/assert.ts';
import { type NodeOptions, startNodes, type ClusterProcess } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { SlowLinks } from '../support/slow-link.ts';

export const PORT = 7000;

const ANSWER_TIMEOUT_MS = 30_000;

export interface Place {
  readonly centre: number;
  /** The address that the node announces, and the one for clients. */
  readonly announced: string;
  readonly host: string;
  readonly idle: RawClient[];
}

export function centreName(centre: number): string {
  return `centre${centre + 1}`;
}

export class World {
  readonly places: Place[] = [];
  readonly links: SlowLinks;
  /** For each centre, an idle process that keeps its namespace alive. It exits when its standard input closes. */
  private readonly holders: ChildProcess[] = [];
  /** Each cluster or standalone server, with the places of its nodes. */
  private readonly started: { readonly cluster: ClusterProcess; readonly nodes: readonly number[] }[] = [];

  constructor(roundTripMs: number) {
    this.links = new SlowLinks(roundTripMs);
  }

  /** Creates a centre with places for this many nodes, and returns their indexes. */
  async addCentre(nodes: number): Promise<number[]> {
    const centre = this.holders.length;
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.holders.push(holder);
    await once(holder.stdout, 'data');
    const [device, gateway] = [`centre${centre}`, `10.78.${centre}.254`];
    const outside = [
      'link set lo up',
      `link add name ${device} type veth peer name eth0 netns ${holder.pid}`,
      `address add ${gateway}/24 dev ${device}`,
      `link set ${device} up`,
    ];
    const inside = ['link set lo up', 'link set eth0 up'];
    const first = this.places.length;
    for (let n = 1; n <= nodes; n++) {
      const [announced, host] = [`10.77.${centre}.${n}`, `10.78.${centre}.${n}`];
      outside.push(`address add ${announced}/32 dev lo`);
      inside.push(`address add ${announced}/32 dev lo`, `address add ${host}/24 dev eth0`);
      this.places.push({ centre, announced, host, idle: [] });
    }
    inside.push(`route add 10.77.0.0/16 via ${gateway} src 10.78.${centre}.1`);
    execFileSync('ip', ['-batch', '-'], { input: outside.join('\n') });
    execFileSync('nsenter', [...this.entering(centre), 'ip', '-batch', '-'], { input: inside.join('\n') });
    const centreOf = (host: string): number => Number(host.split('.')[2]);
    for (const { announced, host } of this.places.slice(first))
      for (const port of [PORT, PORT + BUS_PORT_OFFSET])
        await this.links.forward({ at: { host: announced, port }, target: { host, port }, to: centre, centreOf });
    return Array.from({ length: nodes }, (_, i) => first + i);
  }

  place(node: number): Place {
    return must(this.places[node], 'there is such a node');
  }

  /** Starts these nodes as one settled cluster, or a single one as a standalone server. */
  async start(nodes: readonly number[], flags: readonly string[]): Promise<void> {
    const each = (i: number): NodeOptions => {
      const { announced, host, centre } = this.place(nodes[i] as number);
      const ofMember = nodes.length > 1 ? ['--cluster-secret', 'secret', '--data-centre', centreName(centre)] : [];
      const launcher = ['nsenter', ...this.entering(centre)];
      return {
        announced,
        host,
        port: PORT,
        launcher,
        flags: ['--bind', announced, host, '--protected-mode', 'no', ...ofMember],
      };
    };
    this.started.push({ cluster: await startNodes({ nodes: nodes.length, flags, each }), nodes });
  }

  get processes(): ServerProcess[] {
    return this.started.flatMap(({ cluster }) => cluster.nodes);
  }

  process(node: number): ServerProcess {
    const { cluster, i } = this.memberAt(node);
    return cluster.node(i);
  }

  /** A node that has lost its data joins again, unless it was the first. */
  restart(node: number): Promise<ServerProcess> {
    const { cluster, i } = this.memberAt(node);
    return cluster.restart(i, { flags: i === 0 ? [] : cluster.joining(0) });
  }

  /** Resolves to the reply, with an error reply as an `Error`, or to undefined if none comes. */
  readonly ask = async (node: number, words: readonly Word[]): Promise<unknown> => this.askAll(node, [words]);

  /** Like `ask`, for the last of several commands on one connection. */
  async askAll(node: number, commands: readonly (readonly Word[])[]): Promise<unknown> {
    const { host, idle } = this.place(node);
    while (idle.at(-1)?.isClosed === true) idle.pop();
    const client = idle.pop() ?? (await RawClient.connect({ host, port: PORT }).catch(() => undefined));
    if (client === undefined) return undefined;
    const timer = setTimeout(() => void client.close(), ANSWER_TIMEOUT_MS);
    const reply = (await client.pipeline(commands).catch(() => undefined))?.at(-1);
    clearTimeout(timer);
    idle.push(client);
    if (reply instanceof RespError) return new Error(reply.message);
    return reply instanceof RespSimple ? reply.text : reply;
  }

  /** Like `ask`, but throws if there is an error or no reply. */
  async call(node: number, ...words: readonly Word[]): Promise<unknown> {
    const reply = await this.ask(node, words);
    if (reply !== undefined && !(reply instanceof Error)) return reply;
    throw new Error(`${words.join(' ')} at node ${node}: ${reply?.message ?? 'no reply'}`);
  }

  /** Returns a field of a command's reply that consists of lines `name:value`, such as INFO. */
  async field(node: number, name: string, ...words: readonly Word[]): Promise<string | undefined> {
    return new RegExp(`^${name}:(.*)\r`, 'm').exec(String(await this.call(node, ...words)))?.[1];
  }

  async stop(): Promise<void> {
    await Promise.all(this.started.map(({ cluster }) => cluster.destroy()));
    this.links.close();
    for (const holder of this.holders) holder.kill();
    // The kernel removes a namespace's devices a little later, and the next world uses the same names.
    for (const centre of this.holders.keys()) spawnSync('ip', ['link', 'delete', `centre${centre}`]);
    execFileSync('ip', ['address', 'flush', 'dev', 'lo', 'scope', 'global']);
  }

  private memberAt(node: number): { cluster: ClusterProcess; i: number } {
    const { cluster, nodes } = must(
      this.started.find((each) => each.nodes.includes(node)),
      'the node was started',
    );
    return { cluster, i: nodes.indexOf(node) };
  }

  private entering(centre: number): string[] {
    return [`--net=/proc/${this.holders[centre]?.pid}/ns/net`];
  }
}
