/**
 * The lineage of a row: each proposal that modifies the row is an *edge* from its modification version to that of the
 * state it was computed from. An edge also has a *receipt* for each forwarded request in the proposal. Starting from a
 * chosen state, the edges lead through exactly the writes that took effect; a proposal that was never chosen is not
 * reached.
 *
 * ```
 * edge      u32 length, name of the row | version: modified | version: parent | u32 receipts
 * receipt   u32 the member that sent the request | u64 its id | u32 length, answer; empty: it was too long to keep
 * ```
 *
 * Numbers are big-endian, and a version is a u64 stamp and a u32 actor. An edge whose two versions are equal has
 * modified nothing. Such an edge is recorded only if the coordinator publishes the messages of a request for an origin
 * of an earlier release, because that request must not run twice even though it wrote nothing.
 */

import { EMPTY } from '../../util/bytes.ts';
import type { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, versionText } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { readU32, readU64 } from '../../util/big-endian.ts';

/** The longest answer that a receipt keeps. The size is limited because every replica gets a copy of the receipt. */
export const MAX_RECEIPT_BYTES = 4 * 1024 * 1024;

/** A write with a longer reply is left to its client's node. An answer has a few bytes besides the reply. */
export const MAX_RECEIPT_REPLY_BYTES = MAX_RECEIPT_BYTES - 1024;

const VERSIONS_BYTES = 24;

/** Says that a proposal includes a forwarded request. */
export interface Receipt {
  readonly origin: MemberId;
  readonly id: number;
  /** The answer to the request if the proposal takes effect. */
  readonly answer: Uint8Array;
}

export interface Edge {
  readonly row: RowName;
  readonly modified: Version;
  readonly parent: Version;
  readonly receipts: readonly Receipt[];
}

export const NO_RECEIPTS: readonly Receipt[] = [];

export function writeEdge(writer: ByteWriter, { row, modified, parent, receipts }: Edge): void {
  putVersion(putVersion(writer.name(row), modified), parent).u32(receipts.length);
  for (const { origin, id, answer } of receipts) {
    writer.u32(origin).u64(id);
    writer.block(answer.length > MAX_RECEIPT_BYTES ? EMPTY : answer);
  }
}

/** Decodes one edge. The answers in its receipts are views of the reader's bytes. Throws `DamagedError`. */
export function readEdge(reader: ByteReader): Edge {
  const row = reader.name();
  const modified = takeVersion(reader);
  const parent = takeVersion(reader);
  const receipts: Receipt[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    receipts.push({ origin: reader.u32(), id: reader.u64(), answer: reader.block() });
  }
  return { row, modified, parent, receipts };
}

/** Returns the stamp of the modification version of the edge that starts at `at`. */
export function modifiedStampAt(bytes: Uint8Array, at: number): number {
  return readU64(bytes, at + 4 + readU32(bytes, at));
}

/** Returns the end of the edge that starts at `at`, or undefined if the edge has receipts. */
export function bareEdgeEnd(bytes: Uint8Array, at: number): number | undefined {
  const countAt = at + 4 + readU32(bytes, at) + VERSIONS_BYTES;
  return readU32(bytes, countAt) === 0 ? countAt + 4 : undefined;
}

/**
 * The known history of one row. Each edge leads from a modification version to the version from which it was computed.
 */
export class Lineage {
  private readonly edges = new Map<string, Edge>();
  /**
   * The receipts of forwarded requests whose proposals left the row unchanged, and so are not part of the chain of
   * versions.
   */
  readonly unmodifying: Receipt[] = [];

  add(edge: Edge): void {
    if (!equalVersions(edge.modified, edge.parent)) this.edges.set(versionText(edge.modified), edge);
    else for (const receipt of edge.receipts) this.unmodifying.push(receipt);
  }

  /**
   * Walks the row's history backwards from `newest`, the modification version of a chosen state, to the timestamp
   * `since`. Calls `match` for each version, and returns the first result that is not undefined. Returns `none` if the
   * walk is complete and nothing matched, and the version at which it ends if an edge is missing.
   */
  find<T>(
    newest: Version,
    since: number,
    match: (modified: Version, receipts: readonly Receipt[]) => T | undefined,
  ): { readonly found: T } | { readonly gapAt: Version } | 'none' {
    for (let at = newest; at.stamp > since;) {
      const edge = this.edges.get(versionText(at));
      const found = match(at, edge?.receipts ?? NO_RECEIPTS);
      if (found !== undefined) return { found };
      if (edge === undefined || compareVersions(edge.parent, at) >= 0) return { gapAt: at };
      at = edge.parent;
    }
    return 'none';
  }
}
