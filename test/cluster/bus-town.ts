/** Nodes that are nothing but their bus, on a network in memory and virtual time. */

import { latin1, utf8 } from '../../src/util/bytes.ts';
import type { BusOutcome, Outgoing } from '../../src/cluster/bus-core.ts';
import { Bus, type Answer } from '../../src/cluster/bus.ts';
import { busMethod } from '../../src/cluster/bus-method.ts';
import type { DuplicateNode } from '../../src/cluster/bus-meeting.ts';
import { priority, type Priority } from '../../src/cluster/frame.ts';
import { silent } from '../support/silent-log.ts';
import { FakeNetwork, type FakeMachine } from './fake-network.ts';
import { SWIM } from '../../src/cluster/swim-codec.ts';
import { testEnv } from '../support/test-jobs.ts';

export const PORT = 17_001;

export interface TownNodeOptions {
  readonly secret?: string;
  readonly previous?: readonly string[];
  readonly clusterId?: string;
  readonly hasSpareReplica?: boolean;
  /** Where it is, if not at the address of its name. */
  readonly host?: string;
  /** What it announces; empty for a release that announces nothing. */
  readonly capabilities?: readonly string[];
}

export class TownNode {
  readonly name: string;
  readonly machine: FakeMachine;
  readonly bus: Bus;
  clusterId: string | undefined;
  /** Texts of requests and notices that came, as `method from text`. */
  readonly came: string[] = [];
  /** Texts of requests that may have waited at this end. */
  readonly late: string[] = [];
  /** `name up` and `name down`. */
  readonly health: string[] = [];
  readonly outcomes: string[] = [];
  readonly warnings: string[] = [];
  /** Other lives of this node that it was told of. */
  readonly duplicates: DuplicateNode[] = [];
  /** Requests wait here instead of being answered at once. */
  held: Answer[] | undefined;
  beforeFlush: () => void = () => undefined;
  noteCame: (text: string) => void = () => undefined;
  note: (text: string, outcome: BusOutcome) => void = (text, outcome) => {
    const said = outcome.kind === 'answered' ? `: ${latin1(outcome.message.payload)}` : '';
    this.outcomes.push(`${text} ${outcome.kind}${said}`);
  };

  constructor(town: Town, name: string, options: TownNodeOptions) {
    this.name = name;
    const host = options.host ?? name;
    this.machine = town.network.machine(host);
    this.clusterId = options.clusterId;
    this.bus = new Bus({
      env: testEnv({ ...this.machine.env, log: { ...silent, warn: (message: string) => this.warnings.push(message) } }),
      identity: name,
      address: `${host}:${PORT}`,
      secrets: () => [options.secret ?? '', ...(options.previous ?? [])],
      ...(options.capabilities && { capabilities: new Set(options.capabilities) }),
      onDuplicate: (duplicate) => this.duplicates.push(duplicate),
      clusterId: () => this.clusterId,
      epoch: () => 7,
      hasSpareReplica: () => options.hasSpareReplica === true,
      beforeFlush: () => this.beforeFlush(),
    });
    for (const method of [busMethod.REPLICA, busMethod.JOIN]) {
      this.bus.onRequest(method, ({ from, message, isDelayed }, answer) => {
        const text = latin1(message.payload);
        if (isDelayed) this.late.push(text);
        this.came.push(`${method} ${from} ${text}`);
        this.noteCame(text);
        if (this.held === undefined) answer(utf8(`${text} ok`));
        else this.held.push(answer);
      });
    }
    this.bus.onNotice(SWIM.number, ({ from, address, message }) => {
      this.came.push(`${message.method} ${from} ${address} ${latin1(message.payload)}`);
    });
    this.bus.onHealth((peer, healthy) => this.health.push(`${peer} ${healthy ? 'up' : 'down'}`));
  }

  outgoing(text: string, options: { method?: number; waitMs?: number; priority?: Priority } = {}): Outgoing {
    return {
      method: options.method ?? busMethod.REPLICA,
      priority: options.priority ?? priority.CLIENT,
      deadlineMs: this.machine.env.clock.monotonicUs() / 1_000 + (options.waitMs ?? 5_000),
      epoch: 3,
      payload: utf8(text),
    };
  }

  ask(to: string, text: string, options: Parameters<TownNode['outgoing']>[1] = {}): void {
    this.bus.request(to, this.outgoing(text, options), (outcome) => this.note(text, outcome));
  }

  askAt(address: string, text: string, options: Parameters<TownNode['outgoing']>[1] = {}): void {
    this.bus.requestAt(address, this.outgoing(text, options), (outcome, from) =>
      this.note(`${text} of ${from ?? 'nobody'}`, outcome),
    );
  }
}

export class Town {
  readonly network: FakeNetwork;
  readonly nodes = new Map<string, TownNode>();

  constructor(seed: number) {
    this.network = new FakeNetwork(seed);
  }

  async start(name: string, options: TownNodeOptions = {}): Promise<TownNode> {
    const node = new TownNode(this, name, options);
    this.nodes.set(options.host ?? name, node);
    await node.bus.listen({ host: options.host ?? name, port: PORT });
    return node;
  }

  /** Two nodes that know each other. */
  async pair(options: TownNodeOptions = {}): Promise<[TownNode, TownNode]> {
    const a = await this.start('a', options);
    const b = await this.start('b', options);
    this.introduce(a, b);
    await this.pass(500);
    return [a, b];
  }

  introduce(...nodes: TownNode[]): void {
    for (const each of nodes) for (const other of nodes) each.bus.know(other.name, `${other.name}:${PORT}`);
  }

  pass(ms: number): Promise<void> {
    return this.network.loop.advance(ms);
  }
}
