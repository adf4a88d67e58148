import { type Bytes, Copier, EMPTY, latin1, textOf, Viewer } from '../util/bytes.ts';
import { endLoan, loans } from '../util/loans.ts';

const viewer = new Viewer();
const copier = new Copier();

/**
 * Copies of short commands are packed into chunks. No part is used twice, but a retained copy keeps its whole chunk
 * alive.
 */
const CHUNK_BYTES = 16 * 1024;
let chunk: Uint8Array = EMPTY;
let chunkEnd = 0;

/** Long buffers that are never written again, so that copies of arguments can share them. */
const frozen = new WeakSet<Uint8Array>();

type Offsets = number[] | Uint32Array;

/**
 * A typed array takes ten times as long to make; but a request may have more arguments than a plain one, or the heap,
 * has room for.
 */
const MAX_PLAIN_OFFSETS = 1 << 20;

function newOffsets(capacity: number): Offsets {
  return capacity <= MAX_PLAIN_OFFSETS ? Array<number>(capacity) : new Uint32Array(capacity);
}

/**
 * The arguments of one command: ranges of one buffer, so that reading a request allocates nothing. Argument 0 is the
 * command's name.
 *
 * The buffer belongs to the connection again once the handler returns; code that needs the arguments longer
 * (MULTI, a command that waits) keeps a `copy()`.
 */
export class Args {
  bytes: Bytes;
  count = 0;
  /** Argument i is bytes[starts[i], ends[i]). */
  starts: Offsets;
  ends: Offsets;

  constructor(bytes: Bytes = EMPTY, capacity = 16) {
    this.bytes = bytes;
    this.starts = newOffsets(capacity);
    this.ends = newOffsets(capacity);
  }

  static of(...words: readonly (string | Uint8Array)[]): Args {
    return Args.ofList(words);
  }

  static ofList(words: readonly (string | Uint8Array)[]): Args {
    const parts = words.map((word) => (typeof word === 'string' ? Buffer.from(word) : word));
    const args = new Args(Buffer.concat(parts), Math.max(parts.length, 1));
    let at = 0;
    for (const part of parts) args.push(at, (at += part.length));
    return args;
  }

  /** Adds the argument bytes[start, end). */
  push(start: number, end: number): void {
    if (this.count === this.starts.length) this.grow();
    this.starts[this.count] = start;
    this.ends[this.count] = end;
    this.count++;
  }

  /** Argument i as a view of the buffer. Requires: i < count. */
  at(i: number): Bytes {
    return viewer.view(this.bytes, this.starts[i] as number, this.ends[i] as number);
  }

  /** Argument i as latin1 text: for option names, numbers and quotes in errors. */
  text(i: number): string {
    return latin1(this.bytes, this.starts[i], this.ends[i]);
  }

  /** Argument i as UTF-8 text: for names that people read, and for the log. */
  utf8(i: number): string {
    return textOf(this.at(i));
  }

  /** Argument i in upper case: for options and subcommands. */
  upper(i: number): string {
    return this.text(i).toUpperCase();
  }

  length(i: number): number {
    return (this.ends[i] as number) - (this.starts[i] as number);
  }

  /** The total length of all arguments. */
  get byteLength(): number {
    let length = 0;
    for (let i = 0; i < this.count; i++) length += this.length(i);
    return length;
  }

  /** The arguments from `first` on, sharing the buffer. */
  from(first: number): Args {
    const rest = new Args(this.bytes, Math.max(this.count - first, 1));
    for (let i = first; i < this.count; i++) rest.push(this.starts[i] as number, this.ends[i] as number);
    return rest;
  }

  /** The arguments as views of the buffer. */
  words(): Uint8Array[] {
    return Array.from({ length: this.count }, (_, i) => this.at(i));
  }

  /** Promises that the buffer will never be written again. `copy` then shares it. */
  freeze(): void {
    frozen.add(this.bytes);
  }

  /** Declares that the connection takes its buffer back. */
  endLoan(): void {
    if (loans.areOverwritten && !frozen.has(this.bytes)) endLoan(this.bytes, this.starts[0], this.ends[this.count - 1]);
  }

  /** An immutable copy of the arguments. */
  copy(): Args {
    const { bytes, starts, ends, count, byteLength } = this;
    const isShort = byteLength <= CHUNK_BYTES / 4;
    if (!isShort && frozen.has(bytes)) return this.from(0);
    if (isShort && chunkEnd + byteLength > chunk.length) {
      chunk = new Uint8Array(CHUNK_BYTES);
      chunkEnd = 0;
    }
    const target = isShort ? chunk : new Uint8Array(byteLength);
    const args = new Args(target, count);
    for (let i = 0, at = isShort ? chunkEnd : 0; i < count; i++) {
      args.push(at, (at = copier.copy(target, at, bytes, starts[i] as number, ends[i] as number)));
    }
    if (isShort) chunkEnd += byteLength;
    return args;
  }

  private grow(): void {
    const { starts, ends, count } = this;
    this.starts = newOffsets(2 * count + 1);
    this.ends = newOffsets(2 * count + 1);
    for (let i = 0; i < count; i++) {
      this.starts[i] = starts[i] as number;
      this.ends[i] = ends[i] as number;
    }
  }
}
