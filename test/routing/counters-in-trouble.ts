/**
 * Clients that count on a `FakeCluster` whose messages come late or get lost, whose replicas refuse at times and whose
 * nodes fall silent. Real dispatchers, coordinators and forwarders; what clients were told is judged by time alone.
 * Half of the seeds flush.
 */

import type { ReplicaAnswer } from '../../src/repl/register/replica-message.ts';
import { ErrorReply, type Reply } from '../../src/commands/reply.ts';
import { Prng } from '../sim/prng.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const KEYS = ['a', 'b'] as const;
const CLIENTS = 6;
const COMMANDS = 25;
const REFUSED: ReplicaAnswer<Uint8Array> = { kind: 'unable', reason: 'refused' };

/** What a client was told of a counter, on the cluster's clock. */
interface Told {
  readonly from: number;
  readonly to: number;
  readonly value: number;
  readonly isRead: boolean;
}

/** An INCR, whatever became of it; `to` is Infinity while that is unknown. */
interface Begun {
  readonly from: number;
  to: number;
}

export interface CountersResult {
  readonly violations: readonly string[];
  readonly acknowledged: number;
  readonly foretold: number;
}

class Counters {
  readonly cluster: FakeCluster;
  readonly flushes: Omit<Told, 'value' | 'isRead'>[] = [];
  readonly told = new Map<string, Told[]>(KEYS.map((key) => [key, []]));
  readonly begun = new Map<string, Begun[]>(KEYS.map((key) => [key, []]));
  private readonly random: Prng;
  private readonly flushShare: number;
  private readonly refusing = new Set<number>();
  private isOver = false;

  constructor(seed: number) {
    const random = new Prng(seed);
    this.random = random;
    this.flushShare = seed % 2 === 0 ? 0.04 : 0;
    const loss = random.next() < 0.5 ? 0 : 0.05 * random.next();
    const nodes = random.next() < 0.5 ? 3 : 5;
    const replicas = nodes === 5 && random.next() < 0.5 ? 5 : 3;
    const weather = {
      delayMs: () => (this.isOver ? 0.5 : random.next() < 0.05 ? 1_500 * random.next() : 0.2 + 2 * random.next()),
      loses: () => !this.isOver && random.next() < loss,
      skewMs: () => Math.floor(50 * random.next()),
    };
    this.cluster = new FakeCluster({ nodes, replicas, seed, weather });
    this.cluster.requestTimeoutMs = 1_000 + Math.floor(6_000 * random.next());
    for (const { id, replica } of this.cluster.nodes) {
      const answer = replica.answer.bind(replica);
      replica.answer = (request) => (this.refusing.has(id) && request.kind !== 'read' ? REFUSED : answer(request));
    }
  }

  async run(): Promise<void> {
    const clients = Array.from({ length: CLIENTS }, (_, i) => this.count(i));
    void this.trouble();
    await this.cluster.loop.settle(Promise.all(clients));
    this.isOver = true;
    this.heal();
    await this.cluster.loop.advance(8_000);
  }

  private async count(client: number): Promise<void> {
    const { cluster, random } = this;
    const node = cluster.node(1 + (client % cluster.nodes.length));
    for (let i = 0; i < COMMANDS; i++) {
      const key = KEYS[Math.floor(KEYS.length * random.next())] as string;
      const from = cluster.loop.nowUs;
      if (random.next() < this.flushShare) {
        const reply = await node.reply(['FLUSHALL'], node.client(client));
        if (!(reply instanceof ErrorReply)) this.flushes.push({ from, to: cluster.loop.nowUs });
        continue;
      }
      const isRead = random.next() < 0.2;
      const begun = { from, to: Number.POSITIVE_INFINITY };
      if (!isRead) this.begun.get(key)?.push(begun);
      const reply: Reply = await node.reply([isRead ? 'GET' : 'INCR', key], node.client(client));
      if (reply instanceof ErrorReply) continue;
      begun.to = cluster.loop.nowUs;
      this.told.get(key)?.push({ from, to: begun.to, value: Number(show(reply) ?? 0), isRead });
    }
  }

  /** Now and then a node falls silent, is out of reach or taken for it, or a replica refuses. */
  private async trouble(): Promise<void> {
    const { cluster, random, refusing } = this;
    const anyNode = (): number => 1 + Math.floor(cluster.nodes.length * random.next());
    for (;;) {
      await new Promise<void>((resolve) => cluster.loop.post(1_000 * (20 + 1_500 * random.next()), resolve));
      this.heal();
      if (this.isOver) return;
      const kind = random.next();
      const id = anyNode();
      if (kind < 0.25) cluster.silent.add(id);
      else if (kind < 0.6) cluster.unhealthy.add(id);
      if (kind >= 0.25 && kind < 0.4) cluster.unreachable.add(id);
      if (random.next() < 0.4) refusing.add(anyNode());
    }
  }

  private heal(): void {
    const { cluster, refusing } = this;
    for (const each of [cluster.silent, cluster.unreachable, cluster.unhealthy, refusing]) each.clear();
  }

  /** What cannot be, by the order in time. */
  judge(key: string, last: number): string[] {
    const told = this.told.get(key) as Told[];
    const begun = this.begun.get(key) as Begun[];
    const wrong: string[] = [];
    for (const flush of this.flushes) {
      for (const later of told) {
        if (later.from <= flush.to) continue;
        const most = begun.filter(({ from, to }) => to > flush.from && from < later.to).length;
        if (later.value > most) wrong.push(`${later.value} at ${later.from} after a flush, and ${most} INCRs since`);
      }
    }
    if (this.flushShare > 0) return wrong;
    const added = told.filter(({ isRead }) => !isRead);
    if (new Set(added.map(({ value }) => value)).size < added.length) wrong.push('two INCRs were told the same');
    if (last < added.length || last > begun.length) {
      wrong.push(`${last} at the end, of ${begun.length} INCRs, ${added.length} acknowledged`);
    }
    for (const a of told) {
      for (const b of told) {
        const isBack = b.isRead ? b.value < a.value : b.value <= a.value;
        if (a.to < b.from && isBack) wrong.push(`${b.value} at ${b.from} after ${a.value} at ${a.from}`);
      }
    }
    return wrong;
  }
}

export async function countInTrouble(seed: number): Promise<CountersResult> {
  const counters = new Counters(seed);
  const { cluster, told } = counters;
  await counters.run();
  const violations: string[] = [];
  let acknowledged = 0;
  for (const key of KEYS) {
    const last = Number(show(await cluster.run(1, 'GET', key)) ?? 0);
    violations.push(...counters.judge(key, last).map((wrong) => `${key}: ${wrong}`));
    acknowledged += (told.get(key) as Told[]).length;
  }
  const foretold = cluster.nodes.reduce((sum, { forwarder }) => sum + forwarder.counts.forwardsForetold, 0);
  return { violations, acknowledged, foretold };
}
