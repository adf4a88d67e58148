/** The keyspace events of a command that has run, and the classes of events that one can ask for. */

import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { EventLetter, PutEvent, TouchedRow } from '../../commands/events.ts';
import type { ScriptTrace } from '../scripts/script-trace.ts';
import type { TopicKind } from './pubsub-topics.ts';

/** Event classes, and the two kinds of channels, as bits. The letters are those of `notify-keyspace-events`. */
export const eventClass = {
  g: 1,
  $: 2,
  l: 4,
  s: 8,
  h: 16,
  z: 32,
  x: 64,
  e: 128,
  t: 256,
  d: 512,
  m: 1024,
  n: 2048,
  K: 4096,
  E: 8192,
  a: 16_384,
} as const satisfies Readonly<Record<EventLetter | 'K' | 'E', number>>;

/** The classes that `A` includes. */
const LETTERS_OF_A = 'g$lshzxetda';

/** The bits for the letters of `notify-keyspace-events`; 0 if they select no event. */
export function eventMask(letters: string): number {
  let mask = 0;
  for (const letter of letters.replace('A', LETTERS_OF_A)) mask |= eventClass[letter as keyof typeof eventClass];
  return (mask & (eventClass.K | eventClass.E)) === 0 ? 0 : mask;
}

/** Something that others learn of once the command's changes are committed. */
export type Note = KeyNote | Publication | ScriptTrace;

/** A message published by a script, copied. */
export interface Publication {
  readonly kind: TopicKind;
  readonly channel: Uint8Array;
  readonly message: Uint8Array;
}

/** An event of one key. */
export interface KeyNote {
  readonly letter: EventLetter;
  readonly event: string;
  /** Copied. */
  readonly key: Uint8Array;
  /** Logical. */
  readonly database: number;
}

export const NO_NOTES: readonly Note[] = [];

export function isPublication(note: Note): note is Publication {
  return 'channel' in note;
}

/**
 * Adds the events of a command that has changed these rows, in the order of their look-ups.
 */
export function addNotes(
  notes: Note[],
  command: CommandRow,
  args: Args,
  touched: readonly TouchedRow[],
  nowMs: number,
): void {
  const put: PutEvent = (letter, event, { row, database }) => {
    notes.push({ letter, event, database, key: keyOfHead(row.head.subarray(0, row.headLength)) });
  };
  for (const one of touched) {
    if (one.wasExpired) put('x', 'expired', one);
    if (one.hasLostFields) put('h', 'hexpired', one);
    if (one.row.live && !one.wasLive) put('n', 'new', one);
  }
  command.events?.(touched, args, put, nowMs);
}
