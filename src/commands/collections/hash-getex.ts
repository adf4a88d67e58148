/** Commands that read or write fields and also set deadlines or delete (Redis 8): HGETDEL, HGETEX, HSETEX. */

import { copyOf } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from './collection-row.ts';
import type { Command } from '../command.ts';
import { deadlineEvent, EACH_FIELD, endAt, firstFieldOf } from './hash-expiry.ts';
import { fieldKeyAt, fieldsOf, fieldsToFill, type HashFields } from './hash-fields.ts';
import { type AccessOptions, accessOptions, type FieldWords } from './hash-options.ts';
import { hashCommand, hashDoc } from './hash-plain.ts';
import type { Reply } from '../reply.ts';
import type { EventRule } from '../events.ts';
import { EXPIRATION, FIELDS } from '../syntax-words.ts';
import { affectsFields, fieldsOfPairs } from './hash-events.ts';
import { counted, inSteps } from './in-steps.ts';

export const getexHashCommands: readonly Command[] = [
  hashCommand({
    name: 'hgetdel',
    syntax: `key ${FIELDS}`,
    keyFlags: 'RW access delete',
    events: affectsFields('hdel'),
    arity: -5,
    flags: ['write', 'fast'],
    access: 'update',
    doc: hashDoc('Returns the values of fields and deletes them.', '8.0.0', 'O(N) for N fields'),
    ...inSteps(EACH_FIELD, getAndDelete),
  }),
  hashCommand({
    name: 'hgetex',
    syntax: `key [${EXPIRATION}|PERSIST)] ${FIELDS}`,
    events: getEvents,
    arity: -5,
    flags: ['write', 'fast'],
    access: 'update',
    doc: hashDoc('Returns the values of fields and sets their expiry.', '8.0.0', 'O(N) for N fields'),
    ...inSteps(EACH_FIELD, getAndExpire),
  }),
  hashCommand({
    name: 'hsetex',
    syntax: `key [FNX|FXX] [${EXPIRATION}|KEEPTTL)] (FIELDS numfields:i (field value)...)`,
    keyFlags: 'RW update',
    events: setEvents,
    arity: -6,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: hashDoc('Sets fields, optionally with a condition and an expiry.', '8.0.0', 'O(N) for N fields'),
    ...inSteps(
      { type: rowType.HASH, width: 2, items: counted('FIELDS', 2, 'FNX', 'FXX', 'NX', 'XX'), reply: 'last' },
      setWithOptions,
    ),
  }),
];

/** The values of the fields; `then` is called for each existing one. Throws `Miss`. */
function takeEach(
  view: View,
  args: Args,
  { first, end }: FieldWords,
  then: (fields: HashFields, key: Uint8Array) => void,
): Reply {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  const fields = row.live ? fieldsOf(view, row) : undefined;
  const values: Reply[] = [];
  for (let i = first; i < end; i++) {
    const key = fieldKeyAt(args, i);
    const value = fields?.get(key);
    values.push(value === undefined ? null : copyOf(value));
    if (fields !== undefined && value !== undefined) then(fields, key);
  }
  view.removeIfEmpty(row);
  return values;
}

function getAndDelete(view: View, args: Args): Reply {
  typedRowAt(view, args, 1, rowType.HASH);
  return takeEach(view, args, { first: firstFieldOf(args), end: args.count }, (fields, key) => fields.delete(key));
}

function getAndExpire(view: View, args: Args): Reply {
  typedRowAt(view, args, 1, rowType.HASH);
  const options = accessOptions(args, 'hgetex', view.nowMs);
  const { deadlineMs, hasFlag: persists } = options;
  return takeEach(view, args, options, (fields, key) => {
    if (deadlineMs !== undefined) endAt(fields, key, deadlineMs, view.expiryMs);
    else if (persists) fields.setDeadline(key, 0);
  });
}

function getEvents(...[touched, args, put, nowMs]: Parameters<EventRule>): void {
  if (touched.length === 0) return;
  const { deadlineMs } = accessOptions(args, 'hgetex', nowMs);
  affectsFields(deadlineMs === undefined ? 'hpersist' : deadlineEvent(deadlineMs, nowMs))(touched, args, put, nowMs);
}

function setEvents(...[touched, args, put, nowMs]: Parameters<EventRule>): void {
  if (touched.length === 0) return;
  const options = accessOptions(args, 'hsetex', nowMs);
  for (const one of touched) put('h', 'hset', one, () => fieldsOfPairs(args, options));
  const { deadlineMs } = options;
  if (deadlineMs !== undefined) affectsFields(deadlineEvent(deadlineMs, nowMs))(touched, args, put, nowMs);
}

function setWithOptions(view: View, args: Args): Reply {
  const options = accessOptions(args, 'hsetex', view.nowMs);
  const { condition, deadlineMs, hasFlag: keepsDeadline, first, end } = options;
  const row = typedRowAt(view, args, 1, rowType.HASH);
  if (options.keyCondition === (row.live ? 'NX' : 'XX')) return 0;
  if (!row.live && condition === 'FXX') return 0;
  const fields = fieldsToFill(view, args);
  if (!meets(fields, args, options)) {
    view.removeIfEmpty(row);
    return 0;
  }
  for (let i = first; i < end; i += 2) {
    const key = fieldKeyAt(args, i);
    if (keepsDeadline) fields.change(key, args.at(i + 1));
    else fields.set(key, args.at(i + 1));
    if (deadlineMs !== undefined) endAt(fields, key, deadlineMs, view.expiryMs);
  }
  view.removeIfEmpty(row);
  return 1;
}

/** Whether all, or none, of the fields exist, as FXX or FNX asks. Throws `Miss`. */
function meets(fields: HashFields, args: Args, { first, end, condition }: AccessOptions): boolean {
  if (condition === undefined) return true;
  for (let i = first; i < end; i += 2) {
    if ((fields.get(fieldKeyAt(args, i)) !== undefined) !== (condition === 'FXX')) return false;
  }
  return true;
}
