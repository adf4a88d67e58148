/** The ways to walk over the keys of entries in one snapshot. */

import type { ByteText } from '../../../util/byte-text.ts';
import type { Plan } from '../../query/term.ts';
import { type Coverage, IGNORED } from '../coverage.ts';
import { DUE, dueValue, timeOfDueValue } from '../index-keys.ts';
import { cost, type Reading, type Sliced } from '../../../keyspace/rows/reading.ts';
import type { SnapshotSearch } from '../snapshot-search.ts';
import type { StoredIndex } from '../stored-index.ts';
import type { KeyStream } from './key-streams.ts';
import { type PlanLimits, PlanStreams } from './plan-streams.ts';
import { RangeWalk } from './range-walk.ts';

/** Above every value of a term under DUE. */
const AFTER_ALL_DEADLINES = '\xff'.repeat(7);

/** Gets each key with its slot, and returns false to stop. If it throws `Miss`, it gets the same key again. */
export type KeyVisitor = (key: ByteText, slot: number) => boolean;

export class EntryWalks {
  readonly limits: PlanLimits;
  private readonly reading: Reading;
  private readonly coverage: Coverage;

  constructor({ reading, coverage }: SnapshotSearch, limits: PlanLimits) {
    this.limits = limits;
    this.reading = reading;
    this.coverage = coverage;
  }

  streamsOf(index: StoredIndex): PlanStreams {
    return new PlanStreams(this.reading, index.number, this.limits);
  }

  /** Visits the keys of a stream whose entries can be trusted, in ascending order. */
  visitStream(stream: KeyStream, visit: KeyVisitor, after?: ByteText): Sliced<void> {
    const { reading, coverage } = this;
    let last = after;
    return reading.run(() => {
      for (;;) {
        reading.begin(cost.STEP);
        const key = stream.from(last ?? '', last !== undefined);
        if (key === undefined) return;
        const slot = coverage.slotOfEntry(key);
        if (slot !== IGNORED && !visit(key, slot)) return;
        last = key;
      }
    });
  }

  /** Whether `visitRange` can serve this plan. It needs no memory, but would visit a key once for each of its values. */
  isPlainRange(index: StoredIndex, plan: Plan): plan is Extract<Plan, { kind: 'range' }> {
    return plan.kind === 'range' && !index.severalValues.has(plan.attribute);
  }

  /** Like `visitStream`, but in the order of the terms. */
  *visitRange(index: StoredIndex, range: Extract<Plan, { kind: 'range' }>, visit: KeyVisitor): Sliced<void> {
    const walk = new RangeWalk(this.reading, index.number, range);
    let isOnEntry = false;
    yield* this.reading.run(() => {
      for (; isOnEntry || walk.next(); isOnEntry = false) {
        isOnEntry = true;
        const slot = this.coverage.slotOfEntry(walk.key);
        if (slot !== IGNORED && !visit(walk.key, slot)) return;
      }
    });
    walk.close();
  }

  /** Finds the keys that have expired, or have an expired field. Requires: it begins in the tick of the snapshot. */
  *findDue(index: StoredIndex, nowMs: number): Sliced<void> {
    let firstMs = index.firstDueMs;
    if (nowMs < firstMs) return;
    const range = { kind: 'range', attribute: DUE, from: dueValue(firstMs), to: AFTER_ALL_DEADLINES } as const;
    const walk = new RangeWalk(this.reading, index.number, range);
    const raise = index.watchDue();
    try {
      let foundMs = Infinity;
      yield* this.reading.run(() => {
        while (walk.next()) {
          const dueMs = timeOfDueValue(walk.value);
          foundMs = Math.min(foundMs, dueMs);
          if (dueMs > nowMs) return;
          this.coverage.addDue(walk.key);
        }
      });
      firstMs = foundMs;
    } finally {
      raise?.(firstMs);
      walk.close();
    }
  }

  /** Counts the candidates of a plan. Returns undefined if they are all documents. */
  *count(index: StoredIndex, plan: Plan): Sliced<number | undefined> {
    const { stream } = yield* this.streamsOf(index).open(plan);
    let count = 0;
    if (stream !== undefined) yield* this.visitStream(stream, () => ++count > 0);
    this.reading.closeCursors();
    return stream && count;
  }
}
