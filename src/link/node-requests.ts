/**
 * The bus method LINK, by which the nodes of one centre work together. Integers are big-endian, and `record` is a block
 * with the asker's copy of the centre's record, which the receiver adopts if it is newer than its own.
 *
 * ```
 * u8 1 ROUND    record | u64 epoch | u64 fence      f64 stamp | f64 oldest lock | list of (u32 peer | f64 oldest unsent)
 *                                                   | u64 compared                                    (floor-core.ts)
 * u8 2 STATUS   record                              list of (u32 peer | name state | name error | u64 for each figure)
 * u8 3 COMPARE  a question of trees.ts              its answer
 * ```
 */

import { type ByteReader, ByteWriter } from '../cluster/byte-cursor.ts';
import { LINK_FIGURES, type LinkFigures, type LinkState } from '../run/link-control.ts';
import { type CentreRecord, encodeRecord, readList, writeList } from './centre-record.ts';
import type { NodeReport } from './floor-core.ts';

export const nodeRequest = { ROUND: 1, STATUS: 2, COMPARE: 3 } as const;

/** One node's part of a link. `error` is empty if there is none. */
export interface LinkShare {
  readonly peer: number;
  readonly state: LinkState;
  readonly error: string;
  readonly figures: LinkFigures;
}

export function encodeRoundRequest(record: CentreRecord, epoch: number, fence: number): Uint8Array {
  return new ByteWriter().u8(nodeRequest.ROUND).block(encodeRecord(record)).u64(epoch).u64(fence).finish();
}

export function encodeStatusRequest(record: CentreRecord): Uint8Array {
  return new ByteWriter().u8(nodeRequest.STATUS).block(encodeRecord(record)).finish();
}

export function encodeReport({ stamp, oldestLock, oldestUnsent, compared }: NodeReport): Uint8Array {
  const writer = new ByteWriter().f64(stamp).f64(oldestLock);
  writeList(writer, [...oldestUnsent], ([peer, since]) => writer.u32(peer).f64(since));
  return writer.u64(compared).finish();
}

export function readReport(reader: ByteReader): NodeReport {
  return {
    stamp: reader.f64(),
    oldestLock: reader.f64(),
    oldestUnsent: new Map(readList(reader, () => [reader.u32(), reader.f64()] as const)),
    compared: reader.u64(),
  };
}

export function encodeShares(shares: readonly LinkShare[]): Uint8Array {
  const writer = new ByteWriter();
  return writeList(writer, shares, ({ peer, state, error, figures }) => {
    writer.u32(peer).name(state).name(error);
    for (const name of LINK_FIGURES) writer.u64(figures[name]);
  }).finish();
}

export function readShares(reader: ByteReader): LinkShare[] {
  return readList(reader, () => ({
    peer: reader.u32(),
    state: reader.name() as LinkState,
    error: reader.name(),
    figures: Object.fromEntries(LINK_FIGURES.map((name) => [name, reader.u64()])) as LinkFigures,
  }));
}
