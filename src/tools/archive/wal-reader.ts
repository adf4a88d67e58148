/** Reads whole groups (engine/log/arena.ts) from a node's WAL, and checks that they continue what was read before. */

import { crc32c } from '@node-rs/crc32';
import { isCommitKey } from '../../engine/ingest/pending-tables.ts';
import { FILE_HEADER_BYTES, GROUP_HEADER_BYTES, readFileHeader, wideWord } from '../../engine/log/arena.ts';
import { kind, recordAt } from '../../engine/log/record.ts';
import { startOfWal, type WalChunk, type WalPosition } from '../../engine/log/retention.ts';
import type { Clock } from '../../env/env.ts';
import { CUT_KEY, CUT_MARK, type CutMark, MAX_SKEW_MS } from '../../keyspace/rows/cut-mark.ts';
import { EXPIRY_PREFIX, LOCAL_PREFIX, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { equalBytes } from '../../util/bytes.ts';
import { type NodeConnection, NodeError } from '../backup/node-connection.ts';

/** The track cannot be continued. */
export class BrokenTrack extends Error {}

const DAMAGED = 'its WAL is damaged, or does not continue what is archived';

type Source = Pick<NodeConnection, 'address' | 'readOnce'>;

export interface WalCursor {
  readonly position: WalPosition;
  readonly sequence: number;
}

export interface WalPage extends WalCursor {
  /** The marks, and the records that a restore needs, in their order. They are all from the WAL of `position`. */
  readonly entries: readonly (CutMark | Uint8Array)[];
  readonly clockCeiling: number;
  readonly hasMore: boolean;
}

/** Rejects with `BrokenTrack` or `NodeError`. */
export async function readPage(connection: Source, clock: Pick<Clock, 'wallMs'>, from: WalCursor): Promise<WalPage> {
  let { position, sequence } = from;
  const chunk = await readChunk(connection, clock, position, 0);
  let { bytes } = chunk;
  if (bytes.length > 0 && (chunk.wal !== position.wal || position.offset === 0)) {
    if (readFileHeader(bytes, wordsOf(bytes))?.firstSequence !== sequence) throw new BrokenTrack(DAMAGED);
    position = startOfWal(chunk.wal, wordsOf(bytes));
    bytes = bytes.subarray(FILE_HEADER_BYTES);
  }
  if (bytes.length > 0 && groupBytes(bytes) > bytes.length) bytes = await readRest(connection, clock, position, bytes);
  const entries: (CutMark | Uint8Array)[] = [];
  for (let length = groupBytes(bytes); length <= bytes.length; length = groupBytes(bytes)) {
    const group = bytes.subarray(0, length);
    const [words, checksum] = [wordsOf(group), crc32c(group.subarray(4))];
    if (words[0] !== checksum || wideWord(words, 6) !== sequence) throw new BrokenTrack(DAMAGED);
    sequence += addEntries(group, entries);
    position = { wal: position.wal, offset: position.offset + length, checksumAt: position.offset, checksum };
    bytes = bytes.subarray(length);
  }
  return { position, sequence, entries, clockCeiling: chunk.clockCeiling, hasMore: chunk.hasMore };
}

/** Completes a group that is larger than a chunk. */
async function readRest(
  connection: Source,
  clock: Pick<Clock, 'wallMs'>,
  position: WalPosition,
  start: Uint8Array,
): Promise<Uint8Array> {
  const parts = [start];
  for (let length = start.length; length < groupBytes(start);) {
    const { wal, bytes } = await readChunk(connection, clock, position, length);
    if (wal !== position.wal || bytes.length === 0) throw new BrokenTrack(DAMAGED);
    parts.push(bytes);
    length += bytes.length;
  }
  // Later groups may be above the clock ceiling that came with the first chunk.
  return Buffer.concat(parts, groupBytes(start));
}

async function readChunk(
  connection: Source,
  clock: Pick<Clock, 'wallMs'>,
  position: WalPosition,
  skip: number,
): Promise<WalChunk & { readonly clockCeiling: number }> {
  const askedMs = clock.wallMs();
  const numbers = [position.wal, position.offset, position.checksumAt, position.checksum, skip];
  const reply = await connection.readOnce(['KV.ARCHIVE', 'READ', ...numbers.map(String)]);
  if (reply === null) throw new BrokenTrack('it no longer has the WAL that follows what is archived');
  const [wal, hasMore, nowMs, clockCeiling, bytes] = reply as readonly [number, number, number, number, Uint8Array];
  if (nowMs < askedMs - MAX_SKEW_MS || nowMs > clock.wallMs() + MAX_SKEW_MS)
    throw new NodeError(
      connection.address,
      `its clock and this machine's differ by more than ${MAX_SKEW_MS / 1000} s`,
      true,
    );
  // The copy is aligned.
  return { wal, hasMore: hasMore === 1, clockCeiling, bytes: new Uint8Array(bytes) };
}

/** Returns the number of records in the group. A restore builds all indexes again, so their entries are left out. */
function addEntries(group: Uint8Array, entries: (CutMark | Uint8Array)[]): number {
  const words = wordsOf(group);
  let count = 0;
  for (let at = GROUP_HEADER_BYTES; at < group.length; count++) {
    const record = recordAt(words, at);
    const key = group.subarray(record.keyStart, record.keyEnd);
    const prefix = slotOfHead(key);
    if (prefix === LOCAL_PREFIX && record.kind === kind.PUT && equalBytes(key, CUT_KEY))
      entries.push(CUT_MARK.decode(group.subarray(record.keyEnd, record.valueEnd)));
    else if (prefix < EXPIRY_PREFIX || prefix === LOCAL_PREFIX) entries.push(group.subarray(at, record.end));
    else if (isCommitKey(key)) throw new BrokenTrack('it has ingested an SSTable, which is not in its WAL');
    at = record.end;
  }
  return count;
}

/** The size of the first group. It exceeds `bytes` if even the header is incomplete. */
function groupBytes(bytes: Uint8Array): number {
  return GROUP_HEADER_BYTES + (wordsOf(bytes)[1] ?? 0);
}

/** Requires: the bytes begin at a multiple of 4. */
export function wordsOf({ buffer, byteOffset, length }: Uint8Array): Uint32Array {
  return new Uint32Array(buffer, byteOffset, length >> 2);
}
