/**
 * Writes an RDB file (file-reader.ts) piece by piece. Without a wish for a format it is one for Redis 7.0, which every
 * server reads, unless a value needs a newer one: then it becomes one for Redis 8, and the caller must write its
 * beginning and its checksum again.
 */

import { Crc64 } from './crc64.ts';
import { COMMON, type Format, magicOf } from './format.ts';
import { FUNCTION_OPCODE } from './payload.ts';
import { keepsProducers } from './stream.ts';
import { canHold, formatOfValue, type RdbValue, writeValue } from './value.ts';
import { RdbWriter } from './writer.ts';

const AUX = 250;
const EXPIRE_MS = 252;
const SELECT = 254;
const END = 255;

const CHECKSUM_BYTES = 8;

export class RdbFileWriter {
  format: Format;
  private readonly isFixed: boolean;
  /** Takes the next bytes. `take` replaces it. */
  out = new RdbWriter();
  private readonly crc = new Crc64();
  private database = -1;

  /** `about`: what the file says of itself. */
  constructor(format: Format | undefined, about: ReadonlyMap<string, string>) {
    this.isFixed = format !== undefined;
    this.format = format ?? COMMON;
    this.out.raw(Buffer.from(magicOf(this.format)));
    for (const [name, value] of about) this.out.u8(AUX).string(Buffer.from(name)).string(Buffer.from(value));
  }

  /** Bytes that wait for `take`. */
  get waiting(): number {
    return this.out.size;
  }

  library(code: Uint8Array): void {
    this.out.u8(FUNCTION_OPCODE).string(code);
  }

  /**
   * Returns false if the format has no room for a hash's deadlines of fields or a stream's producers, which are left out.
   * Requires: no foreign value.
   */
  row(database: number, key: Uint8Array, expiresAtMs: number, value: RdbValue): boolean {
    const needed = formatOfValue(value);
    if (!this.isFixed && needed.version > this.format.version) this.format = needed;
    const encoded = new RdbWriter();
    writeValue(encoded, value, this.format);
    const bytes = encoded.bytes(0);
    this.beginRow(database, key, expiresAtMs, bytes[0] as number);
    this.out.raw(bytes.subarray(1));
    return value.kind === 'stream' ? keepsProducers(value.stream, this.format) : canHold(this.format, value);
  }

  /** Writes a row up to its key. The value must follow in `out`, without its first byte `form`. */
  beginRow(database: number, key: Uint8Array, expiresAtMs: number, form: number): void {
    const { out } = this;
    if (database !== this.database) out.u8(SELECT).length(database);
    this.database = database;
    if (expiresAtMs > 0) out.u8(EXPIRE_MS).ms(expiresAtMs);
    out.u8(form).string(key);
  }

  /** What was written since the last call. */
  take(): Uint8Array {
    const bytes = this.out.bytes(0);
    this.out = new RdbWriter();
    this.crc.update(bytes, 0, bytes.length);
    return bytes;
  }

  /** The last bytes. */
  end(): Uint8Array {
    this.out.u8(END);
    const bytes = this.take();
    const whole = new Uint8Array(bytes.length + CHECKSUM_BYTES);
    whole.set(bytes);
    this.crc.write(whole, bytes.length);
    return whole;
  }
}
