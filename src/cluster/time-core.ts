/**
 * Decides, from one round of readings, which time a node follows (docs/design/time.md). It is a pure function.
 *
 * A node has three times. Its *clock* is the wall clock of its machine. Its *time* is the time of day that it serves by.
 * Its *stamp time* is what its timestamps follow: the same, plus a *lead* after the time has stepped back. Here each is
 * given as an offset from this node's monotonic clock, so that readings of different moments can be compared.
 *
 * Invariants:
 * - A settled node moves its time by more than `SKEW_MS` only towards the clocks of a majority of the machines, or to
 *   the earlier time of another settled node.
 * - The stamp time is never behind the time.
 */

import { maxOf, minOf } from '../util/arrays.ts';
import { assert } from '../util/assert.ts';

/** Clocks that differ by no more than this agree. Replicas accept stamps that are as far ahead. */
export const AGREEMENT_MS = 500;

/** A clock this close to the cluster's time is followed as it is, so that TIME shows what the machine shows. */
export const SKEW_MS = 100;

/** A smaller difference of stamp times is left alone, since the replicas accept twice as much. */
export const STAMP_SLACK_MS = AGREEMENT_MS / 2;

/** Crashes put a node's stamps up to six seconds ahead. If they are further ahead than this, a clock has been wrong. */
export const FAR_AHEAD_MS = 7_000;

/**
 * - `sole`: the cluster has one machine, whose clock is its time.
 * - `agreed`: a majority has confirmed the time, which the monotonic clock has carried since.
 * - `own`: the node follows its clock unconfirmed, because it has reached too few machines that keep the cluster's time.
 * - `starting`: the node has yet to ask the others.
 * - `disputed`: the clocks that it has reached disagree, and no node knows the time.
 */
export const STANDINGS = ['sole', 'agreed', 'own', 'starting', 'disputed'] as const;

export type Standing = (typeof STANDINGS)[number];

export function isSettled(standing: Standing): boolean {
  return standing === 'sole' || standing === 'agreed';
}

export interface Reading {
  readonly machine: string;
  readonly standing: Standing;
  readonly clock: number;
  readonly time: number;
  readonly stamp: number;
  /** The newest stamp that the node has used. It cannot write while the stamp time is far behind that. */
  readonly newest: number;
  /** The round trip. Each true offset lies between the given one and that plus this. */
  readonly slackMs: number;
}

/** The machines whose clocks count in a round, whether they have answered or not. */
export interface Electorate {
  readonly machines: number;
  /** How many of them run a release that does not keep the cluster's time. */
  readonly older: number;
  /** Whether one node may give the whole cluster a lead, with which an earlier release could not work. */
  readonly mayLead: boolean;
}

export interface Verdict {
  readonly standing: Standing;
  readonly time: number;
  readonly stamp: number;
  /** Whether the time is that of another node, rather than the result of a vote. */
  readonly isAdopted: boolean;
}

/** If the clocks of a majority are right, the right time lies in here. */
interface Bounds {
  readonly low: number;
  readonly high: number;
  /** Whether they are wider than the round trips explain, because the machines that would decide have not answered. */
  readonly isWide: boolean;
}

export function judge(own: Reading, heard: readonly Reading[], electorate: Electorate): Verdict {
  const chosen = chooseTime(own, heard, electorate);
  const verdict = { ...chosen, stamp: Math.max(chosen.time, chooseStamp(own, heard, electorate, chosen)) };
  assert(!isSettled(own.standing) || verdict.standing !== 'disputed', 'a node that knows the time keeps it');
  return verdict;
}

function chooseTime(own: Reading, heard: readonly Reading[], electorate: Electorate): Verdict {
  const { machines, older } = electorate;
  // A node that has not known the time has no stamp time worth keeping either.
  const verdict = (standing: Standing, time: number): Verdict => ({
    standing,
    time,
    stamp: isSettled(own.standing) || standing === own.standing ? own.stamp : time,
    isAdopted: false,
  });
  if (machines === 1) return verdict('sole', own.clock);
  if (isOutvoted(electorate)) return { ...verdict('own', own.clock), stamp: own.clock };
  const clocks = firstOfEachMachine([own, ...heard]);
  const bounds = boundsOf(clocks, machines);
  const settled = heard.filter(({ standing }) => isSettled(standing));
  if (isSettled(own.standing))
    return verdict('agreed', bounds === undefined ? own.time : timeWithin(bounds, own, settled));
  const [source] = settled;
  if (source !== undefined) {
    const time = nearOwnClock(own, clamp(own.clock, source.time, source.time + source.slackMs));
    const hasLead = source.stamp - source.time > STAMP_SLACK_MS;
    return { standing: 'agreed', time, stamp: hasLead ? source.stamp : time, isAdopted: true };
  }
  if (bounds?.isWide === false) return verdict('agreed', nearOwnClock(own, clamp(own.clock, bounds.low, bounds.high)));
  // A dispute is not decided by the other side falling silent.
  if (own.standing === 'disputed' && clocks.length === 1) return verdict('disputed', own.time);
  const earliest = minOf(clocks.map(({ clock, slackMs }) => clock + slackMs));
  const disagree = maxOf(clocks.map(({ clock }) => clock)) - earliest > AGREEMENT_MS;
  // The clock of an earlier release cannot be read, so a refusal might last for the whole upgrade.
  return disagree && older === 0 ? verdict('disputed', earliest) : verdict('own', own.clock);
}

/** Whether too many machines run an earlier release for the others ever to be a majority. */
export function isOutvoted({ machines, older }: Electorate): boolean {
  return 2 * older >= machines;
}

function timeWithin({ low, high, isWide }: Bounds, own: Reading, settled: readonly Reading[]): number {
  const isPossible = (time: number): boolean => time >= low - SKEW_MS && time <= high + SKEW_MS;
  let time = clamp(own.time, low, high);
  if (isWide) {
    // The clocks cannot decide between two nodes that have settled apart. The earlier time lets no key expire early.
    const earlier = settled.map((other) => other.time + other.slackMs).filter(isPossible);
    if (earlier.some((other) => other < time - AGREEMENT_MS)) time = minOf(earlier);
  } else if (Math.abs(time - own.time) > SKEW_MS && isPossible(own.clock)) return own.clock;
  return isPossible(own.clock) ? nearOwnClock(own, time) : time;
}

function chooseStamp(own: Reading, heard: readonly Reading[], electorate: Electorate, chosen: Verdict): number {
  const { standing, time, stamp } = chosen;
  if (standing === 'disputed' || isOutvoted(electorate)) return stamp;
  const peers = heard.filter((other) => isSettled(other.standing) || other.standing === standing);
  // A node whose clock is still wrong is not followed, so that its cluster can go back to an earlier release.
  const mayBeFollowed = (other: Reading): boolean =>
    standing === 'sole' ||
    (electorate.mayLead && Math.abs(clamp(time, other.clock, other.clock + other.slackMs) - time) <= AGREEMENT_MS);
  const nodes = [{ ...own, stamp }, ...peers].sort((a, b) => needOf(b) - needOf(a));
  const machines = firstOfEachMachine(nodes);
  const wanted = maxOf(nodes.filter(mayBeFollowed).map(needOf));
  const target = Math.max(wanted, atLeast(machines.map(needOf), electorate.machines) ?? -Infinity);
  if (target > stamp + STAMP_SLACK_MS) return target;
  const most = atMost(
    machines.map((each) => needOf(each) + each.slackMs),
    electorate.machines,
  );
  // A lead that the others do not share only gets this node's ballots refused.
  return most !== undefined && Math.max(most, wanted) < stamp - AGREEMENT_MS ? Math.max(most, wanted) : stamp;
}

/** Returns the stamp time with which the node can write. */
export function needOf({ stamp, newest }: Pick<Reading, 'stamp' | 'newest'>): number {
  return newest > stamp + FAR_AHEAD_MS ? newest : stamp;
}

/** Returns undefined unless a majority of the machines has answered. */
function boundsOf(clocks: readonly Reading[], machines: number): Bounds | undefined {
  const lows = clocks.map(({ clock }) => clock);
  const highs = clocks.map(({ clock, slackMs }) => clock + slackMs);
  const [low, high] = [atLeast(lows, machines), atMost(highs, machines)];
  if (low === undefined || high === undefined) return undefined;
  assert(low <= high, 'two majorities share a machine');
  return { low, high, isWide: (atMost(lows, machines) ?? 0) - (atLeast(highs, machines) ?? 0) > AGREEMENT_MS };
}

/** Returns the highest value that a majority of the machines reaches. */
function atLeast(values: readonly number[], machines: number): number | undefined {
  return values.toSorted((a, b) => b - a)[Math.floor(machines / 2)];
}

/** Returns the lowest value that a majority of the machines does not exceed. */
function atMost(values: readonly number[], machines: number): number | undefined {
  return values.toSorted((a, b) => a - b)[Math.floor(machines / 2)];
}

/** The shards of a machine share its clock, and so have one vote. */
function firstOfEachMachine(readings: readonly Reading[]): Reading[] {
  return [...new Map(readings.toReversed().map((reading) => [reading.machine, reading])).values()];
}

function nearOwnClock({ clock }: Reading, time: number): number {
  return Math.abs(clock - time) <= SKEW_MS ? clock : time;
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(Math.max(value, low), high);
}
