/** What the searches of one snapshot share: the parts of an index, and the ways to walk over their keys. */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { Store } from '../../engine/store.ts';
import type { ByteText } from '../../search/byte-text.ts';
import type { Plan } from '../../search/term.ts';
import type { FlushMarks } from '../rows/deadline-index.ts';
import { Coverage, IGNORED } from './coverage.ts';
import { coveredRowsOf } from './covered-rows.ts';
import { DocumentReader, DocumentScan, type TaskOf } from './document-reader.ts';
import type { KeyStream } from './key-streams.ts';
import type { StatisticsRequest } from './local-search.ts';
import { type PlanLimits, PlanStreams } from './plan-streams.ts';
import { RangeWalk } from './range-walk.ts';
import { cost, Reading, type Sliced } from './reading.ts';
import type { StoredIndex } from './stored-index.ts';

export interface SearchedStore {
  readonly store: Store;
  readonly state: FlushMarks;
  /** The physical database. */
  readonly database: number;
  readonly limits: PlanLimits;
}

/** Gets each key with its slot, and returns false to stop. If it throws `Miss`, it gets the same key again. */
export type KeyVisitor = (key: ByteText, slot: number) => boolean;

/** It takes its snapshot when it is constructed, and must be closed. */
export class SnapshotSearch {
  readonly reading: Reading;
  readonly coverage: Coverage;
  readonly limits: PlanLimits;
  private readonly reader: DocumentReader;

  constructor(searched: SearchedStore, index: StoredIndex | undefined, request: StatisticsRequest) {
    const { store, state, database, limits } = searched;
    const reading = (this.reading = new Reading(store));
    const rows = coveredRowsOf(request.search.definition);
    this.coverage = new Coverage(index, request.buckets);
    this.limits = limits;
    this.reader = new DocumentReader({ reading, rows, marks: state, database, nowMs: request.nowMs });
  }

  close(): void {
    this.reading.close();
  }

  streamsOf(index: StoredIndex): PlanStreams {
    return new PlanStreams(this.reading, index.number, this.limits);
  }

  /** Returns undefined if the key holds no value of the index's type. Throws `Miss`. */
  inspect<T>(key: ByteText, task: TaskOf<T>): T | undefined {
    return this.reader.read(key, task);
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

  visitKeys(keys: readonly (readonly [ByteText, number])[], visit: KeyVisitor): Sliced<void> {
    let done = 0;
    return this.reading.run(() => {
      for (let next = keys[done]; next !== undefined; next = keys[++done]) if (!visit(next[0], next[1])) return;
    });
  }

  /** Runs a task on the documents of the slots that are scanned, and visits its results. */
  *scan<T>(task: TaskOf<T | undefined>, visit: (key: ByteText, slot: number, result: T) => void): Sliced<void> {
    const { coverage } = this;
    if (!coverage.scansAnySlot) return;
    let firstSlot = 0;
    let endSlot = SLOT_COUNT;
    while (firstSlot < endSlot && !coverage.scans(firstSlot)) firstSlot++;
    while (firstSlot < endSlot && !coverage.scans(endSlot - 1)) endSlot--;
    if (firstSlot === endSlot) return;
    const scan = new DocumentScan(this.reader, task, { firstSlot, endSlot, isWanted: (slot) => coverage.scans(slot) });
    yield* this.reading.run(() => {
      while (scan.next()) {
        const { key, slot, read } = scan;
        if (read !== undefined) visit(key, slot, read);
      }
    });
  }
}
