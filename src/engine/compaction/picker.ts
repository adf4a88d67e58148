/**
 * Which tables to compact next: a pure function of the version.
 *
 * Leveled compaction, as in LevelDB and RocksDB: level 0 is due by its number of tables, a deeper level by its size
 * against a target that grows tenfold per level. One table at a time moves down, round robin by key, merged with the
 * tables it overlaps. If no level is over its target, tables that are worth rewriting for other reasons are taken:
 * those that are marked because of dead bytes (dead-space.ts), those with many tombstones, and those old enough for the
 * caller's filter to see them again.
 *
 * If most values go to blob files, a flush makes a very small table, and merging four of those into level 1 would rewrite
 * that level far too often. Level 0 is then *tiered*: its newest tables are merged with each other until it is large enough.
 *
 * Damaged tables are excluded: nothing may be merged with them, nor end up below a newer one of them. Tables that are
 * stuck for that reason gather in level 0 and are merged within it (RocksDB's "intra-L0"), by similar size, so that
 * their number grows only with the logarithm of what is written until the store is repaired.
 *
 * Properties (test/engine/compaction-picker.test.ts): a choice never leaves an overlapping older table of level 0
 * behind, takes all of the output level that it overlaps, and never names an excluded table; a choice within level 0 is of
 * tables that are neighbours in age.
 */

import { compareBytes } from '../../util/bytes.ts';
import type { TableMeta } from '../table/format.ts';
import { newestVisible } from '../table/range-tombstones.ts';
import { coveredSpans } from './covered-spans.ts';
import type { Level } from '../manifest/level.ts';
import { LEVELS, overlaps, totalBytes, type Placed, type Version } from '../manifest/version.ts';

export interface PickerOptions {
  /** Tables of level 0 at which it is due. */
  readonly level0Tables: number;
  /** Target of level 1; each deeper one may hold `levelFactor` times the one above. */
  readonly level1Bytes: number;
  readonly levelFactor: number;
  /** The size of the tables of levels 1 and 2; see `tableBytesOf`. */
  readonly tableBytes: number;
  /** Part of a table's records that are tombstones at which it is worth rewriting. */
  readonly tombstonePart: number;
  /** A table this old is rewritten, so that the caller's filter sees its records; 0: never. */
  readonly maxAgeMs: number;
}

export const defaultPickerOptions: PickerOptions = {
  level0Tables: 4,
  level1Bytes: 256 << 20,
  levelFactor: 10,
  tableBytes: 8 << 20,
  tombstonePart: 0.5,
  maxAgeMs: 0,
};

export interface PickerInput {
  readonly version: Version;
  readonly options: PickerOptions;
  /** For each level the (exclusive) end of the last compaction from it, where the next one begins. */
  readonly cursors: readonly (Uint8Array | undefined)[];
  /** Tables that must not be touched: damaged ones and those of a running compaction. */
  readonly excluded: ReadonlySet<number>;
  /** Tables that are to be compacted to reclaim dead bytes. */
  readonly marked?: ReadonlySet<number>;
  /** The disk space that a compaction may take. By default there is no limit. */
  readonly roomBytes?: number;
  readonly nowMs: number;
  /** Smallest live snapshot. Undefined if there is none. */
  readonly oldestSnapshot: number | undefined;
}

export type Reason =
  | 'level-0'
  | 'within-level-0'
  | 'size'
  | 'dead-bytes'
  | 'tombstones'
  | 'age'
  | 'blob-files'
  | 'manual';

/** What to do: merge `runs` (newest first) into `outputLevel`, or `move` the one table there as it is. */
export interface Choice {
  readonly reason: Reason;
  readonly inputLevel: number;
  readonly outputLevel: number;
  readonly runs: readonly (readonly TableMeta[])[];
  readonly move: boolean;
  readonly bottommost: boolean;
  readonly grandparents: readonly { readonly upper: Uint8Array; readonly bytes: number }[];
}

/** A table moves down unread only if it overlaps at most this many table sizes two levels down. */
const MOVE_GRANDPARENT_TABLES = 10;

/**
 * A merge within level 0 includes the next older table if it is at most this many times as large as the newer ones
 * together.
 */
const WITHIN_LEVEL0_FACTOR = 2;

/** Level 0 is tiered below this part of the size of level 1, and with at most so many tables besides its newest tier. */
const TIERED_PART = 2 / 3;
const MAX_OLDER_TIERS = 5;

/** Like `WITHIN_LEVEL0_FACTOR`. Just above 1, it makes each tier twice as large as the one before. */
const TIER_FACTOR = 1.2;

/** Tables of references have many records for their size, so dozens of flushes arrive during one merge into level 1. */
const REFERENCE_TABLES_PER_TABLE = 3;

/** A scan passes fewer tombstones than this in a few milliseconds. */
const MANY_TOMBSTONES = 10_000;

/** A compaction rewrites about this many bytes in the time in which a scan passes one tombstone. */
const BYTES_PER_TOMBSTONE = 256;

/** An edit drops at most so many dead tables, so that it stays short after a FLUSHALL. */
const MAX_DEAD_TABLES = 32;

function targetBytes(level: number, options: PickerOptions): number {
  return options.level1Bytes * options.levelFactor ** (level - 1);
}

/**
 * The size of the tables that a compaction writes to a level. It doubles in each of levels 3 to 5, since every table
 * takes memory and a file descriptor.
 */
export function tableBytesOf(level: number, options: PickerOptions): number {
  return options.tableBytes * 2 ** Math.min(Math.max(level - 2, 0), 3);
}

/** Size of a level relative to its target; it is due from 1 on. */
export function score(version: Version, level: number, options: PickerOptions): number {
  if (level === 0) return (newestTier(version) ?? version.level0).length / options.level0Tables;
  return version.bytesIn(level) / targetBytes(level, options);
}

/** Bytes that compactions still have to move before no level is over its target. */
export function debtBytes(version: Version, options: PickerOptions): number {
  let debt = score(version, 0, options) >= 1 ? version.bytesIn(0) : 0;
  for (let level = 1; level < LEVELS - 1; level++) {
    debt += Math.max(0, version.bytesIn(level) - targetBytes(level, options));
  }
  return debt;
}

/** The most urgent compaction. Returns undefined if there is nothing to do. */
export function pickCompaction(input: PickerInput): Choice | undefined {
  const choice = pickUrgent(input);
  return choice?.inputLevel === 0 && choice.outputLevel === 1 ? fitted(input, choice) : choice;
}

/**
 * A merge of levels 0 and 1 can be larger than the reserve of a full disk, and deletions would then never reach the data.
 * So it is made in smaller steps: only the oldest tables go down, and level 1 is emptied table by table until one fits.
 */
function fitted(input: PickerInput, choice: Choice): Choice {
  const { roomBytes = Infinity } = input;
  const fits = ({ move, runs }: Choice): boolean => move || totalBytes(runs.flat()) <= roomBytes;
  if (fits(choice)) return choice;
  const chosen = new Set(choice.runs.flat());
  const tables = input.version.level0.filter((table) => chosen.has(table));
  for (let from = 1; from < tables.length; from++) {
    const smaller = choiceOf(input, choice.reason, 0, 1, tables.slice(from));
    if (smaller !== undefined && fits(smaller)) return smaller;
  }
  const lower = pickRoundRobin(input, 1);
  // If nothing fits, the merge may still succeed, because it drops dead records.
  return lower !== undefined && fits(lower) ? lower : choice;
}

function pickUrgent(input: PickerInput): Choice | undefined {
  const { version, options } = input;
  const due: { level: number; score: number }[] = [];
  for (let level = 0; level < LEVELS - 1; level++) {
    const levelScore = score(version, level, options);
    if (levelScore >= 1) due.push({ level, score: levelScore });
  }
  due.sort((a, b) => b.score - a.score || a.level - b.level);
  for (const { level } of due) {
    const choice =
      level === 0
        ? (pickTier(input) ?? pickLevel0(input, 'level-0') ?? pickWithinLevel0(input))
        : pickRoundRobin(input, level);
    if (choice !== undefined) return choice;
  }
  return pickSingles(input);
}

/**
 * A compaction of everything in `level` into the next one, for compacting by hand. Returns undefined if there is
 * nothing.
 */
export function pickWholeLevel(input: PickerInput, level: number): Choice | undefined {
  const tables =
    level === 0
      ? movableLevel0(input)
      : input.version
          .level(level)
          .slice()
          .filter((table) => !input.excluded.has(table.number));
  if (tables.length === 0) return undefined;
  if (level === 0) return choiceOf(input, 'manual', 0, 1, tables);
  return choiceOf(input, 'manual', level, Math.min(level + 1, LEVELS - 1), tables);
}

/** The tables of level 0 that may go down: those that are older than every excluded one. */
function movableLevel0({ version, excluded }: PickerInput): readonly TableMeta[] {
  const all = version.level0;
  return excluded.size === 0 ? all : all.slice(all.findLastIndex((table) => excluded.has(table.number)) + 1);
}

/** From the oldest table of level 0 on, all that overlap each other, since none of them may be overtaken. */
function pickLevel0(input: PickerInput, reason: Reason): Choice | undefined {
  const tables = movableLevel0(input);
  const oldest = tables.at(-1);
  if (oldest === undefined) return undefined;
  let { lower, upper } = oldest;
  let chosen: TableMeta[] = [oldest];
  for (;;) {
    const overlapping = tables.filter((table) => overlaps(table, lower, upper));
    if (overlapping.length === chosen.length) break;
    chosen = overlapping;
    ({ lower, upper } = boundsOf(chosen));
  }
  return choiceOf(input, reason, 0, 1, chosen);
}

/** Returns the newest tables of level 0 that are worth merging, or undefined if that level is not tiered. */
function newestTier(version: Version): readonly TableMeta[] | undefined {
  const { bytes, blobBytes } = version.level(0);
  if (blobBytes <= bytes || bytes >= TIERED_PART * version.bytesIn(1)) return undefined;
  const tier: TableMeta[] = [];
  for (const table of version.level0) {
    if (tier.length > 0 && table.bytes > TIER_FACTOR * totalBytes(tier)) break;
    tier.push(table);
  }
  return version.level0.length - tier.length > MAX_OLDER_TIERS ? undefined : tier;
}

function pickTier({ version, excluded }: PickerInput): Choice | undefined {
  const tier = newestTier(version) ?? [];
  return tier.length < 2 || tier.some(({ number }) => excluded.has(number)) ? undefined : withinLevel0(tier);
}

/** Rewrites one table within its level, to move its values out of some blob files. */
export function pickInPlace(version: Version, { level, table }: Placed): Choice {
  const bottommost = level > 0 && version.isBottommost(level, table.lower, table.upper);
  return { ...withinLevel0([table]), reason: 'blob-files', inputLevel: level, outputLevel: level, bottommost };
}

/** Merges tables of level 0 that cannot move down into one that stays there. */
function pickWithinLevel0({ version, options, excluded }: PickerInput): Choice | undefined {
  const chosen = mergeableLevel0(version, excluded);
  return chosen.length < Math.max(2, options.level0Tables) ? undefined : withinLevel0(chosen);
}

function withinLevel0(chosen: readonly TableMeta[]): Choice {
  return {
    reason: 'within-level-0',
    inputLevel: 0,
    outputLevel: 0,
    runs: chosen.map((table) => [table]),
    move: false,
    bottommost: false,
    grandparents: [],
  };
}

/**
 * The longest run of neighbours in level 0 that is worth merging: no table is much larger than all newer ones
 * together.
 */
function mergeableLevel0(version: Version, excluded: ReadonlySet<number>): readonly TableMeta[] {
  const all = version.level0;
  let best: readonly TableMeta[] = [];
  for (let from = 0; from + best.length < all.length; from++) {
    let bytes = 0;
    let to = from;
    for (; to < all.length; to++) {
      const table = all[to] as TableMeta;
      if (excluded.has(table.number) || (to > from && table.bytes > WITHIN_LEVEL0_FACTOR * bytes)) break;
      bytes += table.bytes;
    }
    if (to - from > best.length) best = all.slice(from, to);
  }
  return best;
}

/** The number of tables that compaction can remove from level 0. */
export function level0Backlog(version: Version, excluded: ReadonlySet<number>): number {
  return excluded.size === 0
    ? (newestTier(version) ?? version.level0).length
    : mergeableLevel0(version, excluded).length;
}

/** The backlog by which writers are held back. */
export function stallingBacklog(version: Version, excluded: ReadonlySet<number>): number {
  const { bytes, blobBytes } = version.level(0);
  return Math.ceil(level0Backlog(version, excluded) / (blobBytes > bytes ? REFERENCE_TABLES_PER_TABLE : 1));
}

/** The first table behind the level's cursor for which there is a choice. */
function pickRoundRobin(input: PickerInput, level: number): Choice | undefined {
  const tables = input.version.level(level);
  const cursor = input.cursors[level];
  const from = cursor === undefined ? 0 : tables.firstFrom(cursor);
  for (let i = 0; i < tables.length; i++) {
    const table = tables.get((from + i) % tables.length) as TableMeta;
    const choice = choiceOf(input, 'size', level, level + 1, [table]);
    if (choice !== undefined) return choice;
  }
  return undefined;
}

/** Tables that are worth a compaction of their own. */
function pickSingles(input: PickerInput): Choice | undefined {
  const { version, options, nowMs } = input;
  const marked = [...(input.marked ?? [])].flatMap((number) => version.find(number) ?? []);
  const mayHaveReason = ({ hasRangeTombstones, tombstonePart, createdMs }: Level): boolean =>
    hasRangeTombstones || tombstonePart >= options.tombstonePart || isOld(createdMs);
  for (let level = LEVELS - 1; level >= 0; level--) {
    let choice: Choice | undefined;
    for (const each of marked) if (each.level === level) choice ??= choiceFor(each.table, level);
    choice ??= version.level(level).pick(mayHaveReason, (table) => choiceFor(table, level));
    if (choice !== undefined) return choice;
  }
  return undefined;

  function isOld(createdMs: number): boolean {
    return options.maxAgeMs > 0 && nowMs - createdMs >= options.maxAgeMs;
  }

  function choiceFor(table: TableMeta, level: number): Choice | undefined {
    const reason = reasonFor(input, table, level);
    if (reason === undefined) return undefined;
    if (level === 0) return pickLevel0(input, reason);
    return choiceOf(input, reason, level, singleOutputLevel(version, table, level), [table]);
  }

  function reasonFor(from: PickerInput, table: TableMeta, level: number): Reason | undefined {
    if (from.excluded.has(table.number)) return undefined;
    if (from.marked?.has(table.number) === true) return 'dead-bytes';
    if (isOld(table.createdMs)) return 'age';
    // As long as a snapshot needs the tombstones, rewriting would not remove them.
    if (from.oldestSnapshot !== undefined && table.maxSequence > from.oldestSnapshot) return undefined;
    const isDense = table.records > 0 && table.tombstones / table.records >= options.tombstonePart;
    if (level === 0) {
      const isWorthIt = killsMoreThanItCosts(version, table) || (isDense && slowsScans(version, table));
      return isWorthIt ? 'tombstones' : undefined;
    }
    if (isDense || table.rangeTombstones.count > 0) return 'tombstones';
    return undefined;
  }
}

/**
 * Whether range tombstones of a table in level 0 delete at least as much from older tables as has to be rewritten to
 * get rid of them. Tables that they delete completely are dropped unread before this (`deadTables`). A table that has
 * other data too would stay until enough is written, which after a FLUSHALL may be never. A table counts as deleted
 * if its first key is.
 */
function killsMoreThanItCosts(version: Version, table: TableMeta): boolean {
  const { rangeTombstones } = table;
  if (rangeTombstones.count === 0) return false;
  const kills = ({ lower, maxSequence }: TableMeta): boolean =>
    rangeTombstones.coveringSequence(lower, 0, lower.length, Number.MAX_SAFE_INTEGER) > maxSequence;
  const killedIn = (tables: Level): number =>
    coveredSpans(tables, rangeTombstones).reduce((sum, { from, to }) => {
      // Only the last table of a span can reach beyond the tombstone, and have newer records there.
      const end = kills(tables.get(to - 1) as TableMeta) ? to : to - 1;
      return sum + tables.bytesBefore(end) - tables.bytesBefore(from);
    }, 0);
  let killed = totalBytes(version.level0.filter(kills)) + killedIn(version.level(1));
  const rewritten = version.bytesIn(0) + version.bytesIn(1) - killed;
  for (const tables of version.levels.slice(2)) killed += killedIn(tables);
  return killed > 0 && killed >= rewritten;
}

/** Whether passing the tombstones of a table in level 0 costs a scan more than it costs to compact that level. */
function slowsScans(version: Version, { tombstones }: TableMeta): boolean {
  return tombstones >= MANY_TOMBSTONES && tombstones * BYTES_PER_TOMBSTONE >= version.bytesIn(0) + version.bytesIn(1);
}

/** A table with nothing below is rewritten in place; another one goes down, towards what its tombstones kill. */
function singleOutputLevel(version: Version, table: TableMeta, level: number): number {
  if (level === LEVELS - 1 || version.isBottommost(level, table.lower, table.upper)) return level;
  return level + 1;
}

function choiceOf(
  input: PickerInput,
  reason: Reason,
  inputLevel: number,
  outputLevel: number,
  chosen: readonly TableMeta[],
): Choice | undefined {
  const { version, excluded, options } = input;
  const { lower, upper } = boundsOf(chosen);
  const below = outputLevel === inputLevel ? [] : version.overlapping(outputLevel, lower, upper);
  if ([...chosen, ...below].some((table) => excluded.has(table.number))) return undefined;
  const whole = boundsOf([...chosen, ...below]);
  const grandparents = outputLevel + 1 < LEVELS ? version.overlapping(outputLevel + 1, whole.lower, whole.upper) : [];
  const runs = inputLevel === 0 ? chosen.map((table) => [table]) : [chosen];
  if (below.length > 0) runs.push(below);
  const rewrites = reason !== 'size' && reason !== 'level-0';
  const move =
    !rewrites &&
    chosen.length === 1 &&
    below.length === 0 &&
    totalBytes(grandparents) <= MOVE_GRANDPARENT_TABLES * tableBytesOf(outputLevel, options);
  return {
    reason,
    inputLevel,
    outputLevel,
    runs,
    move,
    bottommost: version.isBottommost(outputLevel, whole.lower, whole.upper),
    grandparents: grandparents.map((table) => ({ upper: table.upper, bytes: table.bytes })),
  };
}

export function boundsOf(tables: readonly TableMeta[]): { lower: Uint8Array; upper: Uint8Array } {
  let { lower, upper } = tables[0] as TableMeta;
  for (const table of tables) {
    if (compareBytes(table.lower, lower) < 0) lower = table.lower;
    if (compareBytes(table.upper, upper) > 0) upper = table.upper;
  }
  return { lower, upper };
}

/**
 * Tables that range tombstones of newer tables delete completely: a version edit alone can drop them. A tombstone
 * counts only if every live snapshot sees it.
 */
export function deadTables(input: PickerInput): number[] {
  const { version, excluded, oldestSnapshot } = input;
  const visibleAt = oldestSnapshot ?? Number.MAX_SAFE_INTEGER;
  const dead = new Set<number>();
  for (const [level, killers] of version.levels.entries()) {
    for (const killer of killers.covering()) {
      for (const { number, lower, upper, maxSequence } of beneath(version, { level, table: killer }, visibleAt)) {
        if (excluded.has(number) || !killer.rangeTombstones.coversAll(lower, upper, maxSequence, visibleAt)) continue;
        if (dead.add(number).size === MAX_DEAD_TABLES) return [...dead];
      }
    }
  }
  return [...dead];
}

/** The older tables that the range tombstones of a table may delete completely. */
function* beneath(version: Version, { level, table }: Placed, visibleAt: number): Generator<TableMeta> {
  if (level === 0) yield* version.level0.slice(version.level0.indexOf(table) + 1);
  for (const tables of version.levels.slice(level + 1)) {
    for (const { from, to, fragment } of coveredSpans(tables, table.rangeTombstones)) {
      if (newestVisible(fragment, visibleAt) < 0) continue;
      for (let i = from; i < to; i++) yield tables.get(i) as TableMeta;
    }
  }
}
