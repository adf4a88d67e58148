/**
 * A long reply of bulk strings, encoded as it is made: chunks of bytes instead of an object for each string, so that
 * neither memory nor the tick that sends it grows with their number. Work in slices makes them.
 *
 * The chunks are the encoded strings one after another, the same in both protocols; a string may cross into the next
 * chunk.
 */

/** One chunk: large enough that there are few, small enough that one is filled within a slice. */
const CHUNK_BYTES = 64 * 1024;

/** Type byte, digits of a length, twice CR LF. */
const FRAME_BYTES = 24;

const CR = 13;
const LF = 10;
const DOLLAR = 36;

export class BulksReply {
  /** How the client sees them: as an array, a set, or a map of fields and values, alternating. */
  readonly kind: 'array' | 'set' | 'map';
  /** Bulk strings so far. */
  count = 0;
  private readonly full: Buffer[] = [];
  private last: Buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES);
  private length = 0;

  constructor(kind: 'array' | 'set' | 'map') {
    this.kind = kind;
  }

  /** A reply of `count` strings that are encoded already, as another node has sent them. */
  static of(kind: BulksReply['kind'], count: number, encoded: Buffer): BulksReply {
    const reply = new BulksReply(kind);
    reply.count = count;
    reply.full.push(encoded);
    return reply;
  }

  /** Adds a bulk string, which is copied. */
  add(value: Uint8Array): void {
    this.count++;
    const head = `$${value.length}\r\n`;
    if (this.length + value.length + FRAME_BYTES > CHUNK_BYTES) {
      this.append(Buffer.from(head, 'latin1'));
      this.append(value);
      this.append(Buffer.from('\r\n', 'latin1'));
      return;
    }
    const { last } = this;
    let at = this.length;
    last[at++] = DOLLAR;
    for (let i = 1; i < head.length; i++) last[at++] = head.charCodeAt(i);
    last.set(value, at);
    at += value.length;
    last[at++] = CR;
    last[at++] = LF;
    this.length = at;
  }

  /** Adds `count` items of any kind, which are encoded already. Requires: the reply goes straight to the client. */
  addEncoded(count: number, chunks: readonly Uint8Array[]): void {
    this.count += count;
    for (const chunk of chunks) this.append(chunk);
  }

  /** Length of all strings, encoded. */
  get byteLength(): number {
    return this.full.reduce((sum, { length }) => sum + length, this.length);
  }

  /** The chunks, for the caller to keep; nothing may be added after this. */
  chunks(): Buffer[] {
    return this.length === 0 ? [...this.full] : [...this.full, this.last.subarray(0, this.length)];
  }

  /** Decodes the strings. Requires: `addEncoded` was not called. */
  strings(): Uint8Array[] {
    const bytes = Buffer.concat(this.chunks());
    const strings: Uint8Array[] = [];
    for (let at = 0; at < bytes.length;) {
      const start = bytes.indexOf(LF, at) + 1;
      const end = start + Number(bytes.toString('latin1', at + 1, start - 2));
      strings.push(bytes.subarray(start, end));
      at = end + 2;
    }
    return strings;
  }

  private append(bytes: Uint8Array): void {
    let from = 0;
    while (from < bytes.length) {
      const part = Math.min(bytes.length - from, CHUNK_BYTES - this.length);
      this.last.set(bytes.subarray(from, from + part), this.length);
      this.length += part;
      from += part;
      if (this.length < CHUNK_BYTES) continue;
      this.full.push(this.last);
      this.last = Buffer.allocUnsafeSlow(CHUNK_BYTES);
      this.length = 0;
    }
  }
}
