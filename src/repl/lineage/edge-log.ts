/**
 * Keeps the edges (edge.ts) of the last ten seconds in memory: those of this node's proposals, and those that other
 * nodes have sent with theirs. Edges stay encoded until a query needs them, which is rare.
 *
 * ```
 * notice   edges, to the end
 * query    u32 ms to look back | u32 the asking member | u64 stamp after which edges are wanted | u32 rows, each: u32 length, name
 * answer   edges, to the end, with the receipts of that member only
 * ```
 *
 * An edge is a fact about one proposal. Losing one can make an outcome unknown, but never wrong.
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions } from '../../keyspace/versions/version.ts';
import { bareEdgeEnd, type Edge, modifiedStampAt, readEdge, writeEdge } from './edge.ts';

const CHUNK_BYTES = 256 * 1024;

/**
 * The log of edges is a list of byte chunks. When a chunk is added, the oldest chunks are dropped if the log would
 * exceed `MAX_BYTES`, or if they are older than `MAX_AGE_MS`.
 */
const MAX_BYTES = 24 * 1024 * 1024;
const MAX_AGE_MS = 10_000;

export interface EdgeQuery {
  readonly ageMs: number;
  readonly origin: MemberId;
  readonly since: number;
  readonly rows: ReadonlySet<RowName>;
}

interface Chunk {
  readonly bytes: Uint8Array;
  end: number;
  /** When edges were last added. */
  lastMs: number;
}

export class EdgeLog {
  private readonly chunks: Chunk[] = [];
  private bytes = 0;

  /** Appends a copy of encoded edges. */
  append(edges: Uint8Array, nowMs: number): void {
    let chunk = this.chunks.at(-1);
    if (chunk === undefined || chunk.end + edges.length > chunk.bytes.length)
      chunk = this.addChunk(edges.length, nowMs);
    chunk.bytes.set(edges, chunk.end);
    chunk.end += edges.length;
    chunk.lastMs = nowMs;
  }

  private addChunk(needed: number, nowMs: number): Chunk {
    const { chunks } = this;
    const length = Math.max(needed, CHUNK_BYTES);
    let spare: Uint8Array | undefined;
    for (let oldest = chunks[0]; oldest !== undefined; oldest = chunks[0]) {
      if (this.bytes + length <= MAX_BYTES && nowMs - oldest.lastMs <= MAX_AGE_MS) break;
      chunks.shift();
      this.bytes -= oldest.bytes.length;
      if (oldest.bytes.length === length) spare = oldest.bytes;
    }
    const chunk = { bytes: spare ?? new Uint8Array(length), end: 0, lastMs: nowMs };
    chunks.push(chunk);
    this.bytes += length;
    return chunk;
  }

  /** Returns the edges that match the query, encoded. Throws `DamagedError` if a stored edge is malformed. */
  answer({ ageMs, origin, since, rows }: EdgeQuery, nowMs: number): Uint8Array {
    const writer = new ByteWriter();
    for (const { bytes, end, lastMs } of this.chunks) {
      if (nowMs - lastMs > ageMs) continue;
      for (let at = 0; at < end;) {
        // Most edges are too old to matter, and decoding them all would hold up a busy node.
        const bareEnd = bareEdgeEnd(bytes, at);
        if (bareEnd !== undefined && modifiedStampAt(bytes, at) <= since) {
          at = bareEnd;
          continue;
        }
        const reader = new ByteReader(bytes, at, end);
        const edge = readEdge(reader);
        at = end - reader.left;
        if (!rows.has(edge.row)) continue;
        if (edge.modified.stamp <= since && !equalVersions(edge.modified, edge.parent)) continue;
        writeEdge(writer, { ...edge, receipts: edge.receipts.filter((receipt) => receipt.origin === origin) });
      }
    }
    return writer.finish();
  }
}

export function writeQuery(writer: ByteWriter, { ageMs, origin, since, rows }: EdgeQuery): ByteWriter {
  writer.u32(Math.ceil(ageMs)).u32(origin).u64(since).u32(rows.size);
  for (const row of rows) writer.name(row);
  return writer;
}

/** Decodes a query. Throws `DamagedError`. */
export function readQuery(reader: ByteReader): EdgeQuery {
  const query = { ageMs: reader.u32(), origin: reader.u32(), since: reader.u64(), rows: new Set<RowName>() };
  for (let left = reader.u32(); left > 0; left--) query.rows.add(reader.name());
  reader.finish();
  return query;
}

/** Decodes the edges that another node has sent, with a proposal or in answer to a query. Throws `DamagedError`. */
export function decodeEdges(bytes: Uint8Array): Edge[] {
  const edges: Edge[] = [];
  for (const reader = new ByteReader(bytes); reader.left > 0;) edges.push(readEdge(reader));
  return edges;
}
