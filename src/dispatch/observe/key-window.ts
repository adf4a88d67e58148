/**
 * The keys that clients use most, in windows of some seconds: a sample of the commands is counted, and what is shown is
 * the last full window.
 */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { keyIndexes } from '../../commands/table.ts';
import type { Env } from '../../env/env.ts';
import { TopKeys } from './top-keys.ts';

export interface KeyWindowOptions {
  /** One command of so many is looked at, on average. */
  readonly sampledOf: number;
  readonly seconds: number;
  /** The number of distinct keys tracked in a window. */
  readonly kept: number;
  /**
   * Looks at every command when a window begins, and at fewer the more were looked at: so a quiet node has enough of
   * them to distinguish a hot key from chance, and a busy one does not pay for it.
   */
  readonly isThinning?: boolean;
}

export interface HotKey {
  readonly key: string;
  readonly database: number;
  readonly perSecond: number;
  /** The key's share of all key uses, from 0 to 1. */
  readonly share: number;
}

/** Commands looked at until one of one more is left out. */
const THINNING = 16;

/** Of a command with more keys, only about so many are counted. */
const MAX_COUNTED_KEYS = 1_000;

interface Counted {
  /** Each use counts as much as the commands that it represents on average. */
  readonly keys: TopKeys;
  readonly startUs: number;
  /** Commands looked at, and those that they represent: on average, and in fact. */
  samples: number;
  expected: number;
  commands: number;
}

export class KeyWindow {
  private readonly env: Pick<Env, 'clock' | 'random'>;
  private readonly options: KeyWindowOptions;
  /** Commands until the next one is looked at. */
  private left = 1;
  private step = 1;
  private averageStep = 1;
  private window: Counted;
  private last: (Counted & { readonly seconds: number }) | undefined = undefined;

  constructor(env: Pick<Env, 'clock' | 'random'>, options: KeyWindowOptions) {
    this.env = env;
    this.options = options;
    this.window = this.begun();
    this.next();
  }

  /** Called after each command of a client: mostly counts down. */
  after(command: CommandRow, args: Args, database: number): void {
    if (--this.left > 0) return;
    this.turn();
    const { window, averageStep } = this;
    window.samples++;
    window.expected += averageStep;
    window.commands += this.step;
    this.next();
    const keys = keyIndexes(command, args);
    const stride = Math.ceil(keys.length / MAX_COUNTED_KEYS);
    for (let i = 0; i < keys.length; i += stride) window.keys.add(database, args.at(keys[i] as number), averageStep);
  }

  /** Returns the hottest keys of the last full window, hottest first. */
  hottest(count: number): HotKey[] {
    this.turn();
    const { last } = this;
    if (last === undefined || last.keys.total === 0) return [];
    const { keys, seconds, commands, expected } = last;
    return keys.highest(count).map(({ key, database, sum }) => ({
      key,
      database,
      perSecond: (sum * commands) / expected / seconds,
      share: sum / keys.total,
    }));
  }

  /** Random steps: a client that repeats the same few commands would always be met at the same one. */
  private next(): void {
    const { sampledOf, isThinning = false } = this.options;
    this.averageStep = isThinning ? Math.min(sampledOf, 1 + Math.floor(this.window.samples / THINNING)) : sampledOf;
    this.step = 1 + Math.floor(this.env.random.next() * (2 * this.averageStep - 1));
    this.left = this.step;
  }

  private begun(): Counted {
    const startUs = this.env.clock.monotonicUs();
    return { keys: new TopKeys(this.options.kept), startUs, samples: 0, expected: 0, commands: 0 };
  }

  private turn(): void {
    const seconds = (this.env.clock.monotonicUs() - this.window.startUs) / 1e6;
    if (seconds < this.options.seconds) return;
    // Nothing was asked for long: what was hot then is not any more.
    this.last = seconds < 2 * this.options.seconds ? { ...this.window, seconds } : undefined;
    this.window = this.begun();
    // The step that was in progress may be that of a busy node, and would outweigh all else on one that is quiet now.
    if (this.options.isThinning === true) this.next();
  }
}
