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
