/** The arguments of a command that a script runs. */

import { EMPTY, JOINED_TEXT, type Latin1Buffer } from '../../util/bytes.ts';
import { formatG } from '../../lua/number-text.ts';
import type { LuaValue } from '../../lua/values.ts';
import { Args } from '../../commands/args.ts';
import { writeWhole } from '../../util/integer-text.ts';

const CHUNK_BYTES = 64 * 1024;

/** Longer than the text of any number. */
const NUMBER_BYTES = 32;

const MAX_SAFE = 2 ** 53;

/** A number as Redis writes it for a command: whole numbers without a point, others with 17 digits. */
function wordOf(value: number): string {
  if (Number.isInteger(value) && Math.abs(value) <= MAX_SAFE) return Object.is(value, -0) ? '-0' : String(value);
  return formatG(value, 17);
}

/** Places in scripts whose last commands are remembered; a power of two. */
const SITES = 256;

/** Larger commands are not remembered: their arguments would be kept from the garbage collector. */
const REMEMBERED_BYTES = 1024;

const NO_WORDS: readonly LuaValue[] = [];

/** The last command of a place in a script. */
class SiteWords {
  readonly args = new Args(EMPTY, 4);
  /** What `args` was made of. */
  values = NO_WORDS;
  /**
   * A bit for each argument that has differed, until the chunk is full: comparing a text that was just joined takes as
   * long as writing it.
   */
  varying = 0;
}

/**
 * Writes the arguments of one command after another into chunks. What a command stages may refer to its arguments until
 * the script's changes are committed, so chunks are never reused. Most arguments are those of the last command from the
 * same place in the script, and are not written again: so the arguments of a command lie anywhere in the chunk, in any
 * order.
 */
export class WordWriter {
  private chunk = Buffer.alloc(0) as Latin1Buffer;
  /** The same memory. Views of it take half the time of those of a `Buffer`. */
  private bytes: Uint8Array = EMPTY;
  private at = 0;
  private readonly sites: (SiteWords | undefined)[] = Array.from({ length: SITES }, () => undefined);

  /**
   * The arguments as an `Args` that is valid until the next call. Returns undefined if they are not strings or numbers.
   * `site`: as `run.site`.
   */
  write(values: readonly LuaValue[], site: number): Args | undefined {
    const known = (this.sites[site & (SITES - 1)] ??= new SiteWords());
    const { args, values: last } = known;
    const from = this.at;
    known.values = NO_WORDS;
    args.bytes = this.bytes;
    args.count = 0;
    for (let i = 0; i < values.length; i++) {
      const value = values[i];
      // 0 and -0 are equal, but not the same argument.
      if (i < last.length && (known.varying & (1 << i)) === 0) {
        if (value === last[i] && value !== 0) {
          args.count++;
          continue;
        }
        known.varying |= 1 << i;
      }
      if (typeof value !== 'string' && typeof value !== 'number') return undefined;
      const start = this.at;
      if (start + roomFor(value) > this.bytes.length) return this.writeAnew(values, site);
      this.at = typeof value === 'string' ? this.text(value) : this.number(value);
      args.push(start, this.at);
    }
    if (this.at - from <= REMEMBERED_BYTES) known.values = values;
    return args;
  }

  /** The chunk is full: all arguments go into the next one. */
  private writeAnew(values: readonly LuaValue[], site: number): Args | undefined {
    const length = values.reduce((sum: number, value) => sum + roomFor(value), 0);
    this.chunk = Buffer.allocUnsafeSlow(Math.max(length, CHUNK_BYTES)) as Latin1Buffer;
    this.bytes = new Uint8Array(this.chunk.buffer);
    this.at = 0;
    for (const known of this.sites) {
      if (known === undefined) continue;
      known.values = NO_WORDS;
      known.varying = 0;
      known.args.bytes = EMPTY;
    }
    return this.write(values, site);
  }

  private number(value: number): number {
    const isWhole = value >= 1 && value <= MAX_SAFE && Math.floor(value) === value;
    return isWhole ? writeWhole(value, this.bytes, this.at) : this.text(wordOf(value));
  }

  private text(word: string): number {
    const { bytes, at } = this;
    const { length } = word;
    // A longer one may be a pair of texts, which `charCodeAt` would have joined first.
    if (length <= JOINED_TEXT) for (let i = 0; i < length; i++) bytes[at + i] = word.charCodeAt(i);
    else this.chunk.latin1Write(word, at, length);
    return at + length;
  }
}

function roomFor(value: LuaValue): number {
  return typeof value === 'string' ? value.length : NUMBER_BYTES;
}
