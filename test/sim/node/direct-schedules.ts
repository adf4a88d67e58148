/** Directed schedules about direct changes (src/repl/coordinator/fast-path.ts); see schedules.ts. */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { clusterOf } from './inside-repair.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

/** Until changes begin after a start, and all replicas have one. */
const READY_MS = 300;

/** Much less than until a silent node counts as gone. */
const MOMENT_MS = 10;

const HEALED_MS = 4_000;

const NODES = [0, 1, 2] as const;

function countsOf(stage: Stage, index: number): Readonly<Record<'directChanges' | 'collisions' | 'uncertain', number>> {
  return clusterOf(must(stage.machines[index], 'a machine')).coordinator.counts;
}

/** Three nodes that know of each other that they take direct changes. */
async function open(seed: number, appendfsync = 'always'): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync });
  await stage.loop.advance(READY_MS);
  for (const index of NODES) await stage.ask(index, 'SET', `greeting${index}`, 'v');
  await stage.loop.advance(READY_MS);
  return stage;
}

/** Begins a change, and returns once the node has sent it as a direct one. */
async function beginDirect(stage: Stage, index: number, ...words: string[]): Promise<{ reply: Promise<unknown> }> {
  const before = countsOf(stage, index).directChanges;
  const reply = stage.begin(index, ...words);
  await stage.until(() => countsOf(stage, index).directChanges > before, 'a direct change begins');
  return { reply };
}

function cut(stage: Stage, from: number, to: number): void {
  stage.network.cut(machineName(from), machineName(to));
}

/** Nothing fails, and clients of all nodes count the same keys at nearly the same moments: nothing is uncertain, lost or left behind. */
export async function collidingChanges(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { loop, network } = stage;
  const random = new Prng(seed).split('collisions');
  network.faults.jitterUs = 1_000;
  const keys = Array.from({ length: 150 }, (_, i) => `n${i}`);
  const wrong: string[] = [];
  for (const key of keys) {
    const replies: Promise<string | undefined>[] = [];
    for (let i = 0; i < 4; i++) {
      replies.push(stage.begin(random.pick(NODES), 'INCR', key));
      await loop.advance(random.between(0, 2));
    }
    const told = (await loop.settle(Promise.all(replies))).toSorted((a = '', b = '') => a.localeCompare(b)).join(' ');
    if (told !== ':1 :2 :3 :4') wrong.push(`four INCR were answered ${told}`);
  }
  await loop.advance(HEALED_MS);
  for (const key of keys) {
    const held = new Set<string>();
    for (const index of NODES) held.add(await stage.held(index, key));
    if (held.size > 1) wrong.push(`the owners of ${key} differ`);
  }
  const collisions = NODES.reduce((sum: number, index) => sum + countsOf(stage, index).collisions, 0);
  return stage.violations[0] ?? wrong[0] ?? (collisions < 20 ? `only ${collisions} changes have collided` : undefined);
}

/**
 * The coordinator writes a row while another replica's direct write of it is open, and that replica then writes again. A node
 * finds out the outcome of an uncertain write before it replies, so only the counters show that one has outbid the other.
 */
export async function coordinatorBesideDirect(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const [coordinator, proposer, third] = stage.replicasOf('n') as [number, number, number];
  // A write that may publish a notification does not take the fast path.
  await stage.ask(coordinator, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA');
  cut(stage, third, proposer);
  cut(stage, proposer, coordinator);
  const { reply } = await beginDirect(stage, proposer, 'INCR', 'n');
  await stage.loop.advance(MOMENT_MS);
  const second = await stage.ask(coordinator, 'INCR', 'n');
  stage.network.mend(machineName(third), machineName(proposer));
  await stage.loop.advance(MOMENT_MS);
  stage.network.mendAll();
  const first = await stage.loop.settle(reply);
  const before = countsOf(stage, proposer).directChanges;
  const told = [first, second, await stage.ask(proposer, 'INCR', 'n')].join(' ');
  const { directChanges, uncertain } = countsOf(stage, proposer);
  if (told !== ':1 :2 :3') return `three INCR were answered ${told}`;
  if (directChanges > before) return 'a reserved row was written directly';
  return stage.violations[0] ?? (uncertain > 0 ? 'an open direct write was outbid' : undefined);
}

/** A replica has not got the last change yet: its own must not be built on what it has. */
export async function staleProposer(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const [writer, , behind] = NODES;
  cut(stage, writer, behind);
  const first = await stage.ask(writer, 'INCR', 'n');
  const { reply } = await beginDirect(stage, behind, 'INCR', 'n');
  await stage.loop.advance(MOMENT_MS);
  stage.network.mendAll();
  const second = await stage.loop.settle(reply);
  const isRight = first === ':1' && second === ':2';
  return stage.violations[0] ?? (isRight ? undefined : `two INCR were answered ${first} and ${String(second)}`);
}

/**
 * Both other replicas take a change, and their connections break before they have said so: it must not be made again.
 */
export async function lostDirectAnswers(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { network, loop, machines } = stage;
  const [writer, ...others] = NODES;
  for (const other of others) cut(stage, other, writer);
  const { reply } = await beginDirect(stage, writer, 'INCR', 'n');
  await loop.advance(MOMENT_MS);
  const hostOf = (index: number): Parameters<typeof network.resetBetween>[0] => must(machines[index], 'a machine').host;
  for (const other of others) network.resetBetween(hostOf(writer), hostOf(other));
  network.mendAll();
  const told = String(await loop.settle(reply));
  await loop.advance(HEALED_MS);
  const after = await stage.ask(others[0], 'GET', 'n');
  const isRight = after === '$1' && (told === ':1' || told.startsWith('-UNCERTAIN'));
  return stage.violations[0] ?? (isRight ? undefined : `INCR was answered ${told}, and the number is ${after}`);
}

/**
 * Two replicas begin a change of one row. The earlier one reaches both others, and then the later one the first proposer:
 * if the second proposer took the earlier one in spite of its own ballot, both would be chosen, and built on the same state.
 */
export async function forgottenOwnPromise(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const { network, loop } = stage;
  const [early, late, third] = NODES;
  stage.isolate(early, 'out');
  stage.isolate(late, 'out');
  cut(stage, third, early);
  const one = await beginDirect(stage, early, 'INCR', 'n');
  await loop.advance(MOMENT_MS);
  const two = await beginDirect(stage, late, 'INCR', 'n');
  for (const [from, to] of [
    [early, late],
    [early, third],
    [late, early],
    [third, early],
  ] as const) {
    await loop.advance(MOMENT_MS);
    network.mend(machineName(from), machineName(to));
  }
  await loop.advance(MOMENT_MS);
  network.mendAll();
  const told = (await loop.settle(Promise.all([one.reply, two.reply]))).join(' ');
  const isRight = told === ':1 :2' || told === ':2 :1';
  return stage.violations[0] ?? (isRight ? undefined : `two INCR were answered ${told}`);
}

/** Clients of all nodes write new keys of one slot all the time: transactions on that slot get their journal all the same, and soon. */
export async function journalAmongDirect(seed: number): Promise<string | undefined> {
  const stage = await open(seed, 'everysec');
  const { loop, machines } = stage;
  const untilUs = loop.nowUs + 3 * MOMENT_MS * 1000;
  const wrong: string[] = [];
  let last = 0;
  const write = async (index: number, words: () => string[]): Promise<void> => {
    while (loop.nowUs < untilUs) {
      const reply = await stage.begin(index, ...words());
      if (reply !== '+OK') wrong.push(`a write was answered ${reply}`);
    }
  };
  const clients = Array.from({ length: 24 }, (_, i) => write(i % NODES.length, () => ['SET', `{t}${++last}`, 'v']));
  await loop.settle(Promise.all([...clients, write(0, () => ['MSET', '{t}a', 'v', '{t}b', 'v'])]));
  // Direct writes must pause while the journal is being opened, or it opens only when they have ended.
  const direct = NODES.reduce((sum: number, index) => sum + countsOf(stage, index).directChanges, 0);
  if (direct > 0.75 * last) wrong.push(`the journal opened late: ${last} SET made ${direct} direct writes`);
  const isOpened = machines.some((machine) => clusterOf(machine).coordinator.leases?.metrics['journalsOpened'] === 1);
  return stage.violations[0] ?? wrong[0] ?? (isOpened ? undefined : 'no journal was opened');
}

/** A coordinator that writes under a cached ballot is cut off. Its own vote must not be enough to answer the client. */
export async function loneCoordinator(seed: number): Promise<string | undefined> {
  const stage = await open(seed);
  const [coordinator] = stage.replicasOf('n') as [number];
  // A write that may publish a notification does not take the fast path.
  await stage.ask(coordinator, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEA');
  for (let i = 0; i < 3; i++) await stage.ask(coordinator, 'INCR', 'n');
  stage.isolate(coordinator, 'both');
  const reply = (await stage.ask(coordinator, 'INCR', 'n')) ?? 'no answer';
  return stage.violations[0] ?? (/^-(?:UNCERTAIN|NOQUORUM)/.test(reply) ? undefined : `INCR was answered ${reply}`);
}
