/**
 * Statistics for each command: calls, time, failures and a histogram of times, for INFO commandstats and latencystats
 * and for LATENCY HISTOGRAM.
 *
 * A histogram is log-linear in microseconds, as HdrHistogram's: values below 16 have a bucket each, above that every
 * power of two is split into eight, so a percentile is off by an eighth at most. Recording a time increments one
 * array element.
 */

import type { Command } from '../../commands/command.ts';
import { Cause } from '../../util/activity.ts';
import { EVENT_KINDS } from './command-events.ts';

const SUB_BUCKETS = 8;
const LINEAR_BELOW = 2 * SUB_BUCKETS;
/** Times of 2^36 µs (19 hours) and more share the last bucket. */
const MAX_EXPONENT = 36;
const BUCKETS = LINEAR_BELOW + (MAX_EXPONENT - 4) * SUB_BUCKETS;

/** Bucket of a time in microseconds. */
export function bucketOf(us: number): number {
  if (us < LINEAR_BELOW) return us < 0 ? 0 : us | 0;
  if (us < 2 ** 31) {
    const exponent = 31 - Math.clz32(us);
    return LINEAR_BELOW + (exponent - 4) * SUB_BUCKETS + (us >> (exponent - 3)) - SUB_BUCKETS;
  }
  if (us >= 2 ** MAX_EXPONENT) return BUCKETS - 1;
  const exponent = Math.floor(Math.log2(us));
  const part = Math.floor(us / 2 ** (exponent - 3)) - SUB_BUCKETS;
  return LINEAR_BELOW + (exponent - 4) * SUB_BUCKETS + part;
}

/** Largest whole number of microseconds that falls into the bucket. */
export function bucketTop(bucket: number): number {
  if (bucket < LINEAR_BELOW) return bucket;
  const exponent = Math.floor((bucket - LINEAR_BELOW) / SUB_BUCKETS) + 4;
  const part = (bucket - LINEAR_BELOW) % SUB_BUCKETS;
  return (SUB_BUCKETS + part + 1) * 2 ** (exponent - 3) - 1;
}

const NO_TIMES = new Float64Array(0);

export class CommandStat {
  /** `get`, `config|get`. */
  readonly name: string;
  /** Set if the event log records the command. It is kept here so that no call has to look it up. */
  readonly eventKind: string | undefined;
  readonly cause: Cause;
  calls = 0;
  totalUs = 0;
  /** Refused before it ran, and answered with an error. */
  rejected = 0;
  failed = 0;
  /** The total time of the calls that were slow enough for the slow log. */
  slowUs = 0;
  /** Shared by all commands that were never timed. */
  private times = NO_TIMES;
  /** Calls in it. */
  timed = 0;

  constructor(name: string) {
    this.name = name;
    this.cause = new Cause('command', name);
    this.eventKind = EVENT_KINDS.get(name);
  }

  /** `us`: of each of the calls. */
  record(us: number, failed: boolean, tracked: boolean, calls = 1): void {
    this.calls += calls;
    this.totalUs += us * calls;
    if (failed) this.failed += calls;
    if (!tracked) return;
    if (this.times === NO_TIMES) this.times = new Float64Array(BUCKETS);
    const bucket = bucketOf(us);
    this.times[bucket] = (this.times[bucket] as number) + calls;
    this.timed += calls;
  }

  /** The time in µs that `percentile` percent of the calls did not exceed; 0 without calls. */
  percentileUs(percentile: number): number {
    const target = Math.max(1, Math.ceil((percentile / 100) * this.timed));
    let sum = 0;
    for (let bucket = 0; bucket < this.times.length; bucket++) {
      sum += this.times[bucket] as number;
      if (sum >= target && sum > 0) return bucketTop(bucket);
    }
    return 0;
  }

  get hasTimes(): boolean {
    return this.timed > 0;
  }

  /** For 1, 2, 4, … µs the number of calls that took at most that long, up to the slowest call. */
  cumulative(): [upToUs: number, calls: number][] {
    const pairs: [number, number][] = [];
    let sum = 0;
    let bucket = 0;
    for (let top = 1; sum < this.timed; top *= 2) {
      const before = sum;
      for (; bucket < BUCKETS && (bucketTop(bucket) <= top || bucket === BUCKETS - 1); bucket++) {
        sum += this.times[bucket] as number;
      }
      if (sum > before) pairs.push([top, sum]);
    }
    return pairs;
  }

  /** For each of `tops`, ascending times in µs, the number of calls that took at most that long. */
  callsUpTo(tops: readonly number[]): number[] {
    let sum = 0;
    let bucket = 0;
    return tops.map((top) => {
      for (; bucket < this.times.length && bucketTop(bucket) <= top; bucket++) sum += this.times[bucket] as number;
      return sum;
    });
  }

  reset(): void {
    this.calls = 0;
    this.totalUs = 0;
    this.rejected = 0;
    this.failed = 0;
    this.slowUs = 0;
    this.resetTimes();
  }

  resetTimes(): void {
    this.times.fill(0);
    this.timed = 0;
  }
}

/** One `CommandStat` for each command, subcommands separately. */
export class CommandStats {
  private readonly byCommand = new Map<Command<never>, CommandStat>();
  private byName = new Map<string, CommandStat>();
  /** The same command often comes several times in a row. */
  private lastCommand: Command<never> | undefined = undefined;
  private lastStat = new CommandStat('');

  /** Registers all commands with their full names. */
  addAll(commands: readonly Command<never>[]): void {
    this.lastCommand = undefined;
    for (const command of commands) {
      this.byCommand.set(command, new CommandStat(command.name));
      for (const subcommand of command.subcommands ?? []) {
        this.byCommand.set(subcommand, new CommandStat(`${command.name}|${subcommand.name}`));
      }
    }
    this.byName = new Map(Array.from(this.byCommand.values(), (stat) => [stat.name, stat]));
  }

  named(fullName: string): CommandStat | undefined {
    return this.byName.get(fullName);
  }

  of(command: Command<never>): CommandStat {
    if (command === this.lastCommand) return this.lastStat;
    let stat = this.byCommand.get(command);
    if (stat === undefined) this.byCommand.set(command, (stat = new CommandStat(command.name)));
    this.lastCommand = command;
    this.lastStat = stat;
    return stat;
  }

  /** Calls of the command with this full name. */
  callsOf(name: string): number {
    for (const stat of this.byCommand.values()) if (stat.name === name) return stat.calls;
    return 0;
  }

  all(): IterableIterator<CommandStat> {
    return this.byCommand.values();
  }

  reset(): void {
    for (const stat of this.byCommand.values()) stat.reset();
  }
}

/** Codes of errors beyond this many are counted together, so that a client cannot fill the memory with new codes. */
export const MAX_ERROR_CODES = 128;
const OTHER_ERRORS = 'OTHER';

/** How many errors were answered, by their code: the first word of the message. */
export class ErrorStats {
  private readonly counts = new Map<string, number>();
  total = 0;

  count(message: string): void {
    this.total++;
    const space = message.indexOf(' ');
    let code = space < 0 ? message : message.slice(0, space);
    if (!this.counts.has(code) && this.counts.size >= MAX_ERROR_CODES) code = OTHER_ERRORS;
    this.counts.set(code, (this.counts.get(code) ?? 0) + 1);
  }

  entries(): IterableIterator<[string, number]> {
    return this.counts.entries();
  }

  reset(): void {
    this.counts.clear();
    this.total = 0;
  }
}
