/** Sets of keys that are read in ascending order, and their intersection, union and difference. */

import { type Bytes, concatBytes, bytesOf, latin1 } from '../../../util/bytes.ts';
import type { Cursor } from '../../../engine/store.ts';
import { type ByteText, compareText } from '../../../util/byte-text.ts';
import { Heap } from '../../../util/heap.ts';
import { entryKey } from '../index-keys.ts';
import { cost, type Reading } from '../../../keyspace/rows/reading.ts';

export interface KeyStream {
  /**
   * Moves to the first key from `target` on, or after it with `isAfter`, and returns it. Returns undefined at the end. A
   * stream never moves backwards, so after a `Miss` the same call continues where it stopped.
   */
  from(target: ByteText, isAfter: boolean): ByteText | undefined;
}

function reaches(key: ByteText, target: ByteText, isAfter: boolean): boolean {
  return isAfter ? key > target : key >= target;
}

/** A seek costs about as much as this many steps, so a list steps this often before it seeks. */
const STEPS_BEFORE_SEEK = 8;

/** The keys that have one term: its posting list. */
export class PostingList implements KeyStream {
  private readonly reading: Reading;
  private readonly prefix: Uint8Array;
  private readonly cursor: Cursor;
  private key: ByteText | undefined = undefined;
  private isEnded = false;
  private mustSeek = true;

  constructor(reading: Reading, number: number, attribute: number, value: ByteText) {
    this.reading = reading;
    this.prefix = entryKey(number, attribute, value);
    this.cursor = reading.cursor(this.prefix, entryKey(number, attribute, `${value}\0`));
  }

  from(target: ByteText, isAfter: boolean): ByteText | undefined {
    const { reading, cursor, prefix } = this;
    for (let steps = 0; !this.isEnded; steps++) {
      if (this.key !== undefined && reaches(this.key, target, isAfter)) return this.key;
      if (steps === STEPS_BEFORE_SEEK) this.mustSeek = true;
      const isFound = this.mustSeek ? reading.seek(cursor, concatBytes(prefix, bytesOf(target))) : reading.next(cursor);
      this.mustSeek = false;
      if (isFound) this.key = latin1(cursor.key, prefix.length);
      else this.isEnded = true;
    }
    return undefined;
  }

  /** Returns the payload of a key's entry, or undefined if it has none. Keys must be asked in ascending order. */
  payloadOf(key: ByteText): Bytes | undefined {
    return this.from(key, false) === key ? this.cursor.value : undefined;
  }
}

/** Keys in memory. Requires: they do not descend. */
export class SortedKeys implements KeyStream {
  private readonly keys: readonly ByteText[];
  private at = 0;

  constructor(keys: readonly ByteText[]) {
    this.keys = keys;
  }

  from(target: ByteText, isAfter: boolean): ByteText | undefined {
    const { keys } = this;
    while (this.at < keys.length && !reaches(keys[this.at] as ByteText, target, isAfter)) this.at++;
    return keys[this.at];
  }
}

/** A leapfrog join: each stream in turn skips to the greatest key that another has reached. */
export class Intersection implements KeyStream {
  private readonly reading: Reading;
  private readonly streams: readonly KeyStream[];

  constructor(reading: Reading, streams: readonly KeyStream[]) {
    this.reading = reading;
    this.streams = streams;
  }

  from(target: ByteText, isAfter: boolean): ByteText | undefined {
    const { streams } = this;
    let key = (streams[0] as KeyStream).from(target, isAfter);
    for (let i = 1; i < streams.length && key !== undefined;) {
      const other = (streams[i] as KeyStream).from(key, false);
      if (other === key) i++;
      else {
        key = other === undefined ? undefined : (streams[0] as KeyStream).from(other, false);
        i = 1;
        this.reading.begin(cost.STEP);
      }
    }
    return key;
  }
}

interface Placed {
  readonly stream: KeyStream;
  key: ByteText;
}

export class Union implements KeyStream {
  private readonly reading: Reading;
  private readonly unplaced: KeyStream[];
  private readonly placed = new Heap<Placed>((a, b) => compareText(a.key, b.key));

  constructor(reading: Reading, streams: readonly KeyStream[]) {
    this.reading = reading;
    this.unplaced = [...streams];
  }

  from(target: ByteText, isAfter: boolean): ByteText | undefined {
    const { unplaced, placed } = this;
    for (let stream = unplaced.at(-1); stream !== undefined; stream = unplaced.at(-1)) {
      const key = stream.from(target, isAfter);
      unplaced.pop();
      if (key !== undefined) placed.push({ stream, key });
    }
    for (let top = placed.top; top !== undefined; top = placed.top) {
      if (reaches(top.key, target, isAfter)) return top.key;
      const key = top.stream.from(target, isAfter);
      this.reading.spend(cost.STEP);
      if (key === undefined) placed.pop();
      else {
        top.key = key;
        placed.replaceTop(top);
      }
    }
    return undefined;
  }
}

export class Difference implements KeyStream {
  private readonly reading: Reading;
  private readonly kept: KeyStream;
  private readonly excluded: KeyStream;

  constructor(reading: Reading, kept: KeyStream, excluded: KeyStream) {
    this.reading = reading;
    this.kept = kept;
    this.excluded = excluded;
  }

  from(target: ByteText, isAfter: boolean): ByteText | undefined {
    let key = this.kept.from(target, isAfter);
    while (key !== undefined && this.excluded.from(key, false) === key) {
      key = this.kept.from(key, true);
      this.reading.begin(cost.STEP);
    }
    return key;
  }
}

export function unionOf(reading: Reading, streams: readonly KeyStream[]): KeyStream {
  return streams.length === 1 ? (streams[0] as KeyStream) : new Union(reading, streams);
}
