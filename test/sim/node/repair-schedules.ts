/** Directed schedules (schedules.ts) about replicas that hold different rows, and deleted rows that must not return. */

import { assert, must } from '../../../src/util/assert.ts';
import { priority } from '../../../src/cluster/frame.ts';
import type { MemberId } from '../../../src/cluster/member.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { headKey } from '../../../src/keyspace/rows/row-key.ts';
import { differingRows } from './equality.ts';
import { built, clusterOf, compared, purge, repairOf, whole } from './inside-repair.ts';
import { memberOf, rowOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { Stage } from './stage.ts';

const KEYS = Array.from({ length: 20 }, (_, i) => `key${i}`);

/** Until what is under way has come to all replicas. */
const WRITTEN_MS = 1_000;
/** Enough for a few messages, and too short for a ballot to count as old. */
const MOMENT_MS = 40;
/** Until a node that is back has what others kept for it. */
const BACK_MS = 8_000;

/** The first key that some node does not say is gone. */
async function returned(
  stage: Stage,
  keys: readonly string[],
  indices: Iterable<number> = stage.machines.keys(),
): Promise<string | undefined> {
  for (const index of indices) {
    for (const key of keys) {
      const replies = [await stage.ask(index, 'GET', key), await stage.ask(index, 'KV.WITH', 'one', 'GET', key)];
      if (replies.some((reply) => reply !== 'nil')) return `${key} was deleted, and is ${replies.join(' and ')}`;
    }
  }
  return undefined;
}

async function verdict(stage: Stage, wrong?: string): Promise<string | undefined> {
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  const differing = await stage.loop.settle(differingRows(nodes));
  return stage.violations[0] ?? wrong ?? differing[0];
}

/** What the machine keeps for a member is gone. */
function loseHints(machine: Machine, target: MemberId): void {
  const { hints } = clusterOf(machine) as unknown as { hints: { step(event: object): boolean } };
  hints.step({ kind: 'gone', target });
}

/**
 * Rows are deleted while a replica is away, for longer than anybody waits, and nobody has kept the deletions for it.
 * When it is back, each quorum needs it.
 */
export async function deletedWhileAway(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const [first, second, away] = machines as [Machine, Machine, Machine];
  for (const key of KEYS) await stage.ask(0, 'SET', key, 'v');
  await loop.advance(WRITTEN_MS);
  const member = memberOf(must(away.node, 'it serves'));
  away.end('killed');
  await loop.advance(WRITTEN_MS);
  for (const key of KEYS) await stage.ask(0, 'DEL', key);
  await loop.advance(WRITTEN_MS);
  for (const machine of [first, second]) loseHints(machine, member);
  await purge(stage, [first, second]);
  first.end('killed');
  away.start();
  await loop.advance(BACK_MS);
  const early = await returned(stage, KEYS, [1, 2]);
  first.start();
  await stage.settled([0, 1, 2], 3);
  await loop.advance(BACK_MS);
  await compared(stage);
  await loop.advance(BACK_MS);
  await purge(stage);
  return verdict(stage, early ?? (await returned(stage, KEYS)));
}

/**
 * In a cluster with writes below quorum, a member that owns nothing of a slot is cut off, and keeps a write for the
 * slot in a hint, which no replica has. Meanwhile another row of the slot is deleted, and the deletion perhaps removed.
 */
export async function writtenOutside(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 5, seed });
  const { loop, machines, network } = stage;
  const isForeign = (key: string): boolean => !stage.replicasOf(key).includes(0);
  const tag = must(
    KEYS.find((key) => isForeign(`{${key}}`)),
    'no machine owns everything',
  );
  await stage.ask(1, 'KV.WITH', 'one', 'SET', `{${tag}}deleted`, 'v');
  await loop.advance(WRITTEN_MS);
  stage.isolate(0, 'both');
  await loop.advance(2 * WRITTEN_MS);
  await stage.ask(0, 'KV.WITH', 'available', 'SET', `{${tag}}kept`, 'v');
  await stage.ask(1, 'DEL', `{${tag}}deleted`);
  await loop.advance(WRITTEN_MS);
  await purge(stage, machines.slice(1));
  network.mendAll();
  await stage.settled([...machines.keys()], machines.length);
  await loop.advance(BACK_MS);
  await purge(stage);
  const kept = await stage.ask(1, 'GET', `{${tag}}kept`);
  const lost = kept === '$v' ? undefined : `a write was acknowledged, and its row is ${kept}`;
  return verdict(stage, lost ?? (await returned(stage, [`{${tag}}deleted`])));
}

/** Writes at level `one` stand at a single replica, and its hints are lost: repair must bring them to the others. */
export async function writtenAtOne(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines, network } = stage;
  for (const key of KEYS) await stage.ask(0, 'SET', key, 'old');
  await built(stage);
  stage.isolate(2, 'both');
  await loop.advance(2 * WRITTEN_MS);
  for (const key of KEYS) await stage.ask(2, 'KV.WITH', 'one', 'SET', key, 'new');
  await loop.advance(2 * WRITTEN_MS);
  for (const { node } of machines.slice(0, 2))
    loseHints(must(machines[2], 'a machine'), memberOf(must(node, 'it serves')));
  network.mendAll();
  await loop.advance(BACK_MS);
  await compared(stage);
  await whole(stage);
  for (const key of KEYS) {
    const reply = await stage.ask(0, 'GET', key);
    if (reply !== '$new') return verdict(stage, `a write was acknowledged, and ${key} is ${reply}`);
  }
  return verdict(stage);
}

/** A write at level `available` meets a version that is ahead of its node's clock: that of a repair, which has changed nothing. */
export async function writtenBehindRepair(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [key] = KEYS as [string];
  await stage.ask(0, 'SET', key, 'old');
  await stage.loop.advance(WRITTEN_MS);
  const replicas = stage.machines.map(clusterOf);
  const { version, value } = must(replicas[0]?.replica.held(rowOf(key)), 'a replica has it');
  const ballot = { stamp: version.stamp + (WRITTEN_MS + 300) * STAMPS_PER_MS, actor: version.actor };
  for (const { replica, keeper } of replicas.slice(1)) {
    replica.ask({ kind: 'accept', row: rowOf(key), ballot, value, next: ballot }, keeper.epoch, () => undefined);
  }
  const reply = await stage.ask(0, 'KV.WITH', 'available', 'SET', key, 'new');
  await stage.loop.advance(BACK_MS);
  const seen = await stage.ask(1, 'GET', key);
  return verdict(stage, seen === '$new' ? undefined : `a write was answered ${reply}, and its row is ${seen}`);
}

/** A write arrives that was sent before the row was deleted, and the deletion removed. */
export async function lateWrite(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const [key] = KEYS as [string];
  const row = Buffer.from(headKey(0, Buffer.from(key))).toString('latin1');
  await stage.ask(0, 'SET', key, 'v');
  await loop.advance(WRITTEN_MS);
  const sender = clusterOf(must(machines[0], 'a machine'));
  const { version, value } = must(sender.replica.held(row), 'a replica has it');
  await stage.ask(0, 'DEL', key);
  await loop.advance(WRITTEN_MS);
  await purge(stage);
  const late = { kind: 'accept', row, ballot: version, value, next: version } as const;
  for (const { node } of machines) {
    sender.coordinator.deliver(memberOf(must(node, 'it serves')), late, priority.REPAIR, () => undefined);
  }
  await loop.advance(WRITTEN_MS);
  return verdict(stage, await returned(stage, [key]));
}

/** Rows are written in all ways after the hash trees were built, which must follow. */
export async function changedRows(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  await built(stage);
  for (const key of KEYS) await stage.ask(0, 'SET', key, 'v');
  for (const key of KEYS.slice(5)) await stage.ask(1, 'APPEND', key, 'w');
  for (const key of KEYS.slice(10)) await stage.ask(2, 'DEL', key);
  await stage.loop.advance(WRITTEN_MS);
  return verdict(stage);
}

/** A node stops cleanly, starts, is written to, and is killed. */
export async function killedAfterStop(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = must(machines[1], 'a machine');
  await built(stage);
  await loop.settle(must(machine.node, 'it serves').close(0));
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  await stage.settled([0, 1, 2], 3);
  // Until the clocks have passed what it may have promised, it takes nothing.
  await loop.advance(BACK_MS);
  for (const key of KEYS) await stage.ask(0, 'SET', key, 'v');
  await loop.advance(WRITTEN_MS);
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves once more', 1);
  await loop.advance(BACK_MS);
  return verdict(stage);
}

/** Transactions on these keys go over several slots, and so open the journal of all slots. */
const BOTH = `redis.call('SET', KEYS[1], 'v') return redis.call('SET', KEYS[2], 'v')`;

/**
 * The next ballot of a journal is older than the fence of a purge. A deletion under it would count as gone at once, at
 * each replica that has it, whether the others have it or not.
 */
export async function deletedInJournal(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop } = stage;
  const [home] = stage.replicasOf('');
  const tag = must(
    KEYS.find((key) => stage.replicasOf(key)[0] !== home),
    'slots have different first replicas',
  );
  const [early, late] = [`{${tag}}early`, `{${tag}}late`];
  const [writer] = stage.replicasOf(tag) as [number];
  const first = stage.machines[writer] as Machine;
  await whole(stage);
  await stage.ask(writer, 'SET', late, 'v');
  for (let i = 0; i < 100; i++) await stage.ask(writer, 'EVAL', BOTH, '2', early, 'other');
  await stage.ask(writer, 'DEL', early);
  await loop.advance(MOMENT_MS);
  for (const machine of stage.machines) repairOf(machine).flushes.gapMs = 0;
  repairOf(first).purge.marginMs = 0;
  const purged = repairOf(first).purge.look(true);
  await loop.advance(MOMENT_MS);
  await stage.ask(writer, 'DEL', late);
  const { coordinator, replica } = clusterOf(first);
  const { stamp } = must(replica.held(rowOf(late)), 'a replica has it').version;
  assert(coordinator.leases?.leaseholderOf(0) !== undefined, 'the journal is open');
  await loop.settle(purged);
  const floor = repairOf(first).floorOf(slotOfRow(rowOf(late)));
  assert(floor > 0, 'a purge was made');
  await loop.advance(WRITTEN_MS);
  await built(stage);
  return verdict(stage, stamp > floor ? undefined : 'a row was deleted after the fence, under a version below it');
}

/**
 * A replica has missed a deletion, and nobody knows: digests differ at each look, like those of a slot that is written
 * all the time.
 */
export async function missedInBusySlot(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const [key] = KEYS as [string];
  const [first, second] = stage.replicasOf(key).map((index) => machines[index]) as [Machine, Machine];
  await stage.ask(0, 'SET', key, 'v');
  await whole(stage);
  for (const machine of machines) repairOf(machine).pause(true);
  const version = clusterOf(first).coordinator.newVersion();
  for (const machine of [first, second]) {
    await loop.settle(clusterOf(machine).replica.recall.restore(rowOf(key), version, deletedRowState(version)));
  }
  await purge(stage);
  first.end('killed');
  await loop.advance(WRITTEN_MS);
  const reply = await stage.ask(machines.indexOf(second), 'GET', key);
  return stage.violations[0] ?? (reply === 'nil' ? undefined : `${key} was deleted, and is ${reply}`);
}
