/**
 * Three centres run random commands on linked keys, while parts arrive late, twice or never, and garbage is collected.
 * In the end each must show what a reference shows that keeps every operation, and must have no garbage left.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader } from '../../../src/util/byte-cursor.ts';
import { readEntries } from '../../../src/links/crdt/record.ts';
import { SCATTER_BYTES } from '../../../src/keyspace/cells/scattered-key.ts';
import { elementKind, linkDigest } from '../../../src/keyspace/linked/link-header.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import type { Part } from '../../../src/links/linked-rows.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import { Prng } from '../../sim/prng.ts';
import type { Word } from '../../support/command-runner.ts';
import { advance, exchange, makeCentres, rowOf, type TestCentre } from './centres.ts';

const FIRST_SEED = Number(process.env['KVORUM_SEED'] ?? 2);
const SEEDS = Number(process.env['KVORUM_SEEDS'] ?? 2);
const KEY = 'k';
const { STRING, DEADLINE, FIELD, MEMBER, SCORE } = elementKind;
const COLLECTIONS = { [FIELD]: 'hash', [MEMBER]: 'set', [SCORE]: 'zset' } as const;

interface Step {
  readonly action: 'write' | 'add' | 'remove';
  readonly kind: number;
  readonly name: string;
  readonly amount: number;
}

interface Operation extends Step {
  readonly centre: number;
  readonly stamp: number;
}

/** Keeps every operation, and which of them each centre has seen. */
class Reference {
  private readonly all: Operation[] = [];
  private readonly cancelled = new Set<Operation>();
  private readonly known = [1, 2, 3].map(() => new Map<string, Set<Operation>>());

  knownAt(centre: number, id: string): Set<Operation> {
    const known = this.known[centre - 1] as Map<string, Set<Operation>>;
    return known.get(id) ?? (known.set(id, new Set()).get(id) as Set<Operation>);
  }

  clear(centre: number): void {
    for (const operations of this.known[centre - 1]?.values() ?? [])
      for (const each of operations) this.cancelled.add(each);
  }

  apply(operation: Operation): void {
    const known = this.knownAt(operation.centre, `${operation.kind}:${operation.name}`);
    if (operation.action !== 'add') for (const each of known) this.cancelled.add(each);
    if (operation.action === 'remove') return;
    known.add(operation);
    this.all.push(operation);
  }

  content(nowMs: number): unknown {
    const live = this.all.filter((each) => !this.cancelled.has(each));
    const deadlines = live.filter(({ kind }) => kind === DEADLINE).map(({ amount }) => amount || Infinity);
    if (deadlines.length > 0 && Math.max(...deadlines) <= nowMs) return null;
    const hasValues = (kind: number): boolean => kind !== DEADLINE && live.some((each) => each.kind === kind);
    const newest = this.all.filter(({ kind }) => hasValues(kind)).sort((a, b) => a.stamp - b.stamp || a.kind - b.kind);
    const kind = newest.at(-1)?.kind;
    if (kind === undefined) return null;
    const valueOf = (name: string): number => {
      const own = live.filter((each) => each.kind === kind && each.name === name);
      const writes = own
        .filter(({ action }) => action === 'write')
        .sort((a, b) => a.stamp - b.stamp || a.centre - b.centre);
      return own.reduce((sum, each) => sum + (each.action === 'add' ? each.amount : 0), writes.at(-1)?.amount ?? 0);
    };
    if (kind === STRING) return String(valueOf(''));
    const names = [...new Set(live.filter((each) => each.kind === kind).map(({ name }) => name))];
    const elements = names.map((name) => (kind === MEMBER ? name : `${name}=${valueOf(name)}`));
    return { [COLLECTIONS[kind as keyof typeof COLLECTIONS]]: elements.toSorted() };
  }
}

interface Message {
  readonly from: TestCentre;
  readonly to: TestCentre;
  readonly part: Part;
  readonly agreed: number;
  readonly known: readonly (readonly [string, readonly Operation[]])[];
}

/** The elements in a part, as the reference names them. */
function idsIn({ payload }: Part): string[] {
  const from = new ByteReader(payload, 9);
  from.take(9 * from.u8());
  const ids: string[] = [];
  while (from.left > 0) {
    const id = from.block();
    ids.push(`${id[0]}:${latin1(id.subarray(1 + SCATTER_BYTES))}`);
    readEntries(from);
  }
  return ids;
}

class Run {
  readonly centres = makeCentres(3);
  readonly reference = new Reference();
  readonly random: Prng;
  private readonly wire: Message[] = [];
  private readonly agreed = [0, 0, 0];
  private proven = 0;
  private readonly kinds: readonly number[];
  private readonly mostElements: number;

  constructor(seed: number) {
    this.random = new Prng(seed);
    this.kinds = seed % 3 === 0 ? [STRING, FIELD, MEMBER, SCORE] : [this.random.pick([STRING, FIELD, MEMBER, SCORE])];
    this.mostElements = seed % 12 === 0 ? 1_100 : seed % 2 === 0 ? 150 : 3;
    for (const centre of this.centres) centre.nowMs += this.random.below(40);
  }

  async step(): Promise<void> {
    const [centre, choice] = [this.random.pick(this.centres), this.random.below(100)];
    advance(this.centres, 1);
    if (choice < 15) await this.write(centre);
    else if (choice < 45) await this.send(centre, this.random.pick(this.centres));
    else if (choice < 80) await this.deliver();
    else await this.raiseFloor(centre);
  }

  private command(nowMs: number): { words: Word[]; steps: Step[]; replaces: boolean } {
    const [kind, choice, amount] = [this.random.pick(this.kinds), this.random.below(20), 1 + this.random.below(9)];
    if (choice < 2) return { words: ['del', KEY], steps: [], replaces: true };
    if (choice < 4) {
      const deadline: Step = { action: 'write', kind: DEADLINE, name: '', amount: nowMs + 10 * amount };
      return { words: ['pexpireat', KEY, deadline.amount], steps: [deadline], replaces: false };
    }
    const action =
      choice < 10 || (choice < 15 && kind === MEMBER) ? 'write' : choice < 15 || kind === STRING ? 'add' : 'remove';
    if (kind === STRING) {
      const words = [action === 'write' ? 'set' : 'incrby', KEY, amount];
      return { words, steps: [{ action, kind, name: '', amount }], replaces: action === 'write' };
    }
    const count = action === 'write' && this.random.below(4) === 0 ? this.mostElements : 1;
    const names = count === 1 ? [`m${this.random.below(3)}`] : Array.from({ length: count }, (_, i) => `m${i}`);
    const name = {
      [FIELD]: { write: 'hset', add: 'hincrby', remove: 'hdel' },
      [MEMBER]: { write: 'sadd', add: '', remove: 'srem' },
      [SCORE]: { write: 'zadd', add: 'zincrby', remove: 'zrem' },
    }[kind]?.[action] as string;
    const argumentsOf = (member: string): Word[] =>
      action === 'remove' || kind === MEMBER ? [member] : kind === FIELD ? [member, amount] : [amount, member];
    const steps = names.map((member): Step => ({ action, kind, name: member, amount }));
    return { words: [name, KEY, ...names.flatMap(argumentsOf)], steps, replaces: false };
  }

  private async write(centre: TestCentre): Promise<void> {
    const { words, steps, replaces } = this.command(centre.nowMs);
    const existed = (await centre.run('exists', KEY)) === 1;
    let reply: unknown;
    const stamp = await this.stampOf(centre, async () => (reply = await centre.run(...words)));
    if (stamp === undefined) {
      assert.match(String(reply), /^(?:0$|-WRONGTYPE)/, `${String(words[0])} has succeeded, but left no entry`);
      return;
    }
    const exists = (await centre.run('exists', KEY)) === 1;
    const isNew = replaces || !existed;
    if (isNew || !exists) this.reference.clear(centre.id);
    if (isNew && exists) steps.push({ action: 'write', kind: DEADLINE, name: '', amount: 0 });
    for (const step of steps) this.reference.apply({ ...step, centre: centre.id, stamp });
  }

  /** Returns the stamp of the local change that `work` has made, if it has made one. */
  private async stampOf(centre: TestCentre, work: () => Promise<unknown>): Promise<number | undefined> {
    const before = (await centre.header(KEY))?.changedAt;
    await work();
    const after = (await centre.header(KEY))?.changedAt;
    return after === before ? undefined : after;
  }

  private async send(from: TestCentre, to: TestCentre): Promise<void> {
    const agreed = this.agreed[from.id - 1] as number;
    const part = await from.read(KEY, to);
    if (part === undefined) return;
    const known = idsIn(part).map((id) => [id, [...this.reference.knownAt(from.id, id)]] as const);
    this.wire.push({ from, to, part, agreed, known });
  }

  private async deliver(isReliable = false): Promise<void> {
    const { wire } = this;
    const at = isReliable || this.random.below(10) > 0 ? wire.length - 1 : this.random.below(wire.length);
    const message = wire[at];
    if (message === undefined) return;
    if (isReliable || this.random.below(10) < 7) wire.splice(at, 1);
    if (!isReliable && this.random.below(10) === 0) return;
    const { from, to, part, agreed, known } = message;
    const outcome = await to.rows.merge(rowOf(KEY), part.payload, { from: from.id, agreed });
    if ('refused' in outcome) {
      assert.match(outcome.refused, /^TRYAGAIN/);
      return;
    }
    for (const [id, operations] of known) for (const each of operations) this.reference.knownAt(to.id, id).add(each);
    if (isReliable || this.random.below(10) > 0) await from.rows.clear(rowOf(KEY), to.id, part.receipt);
  }

  /** One step of the floor's protocol: prove a floor, agree to it, enforce it, or collect up to it. */
  private async raiseFloor(centre: TestCentre, choice = this.random.below(4)): Promise<void> {
    if (choice === 0) {
      const unsent = (await Promise.all(this.centres.map((each) => each.unsent()))).flat();
      const promised = Math.min(...this.centres.map(({ nowMs }) => (nowMs - 1) * STAMPS_PER_MS));
      this.proven = Math.max(this.proven, Math.min(promised, ...unsent.map(({ since }) => since - 1)));
    } else if (choice === 1) this.agreed[centre.id - 1] = this.proven;
    else if (choice === 2) centre.setFloor(Math.min(...this.agreed));
    else if ((await this.stampOf(centre, () => centre.tidy())) !== undefined) this.reference.clear(centre.id);
  }

  /** Heals the links, lets all deadlines pass, and raises the floor until nothing is left to do. */
  async settle(check: () => Promise<void>): Promise<void> {
    for (let round = 0; round < 10; round++) {
      await exchange(this.centres);
      while (this.wire.length > 0) await this.deliver(true);
      await check();
      advance(this.centres, 100);
      for (let choice = 0; choice < 4; choice++)
        for (const centre of this.centres) await this.raiseFloor(centre, choice);
    }
  }
}

void test('three centres agree with a reference that keeps every operation', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    const run = new Run(seed);
    const { centres, reference } = run;
    const where = `seed ${seed}; replay it with KVORUM_SEED=${seed} KVORUM_SEEDS=1`;
    for (let steps = 50 + run.random.below(350); steps > 0; steps--) await run.step();
    await run.settle(async () => {
      for (const centre of centres) assert.deepEqual(await centre.content(KEY), reference.content(centre.nowMs), where);
      const digests = await Promise.all(centres.map(async (centre) => linkDigest(await centre.head(KEY))));
      assert.equal(new Set(digests).size, 1, where);
    });
    for (const centre of centres) {
      assert.deepEqual([await centre.unsent(), await centre.withGarbage()], [[], []], where);
      const exists = (await centre.content(KEY)) !== null;
      assert.equal((await centre.head(KEY)).type !== rowType.DELETED, exists, where);
      assert.equal(await centre.run('dbsize'), Number(exists), where);
    }
  }
});
