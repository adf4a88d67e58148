/** The latest commands that were slow, or large, for SLOWLOG and COMMANDLOG. Other commands cost no memory. */

import type { Args } from '../../commands/args.ts';

/** As in Redis: further arguments, and further bytes of an argument, are only counted. */
const MAX_WORDS = 32;
const MAX_WORD_BYTES = 128;

export interface LogEntry {
  readonly id: number;
  /** Seconds since 1970. */
  readonly time: number;
  /** Microseconds in the slow log, and bytes in the others. */
  readonly amount: number;
  /** The time in which no other client was served. It is less than the duration if the command waited or ran in slices. */
  readonly blockedUs: number;
  readonly words: readonly Uint8Array[];
  readonly peer: string;
  readonly clientName: string;
}

export class CommandLog {
  /** The least amount that is logged. If it is negative, nothing is. */
  threshold = 10_000;
  private maxEntries = 128;
  private nextId = 0;
  /** Oldest first. */
  private kept: LogEntry[] = [];

  limit(maxEntries: number): void {
    this.maxEntries = maxEntries;
    this.trim();
  }

  takes(amount: number): boolean {
    return amount >= this.threshold && this.threshold >= 0;
  }

  /** Keeps the command if it reaches the threshold. `hidden`: indexes of arguments that are secret. */
  record(args: Args, entry: Omit<LogEntry, 'id' | 'words'>, hidden: ReadonlySet<number>): void {
    if (!this.takes(entry.amount)) return;
    this.kept.push({ ...entry, id: this.nextId++, words: shortened(args, hidden) });
    this.trim();
  }

  /** Newest first. `onlyBlocking`: only the time for which a command blocked other clients counts as its duration. */
  latest(count: number, onlyBlocking = false): LogEntry[] {
    const kept = onlyBlocking
      ? this.kept
          .filter(({ blockedUs }) => blockedUs > 0 && blockedUs >= this.threshold)
          .map((entry) => ({ ...entry, amount: entry.blockedUs }))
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

export function shortened(args: Args, hidden: ReadonlySet<number>): Uint8Array[] {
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
