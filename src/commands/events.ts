/**
 * Keyspace events: what subscribers learn of a command. They follow from its row of the table (`events`) and from what
 * it did to its rows. Handlers know nothing of events.
 *
 * Names and classes are Redis's. Further events follow from the rows themselves: `new` for a row that did not exist,
 * `expired` for one that was past its deadline, `hexpired` for a hash with such fields.
 */

import type { StagedElement } from '../keyspace/cells/elements.ts';
import { keyText } from '../keyspace/rows/row-key.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from './args.ts';

/** Classes of events, by their letters in `notify-keyspace-events`. */
export type EventLetter = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 'x' | 'e' | 't' | 'd' | 'a' | 'm' | 'n';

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
  /** The command has first removed fields that were past their deadline. */
  readonly hasLostFields: boolean;
  /** The elements of a collection that the command has changed; not those that it deleted as a range. */
  readonly changes: readonly StagedElement[];
  /** It deleted a range of elements. */
  readonly hasDropped: boolean;
}

export type PutEvent = (letter: EventLetter, event: string, touched: TouchedRow) => void;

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

/** One event for the row that is gone, and one for the row that exists now, which argument `toAt` names. */
export function moves(from: string, to: string, toAt = 2): EventRule {
  return (touched, args, put) => {
    const isTarget = ({ live, head, headLength }: Row): boolean =>
      live && keyText(head, headLength) === args.text(toAt);
    for (const one of touched) if (!one.row.live) put('g', from, one);
    for (const one of touched) if (isTarget(one.row)) put('g', to, one);
  };
}

export function hasWord(args: Args, pattern: RegExp): boolean {
  for (let i = 1; i < args.count; i++) if (args.length(i) <= 8 && pattern.test(args.upper(i))) return true;
  return false;
}
