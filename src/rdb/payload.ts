/**
 * Payloads of DUMP and RESTORE:
 *
 * ```
 * value (value.ts) | u16 LE RDB version | u64 LE CRC-64 of everything before it
 * ```
 *
 * A payload is valid if its version is known (format.ts), its checksum is right, and the value fills it exactly. It is
 * written for Redis 7.0, which every server reads, unless the value needs a newer version or another one is asked for.
 */

import { DamagedError } from '../util/byte-cursor.ts';
import { writeCrc64 } from './crc64.ts';
import { COMMON, type Format, formatOf, REDIS_ARRAYS, REDIS_TEMPLATES } from './format.ts';
import { skipKeyMeta } from './key-meta.ts';
import { RdbReader } from './reader.ts';
import { formatOfValue, type RdbValue, readValue, writeValue } from './value.ts';
import { RdbWriter } from './writer.ts';

/** The version and the checksum. */
export const FOOTER_BYTES = 10;

/** The payload of a value. Requires: no foreign value. */
export function dumpValue(value: RdbValue, format?: Format): Uint8Array {
  const needed = formatOfValue(value);
  // No other format has arrays, and Valkey may use their number for another type.
  const chosen = needed === REDIS_ARRAYS ? needed : (format ?? needed);
  const out = new RdbWriter();
  writeValue(out, value, chosen);
  return sealed(out, chosen.version);
}

/** The payload: what was written, then version and checksum. */
function sealed(out: RdbWriter, version: number): Uint8Array {
  const payload = out.bytes(FOOTER_BYTES);
  seal(payload, version);
  return payload;
}

/** The payload of a value that is encoded already: its first byte, and the others. */
export function payloadOf(form: number, body: Uint8Array, version: number): Uint8Array {
  const payload = new Uint8Array(1 + body.length + FOOTER_BYTES);
  payload[0] = form;
  payload.set(body, 1);
  seal(payload, version);
  return payload;
}

function seal(payload: Uint8Array, version: number): void {
  const end = payload.length - FOOTER_BYTES;
  payload[end] = version & 0xff;
  payload[end + 1] = version >> 8;
  writeCrc64(payload, end + 2, payload, end + 2);
}

/** Precedes each library of functions, here and in files: FUNCTION2 of RDB 10. */
export const FUNCTION_OPCODE = 245;

/** The payload of function libraries: opcode and code of each. */
export function dumpFunctions(codes: readonly Uint8Array[]): Uint8Array {
  const out = new RdbWriter();
  for (const code of codes) out.u8(FUNCTION_OPCODE).string(code);
  return sealed(out, COMMON.version);
}

/** The code of each library in an intact payload. Throws `DamagedError`. */
export function restoreFunctions(payload: Uint8Array): Uint8Array[] {
  const reader = new RdbReader(payload.subarray(0, payload.length - FOOTER_BYTES));
  const codes: Uint8Array[] = [];
  while (!reader.isAtEnd) {
    if (reader.u8() !== FUNCTION_OPCODE) throw new DamagedError('the payload is not a function library');
    codes.push(reader.string());
  }
  return codes;
}

/** Length of the value in a payload. */
export function valueLength(payload: Uint8Array): number {
  return payload.length - FOOTER_BYTES - 1;
}

/** The format of a payload. Returns undefined if it is too short, or of an unknown version. */
export function payloadFormat(payload: Uint8Array): Format | undefined {
  if (payload.length < FOOTER_BYTES) return undefined;
  const end = payload.length - FOOTER_BYTES;
  return formatOf((payload[end] as number) | ((payload[end + 1] as number) << 8));
}

/** Redis 8.10 replicates HIMPORT as a RESTORE whose payload has zeros in place of the checksum. */
export function omitsChecksum(payload: Uint8Array): boolean {
  const format = payloadFormat(payload);
  const mayOmit = format?.dialect === 'redis' && format.version >= REDIS_TEMPLATES.version;
  return mayOmit && payload.subarray(2 - FOOTER_BYTES).every((byte) => byte === 0);
}

/** Whether version and checksum of a payload are right. */
export function isIntact(payload: Uint8Array): boolean {
  if (payloadFormat(payload) === undefined) return false;
  if (omitsChecksum(payload)) return true;
  const end = payload.length - FOOTER_BYTES;
  const crc = new Uint8Array(8);
  writeCrc64(crc, 0, payload, end + 2);
  return crc.every((byte, i) => byte === payload[end + 2 + i]);
}

/**
 * The value in an intact payload, perhaps as views of it. Returns undefined if it is damaged, or has an unknown
 * encoding.
 */
export function restoreValue(payload: Uint8Array): RdbValue | undefined {
  const format = payloadFormat(payload);
  if (format === undefined) return undefined;
  const reader = new RdbReader(payload, 0, payload.length - FOOTER_BYTES);
  try {
    if (format.dialect === 'redis') skipKeyMeta(reader);
    const value = readValue(reader, format.dialect);
    return reader.isAtEnd ? value : undefined;
  } catch (error) {
    if (error instanceof DamagedError) return undefined;
    throw error;
  }
}
