/**
 * Directed schedules on a cluster of three: what goes wrong when is written down, so that one run tells. Each is a test of
 * the product (schedules.test.ts); a wrong product may name one that notices it (mutants.ts).
 */

import { must } from '../../../src/util/assert.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { noFaults } from '../disk.ts';
import {
  collidingChanges,
  coordinatorBesideDirect,
  forgottenOwnPromise,
  journalAmongDirect,
  lostDirectAnswers,
  loneCoordinator,
  staleProposer,
} from './direct-schedules.ts';
import { clusterOf } from './inside-repair.ts';
import { rowOf } from './inside.ts';
import {
  journalOfOldRows,
  lonelyJournal,
  lostParcelAnswer,
  unchosenRound,
  missedOpening,
  restartedWriter,
  twoClosers,
  untoldEntry,
} from './journal-schedules.ts';
import { lostHints } from './lost-hints.ts';
import { chainSchedules } from './pipeline-chains.ts';
import { pipelineSchedules } from './pipeline-schedules.ts';
import { readerWithSlowDisk } from './read-schedules.ts';
import {
  changedRows,
  deletedInJournal,
  deletedWhileAway,
  missedInBusySlot,
  killedAfterStop,
  lateWrite,
  writtenAtOne,
  writtenBehindRepair,
  writtenOutside,
} from './repair-schedules.ts';
import { machineName } from './setting.ts';
import { bulkSchedules } from './bulk-schedules.ts';
import { overwrittenAfterNewEpoch, raisedReplicationFactor } from './rebalance-schedules.ts';
import { recoverySchedules } from './recovery-schedules.ts';
import { Stage } from './stage.ts';
import { crashBeforeInstall } from './upload-schedules.ts';
import { heldReadSchedules } from './held-read-schedules.ts';
import { waitingSubscriber } from './loan-schedules.ts';

/** What is wrong; undefined: nothing. */
export type Schedule = (seed: number) => Promise<string | undefined>;

/** Until who is out of reach is known to be. */
const NOTICED_MS = 1_500;

const HEALED_MS = 4_000;

/** Until the last replica has a write that two have acknowledged. */
const WRITTEN_MS = 100;

/** Until a waiter that is told of a push has what was pushed. */
const TOLD_MS = 20;

/** Until a change is made whose answer is held back: much less than until a silent node counts as gone. */
const LOST_AFTER_MS = 30;

/** The elements of a large collection, and changes made until it is copied. */
const COPIED_FIELDS = 20_000;
const CHANGES_MEANWHILE = 100;

/** Enough for each to be in a slot of its own. */
const KEYS = Array.from({ length: 8 }, (_, i) => `k${i}`);

async function open(seed: number, appendfsync = 'always'): Promise<Stage> {
  return Stage.open({ nodes: 3, seed, appendfsync });
}

/** Nodes that leave all changes to the coordinators of the rows. */
async function coordinated(seed: number): Promise<Stage> {
  return Stage.open({ nodes: 3, seed, isDirect: false });
}

/** The first thing that is wrong, of what the machines themselves complain of and what the schedule saw. */
function verdict(stage: Stage, ...wrongs: (string | false | undefined)[]): string | undefined {
  return stage.violations[0] ?? wrongs.find((wrong) => typeof wrong === 'string');
}

/** One replica that reaches nobody acknowledges nothing. */
async function lonelyWriter(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const [alone, other] = stage.replicasOf('k') as [number, number];
  stage.isolate(alone, 'both');
  await stage.loop.advance(NOTICED_MS);
  const reply = await stage.ask(alone, 'SET', 'k', 'v');
  const seen = await stage.ask(other, 'GET', 'k');
  return verdict(stage, reply === '+OK' && `acknowledged by one of three owners; the others say ${seen ?? 'nothing'}`);
}

/** Both other replicas have died: the last one acknowledges nothing, whatever hints it keeps for them. */
async function desertedWriter(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const [alone, ...others] = stage.replicasOf('n') as [number, number, number];
  // With a ballot that was promised before, one question would be enough.
  const before = await stage.ask(alone, 'INCR', 'n');
  for (const other of others) stage.machines[other]?.end('killed');
  await stage.loop.advance(NOTICED_MS);
  const reply = (await stage.ask(alone, 'INCR', 'n')) ?? 'no answer';
  return verdict(
    stage,
    before !== ':1' && `INCR of nothing is ${before ?? 'no answer'}`,
    reply.startsWith(':') && `one of three owners answered ${reply}`,
  );
}

/** A replica that is cut off does not answer from what it has. */
async function cutOffReader(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const [writer, , reader] = stage.replicasOf('k') as [number, number, number];
  const before = await stage.ask(writer, 'SET', 'k', 'old');
  await stage.loop.advance(WRITTEN_MS);
  stage.isolate(reader, 'both');
  await stage.loop.advance(NOTICED_MS);
  const written = await stage.ask(writer, 'SET', 'k', 'new');
  const seen = await stage.ask(reader, 'GET', 'k');
  const isStale = before === '+OK' && written === '+OK' && seen === '$old';
  return verdict(stage, isStale && 'an owner that is cut off answers what was overwritten');
}

/** The replicas have taken a change, and their answers are lost: the client must not be told that nothing happened. */
async function lostAnswers(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { network, loop } = stage;
  const replicas = stage.replicasOf('n') as [number, number, number];
  const [first, ...others] = replicas.map((index) => machineName(index)) as [string, string, string];
  // The second one goes with the ballot of the first: one question, whose answers do not come.
  const before = await stage.ask(replicas[0], 'INCR', 'n');
  for (const other of others) network.cut(other, first);
  const reply = (await stage.ask(replicas[0], 'INCR', 'n')) ?? 'no answer';
  network.mendAll();
  await loop.advance(HEALED_MS);
  const after = await stage.ask(replicas[1], 'GET', 'n');
  if (before !== ':1') return `INCR of nothing is ${before ?? 'no answer'}`;
  return verdict(
    stage,
    reply.startsWith('-NOQUORUM') && after !== '$1' && `INCR was answered ${reply}, and the number is ${after ?? '?'}`,
    reply === ':2' && after !== '$2' && `INCR was answered :2, and the number is ${after ?? '?'}`,
    after !== '$1' && after !== '$2' && `two INCR make ${after ?? '?'}`,
  );
}

/**
 * Of the replicas that are asked to accept, one has promised a higher ballot, one is gone and the third one accepts,
 * but its connection breaks before the answer: it may stand there, so that it must not be made again.
 */
async function lostAcceptance(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop, machines } = stage;
  const [first, rival, last] = stage.replicasOf('n') as [number, number, number];
  const [a, b, c] = [first, rival, last].map((index) => machineName(index)) as [string, string, string];
  const before = await stage.ask(first, 'INCR', 'n');
  // The rival hears nobody, so it coordinates; the first one hears it and promises.
  for (const [from, to] of [
    [a, b],
    [c, b],
    [b, c],
  ] as const) {
    network.cut(from, to);
  }
  await loop.advance(NOTICED_MS);
  const failed = (await stage.ask(rival, 'INCRBY', 'n', '100')) ?? 'no answer';
  machines[rival]?.end('power cut');
  await loop.advance(NOTICED_MS);
  network.cut(c, a);
  loop.post(LOST_AFTER_MS * 1000, () => {
    const hosts = [machines[first]?.host, machines[last]?.host] as const;
    if (hosts[0] !== undefined && hosts[1] !== undefined) network.resetBetween(hosts[0], hosts[1]);
    network.mend(c, a);
  });
  const reply = (await stage.ask(first, 'INCR', 'n')) ?? 'no answer';
  network.mendAll();
  machines[rival]?.start();
  await loop.advance(HEALED_MS);
  const after = (await stage.ask(last, 'GET', 'n')) ?? '?';
  if (before !== ':1' || failed.startsWith(':')) return `INCR is ${before ?? 'no answer'}, INCRBY ${failed}`;
  const isNothing = reply.startsWith('-NOQUORUM');
  const isWrong = Number(after.slice(1)) % 100 > (isNothing ? 1 : 2);
  return verdict(stage, isWrong && `INCR was answered ${reply}, and the number is ${after}`);
}

/**
 * A replica has promised the rival's ballot, but not seen its ACCEPT, and dies: in its next life it must not take a
 * lower ballot that was promised before, or what is acknowledged so is lost to the rival's value.
 */
async function forgottenPromise(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop, machines } = stage;
  const [first, rival, last] = stage.replicasOf('n') as [number, number, number];
  const [a, b, c] = [first, rival, last].map((index) => machineName(index)) as [string, string, string];
  const before = await stage.ask(first, 'INCR', 'n');
  network.cut(a, b);
  network.cut(b, a);
  await loop.advance(NOTICED_MS);
  const { prepares } = stage.replicaCounts(last);
  const failing = stage.begin(rival, 'INCRBY', 'n', '100');
  await stage.until(() => stage.replicaCounts(last).prepares > prepares, 'the last owner promises');
  network.cut(b, c);
  const failed = (await loop.settle(failing)) ?? 'no answer';
  machines[last]?.end('killed');
  machines[rival]?.end('power cut');
  machines[last]?.start();
  await loop.advance(NOTICED_MS);
  const reply = (await stage.ask(first, 'INCR', 'n')) ?? 'no answer';
  await loop.advance(WRITTEN_MS);
  machines[first]?.end('power cut');
  network.mendAll();
  machines[rival]?.start();
  await loop.advance(HEALED_MS);
  const after = (await stage.ask(rival, 'GET', 'n')) ?? '?';
  if (before !== ':1' || failed.startsWith(':')) return `INCR is ${before ?? 'no answer'}, INCRBY ${failed}`;
  const isLost = reply.startsWith(':') && Number(after.slice(1)) % 100 !== 2;
  return verdict(stage, isLost && `INCR was answered ${reply}, and the number is ${after}`);
}

/**
 * Two replicas refuse a change for good and the third one is away: nothing has happened, and the one that comes back
 * must not be given the change as a hint.
 */
async function lateHint(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop, machines } = stage;
  const [first, rival, last] = stage.replicasOf('n') as [number, number, number];
  const [a, b, c] = [first, rival, last].map((index) => machineName(index)) as [string, string, string];
  const before = await stage.ask(first, 'INCR', 'n');
  await loop.advance(WRITTEN_MS);
  stage.isolate(last, 'both');
  network.cut(a, b);
  await loop.advance(NOTICED_MS);
  // The first one promises this ballot, and its rival does not hear so.
  const failed = (await stage.ask(rival, 'INCRBY', 'n', '100')) ?? 'no answer';
  network.mend(a, b);
  await loop.advance(NOTICED_MS);
  const { conflicts } = stage.replicaCounts(rival);
  const failing = stage.begin(first, 'INCR', 'n');
  await stage.until(() => stage.replicaCounts(rival).conflicts > conflicts, 'the rival refuses');
  network.cut(a, b);
  const reply = (await loop.settle(failing)) ?? 'no answer';
  machines[rival]?.end('power cut');
  network.mend(a, c);
  network.mend(c, a);
  await loop.advance(2 * HEALED_MS);
  const after = (await stage.ask(last, 'GET', 'n')) ?? '?';
  if (before !== ':1' || failed.startsWith(':')) return `INCR is ${before ?? 'no answer'}, INCRBY ${failed}`;
  const isWrong = reply.startsWith('-NOQUORUM') && after !== '$1';
  return verdict(stage, isWrong && `INCR was answered ${reply}, and the number is ${after}`);
}

/**
 * One of three replicas is cut off while a fourth node joins and takes slots over from it. When it is back it
 * coordinates by the document that it knows: a replica that stayed must tell it so, not take its changes, which the new
 * one misses.
 */
async function staleCoordinator(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, later: 1 });
  const { network, loop, machines } = stage;
  const [stays, other, leaves, joins] = [0, 1, 2, 3] as const;
  // A quarter of the keys leaves each replica, so some of these will.
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`);
  const before = await Promise.all(keys.map((key) => stage.ask(stays, 'INCR', key)));
  const staying = clusterOf(must(machines[stays], 'a machine'));
  const leaving = clusterOf(must(machines[leaves], 'a machine'));
  const { epoch } = leaving.keeper;
  machines[joins]?.start();
  await stage.until(() => stage.members(stays) === 4 && stage.members(leaves) === 4, 'it is a member');
  stage.isolate(leaves, 'both');
  await stage.settled([stays, other, joins], 4);
  const key = keys.find((each) => !stage.replicasOf(each).includes(leaves));
  if (key === undefined || before.some((reply) => reply !== ':1')) return 'no key has left its owner';
  // Mostly it hears of the new document before it asks anything; this request has been on its way.
  let promised = '';
  const request = {
    kind: 'prepare',
    row: rowOf(key),
    ballot: leaving.coordinator.newVersion(),
    have: ZERO_VERSION,
  } as const;
  staying.replica.ask(request, epoch, ({ kind }) => (promised = kind));
  const changing = stage.begin(leaves, 'INCR', key);
  await loop.advance(LOST_AFTER_MS);
  network.mend(machineName(leaves), machineName(stays));
  network.mend(machineName(stays), machineName(leaves));
  const reply = (await loop.settle(changing)) ?? 'no answer';
  stage.isolate(stays, 'both');
  await loop.advance(NOTICED_MS);
  const after = await stage.ask(other, 'GET', key);
  return verdict(
    stage,
    promised !== 'stale' && `an owner has answered ${promised} to a request by an older document`,
    reply === ':2' && after !== '$2' && `INCR was answered ${reply}, and the number is ${after ?? '?'}`,
  );
}

/** Two replicas with slow disks lose power as soon as writes are acknowledged, and the third one stays away. */
async function slowDisks(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { loop, machines } = stage;
  const keys = Array.from({ length: 60 }, (_, i) => `k${i}`).filter((key) => stage.replicasOf(key)[0] === 0);
  for (const key of keys) await stage.ask(0, 'SET', key, 'old');
  await loop.advance(WRITTEN_MS);
  const slow = machines.slice(1);
  for (const machine of slow) machine.disk.faults.slowness = 100;
  const replies = await loop.settle(Promise.all(keys.map((key) => stage.begin(0, 'SET', key, 'new'))));
  for (const machine of machines) machine.end('power cut');
  for (const machine of slow) {
    machine.heal();
    machine.start();
  }
  await loop.advance(2 * HEALED_MS);
  const written = keys.filter((_, i) => replies[i] === '+OK');
  const seen = await answers(stage, 1, written);
  return verdict(
    stage,
    written.length === 0 && 'nothing was acknowledged',
    seen.some((reply) => reply !== '$new') && `acknowledged writes are not there: ${seen.join(' ')}`,
  );
}

/** The clock is set back while the process is down: what is written then is newer than the flush before, all the same. */
async function clockSetBack(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 1, seed });
  const { loop, machines } = stage;
  await loop.advance(NOTICED_MS);
  const before = await stage.ask(0, 'SET', 'k', 'old');
  const flushed = await stage.ask(0, 'FLUSHALL');
  machines[0]?.end('killed');
  machines[0]?.clock.jump(-NOTICED_MS);
  machines[0]?.start();
  await stage.until(() => machines[0]?.node !== undefined, 'it serves again');
  const reply = await stage.ask(0, 'SET', 'k', 'new');
  const after = await stage.ask(0, 'GET', 'k');
  if (before !== '+OK' || flushed !== '+OK' || reply !== '+OK') return `not everything was answered OK`;
  return verdict(stage, after !== '$new' && `an acknowledged write is not there: ${after ?? '?'}`);
}

/** As `lostForward`, and the connection breaks before the node counts as gone. */
async function brokenForward(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop, machines } = stage;
  const [first, second, last] = stage.replicasOf('n') as [number, number, number];
  const before = await stage.ask(last, 'INCR', 'n');
  network.cut(machineName(first), machineName(last));
  loop.post(LOST_AFTER_MS * 1000, () => {
    const hosts = [machines[first]?.host, machines[last]?.host] as const;
    if (hosts[0] !== undefined && hosts[1] !== undefined) network.resetBetween(hosts[0], hosts[1]);
  });
  const reply = (await stage.ask(last, 'INCR', 'n')) ?? 'no answer';
  network.mendAll();
  await loop.advance(HEALED_MS);
  const after = await stage.ask(second, 'GET', 'n');
  const isTwice = before === ':1' && after !== '$1' && after !== '$2';
  return verdict(stage, isTwice && `INCR was answered ${reply}, and the number is ${after ?? '?'}`);
}

/** The node that a change was forwarded to makes it, and cannot say so: nobody may make it again. */
async function lostForward(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop } = stage;
  const replicas = stage.replicasOf('n') as [number, number, number];
  const before = await stage.ask(replicas[2], 'INCR', 'n');
  network.cut(machineName(replicas[0]), machineName(replicas[2]));
  const reply = (await stage.ask(replicas[2], 'INCR', 'n')) ?? 'no answer';
  network.mendAll();
  await loop.advance(HEALED_MS);
  const after = await stage.ask(replicas[1], 'GET', 'n');
  const isTwice = before === ':1' && after !== '$1' && after !== '$2';
  return verdict(stage, isTwice && `INCR was answered ${reply}, and the number is ${after ?? '?'}`);
}

/**
 * A change is forwarded to a node that stands still, answered as uncertain, and seen not to have happened: it must not happen
 * when that node goes on, over what was written meanwhile.
 */
async function changeOfBefore(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { loop, machines } = stage;
  const [first, second, last] = stage.replicasOf('k') as [number, number, number];
  const before = await stage.ask(last, 'SET', 'k', 'old');
  await loop.advance(WRITTEN_MS);
  machines[first]?.pause();
  const replies = await Promise.all([
    loop.settle(stage.begin(last, 'SET', 'k', 'late')),
    loop.settle(stage.begin(second, 'SET', 'k', 'late')),
  ]);
  const seen = await stage.ask(last, 'GET', 'k');
  const written = await stage.ask(second, 'SET', 'k', 'new');
  machines[first]?.resume();
  await loop.advance(HEALED_MS);
  const after = await stage.ask(second, 'GET', 'k');
  if (before !== '+OK' || written !== '+OK') return `SET was answered ${before ?? '?'} and ${written ?? '?'}`;
  const isLate = seen === '$old' && after !== '$new';
  return verdict(stage, isLate && `SET was answered ${replies.join(' and ')}, and later comes over what is newer`);
}

/**
 * The first replica has died and comes back while clients of the others count: nothing is wrong with any node then, and
 * nobody is told that the outcome of a change is unknown.
 */
async function busyReturn(seed: number): Promise<string | undefined> {
  const stage = await open(seed, 'everysec');
  const { loop, machines } = stage;
  const [first, ...others] = stage.replicasOf('n') as [number, number, number];
  const replies: string[] = [];
  machines[first]?.end('killed');
  await loop.advance(NOTICED_MS);
  const untilUs = loop.nowUs + (WRITTEN_MS + NOTICED_MS) * 1000;
  const count = async (client: number): Promise<void> => {
    const at = must(others[client % others.length], 'a replica');
    while (loop.nowUs < untilUs) replies.push((await stage.begin(at, 'INCR', 'n')) ?? 'no answer');
  };
  const clients = Array.from({ length: 12 }, (_, client) => count(client));
  await loop.advance(WRITTEN_MS);
  machines[first]?.start();
  await loop.settle(Promise.all(clients));
  const wrong = replies.filter((reply) => !reply.startsWith(':'));
  return verdict(stage, wrong[0] !== undefined && `${wrong.length} changes were answered ${wrong[0]}`);
}

/**
 * The first replica was asked to tell of changes of a row, and dies: in its next life it tells of them all the same.
 */
async function forgottenWaiter(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { loop, machines } = stage;
  const [first, second, last] = stage.replicasOf('q') as [number, number, number];
  const waiting = stage.begin(last, 'BLPOP', 'q', '9');
  await loop.advance(NOTICED_MS);
  machines[first]?.end('killed');
  await loop.advance(NOTICED_MS);
  machines[first]?.start();
  await stage.until(() => machines[first]?.node !== undefined, 'it serves again');
  await loop.advance(NOTICED_MS);
  const pushed = await stage.ask(second, 'RPUSH', 'q', 'a');
  const sinceUs = loop.nowUs;
  const told = await loop.settle(waiting);
  const waitedMs = (loop.nowUs - sinceUs) / 1000;
  return verdict(
    stage,
    (pushed !== ':1' || told !== '[$q $a]') && `RPUSH was answered ${pushed ?? '?'}, BLPOP ${told ?? '?'}`,
    waitedMs > TOLD_MS && `the waiter was answered ${Math.round(waitedMs)} ms after the push`,
  );
}

/** What was taken for a client that waits does not come back with its answer: the client must not be given another one. */
async function lostPop(seed: number): Promise<string | undefined> {
  const stage = await coordinated(seed);
  const { network, loop } = stage;
  const [first, second, last] = stage.replicasOf('q') as [number, number, number];
  // Changes begin a while after the start.
  await stage.ask(first, 'DEL', 'q');
  const waiting = stage.begin(last, 'BLPOP', 'q', '6');
  await loop.advance(WRITTEN_MS);
  const pushing = stage.begin(second, 'RPUSH', 'q', 'a');
  await stage.forwards(last);
  // With an answer from any other node, it would find out what has become of the pop.
  stage.isolate(last, 'in');
  const pushed = await loop.settle(pushing);
  await loop.advance(2 * NOTICED_MS);
  network.mendAll();
  await loop.advance(NOTICED_MS);
  await stage.ask(second, 'RPUSH', 'q', 'b');
  const told = (await loop.settle(waiting)) ?? 'no answer';
  const left = await stage.ask(second, 'LRANGE', 'q', '0', '-1');
  const isLost = pushed === ':1' && told === '[$q $b]' && left === '[]';
  return verdict(stage, isLost && `the waiter was answered ${told}, and of a and b there is ${left ?? '?'}`);
}

/**
 * Of the two replicas that have taken writes one forgets them with its power, under `everysec`: with the third one it
 * must not say that they are not there.
 */
async function forgottenWrites(seed: number): Promise<string | undefined> {
  const stage = await open(seed, 'everysec');
  const { loop, network, machines } = stage;
  const [writer, forgets, late] = [0, 1, 2];
  stage.isolate(late, 'both');
  await loop.advance(NOTICED_MS);
  const written: string[] = [];
  for (const key of KEYS) if ((await stage.ask(writer, 'SET', key, 'v')) === '+OK') written.push(key);
  machines[forgets]?.end('power cut');
  network.mendAll();
  stage.isolate(writer, 'both');
  machines[forgets]?.start();
  await loop.advance(2 * NOTICED_MS);
  const early = await answers(stage, late, written);
  network.mendAll();
  await loop.advance(2 * HEALED_MS);
  stage.isolate(writer, 'both');
  await loop.advance(NOTICED_MS);
  const after = await answers(stage, late, written);
  return verdict(
    stage,
    written.length < KEYS.length && `only ${written.join(' ')} were acknowledged by two of three owners`,
    early.includes('nil') && `acknowledged writes are not there: ${early.join(' ')}`,
    after.some((reply) => reply !== '$v') && `acknowledged writes did not come back: ${after.join(' ')}`,
  );
}

/** A replica copies a large collection while it is changed: it must have each of these changes too. */
async function changedWhileCopied(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_000 });
  const [late, writer] = stage.replicasOf('hash') as [number, number, number];
  stage.isolate(late, 'both');
  await stage.loop.advance(NOTICED_MS);
  for (let first = 0; first < COPIED_FIELDS; first += 500) {
    const fields = Array.from({ length: 500 }, (_, i) => [`field${first + i}`, 'v']);
    await stage.ask(writer, 'HSET', 'hash', ...fields.flat());
  }
  stage.network.mendAll();
  const missing: string[] = [];
  for (let i = 0; i < CHANGES_MEANWHILE; i++) await stage.ask(writer, 'HSET', 'hash', `new${i}`, 'v');
  await stage.loop.advance(HEALED_MS);
  for (let i = 0; i < CHANGES_MEANWHILE; i++) {
    if ((await stage.ask(late, 'HGET', 'hash', `new${i}`)) !== '$v') missing.push(`new${i}`);
  }
  return verdict(
    stage,
    missing.length > 0 && `what was written while an owner copied is not there: ${missing.join(' ')}`,
  );
}

/**
 * A disk refuses a new topology once, and nothing but a new life can change that manifest any more: the node must not go
 * on with the topology that it had.
 */
async function refusedTopology(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, later: 1 });
  const [refusing, joins] = [1, 3];
  const machine = must(stage.machines[refusing], 'a machine');
  machine.disk.faults.nameErrorChance = 1;
  stage.machines[joins]?.start();
  await stage.until(() => machine.disk.injected.nameError > 0, 'the disk refuses something');
  machine.disk.faults = noFaults();
  await stage.loop.advance(HEALED_MS);
  const members = stage.members(refusing);
  const reply = (await stage.ask(refusing, 'SET', 'k', 'v')) ?? 'no answer';
  return verdict(
    stage,
    members !== 4 && `it knows of ${members} members of 4`,
    reply !== '+OK' && `its clients are told ${reply}`,
  );
}

async function answers(stage: Stage, index: number, keys: readonly string[]): Promise<string[]> {
  const replies: string[] = [];
  for (const key of keys) replies.push((await stage.ask(index, 'GET', key)) ?? 'no answer');
  return replies;
}

export const schedules = {
  crashBeforeInstall,
  lonelyWriter,
  desertedWriter,
  cutOffReader,
  lostAnswers,
  lostAcceptance,
  forgottenPromise,
  lateHint,
  lostHints,
  staleCoordinator,
  clockSetBack,
  lostForward,
  brokenForward,
  changeOfBefore,
  busyReturn,
  forgottenWaiter,
  lostPop,
  forgottenWrites,
  changedWhileCopied,
  refusedTopology,
  deletedWhileAway,
  writtenOutside,
  writtenAtOne,
  writtenBehindRepair,
  deletedInJournal,
  missedInBusySlot,
  lateWrite,
  changedRows,
  killedAfterStop,
  lonelyJournal,
  lostParcelAnswer,
  unchosenRound,
  journalOfOldRows,
  untoldEntry,
  restartedWriter,
  twoClosers,
  missedOpening,
  slowDisks,
  readerWithSlowDisk,
  collidingChanges,
  coordinatorBesideDirect,
  loneCoordinator,
  staleProposer,
  lostDirectAnswers,
  forgottenOwnPromise,
  journalAmongDirect,
  overwrittenAfterNewEpoch,
  resetAfterNewEpoch: (seed: number) => overwrittenAfterNewEpoch(seed, { isReset: true }),
  raisedReplicationFactor,
  waitingSubscriber,
  ...bulkSchedules,
  ...recoverySchedules,
  ...pipelineSchedules,
  ...heldReadSchedules,
  ...chainSchedules,
} as const satisfies Readonly<Record<string, Schedule>>;

export type ScheduleName = keyof typeof schedules;
