/**
 * Counts the keys of the whole cluster, from the answers of a quorum of each slot's replicas. Each step looks only at
 * the slots on which the replicas have disagreed in the step before.
 *
 * 1. The replicas send a sum for each block of slots (replica/count-sums.ts). A block with a locked row counts as disputed.
 *    Step 2 has to resolve locks in any case, and doing it here too would cost several round trips.
 * 2. They send a count and a Merkle digest for each slot.
 * 3. They list the rows (row-lists.ts). No count of one replica can stand in for that, since each may have missed writes.
 *
 * The result is not a snapshot: each slot and replica is read at a different moment.
 */

import { blockOf, eachBlockPart } from '../../schema/slot-blocks.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { CountSum } from '../replica/count-sums.ts';
import { joinedRanges, MAX_LISTED, type SlotRange, slotRanges } from '../replica/slot-list.ts';
import { withSlots } from '../replica/span.ts';
import type { RowLists } from './row-lists.ts';
import type { SlotQuorums, SlotsAnswer } from './slot-quorums.ts';

/**
 * Most disagreements come from writes in flight, and have passed a round trip later. So step 2 is repeated up to this many
 * times while more than a page of rows would have to be listed.
 */
const MAX_RECOUNTS = 4;

/**
 * Equal counts may be those of different rows, unless the digests confirm them. But after a crash or a flush no digest is known
 * until the Merkle trees are built, and a count must not take as long as that. So at most this many such rows are listed.
 */
const MAX_UNCONFIRMED = 100_000;

export interface SlotCount {
  readonly slot: number;
  readonly count: number;
}

/** The highest count that the replicas of a slot have reported. */
interface ReportedCount extends SlotCount {
  readonly isDisputed: boolean;
  /** Whether one of several replicas does not know the slot's digest. */
  readonly lacksDigest: boolean;
}

interface SummedRange extends SlotRange {
  /** Undefined unless all replicas have reported the same sum, and no lock. */
  readonly count: number | undefined;
}

/** Every method resolves to undefined if some slot had no quorum. */
export class KeyCounts {
  private readonly quorums: SlotQuorums;
  private readonly lists: RowLists;

  constructor(quorums: SlotQuorums, lists: RowLists) {
    this.quorums = quorums;
    this.lists = lists;
  }

  /** Returns the number of live rows in the slots. */
  async total(slots: readonly SlotRange[], database: number): Promise<number | undefined> {
    const summed = await this.summed(slots, database);
    if (summed === undefined) return undefined;
    const rest = await this.bySlot(joinedRanges(summed.filter(({ count }) => count === undefined)), database);
    return rest && totalOf(summed) + totalOf(rest);
  }

  /** Returns the number of live rows in each slot, in ascending order. Empty slots may be left out. */
  async bySlot(slots: readonly SlotRange[], database: number): Promise<readonly SlotCount[] | undefined> {
    let agreed: ReportedCount[] = [];
    let open = slots;
    for (let recounts = 0; recounts <= MAX_RECOUNTS; recounts++) {
      const reported = await this.reported(open, database);
      if (reported === undefined) return undefined;
      const disputed = reported.filter(({ isDisputed }) => isDisputed);
      agreed = agreed.concat(reported.filter(({ isDisputed }) => !isDisputed));
      open = slotRanges(disputed.map(({ slot }) => slot));
      if (totalOf(disputed) <= MAX_LISTED) break;
    }
    const unconfirmed = agreed.filter(({ lacksDigest }) => lacksDigest);
    if (unconfirmed.length > 0 && totalOf(unconfirmed) <= MAX_UNCONFIRMED) {
      agreed = agreed.filter(({ lacksDigest }) => !lacksDigest);
      open = withSlots(
        open,
        unconfirmed.map(({ slot }) => slot),
      );
    }
    const listed = await this.listed(open, database);
    return listed && [...agreed, ...listed].sort((a, b) => a.slot - b.slot);
  }

  /**
   * Returns the slots in which any replica of a quorum has live rows. They include every slot with an acknowledged row.
   * `bySlot` cannot promise that, because it honours a deletion that only one replica holds and that may never be chosen.
   */
  async occupied(slots: readonly SlotRange[], database: number): Promise<number[] | undefined> {
    const ranges = await this.withoutEmptyBlocks(slots, database);
    const reported = ranges && (await this.reported(ranges, database));
    return reported?.map(({ slot }) => slot);
  }

  /** Returns ranges that contain all `occupied` slots. */
  async withoutEmptyBlocks(slots: readonly SlotRange[], database: number): Promise<SlotRange[] | undefined> {
    const summed = await this.summed(slots, database);
    return summed && joinedRanges(summed.filter(({ count }) => count !== 0));
  }

  private async summed(slots: readonly SlotRange[], database: number): Promise<SummedRange[] | undefined> {
    const answers = await this.quorums.sums(slots, database);
    return answers && compareSums(answers);
  }

  private async reported(slots: readonly SlotRange[], database: number): Promise<ReportedCount[] | undefined> {
    if (slots.length === 0) return [];
    const answers = await this.quorums.counts(slots, database);
    return answers && compareCounts(answers);
  }

  private async listed(slots: readonly SlotRange[], database: number): Promise<SlotCount[] | undefined> {
    if (slots.length === 0) return [];
    const counts = new Map<number, number>();
    let after: RowName | undefined;
    do {
      const page = await this.lists.list({ slots, database, limit: MAX_LISTED, after, isDisputed: true });
      if (page === undefined) return undefined;
      for (const { name } of page.rows) counts.set(slotOfRow(name), (counts.get(slotOfRow(name)) ?? 0) + 1);
      ({ after } = page);
    } while (after !== undefined);
    return Array.from(counts, ([slot, count]) => ({ slot, count }));
  }
}

function totalOf(counted: readonly { readonly count: number | undefined }[]): number {
  return counted.reduce((sum, { count = 0 }) => sum + count, 0);
}

/** An answer, and the index of its next unread entry. */
interface Reading<T> {
  readonly answer: SlotsAnswer<T>;
  at: number;
}

/** Visits the ranges in ascending order, which is also the order of the entries in each answer. */
function eachRange<T>(
  answers: readonly SlotsAnswer<T>[],
  visit: (range: SlotRange, quorum: readonly Reading<T>[]) => void,
): void {
  const readings = answers.map((answer) => ({ answer, at: 0, visited: 0 }));
  for (;;) {
    let lowest: SlotRange | undefined;
    let quorum: typeof readings = [];
    for (const reading of readings) {
      const range = reading.answer.ranges[reading.visited];
      if (range === undefined) continue;
      if (range.from === lowest?.from) quorum.push(reading);
      else if (lowest === undefined || range.from < lowest.from) {
        lowest = range;
        quorum = [reading];
      }
    }
    if (lowest === undefined) return;
    for (const reading of quorum) reading.visited++;
    visit(lowest, quorum);
  }
}

function compareSums(answers: readonly SlotsAnswer<readonly CountSum[]>[]): SummedRange[] {
  const summed: SummedRange[] = [];
  const lockedBlocks = new Set<number>();
  for (const { locks } of answers) for (const row of locks.keys()) lockedBlocks.add(blockOf(slotOfRow(row)));
  eachRange(answers, (range, quorum) => {
    eachBlockPart(range.from, range.end, (from, end) => {
      const agreed = nextAgreed(quorum);
      summed.push({ from, end, count: lockedBlocks.has(blockOf(from)) ? undefined : agreed });
    });
  });
  return summed;
}

/** Reads the next sum of each answer, and returns its count if all are equal. */
function nextAgreed(quorum: readonly Reading<readonly CountSum[]>[]): number | undefined {
  let agreed = quorum[0]?.answer.plain[quorum[0].at];
  for (const reading of quorum) {
    const sum = reading.answer.plain[reading.at++];
    if (sum?.count !== agreed?.count || sum?.hash !== agreed?.hash) agreed = undefined;
  }
  return agreed?.count;
}

/** Leaves out the slots that are empty at all replicas. */
function compareCounts(answers: readonly SlotsAnswer<readonly number[]>[]): ReportedCount[] {
  const reported: ReportedCount[] = [];
  eachRange(answers, ({ from, end }, quorum) => {
    for (let slot = from; slot < end; slot++) {
      let highest = 0;
      let lowest = Number.POSITIVE_INFINITY;
      let firstDigest = 0;
      let digestsDiffer = false;
      let lacksDigest = false;
      for (const reading of quorum) {
        // An earlier release sends no digests at all.
        lacksDigest ||= quorum.length > 1 && reading.answer.digests[reading.at] === 0;
        const digest = reading.answer.digests[reading.at] ?? 0;
        const count = reading.answer.plain[reading.at++] ?? 0;
        if (firstDigest === 0) firstDigest = digest;
        else if (digest !== 0 && digest !== firstDigest) digestsDiffer = true;
        highest = Math.max(highest, count);
        lowest = Math.min(lowest, count);
      }
      if (highest > 0)
        reported.push({ slot, count: highest, isDisputed: lowest !== highest || digestsDiffer, lacksDigest });
    }
  });
  return reported;
}
