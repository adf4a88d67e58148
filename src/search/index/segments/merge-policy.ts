/** Decides when a tail is full, and which segments are merged. Only neighbours are, so documents keep their order. */

export interface SegmentLimits {
  /** A tail takes this many changes, or this much memory. A restart replays it from the log. */
  readonly tailChanges: number;
  readonly tailBytes: number;
  /** When writes pause, a tail with this many changes is flushed. */
  readonly idleChanges: number;
  /** A merge makes no larger segment. That bounds the memory of a search, and its work between two rests. */
  readonly maxDocuments: number;
  readonly maxTermBytes: number;
}

export const DEFAULT_SEGMENT_LIMITS: SegmentLimits = {
  tailChanges: 16_384,
  tailBytes: 16 * 2 ** 20,
  idleChanges: 256,
  maxDocuments: 2 ** 18,
  maxTermBytes: 128 * 2 ** 20,
};

export interface SegmentSize {
  readonly size: number;
  readonly deleted: number;
  readonly termBytes: number;
}

/** A merge makes a segment at least this many times as large as its largest input, so a document is rewritten rarely. */
const GROWTH = 3.5;
const MAX_INPUTS = 32;

/** A segment is rewritten alone once this share of it is deleted. */
const MAX_DELETED_SHARE = 0.4;

/** Returns the segments [from, to) that should be merged next, if any. */
export function chooseMerge(
  segments: readonly SegmentSize[],
  limits: SegmentLimits,
): { from: number; to: number } | undefined {
  let best: { from: number; to: number } | undefined;
  let bestGrowth = GROWTH;
  for (let from = 0; from < segments.length; from++) {
    let [documents, bytes, largest] = [0, 0, 1];
    for (let to = from + 1; to <= Math.min(segments.length, from + MAX_INPUTS); to++) {
      const { size, deleted, termBytes } = segments[to - 1] as SegmentSize;
      const live = Math.max(size - deleted, 1);
      documents += live;
      bytes += (termBytes * live) / size;
      largest = Math.max(largest, live);
      if (documents > limits.maxDocuments || bytes > limits.maxTermBytes) break;
      if (documents / largest >= bestGrowth) [best, bestGrowth] = [{ from, to }, documents / largest];
    }
  }
  const sparse = segments.findIndex(({ size, deleted }) => deleted >= MAX_DELETED_SHARE * size);
  return best ?? (sparse < 0 ? undefined : { from: sparse, to: sparse + 1 });
}
