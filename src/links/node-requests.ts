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

import { ByteReader, ByteWriter } from '../util/byte-cursor.ts';
import { LINK_FIGURES, type LinkFigures, type LinkState } from '../dispatch/link-control.ts';
import { type CentreRecord, encodeRecord, readList, writeList, decodeRecord } from './centre-record.ts';
import type { NodeReport } from './floor-core.ts';
import { method } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';

/** One node's part of a link. `error` is empty if there is none. */
export interface LinkShare {
  readonly peer: number;
  readonly state: LinkState;
  readonly error: string;
  readonly figures: LinkFigures;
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

const wireRecord = wire.field<CentreRecord>(
  (writer, record) => writer.block(encodeRecord(record)),
  (reader) => decodeRecord(reader.block()),
);

export const LINK_ROUND = method({
  name: 'LINK_ROUND',
  number: 92,
  tag: 1,
  since: '9acbb08',
  needs: 'linked',
  route: 'any → all',
  purpose: 'prove the watermark of linked keys',
  request: wire.struct({ record: wireRecord, epoch: wire.u64, fence: wire.u64 }),
  answer: { encode: encodeReport, decode: (bytes) => readReport(new ByteReader(bytes)) },
});

export const LINK_STATUS = method({
  name: 'LINK_STATUS',
  number: 92,
  tag: 2,
  since: '9acbb08',
  needs: 'linked',
  route: 'any → all',
  purpose: 'report on the links',
  request: wireRecord,
  answer: { encode: encodeShares, decode: (bytes): readonly LinkShare[] => readShares(new ByteReader(bytes)) },
});
