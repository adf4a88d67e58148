/** The keyspace events of a command that has run, and the classes of events that one can ask for. */

import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { EventLetter, PutEvent, TouchedRow } from '../../commands/events.ts';
import type { TopicKind } from './pubsub-topics.ts';
import { memberCopy } from '../../commands/collections/member-key.ts';

/** Event classes, and the kinds of channels, as bits. The letters are those of `notify-keyspace-events`. */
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
  o: 32_768,
  c: 65_536,
  S: 131_072,
  T: 262_144,
  I: 524_288,
  V: 1_048_576,
} as const satisfies Readonly<Record<EventLetter | 'K' | 'E' | 'S' | 'T' | 'I' | 'V', number>>;

/** The kinds of channels whose messages name the fields of a hash. */
export const FIELD_CHANNELS = eventClass.S | eventClass.T | eventClass.I | eventClass.V;
export const CHANNELS = eventClass.K | eventClass.E | FIELD_CHANNELS;

/** The classes that accompany the event of a command which replaces a value. */
export const OVERWRITES = eventClass.o | eventClass.c;

/** The classes that `A` includes. */
const LETTERS_OF_A = 'g$lshzxetda';

/** The bits for the letters of `notify-keyspace-events`; 0 if they select no event. */
export function eventMask(letters: string): number {
  let mask = 0;
  for (const letter of letters.replace('A', LETTERS_OF_A)) mask |= eventClass[letter as keyof typeof eventClass];
  return (mask & CHANNELS) === 0 ? 0 : mask;
}

/** Something that others learn of once the command's changes are committed. */
export type Note = KeyNote | Publication | MonitorLine;

/** A script, or a command that it has called, as MONITOR shows it. */
export interface MonitorLine {
  readonly line: string;
}

/** A message published by a script or an EXEC, copied. */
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
  /** Copies of the names of the fields that have changed in a hash. */
  readonly fields?: readonly Uint8Array[];
}

export function isPublication(note: Note): note is Publication {
  return 'channel' in note;
}

/** Whether the node that has run the command publishes the note, rather than the client's node. */
export function isAnnounced(note: Note): boolean {
  return !isPublication(note);
}

/** Whether the note is a keyspace event other than `keymiss`. */
export function isOfChange(note: Note): note is KeyNote {
  return 'event' in note && note.letter !== 'm';
}

/**
 * Adds the events of a command that has changed these rows, in the order of their look-ups. Fields and overwrites are
 * added only if `mask` asks for them, because notes may be sent to other nodes.
 */
export function addNotes(
  notes: { addNote(note: Note): void },
  command: CommandRow,
  args: Args,
  touched: readonly TouchedRow[],
  { nowMs, mask }: { nowMs: number; mask: number },
): void {
  const put: PutEvent = (letter, event, { row, database }, fields) => {
    if ((eventClass[letter] & OVERWRITES & ~mask) !== 0) return;
    const note = { letter, event, database, key: keyOfHead(row.head.subarray(0, row.headLength)) };
    notes.addNote(fields === undefined || (mask & FIELD_CHANNELS) === 0 ? note : { ...note, fields: fields() });
  };
  for (const one of touched) {
    if (one.wasExpired) put('x', 'expired', one);
    if (one.lostFields.length > 0) put('h', 'hexpired', one, () => one.lostFields.map(memberCopy));
    if (one.row.live && !one.wasLive) put('n', 'new', one);
  }
  command.events?.(touched, args, put, nowMs);
}
