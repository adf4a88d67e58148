import { type Bytes, copyInto, latin1, pooledBytes, textOf, Viewer } from '../bytes.ts';

const viewer = new Viewer();

/**
 * The words of one command: ranges of one buffer, so that reading a request allocates nothing.
 * Word 0 is the command's name.
 *
 * The buffer belongs to the connection until the command has been answered; whoever keeps words longer (MULTI, a
 * command that waits) keeps a `copy()`.
 */
export class Args {
  bytes: Bytes;
  count = 0;
  /** Word i is bytes[starts[i], ends[i]). */
  starts: Uint32Array;
  ends: Uint32Array;

  constructor(bytes: Uint8Array = new Uint8Array(0), capacity = 16) {
    this.bytes = bytes;
    this.starts = new Uint32Array(capacity);
    this.ends = new Uint32Array(capacity);
  }

  static of(...words: readonly (string | Uint8Array)[]): Args {
    const parts = words.map((word) => (typeof word === 'string' ? Buffer.from(word) : word));
    const args = new Args(Buffer.concat(parts), Math.max(parts.length, 1));
    let at = 0;
    for (const part of parts) args.push(at, (at += part.length));
    return args;
  }

  /** Number of words that there is room for. */
  get capacity(): number {
    return this.starts.length;
  }

  /** Adds the word bytes[start, end). */
  push(start: number, end: number): void {
    if (this.count === this.starts.length) this.grow();
    this.starts[this.count] = start;
    this.ends[this.count] = end;
    this.count++;
  }

  /** Word i as a view of the buffer. Requires: i < count. */
  at(i: number): Bytes {
    return viewer.view(this.bytes, this.starts[i] as number, this.ends[i] as number);
  }

  /** Word i as latin1 text: for option names, numbers and quotes in errors. */
  text(i: number): string {
    return latin1(this.bytes, this.starts[i], this.ends[i]);
  }

  /** Word i as UTF-8 text: for names that people read, and for the log. */
  utf8(i: number): string {
    return textOf(this.at(i));
  }

  /** Word i in upper case: for options and subcommands. */
  upper(i: number): string {
    return this.text(i).toUpperCase();
  }

  length(i: number): number {
    return (this.ends[i] as number) - (this.starts[i] as number);
  }

  /** The words from `first` on, sharing the buffer. */
  from(first: number): Args {
    const rest = new Args(this.bytes, Math.max(this.count - first, 1));
    for (let i = first; i < this.count; i++) rest.push(this.starts[i] as number, this.ends[i] as number);
    return rest;
  }

  /** The words as views of the buffer. */
  words(): Uint8Array[] {
    return Array.from({ length: this.count }, (_, i) => this.at(i));
  }

  /** A copy of the words in a buffer of their own. */
  copy(): Args {
    let length = 0;
    for (let i = 0; i < this.count; i++) length += this.length(i);
    const bytes = pooledBytes(length);
    const args = new Args(bytes, Math.max(this.count, 1));
    for (let i = 0, at = 0; i < this.count; i++) {
      args.push(at, (at = copyInto(bytes, at, this.bytes, this.starts[i], this.ends[i])));
    }
    return args;
  }

  private grow(): void {
    const starts = new Uint32Array(this.starts.length * 2);
    const ends = new Uint32Array(this.ends.length * 2);
    starts.set(this.starts);
    ends.set(this.ends);
    this.starts = starts;
    this.ends = ends;
  }
}
