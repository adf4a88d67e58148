/** Stores the blobs of a new segment, in batches. */

import type { Batch, Store } from '../../../engine/store.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { assert } from '../../../util/assert.ts';
import { cost, type Reading } from '../../../keyspace/rows/reading.ts';
import type { Docs } from './docs.ts';
import type { PartView } from './part-view.ts';
import { CHUNK_BYTES, chunkKey } from './segment-keys.ts';
import { MAX_BLOBS, type SegmentOwner } from './segment.ts';

/** The new segment has the documents of the first input, then those of the second, and so on. */
export interface MergeInput {
  readonly view: PartView;
  readonly docs: Docs;
}

const BATCH_BYTES = 128 * 1024;

export class SegmentWriter {
  readonly definition: IndexDefinition;
  readonly reading: Reading;
  readonly traits = new Set<string>();
  /** The bytes that were put so far. */
  bytes = 0;
  /** What a step of the merge may hold in memory. */
  readonly memoryBytes: number;
  private readonly store: Store;
  private readonly index: number;
  private readonly id: number;
  private readonly batch: Batch;

  constructor(store: Store, reading: Reading, owner: SegmentOwner, id: number, memoryBytes: number) {
    this.memoryBytes = memoryBytes;
    this.definition = owner.definition;
    this.reading = reading;
    this.store = store;
    this.index = owner.number;
    this.id = id;
    this.batch = store.newBatch();
  }

  /** Stores a copy of a blob. Throws `EngineError`. */
  readonly put = (ofFile: number, number: number, bytes: Uint8Array): void => {
    assert(number < MAX_BLOBS, 'the blobs of a file must have distinct names in the cache');
    for (let at = 0, chunk = 0; at <= bytes.length; at += CHUNK_BYTES) {
      this.batch.put(chunkKey(this.index, this.id, ofFile, number, chunk++), bytes.subarray(at, at + CHUNK_BYTES));
      if (this.batch.byteLength >= BATCH_BYTES) this.flush();
    }
    this.bytes += bytes.length;
    this.reading.spend(cost.LOOKUP + (bytes.length >> 7));
  };

  flush(): void {
    if (this.batch.count > 0) this.store.write(this.batch);
    this.batch.clear();
  }
}
