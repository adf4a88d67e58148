/**
 * The bus method BULK_PART, which carries a sorted run of a snapshot's rows from a current replica to a new one. The
 * answer is empty, and says that the rows are durable. Big-endian:
 *
 * ```
 * part     u64 id of the snapshot | u32 number of the part, from 0 | entries to the end
 * entries  u8 1 row     | u32 length, name | u32 length, head | with flag APART: u32 length, value
 *          u8 2 element | u8 tag | u32 length, key | u32 length, value
 *          u8 3 end of the collection
 *          u8 4 end of the snapshot
 * ```
 *
 * A head is sent as it is stored (keyspace/rows/head.ts). If it has the flag CELLS, its elements follow, in as many parts
 * as they need. Slots are in ascending order. A slot with flush markers begins with its rows of the system database, so
 * that the markers are in place before the keys arrive.
 */

import { ByteWriter } from '../../util/byte-cursor.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

export const entryKind = { ROW: 1, ELEMENT: 2, COLLECTION_END: 3, SNAPSHOT_END: 4 } as const;

/**
 * A part ends after this many bytes or records. Either takes about a millisecond to read or to store, and clients are
 * served between two parts.
 */
export const PART_BYTES = 128 * 1024;
export const PART_RECORDS = 1_000;

/** How long a source waits for the answer to a part. */
export const PART_TIMEOUT_MS = 4_000;

/** Both ends give up a copy of which they have heard nothing for this long. */
export const BULK_IDLE_MS = 10_000;

/** The buffer of a part also has room for its header, and for an entry of usual size that crosses the limit. */
const BUFFER_BYTES = PART_BYTES + 16 * 1024;

/** Reuses the buffers of one copy's parts. New ones would cost page faults, and make V8 collect its whole heap. */
export class PartBuffers {
  private readonly spare: ByteWriter[] = [];

  take(): ByteWriter {
    return this.spare.pop() ?? new ByteWriter(BUFFER_BYTES);
  }

  giveBack(part: ByteWriter): void {
    if (part.length <= BUFFER_BYTES) this.spare.push(part.rewind());
  }
}

export const BULK_PART = method({
  name: 'BULK_PART',
  number: 129,
  since: '9acbb08',
  needs: 'bulk-copy',
  route: 'replica → new replica',
  purpose: "store a sorted part of that snapshot's rows",
  priority: priority.REPAIR,
  request: wire.rest,
  answer: wire.nothing,
});

/**
 * Like BULK_PART, but the new replica may hold rows back until it has enough for an SSTable, or the snapshot ends. The answer
 * is the first slot of which it does so, or 16,384. The rows of lower slots are durable.
 */
export const BULK_RUN_PART = method({
  name: 'BULK_RUN_PART',
  number: 130,
  since: '53a3ffc2',
  needs: 'large-store',
  route: 'replica → new replica',
  purpose: 'add such a part to a sorted run, which is ingested as an SSTable',
  priority: priority.REPAIR,
  request: wire.rest,
  answer: wire.u16,
});
