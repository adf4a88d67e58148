/** The keyspace events of SET, MSET and variants. */

import { latin1 } from '../../util/bytes.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import { type EventRule, hasWord, putOverwrite } from '../events.ts';

/** One event for each time a key is named. */
export const setsEach: EventRule = (touched, args, put) => {
  const byKey = new Map(touched.map((one) => [latin1(keyOfHead(one.row.head.subarray(0, one.row.headLength))), one]));
  for (let i = 1; i < args.count; i += 2) {
    const one = byKey.get(args.text(i));
    if (one === undefined) continue;
    putOverwrite(one, put);
    put('$', 'set', one);
    // A key that is named again overwrites this value.
    byKey.set(args.text(i), { ...one, wasLive: true, typeBefore: one.row.type });
  }
};

/** Options that give a deadline. */
const DEADLINE = /^(?:EX|PX|EXAT|PXAT)$/;

/** SET with a deadline has two events, and a third if that has passed. */
export const setWithDeadline: EventRule = (touched, args, put) => {
  for (const one of touched) {
    putOverwrite(one, put);
    put('$', 'set', one);
  }
  if (!args.upper(0).endsWith('SETEX') && !hasWord(args, DEADLINE)) return;
  for (const one of touched) {
    put('g', 'expire', one);
    if (!one.row.live) put('x', 'expired', one);
  }
};

/** Each key has its two events together, the deadline's first. */
export const setsWithDeadline: EventRule = (touched, args, put) => {
  const isGiven = hasWord(args, DEADLINE);
  for (const one of touched) {
    putOverwrite(one, put);
    if (isGiven) put('g', 'expire', one);
    put('$', 'set', one);
    if (!one.row.live) put('x', 'expired', one);
  }
};

export const getsAndExpires: EventRule = (touched, _args, put) => {
  for (const one of touched) {
    const { row } = one;
    put('g', row.live ? (row.expiresAtMs === 0 ? 'persist' : 'expire') : 'del', one);
  }
};
