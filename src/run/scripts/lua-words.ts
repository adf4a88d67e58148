/** The words of a command that a script runs. */

import { formatG } from '../../lua/number-text.ts';
import type { LuaValue } from '../../lua/values.ts';
import { Args } from '../../commands/args.ts';
import { writeWhole } from '../../integer-text.ts';

const CHUNK_BYTES = 64 * 1024;

/** Up to this length a loop is faster than a call of the runtime. */
const SHORT = 48;

const MAX_SAFE = 2 ** 53;

/** A number as Redis writes it for a command: whole numbers without a point, others with 17 digits. */
function wordOf(value: number): string {
  if (Number.isInteger(value) && Math.abs(value) <= MAX_SAFE) return Object.is(value, -0) ? '-0' : String(value);
  return formatG(value, 17);
}

/** The first words are taken over from the last command if they lie at most this many bytes back: whoever copies the words copies what lies between them, too. */
const NEAR_BYTES = 512;

/**
 * Writes the words of one command after another into chunks. What a command stages may refer to its words until the
 * script's changes are committed, so chunks are never reused. The first words are often those of the command before, its
 * name and key, and are not written again.
 */
export class WordWriter {
  private chunk = Buffer.alloc(0);
  /** The same memory. Views of it take half the time of those of a `Buffer`. */
  private bytes = new Uint8Array(0);
  private at = 0;
  private readonly args = new Args(this.bytes);
  private last: readonly LuaValue[] = [];

  /** The words as an `Args` that is valid until the next call; undefined: they are no strings or numbers. */
  write(values: readonly LuaValue[]): Args | undefined {
    const { args } = this;
    let same = this.alike(values);
    let length = 0;
    for (let i = same; i < values.length; i++) {
      const value = values[i];
      if (typeof value === 'string') length += value.length;
      else if (typeof value === 'number') length += SHORT;
      else return undefined;
    }
    if (this.at + length > this.chunk.length) {
      for (let i = 0; i < same; i++) length += (values[i] as string).length;
      same = 0;
      this.chunk = Buffer.allocUnsafeSlow(Math.max(length, CHUNK_BYTES));
      this.bytes = new Uint8Array(this.chunk.buffer);
      this.at = 0;
    }
    const { bytes } = this;
    args.bytes = bytes;
    args.count = same;
    for (let i = same; i < values.length; i++) {
      const value = values[i];
      const start = this.at;
      if (typeof value === 'number' && value >= 1 && value <= MAX_SAFE && Math.floor(value) === value) {
        this.at = writeWhole(value, bytes, start);
        args.push(start, this.at);
        continue;
      }
      const word = typeof value === 'number' ? wordOf(value) : (value as string);
      const { length: size } = word;
      if (size <= SHORT) for (let k = 0; k < size; k++) bytes[start + k] = word.charCodeAt(k);
      else this.chunk.write(word, start, 'latin1');
      this.at = start + size;
      args.push(start, start + size);
    }
    this.last = values;
    return args;
  }

  /** How many words are those of the last command. */
  private alike(values: readonly LuaValue[]): number {
    const { last, args } = this;
    if (last.length === 0 || this.at - (args.starts[0] as number) > NEAR_BYTES) return 0;
    const most = Math.min(last.length, values.length);
    let same = 0;
    // Numbers are left out: 0 and -0 are equal, but not the same word.
    while (same < most && typeof values[same] === 'string' && values[same] === last[same]) same++;
    return same;
  }
}
