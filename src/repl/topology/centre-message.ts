/**
 * The bus method LOST_CENTRE, which KV.FORGETCENTRE sends to every survivor (centre-forget.ts). Big-endian.
 *
 * ```
 * request  u8 1 survey, 2 fence | names of the members to be declared lost
 * answer   u64 epoch | u64 stamp | names that are reachable | names that are fenced
 * names    u16 count | text identity, for each
 * ```
 * Decoding any other bytes throws a `DamagedError`.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';

const KINDS = ['survey', 'fence'] as const;

export interface CentreRequest {
  /** `survey` only asks about the members in `names`. `fence` also makes the receiver refuse them permanently. */
  readonly kind: (typeof KINDS)[number];
  readonly names: readonly NodeName[];
}

export interface CentreAnswer {
  /** The epoch of the newest topology document that the answering member knows to be chosen. */
  readonly epoch: number;
  /** A timestamp at least as high as every ballot that the answering member has issued. */
  readonly stamp: number;
  /** The members named in the request that the answering member can reach. */
  readonly reachable: readonly NodeName[];
  /** The members named in the request that the answering member already refuses as lost. */
  readonly fenced: readonly NodeName[];
}

export function encodeCentreRequest({ kind, names }: CentreRequest): Uint8Array {
  return writeNames(new ByteWriter().u8(KINDS.indexOf(kind) + 1), names).finish();
}

export function decodeCentreRequest(bytes: Uint8Array): CentreRequest {
  const reader = new ByteReader(bytes);
  const kind = KINDS[reader.u8() - 1];
  if (kind === undefined) throw new DamagedError('unknown kind of LOST_CENTRE request');
  const names = readNames(reader);
  reader.finish();
  return { kind, names };
}

export function encodeCentreAnswer({ epoch, stamp, reachable, fenced }: CentreAnswer): Uint8Array {
  return writeNames(writeNames(new ByteWriter().u64(epoch).u64(stamp), reachable), fenced).finish();
}

export function decodeCentreAnswer(bytes: Uint8Array): CentreAnswer {
  const reader = new ByteReader(bytes);
  const answer = { epoch: reader.u64(), stamp: reader.u64(), reachable: readNames(reader), fenced: readNames(reader) };
  reader.finish();
  return answer;
}

function writeNames(writer: ByteWriter, names: readonly NodeName[]): ByteWriter {
  writer.u16(names.length);
  for (const name of names) writer.text(name);
  return writer;
}

function readNames(reader: ByteReader): NodeName[] {
  return Array.from({ length: reader.u16() }, () => reader.text());
}

export const LOST_CENTRE = method({
  name: 'LOST_CENTRE',
  number: 80,
  since: '9acbb08',
  needs: 'lost-centres',
  route: "client's node → survivors",
  purpose: 'ask whether lost members are reachable, or fence them',
  priority: priority.CONTROL,
  request: { encode: encodeCentreRequest, decode: decodeCentreRequest },
  answer: { encode: encodeCentreAnswer, decode: decodeCentreAnswer },
});
