/**
 * An option of the configuration: how it is parsed and formatted, and when it may change. The functions below create
 * the kinds of options in the table (`option-table.ts`). Errors have the texts of CONFIG SET in Redis 7.0.
 */

import { INT64_MAX, narrow } from '../util/integer-text.ts';

/** An option refuses a value; the message is what CONFIG SET shows after the dash. */
export class OptionError extends Error {
  override readonly name = 'OptionError';
}

/**
 * `live`: CONFIG SET may change it. `start`: only the file or the command line sets it, as in Redis. `restart`: Redis changes
 * it at once, and here CONFIG SET takes it for the next start.
 */
export type ChangeTime = 'live' | 'start' | 'restart';

export interface Option<T> {
  readonly initial: T;
  readonly change: ChangeTime;
  /** One line for `--help` and docs/directives.md. */
  readonly summary: string;
  /**
   * The directive has no effect, or not the one it has in Redis: what happens instead. Logged when a file sets it; a
   * value in a file that Redis would refuse is then ignored.
   */
  readonly instead?: string;
  /** Whether the initial value describes what Kvorum does anyway, so that it needs no warning. */
  readonly initialHolds?: boolean;
  /** The option takes effect if this directive is `yes`. `instead` describes what happens otherwise. */
  readonly effectiveWith?: 'eviction';
  /** A bad value in the file is ignored with a warning. Earlier releases started with it, when the option had no effect. */
  readonly ignoresBadValue?: boolean;
  /** Returns a remark for the log about an accepted value, or undefined if there is none. */
  remark?(words: readonly string[]): string | undefined;
  /** True if CONFIG SET splits its value at blanks, and a line of the file may have any number of words. */
  readonly manyWords: boolean;
  /**
   * Parses `words`; throws `OptionError`. `current` is the previous value; `repeated`: this file or command line has
   * set the option before (lines of `save` add up).
   */
  parse(words: readonly string[], current: T, repeated: boolean): T;
  /** The value as CONFIG GET shows it. */
  format(value: T): string;
  /** The value as lines of words that `parse` accepts, for CONFIG REWRITE. None: nothing to write. */
  lines(value: T): readonly (readonly string[])[];
}

interface Common {
  readonly change?: ChangeTime;
  readonly summary?: string;
  readonly instead?: string;
  readonly initialHolds?: boolean;
}

/** The fields of an option that every kind takes over. */
function commonOf(common: Common): Pick<Option<unknown>, 'change' | 'summary' | 'instead' | 'initialHolds'> {
  const { change = 'live', summary = '', instead, initialHolds = false } = common;
  return { change, summary, initialHolds, ...(instead === undefined ? {} : { instead }) };
}

export function single<T>(
  common: Common & { initial: T; parse(word: string, current: T): T; format(value: T): string },
): Option<T> {
  return {
    initial: common.initial,
    ...commonOf(common),
    manyWords: false,
    parse(words, current) {
      const [word] = words;
      if (word === undefined || words.length !== 1) throw new OptionError('wrong number of arguments');
      return common.parse(word, current);
    },
    format: (value) => common.format(value),
    lines: (value) => [[common.format(value)]],
  };
}

/** Redis shows 64-bit limits; values above 2^53 are treated as 2^53 - 1. */
const INT64_MAX_TEXT = '9223372036854775807';
const UNBOUNDED = Number.MAX_SAFE_INTEGER;

function range(min: number, max: number): string {
  const high = max === UNBOUNDED ? INT64_MAX_TEXT : String(max);
  return `argument must be between ${min} and ${high} inclusive`;
}

function inRange(value: number, min: number, max: number): number {
  if (value < min || value > max) throw new OptionError(range(min, max));
  return value;
}

function wholeNumber(word: string): number {
  if (!/^-?\d{1,19}$/.test(word)) throw new OptionError("argument couldn't be parsed into an integer");
  return Math.min(Number(word), UNBOUNDED);
}

export function integer(common: Common & { initial: number; min: number; max?: number }): Option<number> {
  const max = common.max ?? UNBOUNDED;
  return single({
    ...common,
    parse: (word) => inRange(wholeNumber(word), common.min, max),
    format: String,
  });
}

/** An integer that is not negative, and keeps all 63 bits. It is a number if it is safe. */
export function exactInteger(common: Common & { initial: number }): Option<number | bigint> {
  return single<number | bigint>({
    ...common,
    parse(word) {
      if (wholeNumber(word) < 0 || BigInt(word) > INT64_MAX) throw new OptionError(range(0, UNBOUNDED));
      return narrow(BigInt(word));
    },
    format: String,
  });
}

/** For a directive that earlier releases ignored: a file with a bad value must still start. */
export function tolerant<T>(option: Option<T>): Option<T> {
  return { ...option, ignoresBadValue: true };
}

/** The option takes all values of `option`, and keeps them within these. */
export function bounded(option: Option<number>, min: number, max: number): Option<number> {
  const keep = (value: number): number => Math.min(Math.max(value, min), max);
  return {
    ...option,
    parse: (given, current, repeated) => keep(option.parse(given, current, repeated)),
    remark([word]) {
      const value = keep(Number(word));
      return value === Number(word) ? undefined : `${value} instead of ${word}`;
    },
  };
}

const UNIT_BYTES: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  k: 1000,
  kb: 1024,
  m: 1000 ** 2,
  mb: 1024 ** 2,
  g: 1000 ** 3,
  gb: 1024 ** 3,
};

/** Parses a memory size like `64mb` into bytes (1k is 1000, 1kb is 1024, as in redis.conf); undefined if invalid. */
export function memoryBytes(word: string): number | undefined {
  const match = /^(\d{1,19})([a-z]*)$/i.exec(word);
  const unit = UNIT_BYTES[(match?.[2] ?? '').toLowerCase()];
  if (match === null || unit === undefined) return undefined;
  return Math.min(Number(match[1]) * unit, UNBOUNDED);
}

export function memory(common: Common & { initial: number; min?: number; max?: number }): Option<number> {
  return single({
    ...common,
    parse(word) {
      const bytes = memoryBytes(word);
      if (bytes === undefined) throw new OptionError('argument must be a memory value');
      // The initial value may be a 0 below the range, which leaves the choice to the node.
      return bytes === common.initial ? bytes : inRange(bytes, common.min ?? 0, common.max ?? UNBOUNDED);
    },
    format: String,
  });
}

export function yesNo(common: Common & { initial: boolean }): Option<boolean> {
  return single({
    ...common,
    parse(word) {
      const lower = word.toLowerCase();
      if (lower !== 'yes' && lower !== 'no') throw new OptionError("argument must be 'yes' or 'no'");
      return lower === 'yes';
    },
    format: (value) => (value ? 'yes' : 'no'),
  });
}

/** One of a few words. */
export function choice<const T extends string>(
  common: Common & {
    initial: NoInfer<T>;
    choices: readonly T[];
    /** Choices of versions after Redis 7.0, whose errors do not name them. */
    newer?: readonly T[];
  },
): Option<T> {
  return single<T>({
    ...common,
    parse(word) {
      const all = [...common.choices, ...(common.newer ?? [])];
      const found = all.find((choice) => choice.toLowerCase() === word.toLowerCase());
      if (found !== undefined) return found;
      throw new OptionError(`argument(s) must be one of the following: ${common.choices.join(', ')}`);
    },
    format: (value) => value,
  });
}

export function text(common: Common & { initial: string; check?(word: string): void }): Option<string> {
  return single({
    ...common,
    parse(word) {
      common.check?.(word);
      return word;
    },
    format: (value) => value,
  });
}

/** An option with several words. */
export function words<T>(
  common: Common & {
    initial: T;
    parse(words: readonly string[], current: T, repeated: boolean): T;
    format(value: T): string;
    lines?(value: T): readonly (readonly string[])[];
  },
): Option<T> {
  return {
    initial: common.initial,
    ...commonOf(common),
    manyWords: true,
    parse: (given, current, repeated) => common.parse(given, current, repeated),
    format: (value) => common.format(value),
    lines: (value) => common.lines?.(value) ?? [common.format(value).split(' ')],
  };
}

/** The rights of a file, as in `chmod`; 0: those that the operating system gives. */
export function octal(common: Common & { initial: number }): Option<number> {
  return single({
    ...common,
    parse(word) {
      if (!/^[0-7]{1,4}$/.test(word)) throw new OptionError("argument couldn't be parsed as an octal number");
      return Number.parseInt(word, 8);
    },
    format: (value) => value.toString(8),
  });
}

/** Bytes, or a share of another option as `5%`. */
export function memoryOrPercent(common: Common & { initial: string }): Option<string> {
  return single({
    ...common,
    parse(word) {
      const [, percent] = /^(\d{1,9})%$/.exec(word) ?? [];
      const bytes = memoryBytes(word);
      if (percent === undefined && bytes === undefined)
        throw new OptionError('argument must be a memory or percent value');
      if (Number(percent) > 100) throw new OptionError('percentage argument must be less or equal to 100');
      return percent === undefined ? String(bytes) : `${Number(percent)}%`;
    },
    format: (value) => value,
  });
}

/**
 * Parses the words of a line. If they are refused and a word begins with #, the rest is taken for a comment, which Redis
 * refuses. `used`: the words before it. Throws `OptionError`.
 */
export function parseGiven(
  option: Option<unknown>,
  given: readonly string[],
  current: unknown,
  repeated: boolean,
): { readonly value: unknown; readonly used: readonly string[] } {
  try {
    return { value: option.parse(given, current, repeated), used: given };
  } catch (error) {
    const comment = given.findIndex((word, i) => i > 0 && word.startsWith('#'));
    if (comment < 0 || !(error instanceof OptionError)) throw error;
    const used = given.slice(0, comment);
    return { value: option.parse(used, current, repeated), used };
  }
}

/** Directives that have no effect here; `instead`: what happens instead. */
export function withoutEffect(
  instead: string,
  options: Readonly<Record<string, Option<unknown>>>,
): Readonly<Record<string, Option<unknown>>> {
  return Object.fromEntries(Object.entries(options).map(([name, option]) => [name, { ...option, instead }]));
}
