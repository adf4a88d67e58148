/**
 * Which keys clients use most. Always: a sample of the commands, in windows of ten seconds, for KV.HOTKEYS, INFO and
 * metrics. On request as in Redis (HOTKEYS START): the time and the bytes that each key costs. On request as in Valkey
 * (`hotkeys-top-k`): a sample and windows of the size that was asked for.
 *
 * Only what clients ask of this node is counted, not what other nodes do here, so sums over all nodes are right.
 */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { HOT_PER_SECOND } from '../../config/hot-keys.ts';
import type { Env } from '../../env/env.ts';
import { type HotKey, KeyWindow, type KeyWindowOptions } from './key-window.ts';
import { TopKeys } from './top-keys.ts';
import { replyWireBytes, requestWireBytes } from './wire-bytes.ts';
import { slotOf } from '../../schema/slot.ts';

/** On a busy node one command of so many is looked at, on average: the cost must not show. */
export const SAMPLED_OF = 64;
const WINDOW_SECONDS = 10;

/** The number of distinct keys tracked in a window, and in a session of HOTKEYS. */
const KEPT_KEYS = 256;
const KEPT_IN_SESSION = 4_096;
/** Extra keys tracked beyond those that `hotkeys-top-k` shows, since they may still overtake them. */
const WATCHED_SPARE = 256;

export interface SessionOptions {
  readonly cpu: boolean;
  readonly net: boolean;
  readonly count: number;
  /** 0: until it is stopped. */
  readonly seconds: number;
  /** One key use of so many is counted. */
  readonly sampledOf: number;
  /** If given, only the keys of these slots are counted. */
  readonly slots?: ReadonlySet<number> | undefined;
}

/** What HOTKEYS START has begun. */
export class HotKeySession {
  readonly options: SessionOptions;
  readonly startedMs: number;
  readonly startedCpu: { readonly userUs: number; readonly systemUs: number };
  readonly byTime = new TopKeys(KEPT_IN_SESSION);
  readonly byBytes = new TopKeys(KEPT_IN_SESSION);
  allUs = 0;
  allBytes = 0;
  /** What the keys of the selected slots have cost, and the sampled ones among them. */
  readonly selected = { us: 0, bytes: 0 };
  readonly sampled = { us: 0, bytes: 0 };
  endedMs: number | undefined = undefined;

  constructor(options: SessionOptions, startedMs: number, startedCpu: { userUs: number; systemUs: number }) {
    this.options = options;
    this.startedMs = startedMs;
    this.startedCpu = startedCpu;
  }
}

interface Watched {
  readonly count: number;
  readonly options: KeyWindowOptions;
  readonly window: KeyWindow;
}

export class HotKeys {
  private readonly env: Pick<Env, 'clock' | 'random'>;
  private readonly always: KeyWindow;
  private watched: Watched | undefined = undefined;
  session: HotKeySession | undefined = undefined;

  constructor(env: Pick<Env, 'clock' | 'random'>) {
    this.env = env;
    this.always = new KeyWindow(env, {
      sampledOf: SAMPLED_OF,
      seconds: WINDOW_SECONDS,
      kept: KEPT_KEYS,
      isThinning: true,
    });
  }

  /** Called after each command of a client: mostly counts down. */
  after(command: CommandRow, args: Args, database: number, us: number, reply: Reply): void {
    const { session } = this;
    if (session !== undefined && this.isRunning(session)) this.measure(session, command, args, database, us, reply);
    this.watched?.window.after(command, args, database);
    this.always.after(command, args, database);
  }

  /** Returns the hottest keys of the last ten seconds, hottest first. */
  hottest(count: number): HotKey[] {
    return this.always.hottest(count);
  }

  /** `hotkeys-top-k` and what belongs to it, as in Valkey. `count`: 0 for none. */
  watch(count: number, percentage: number, seconds: number): void {
    const options = { sampledOf: 100 / percentage, seconds, kept: WATCHED_SPARE + count };
    this.watched = count === 0 ? undefined : { count, options, window: new KeyWindow(this.env, options) };
  }

  /** HOTKEYS RESET. */
  reset(): void {
    const { watched } = this;
    this.session = undefined;
    if (watched !== undefined) this.watched = { ...watched, window: new KeyWindow(this.env, watched.options) };
  }

  /** Returns what Valkey's HOTKEYS GET shows, or undefined if `hotkeys-top-k` is not set. */
  watchedKeys(): HotKey[] | undefined {
    return this.watched?.window.hottest(this.watched.count);
  }

  /** The hottest key's share of all key uses, from 0 to 1. It is 0 if that key is used too little to be hot. */
  get hottestShare(): number {
    const [hottest] = this.hottest(1);
    return hottest === undefined || hottest.perSecond < HOT_PER_SECOND ? 0 : hottest.share;
  }

  start(options: SessionOptions, cpu: { userUs: number; systemUs: number }): void {
    this.session = new HotKeySession(options, this.env.clock.wallMs(), cpu);
  }

  isRunning(session: HotKeySession): boolean {
    const { options, startedMs } = session;
    if (session.endedMs !== undefined) return false;
    const endMs = startedMs + options.seconds * 1000;
    if (options.seconds === 0 || this.env.clock.wallMs() < endMs) return true;
    session.endedMs = endMs;
    return false;
  }

  stop(session: HotKeySession): void {
    if (this.isRunning(session)) session.endedMs = this.env.clock.wallMs();
  }

  private measure(
    session: HotKeySession,
    command: CommandRow,
    args: Args,
    database: number,
    us: number,
    reply: Reply,
  ): void {
    const { cpu, net, sampledOf, slots } = session.options;
    const bytes = net ? requestWireBytes(args) + replyWireBytes(reply) : 0;
    session.allUs += us;
    session.allBytes += bytes;
    const keys = keyIndexes(command, args);
    for (const i of keys) {
      if (slots?.has(slotOf(args.at(i), 0, args.length(i))) === false) continue;
      session.selected.us += us / keys.length;
      session.selected.bytes += bytes / keys.length;
      if (sampledOf > 1 && this.env.random.next() * sampledOf >= 1) continue;
      session.sampled.us += us / keys.length;
      session.sampled.bytes += bytes / keys.length;
      if (cpu) session.byTime.add(database, args.at(i), us / keys.length);
      if (net) session.byBytes.add(database, args.at(i), bytes / keys.length);
    }
  }
}
