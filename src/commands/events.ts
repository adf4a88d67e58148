/**
 * Keyspace events: what subscribers learn of a command. They follow from its row of the table (`events`) and from what
 * it did to its rows. Handlers know nothing of events.
 *
 * Names and classes are Redis's. Further events follow from the rows themselves: `new` for a row that did not exist,
 * `expired` for one that was past its deadline, `hexpired` for a hash with such fields.
 */

import type { StagedElement } from '../keyspace/cells/elements.ts';
import type { RowType } from '../keyspace/rows/head.ts';
import { keyText } from '../keyspace/rows/row-key.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from './args.ts';

/** Classes of events, by their letters in `notify-keyspace-events`. */
export type EventLetter = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 'x' | 'e' | 't' | 'd' | 'a' | 'm' | 'n' | 'o' | 'c';

/** A row that a command has changed. */
export interface TouchedRow {
  readonly row: Row;
  readonly database: number;
  /** It existed before the command. */
  readonly wasLive: boolean;
  /** It existed before the command, and had a deadline. */
  readonly hadDeadline: boolean;
  /** It existed, but was past its deadline. */
  readonly wasExpired: boolean;
  /** Its type before the command, if it existed. */
  readonly typeBefore: RowType;
  /** The keys of the fields that the command has first removed, because they were past their deadline. */
  readonly lostFields: readonly Uint8Array[];
  /** The keys of the fields that it has deleted, or whose deadlines it has set or removed. */
  readonly affectedFields: readonly Uint8Array[];
  /** The elements of a collection that the command has changed; not those that it deleted as a range. */
  readonly changes: readonly StagedElement[];
  /** It deleted a range of elements. */
  readonly hasDropped: boolean;
}

/** `fields` returns copies of the names of a hash's fields. It is called only if they are to be published. */
export type PutEvent = (letter: EventLetter, event: string, touched: TouchedRow, fields?: () => Uint8Array[]) => void;

/** Puts the events of a command that has changed these rows, in the order of their look-ups, at the moment `nowMs`. */
export type EventRule = (touched: readonly TouchedRow[], args: Args, put: PutEvent, nowMs: number) => void;

/** For a command that changes keys without any event. */
export const noEvents: EventRule = () => {};

/** Each changed row has this event, followed by `del` if it no longer exists. */
export function each(letter: EventLetter, event: string | ((args: Args) => string)): EventRule {
  return (touched, args, put) => {
    const name = typeof event === 'string' ? event : event(args);
    for (const one of touched) {
      put(letter, name, one);
      if (!one.row.live) put('g', 'del', one);
    }
  };
}

/** Each changed row has this event, or `del` if it no longer exists. */
export function stores(letter: EventLetter, event: string): EventRule {
  return (touched, _args, put) => {
    for (const one of touched) {
      if (one.row.live) put(letter, event, one);
      else put('g', 'del', one);
    }
  };
}

/** Puts the events of a row whose whole value the command has replaced, if it had one. */
export function putOverwrite(one: TouchedRow, put: PutEvent): void {
  if (!one.wasLive || !one.row.live) return;
  put('o', 'overwritten', one);
  if (one.typeBefore !== one.row.type) put('c', 'type_changed', one);
}

/** Like `stores`, for a command that replaces whole values. As in Redis, a generic event comes before those of the overwrite. */
export function overwrites(letter: EventLetter, event: string): EventRule {
  const own = stores(letter, event);
  return (touched, args, put, nowMs) => {
    if (letter === 'g') own(touched, args, put, nowMs);
    for (const one of touched) putOverwrite(one, put);
    if (letter !== 'g') own(touched, args, put, nowMs);
  };
}

/** One event for the row that is gone, and one for the row that exists now, which argument `toAt` names. */
export function moves(from: string, to: string, toAt = 2): EventRule {
  return (touched, args, put) => {
    const isTarget = ({ live, head, headLength }: Row): boolean =>
      live && keyText(head, headLength) === args.text(toAt);
    for (const one of touched) if (!one.row.live) put('g', from, one);
    for (const one of touched) {
      if (!isTarget(one.row)) continue;
      put('g', to, one);
      putOverwrite(one, put);
    }
  };
}

export function hasWord(args: Args, pattern: RegExp): boolean {
  for (let i = 1; i < args.count; i++) if (args.length(i) <= 8 && pattern.test(args.upper(i))) return true;
  return false;
}
