/** The slow commands for SLOWLOG, at most `maxEntries`. Fast commands cost no memory. */

import type { Args } from '../../commands/args.ts';

/** As in Redis: further arguments, and further bytes of an argument, are only counted. */
const MAX_WORDS = 32;
const MAX_WORD_BYTES = 128;

export interface SlowlogEntry {
  readonly id: number;
  /** Seconds since 1970. */
  readonly time: number;
  readonly durationUs: number;
  /** The part of that time in which no other client was served. It is less if the command waited or ran in slices. */
  readonly blockedUs: number;
  readonly words: readonly Uint8Array[];
  readonly peer: string;
  readonly clientName: string;
}

export class Slowlog {
  /** `slowlog-log-slower-than`; negative: nothing is kept. */
  thresholdUs = 10_000;
  private maxEntries = 128;
  private nextId = 0;
  /** Oldest first. */
  private kept: SlowlogEntry[] = [];

  /** `slowlog-max-len`. */
  limit(maxEntries: number): void {
    this.maxEntries = maxEntries;
    this.trim();
  }

  /** Keeps the command if it was slow enough. `hidden`: indexes of arguments that are secret. */
  record(args: Args, entry: Omit<SlowlogEntry, 'id' | 'words'>, hidden: ReadonlySet<number>): void {
    if (this.thresholdUs < 0 || entry.durationUs < this.thresholdUs) return;
    this.kept.push({ ...entry, id: this.nextId++, words: shortened(args, hidden) });
    this.trim();
  }

  /** Newest first. `onlyBlocking`: only the time for which a command blocked other clients counts as its duration. */
  latest(count: number, onlyBlocking = false): SlowlogEntry[] {
    const kept = onlyBlocking
      ? this.kept
          .filter(({ blockedUs }) => blockedUs > 0 && blockedUs >= this.thresholdUs)
          .map((entry) => ({ ...entry, durationUs: entry.blockedUs }))
      : this.kept;
    return kept.slice(Math.max(0, kept.length - count)).reverse();
  }

  get length(): number {
    return this.kept.length;
  }

  reset(): void {
    this.kept = [];
  }

  private trim(): void {
    if (this.kept.length > this.maxEntries) this.kept.splice(0, this.kept.length - this.maxEntries);
  }
}

function shortened(args: Args, hidden: ReadonlySet<number>): Uint8Array[] {
  const words: Uint8Array[] = [];
  const shown = Math.min(args.count, MAX_WORDS);
  for (let i = 0; i < shown; i++) {
    if (i === MAX_WORDS - 1 && args.count > MAX_WORDS) {
      words.push(Buffer.from(`... (${args.count - MAX_WORDS + 1} more arguments)`));
    } else if (hidden.has(i)) words.push(Buffer.from('(redacted)'));
    else words.push(shortenedWord(args.at(i)));
  }
  return words;
}

function shortenedWord(word: Uint8Array): Uint8Array {
  if (word.length <= MAX_WORD_BYTES) return word.slice();
  const more = `... (${word.length - MAX_WORD_BYTES} more bytes)`;
  return Buffer.concat([word.subarray(0, MAX_WORD_BYTES), Buffer.from(more)]);
}
