/**
 * JOIN is the only bus method that is allowed between clusters (big-endian; text: u8 length, UTF-8):
 * ```
 * request  u8 version (1) | u8 kind | …
 *   1 join    u8 holds keys | entry
 *   2 invite  text bus address at which to join
 *   3 shard   like join; sent only to the first shard of the sender's machine
 *   4 claim   entry of the member that is down | entry of the sender; releases up to 0.6 refuse it
 * entry    20 bytes identity | u16 port | u16 bus port | f64 weight | texts host, rack, data centre
 * answer   to join: the document with the new member; to the others: empty; a refusal: METHOD_FAILED and the reason
 * ```
 * A request is valid if and only if its version and kind are known and no bytes are left over.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { Member } from '../../cluster/member.ts';

const VERSION = 1;
const KINDS = ['join', 'invite', 'shard', 'claim'] as const;
const IDENTITY_BYTES = 20;

/** What a node says about itself when it asks to become a member. */
export type Entry = Omit<Member, 'id' | 'machine'>;

/** A member of another cluster has found the receiver at the address of a member that is down. */
export interface Claim {
  readonly kind: 'claim';
  readonly member: Entry;
  readonly caller: Entry;
}

export type JoinRequest =
  | { readonly kind: 'join' | 'shard'; readonly holdsKeys: boolean; readonly entry: Entry }
  | { readonly kind: 'invite'; readonly address: string }
  | Claim;

export function encodeJoin(request: JoinRequest): Uint8Array {
  const writer = new ByteWriter().u8(VERSION).u8(KINDS.indexOf(request.kind) + 1);
  if (request.kind === 'invite') return writer.text(request.address).finish();
  if (request.kind === 'claim') return writeEntry(writeEntry(writer, request.member), request.caller).finish();
  return writeEntry(writer.u8(Number(request.holdsKeys)), request.entry).finish();
}

/** Decodes a JOIN request. Throws `DamagedError` if it is malformed. */
export function decodeJoin(bytes: Uint8Array): JoinRequest {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== VERSION) throw new DamagedError('unknown version of a JOIN request');
  const request = readRequest(reader);
  reader.finish();
  return request;
}

function readRequest(reader: ByteReader): JoinRequest {
  const kind = KINDS[reader.u8() - 1];
  if (kind === undefined) throw new DamagedError('unknown kind of JOIN request');
  if (kind === 'invite') return { kind, address: reader.text() };
  if (kind === 'claim') return { kind, member: readEntry(reader), caller: readEntry(reader) };
  return { kind, holdsKeys: reader.u8() !== 0, entry: readEntry(reader) };
}

function writeEntry(writer: ByteWriter, entry: Entry): ByteWriter {
  writer.raw(Buffer.from(entry.identity, 'hex')).u16(entry.port).u16(entry.busPort).f64(entry.weight);
  return writer.text(entry.host).text(entry.rack).text(entry.dataCentre);
}

function readEntry(reader: ByteReader): Entry {
  const identity = Buffer.from(reader.raw(IDENTITY_BYTES)).toString('hex');
  const [port, busPort, weight] = [reader.u16(), reader.u16(), reader.f64()];
  if (!(weight >= 0 && weight <= Number.MAX_SAFE_INTEGER)) throw new DamagedError('invalid member weight');
  return { identity, port, busPort, weight, host: reader.text(), rack: reader.text(), dataCentre: reader.text() };
}
