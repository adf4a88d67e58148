/** The defaults of time series: a part of the option table (`option-table.ts`), with the names of Redis 8. */

import { INT64_MAX, narrow } from '../../util/integer-text.ts';
import { choice, exactInteger, memoryBytes, OptionError, single, tolerant } from '../../config/option.ts';

export const MIN_CHUNK_BYTES = 48;
export const MAX_CHUNK_BYTES = 1_048_576;
export const CHUNK_SIZES = `a multiple of 8 in the range [${MIN_CHUNK_BYTES} .. ${MAX_CHUNK_BYTES}]`;

/** Each sample rewrites all rules of its series. */
export const MAX_RULES = 1024;

/** Their positions are stored. RDB files count them from 1. */
export const AGGREGATORS = [
  'min',
  'max',
  'sum',
  'avg',
  'count',
  'first',
  'last',
  'range',
  'std.p',
  'std.s',
  'var.p',
  'var.s',
  'twa',
  'countnan',
  'countall',
] as const;
export type Aggregator = (typeof AGGREGATORS)[number];

/** A rule of `ts-compaction-policy`. The retention is that of its destination. */
export interface DefaultRule {
  readonly aggregator: Aggregator;
  readonly durationMs: number | bigint;
  readonly retentionMs: number | bigint;
  readonly alignment: number | bigint;
}

/** From the longest to the shortest. */
const UNITS_MS: Readonly<Record<string, bigint>> = { d: 86_400_000n, h: 3_600_000n, M: 60_000n, s: 1_000n, m: 1n };

export function isChunkSize(bytes: number): boolean {
  return bytes >= MIN_CHUNK_BYTES && bytes <= MAX_CHUNK_BYTES && bytes % 8 === 0;
}

function chunkSize(word: string): number {
  const bytes = memoryBytes(word) ?? 0;
  if (!isChunkSize(bytes)) throw new OptionError(`argument must be ${CHUNK_SIZES}`);
  return bytes;
}

function difference(word: string): number {
  const value = word.trim() === '' ? NaN : Number(word);
  if (!(value >= 0 && value < Infinity)) throw new OptionError('argument must be a number that is not negative');
  return value;
}

/** Redis shows six decimal places, but CONFIG REWRITE must not round the value. */
function differenceText(value: number): string {
  return Number(value.toFixed(6)) === value ? value.toFixed(6) : String(value);
}

/** Returns NaN unless the text is a time. Only 0 needs no unit. */
function timeMs(text: string): number | bigint {
  const [, digits, unit = ''] = /^(\d{1,19})([a-zA-Z]?)$/.exec(text) ?? [];
  if (Number(digits) === 0) return 0;
  const unitMs = UNITS_MS[unit];
  return digits === undefined || unitMs === undefined ? NaN : narrow(BigInt(digits) * unitMs);
}

function timeText(ms: number | bigint): string {
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, each]) => BigInt(ms) % each === 0n) as [string, bigint];
  return `${BigInt(ms) / unitMs}${unit}`;
}

function defaultRule(text: string): DefaultRule {
  const [name = '', ...words] = text.split(':');
  const aggregator = AGGREGATORS.find((each) => each === name.toLowerCase());
  const [durationMs = NaN, retentionMs = NaN, alignment = 0] = words.map(timeMs);
  const hasTimes =
    words.length <= 3 && durationMs > 0 && [durationMs, retentionMs, alignment].every((ms) => ms <= INT64_MAX);
  if (aggregator !== undefined && hasTimes) return { aggregator, durationMs, retentionMs, alignment };
  throw new OptionError('each rule must be aggregator:duration:retention[:alignment], with times in m, s, M, h or d');
}

function defaultRules(word: string): readonly DefaultRule[] {
  const texts = word.split(';').filter((text) => text !== '');
  if (texts.length > MAX_RULES) throw new OptionError(`a series may have at most ${MAX_RULES} rules`);
  return texts.map(defaultRule);
}

function ruleText({ aggregator, durationMs, retentionMs, alignment }: DefaultRule): string {
  return [aggregator, ...[durationMs, retentionMs, ...(alignment === 0 ? [] : [alignment])].map(timeText)].join(':');
}

export const seriesOptions = {
  'ts-retention-policy': tolerant(
    exactInteger({ initial: 0, summary: 'default RETENTION in milliseconds; 0: samples are kept' }),
  ),
  'ts-duplicate-policy': tolerant(
    choice({
      initial: 'block',
      choices: ['block', 'first', 'last', 'min', 'max', 'sum'],
      summary: 'default DUPLICATE_POLICY',
    }),
  ),
  'ts-compaction-policy': tolerant(
    single<readonly DefaultRule[]>({
      initial: [],
      parse: defaultRules,
      format: (rules) => rules.map(ruleText).join(';'),
      summary: 'rules of a series that its first sample creates, such as max:1M:1d;avg:1h:0',
    }),
  ),
  'ts-ignore-max-time-diff': tolerant(exactInteger({ initial: 0, summary: 'default time of IGNORE in milliseconds' })),
  'ts-ignore-max-val-diff': tolerant(
    single({ initial: 0, parse: difference, format: differenceText, summary: 'default change of value of IGNORE' }),
  ),
  'ts-chunk-size-bytes': tolerant(
    single({ initial: 4096, parse: chunkSize, format: String, summary: 'default CHUNK_SIZE' }),
  ),
  'ts-encoding': tolerant(
    choice({ initial: 'compressed', choices: ['compressed', 'uncompressed'], summary: 'default ENCODING' }),
  ),
} as const;

export const seriesOptionNames = Object.keys(seriesOptions) as readonly (keyof typeof seriesOptions)[];
