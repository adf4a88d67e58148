/** The keyspace events of commands on streams that depend on what happened. */

import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { type EventRule, hasWord, type TouchedRow } from '../events.ts';
import { CONSUMER } from './stream-group.ts';

/** Entries deleted from a stream. */
function hasDeleted({ changes, hasDropped }: TouchedRow): boolean {
  return hasDropped || changes.some(({ tag, value }) => tag === ELEMENT && value === undefined);
}

export const addsEntry: EventRule = (touched, args, put) => {
  for (const one of touched) {
    // A duplicate of an idempotent producer changes only a counter.
    if (!one.changes.some(({ tag }) => tag === ELEMENT) && hasWord(args, /^IDMP/)) continue;
    put('t', 'xadd', one);
    if (hasDeleted(one)) put('t', 'xtrim', one);
  }
};

export const deletesEntries: EventRule = (touched, _args, put) => {
  for (const one of touched) if (hasDeleted(one)) put('t', 'xdel', one);
};

/** A consumer that is named for the first time is made. */
export const namesConsumer: EventRule = (touched, _args, put) => {
  for (const one of touched) {
    const isNew = one.changes.some(({ tag, value, stored }) => tag === CONSUMER && value !== undefined && !stored);
    if (isNew) put('t', 'xgroup-createconsumer', one);
  }
};
