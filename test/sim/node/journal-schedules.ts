/** Directed schedules (schedules.ts) about journals: rows that change together, without locks. */

import { must } from '../../../src/util/assert.ts';
import { decodeJournal, type Journal } from '../../../src/repl/replica/journal-state.ts';
import type { Replica } from '../../../src/repl/replica/replica.ts';
import { journalRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { startLimits } from '../../../src/cluster/time-rounds.ts';
import { clusterOf, repairOf } from './inside-repair.ts';
import { idOf, rowOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

/** The rows are in one slot. */
const ROW = '{slot}a';
const OTHER = '{slot}b';
const COUNT = '{slot}c';
const SLOT = slotOfRow(rowOf(ROW));

/** Transactions in quick succession, by which the slot has a journal at the latest. */
const ENOUGH = 400;

/** Until what is under way has arrived. */
const TOLD_MS = 100;
const TAKEN_OVER_MS = 500;

/** Of a write while nodes connect again. */
const TRIES = 5;

/** Until a node that is lost counts as dead, and until its slots have moved. */
const FORGET_TRIES = 40;
const MOVED_MS = 15_000;

/** A script with one row would be a change of that row alone. */
const INCR = `redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])`;

async function increment(stage: Stage, index: number, row: string): Promise<string> {
  return (await stage.ask(index, 'EVAL', INCR, '2', row, COUNT)) ?? 'no answer';
}

/** Adds to the row until its slot has a journal at this machine; returns how often. */
async function openJournal(stage: Stage, index: number, pauseMs = 0): Promise<number> {
  for (let added = 1; added <= ENOUGH; added++) {
    if (pauseMs > 0) await stage.loop.advance(pauseMs);
    await increment(stage, index, ROW);
    if (/journals_opened:[1-9]/.test((await stage.ask(index, 'INFO', 'everything')) ?? '')) return added;
  }
  throw new Error('no journal was opened');
}

/** The writer of a journal is cut off: nobody is told that a change was made that only the writer has. */
export async function lonelyJournal(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [writer, other] = stage.replicasOf(ROW) as [number, number];
  const added = await openJournal(stage, writer);
  stage.isolate(writer, 'both');
  const reply = await increment(stage, writer, ROW);
  const seen = await stage.ask(other, 'GET', ROW);
  const isLost = reply === `:${added + 1}` && seen !== `$${added + 1}`;
  return stage.violations[0] ?? (isLost ? `it was told ${reply}; the others say ${seen ?? 'nothing'}` : undefined);
}

/** The coordinator of a slot has missed a change, and no journal begins on the rows that it has. */
export async function journalOfOldRows(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [writer, other, third] = stage.replicasOf(ROW) as [number, number, number];
  await stage.ask(other, 'SET', OTHER, '1');
  await stage.ask(other, 'SET', COUNT, '4');
  await stage.loop.advance(TOLD_MS);
  // The write goes straight to two replicas, so that no hint brings it to the coordinator.
  const { value } = must(replicaAt(stage, other).held(rowOf(COUNT)), 'the row');
  const ballot = clusterOf(must(stage.machines[other], 'a machine')).coordinator.newVersion();
  const request = { kind: 'accept', row: rowOf(OTHER), ballot, next: ballot, value } as const;
  for (const index of [other, third])
    await stage.loop.settle(new Promise((done) => replicaAt(stage, index).ask(request, Infinity, done)));
  await openJournal(stage, writer, TOLD_MS);
  const reply = await increment(stage, writer, OTHER);
  return stage.violations[0] ?? (reply === ':5' ? undefined : `4 and one are ${reply}`);
}

/**
 * The writer is cut off as soon as it has answered: the other replicas have the entry, and do not know that it is
 * chosen.
 */
export async function untoldEntry(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [writer, other] = stage.replicasOf(ROW) as [number, number];
  await openJournal(stage, writer);
  let reply: string | undefined;
  void stage.begin(writer, 'EVAL', INCR, '2', ROW, COUNT).then((told) => (reply = told));
  await stage.until(() => reply !== undefined, 'it is answered');
  stage.isolate(writer, 'both');
  const seen = await stage.ask(other, 'GET', ROW);
  const isOld = seen?.startsWith('$') === true && seen.slice(1) !== reply?.slice(1);
  return stage.violations[0] ?? (isOld ? `it was told ${reply ?? 'nothing'}; the others say ${seen}` : undefined);
}

/** The writer is started again at once, and may not coordinate for seconds: the others do not wait for that. */
export async function restartedWriter(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [writer, other] = stage.replicasOf(ROW) as [number, number];
  const added = await openJournal(stage, writer);
  await stage.loop.advance(TOLD_MS);
  const machine = must(stage.machines[writer], 'a machine');
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  await stage.loop.advance(TOLD_MS);
  const sinceUs = stage.loop.nowUs;
  const reply = (await stage.ask(other, 'INCR', ROW)) ?? 'no answer';
  const tookMs = (stage.loop.nowUs - sinceUs) / 1000;
  const isRight = reply === `:${added + 1}` && tookMs < TAKEN_OVER_MS;
  return stage.violations[0] ?? (isRight ? undefined : `it was told ${reply} after ${Math.round(tookMs)} ms`);
}

function replicaAt(stage: Stage, index: number): Replica {
  return clusterOf(must(stage.machines[index], 'a machine')).replica;
}

/** The journal of the slot, as this machine has it. */
function journalAt(stage: Stage, index: number): Journal | undefined {
  return decodeJournal(replicaAt(stage, index).held(journalRowOf(SLOT))?.value);
}

/**
 * Two nodes close a journal, each at itself alone; the third has missed all of it, and changes a row with the writer. The entry that
 * the closer has taken again would undo that change, and has the highest version: the closer must come to an end by itself.
 */
export async function twoClosers(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { network, loop } = stage;
  const [writer, closer, third] = stage.replicasOf(ROW) as [number, number, number];
  const machineAt = (index: number): Machine => must(stage.machines[index], 'a machine');
  await loop.advance(TAKEN_OVER_MS);
  network.cut(machineName(writer), machineName(third));
  await openJournal(stage, writer);
  await increment(stage, writer, ROW);
  const opener = must(journalAt(stage, closer), 'a journal').id.actor;

  network.cut(machineName(writer), machineName(closer));
  network.cut(machineName(third), machineName(closer));
  const { prepares } = stage.replicaCounts(third);
  replicaAt(stage, closer).journals.end(SLOT);
  await stage.until(() => stage.replicaCounts(third).prepares > prepares, 'the closer asks for promises');
  stage.isolate(closer, 'out');
  network.mend(machineName(third), machineName(closer));
  await stage.until(() => journalAt(stage, closer)?.id.actor !== opener, 'the closer takes the entry again');
  stage.isolate(closer, 'both');
  await stage.until(() => journalAt(stage, writer)?.isOpen === false, 'the writer closes its journal');

  // The writer's next try, its hints or a comparison might find the majority that the closer is to find.
  const restarted = machineAt(writer);
  for (const _ of restarted.host.endpoints) network.resetBetween(restarted.host, machineAt(third).host);
  restarted.end('killed');
  // The closer would give its attempt up while the writer waited for the cluster's time.
  const { waitMs } = startLimits;
  startLimits.waitMs = 0;
  restarted.start();
  await stage
    .until(() => restarted.node !== undefined, 'it serves again', 1)
    .finally(() => (startLimits.waitMs = waitMs));
  for (const machine of stage.machines) repairOf(machine).pause(true);
  network.mend(machineName(writer), machineName(third));
  let reply: string | undefined;
  for (let tries = 0; tries < TRIES && reply !== '+OK'; tries++) reply = await stage.ask(third, 'SET', ROW, 'later');
  if (reply !== '+OK' || journalAt(stage, third) !== undefined) return 'the row was not changed beside the journal';

  // So might a revocation that the others begin when they refuse the closer's state.
  for (const index of [writer, third]) replicaAt(stage, index).journals.refused = () => {};
  network.mendAll();
  await loop.advance(TAKEN_OVER_MS);
  if (journalAt(stage, closer)?.isOpen === true) return 'the journal stays open';
  const seen = await stage.ask(closer, 'GET', ROW);
  return stage.violations[0] ?? (seen === '$later' ? undefined : `the closer says ${seen ?? 'nothing'}`);
}

/**
 * A replica has missed the opening of a journal, and has promised more since. One of the two that have the journal is
 * lost, and forgotten: the slot must move though no client asks for its rows.
 */
export async function missedOpening(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { network, loop, machines } = stage;
  const [writer, lost, third] = stage.replicasOf(ROW) as [number, number, number];
  const identity = must(idOf(machines[lost]?.node), 'its identity');
  await loop.advance(TAKEN_OVER_MS);
  network.cut(machineName(writer), machineName(third));
  const added = await openJournal(stage, writer);
  // Nothing else may have the journal closed: neither a last entry that a list waits for, nor rows that differ.
  await stage.ask(writer, 'EVAL', `return redis.call('SETNX', KEYS[1], 0)`, '2', ROW, COUNT);
  await loop.advance(TOLD_MS);
  for (const row of [ROW, COUNT].map((key) => rowOf(key))) {
    const { version, value } = must(replicaAt(stage, writer).held(row), 'the row');
    const request = { kind: 'accept', row, ballot: version, next: version, value } as const;
    await loop.settle(new Promise((done) => replicaAt(stage, third).ask(request, Infinity, done)));
  }
  for (const machine of machines) machine.end('killed');
  network.mendAll();
  // What a node may have promised in its last life counts as promised.
  for (const index of [writer, third]) machines[index]?.start();
  await stage.until(() => [writer, third].every((index) => machines[index]?.node !== undefined), 'they serve again', 1);
  for (let tries = 0; (await stage.ask(writer, 'CLUSTER', 'FORGET', identity)) !== '+OK'; tries++) {
    if (tries === FORGET_TRIES) return 'the lost owner is not forgotten';
    await loop.advance(TAKEN_OVER_MS);
  }
  await loop.advance(MOVED_MS);
  if (stage.movingSlots(writer) > 0) return 'slots do not move';
  const seen = await stage.ask(third, 'GET', ROW);
  return (
    stage.violations[0] ?? (seen === `$${added}` ? undefined : `${added} were added, and it is ${seen ?? 'nothing'}`)
  );
}

/** The lease is revoked without a round that only its holder has accepted, and then the holder returns. */
export async function unchosenRound(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const [holder, other] = stage.replicasOf(ROW) as [number, number];
  await openJournal(stage, holder);
  stage.isolate(holder, 'both');
  await stage.ask(holder, 'SET', OTHER, 'unchosen');
  await increment(stage, other, ROW);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  const seen = await stage.ask(holder, 'GET', OTHER);
  return stage.violations[0] ?? (seen === 'nil' ? undefined : `a round that was not chosen has left ${seen}`);
}

/** A relayed command is chosen, and the leaseholder dies before the origin has heard of it. */
export async function lostParcelAnswer(seed: number): Promise<string | undefined> {
  const stage = (await Stage.open({ nodes: 3, seed, requestTimeoutMs: 5_000 })).withFastDisks();
  const [holder, origin, third] = stage.replicasOf(ROW) as [number, number, number];
  await openJournal(stage, holder, TOLD_MS);
  stage.isolate(origin, 'in');
  const replied = stage.begin(origin, 'INCR', OTHER);
  await stage.until(() => replicaAt(stage, third).held(rowOf(OTHER))?.value !== undefined, 'the round is applied', 1);
  must(stage.machines[holder], 'a machine').end('killed');
  stage.network.mend(must(stage.machines[third], 'a machine').name, must(stage.machines[origin], 'a machine').name);
  const reply = await stage.loop.settle(replied);
  return stage.violations[0] ?? (reply === ':1' ? undefined : `the first increase was answered ${reply}`);
}
