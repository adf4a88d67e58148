/**
 * Deadlines of single fields (Redis 7.4): HEXPIRE, HTTL, HPERSIST and variants. How they are stored:
 * keyspace/rows/field-deadlines.ts.
 */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from './collection-row.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { fieldKeyAt, fieldsOf, HashFields } from './hash-fields.ts';
import { type Condition, expireOptions, fieldDeadlineOf } from './hash-options.ts';
import { hashCommand, hashDoc } from './hash-plain.ts';
import { parseInt64 } from '../number.ts';
import { EX, EXAT, type ExpiryUnit, optionName, PX, PXAT } from '../options.ts';
import type { Reply } from '../reply.ts';
import type { EventRule } from '../events.ts';
import { FIELDS, WHEN, usage } from '../syntax-words.ts';
import { affectsFields } from './hash-events.ts';
import { counted, inSteps, type Steps } from './in-steps.ts';
import { lookups } from './lookups.ts';

/** The reply for each field. */
const answer = { NO_FIELD: -2, NO_DEADLINE: -1, NOT_MET: 0, SET: 1, DELETED: 2 } as const;

const NUMBER_OF_FIELDS = 'ERR Number of fields must be a positive integer';

export const EACH_FIELD: Steps = { type: rowType.HASH, items: counted('FIELDS', 2), reply: 'each' };

export const expiryHashCommands: readonly Command[] = [
  expire(`hexpire key seconds:i ${WHEN} ${FIELDS}`, 'Sets the time to live of fields, in seconds.', EX),
  expire(`hpexpire key milliseconds:i ${WHEN} ${FIELDS}`, 'Sets the time to live of fields, in milliseconds.', PX),
  expire(
    `hexpireat key unix-time-seconds:u ${WHEN} ${FIELDS}`,
    'Sets the expiry of fields to a Unix time in seconds.',
    EXAT,
  ),
  expire(
    `hpexpireat key unix-time-milliseconds:u ${WHEN} ${FIELDS}`,
    'Sets the expiry of fields to a Unix time in milliseconds.',
    PXAT,
  ),
  ttl(`httl key ${FIELDS}`, 'Returns the time to live of fields, in seconds.', EX),
  ttl(`hpttl key ${FIELDS}`, 'Returns the time to live of fields, in milliseconds.', PX),
  ttl(`hexpiretime key ${FIELDS}`, 'Returns the expiry of fields as a Unix time in seconds.', EXAT),
  ttl(`hpexpiretime key ${FIELDS}`, 'Returns the expiry of fields as a Unix time in milliseconds.', PXAT),
  hashCommand({
    name: 'hpersist',
    syntax: `key ${FIELDS}`,
    keyFlags: 'RW update',
    events: affectsFields('hpersist'),
    arity: -5,
    flags: ['write', 'fast'],
    access: 'update',
    doc: hashDoc('Removes the expiry of fields.', '7.4.0', 'O(N) for N fields'),
    ...inSteps(EACH_FIELD, persist),
  }),
];

function expire(words: string, summary: string, unit: ExpiryUnit): Command {
  const { name, syntax } = usage(words);
  return hashCommand({
    name,
    syntax,
    keyFlags: 'RW update',
    events: expiresFields(unit),
    arity: -6,
    flags: ['write', 'fast'],
    access: 'update',
    doc: hashDoc(summary, '7.4.0', 'O(N) for N fields'),
    ...inSteps({ ...EACH_FIELD, items: counted('FIELDS', 3) }, (view, args) => setDeadlines(view, args, name, unit)),
  });
}

function ttl(words: string, summary: string, unit: ExpiryUnit): Command {
  return hashCommand({
    ...usage(words),
    tips: unit.absolute ? [] : ['nondeterministic_output'],
    arity: -5,
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc(summary, '7.4.0', 'O(N) for N fields'),
    ...lookups(
      rowType.HASH,
      (elements, args, { expiryMs, nowMs }) => {
        const fields = elements && new HashFields(elements, expiryMs);
        return (i) => {
          const key = fieldKeyAt(args, i);
          return fields?.get(key) === undefined ? answer.NO_FIELD : shown(fields.deadline(key), unit, nowMs);
        };
      },
      firstFieldOf,
    ),
  });
}

/** Index of the first field, for `FIELDS numfields field …` from argument 2 up to the end. Throws `CommandError`. */
export function firstFieldOf(args: Args): number {
  const at = 2;
  if (at + 1 >= args.count || optionName(args, at) !== 'FIELDS') {
    throw new CommandError('ERR Mandatory argument FIELDS is missing or not at the right position');
  }
  const count = parseInt64(args.bytes, args.starts[at + 1] as number, args.ends[at + 1] as number);
  if (count === undefined || count < 1) throw new CommandError(NUMBER_OF_FIELDS);
  if (count !== args.count - at - 2) {
    throw new CommandError('ERR The `numfields` parameter must match the number of arguments');
  }
  return at + 2;
}

function isMet(condition: Condition | undefined, deadlineMs: number, newMs: number): boolean {
  if (condition === undefined) return true;
  if (deadlineMs === 0) return condition === 'NX' || condition === 'LT';
  if (condition === 'GT') return newMs > deadlineMs;
  if (condition === 'LT') return newMs < deadlineMs;
  return condition === 'XX';
}

function setDeadlines(view: View, args: Args, name: string, unit: ExpiryUnit): Reply {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  const deadlineMs = fieldDeadlineOf(args, 2, unit, view.nowMs, name);
  const { condition, first, end } = expireOptions(args);
  const fields = row.live ? fieldsOf(view, row) : undefined;
  const answers: Reply[] = [];
  for (let i = first; i < end; i++) {
    const key = fieldKeyAt(args, i);
    if (fields?.get(key) === undefined) answers.push(answer.NO_FIELD);
    else if (!isMet(condition, fields.deadline(key), deadlineMs)) answers.push(answer.NOT_MET);
    else answers.push(endAt(fields, key, deadlineMs, view.expiryMs) ? answer.SET : answer.DELETED);
  }
  view.removeIfEmpty(row);
  return answers;
}

/**
 * Sets the deadline of an existing field. If it has passed the field is deleted, and the result is false. Throws
 * `Miss`.
 */
export function endAt(fields: HashFields, key: Uint8Array, deadlineMs: number, nowMs: number): boolean {
  if (deadlineMs > nowMs) fields.setDeadline(key, deadlineMs);
  else fields.delete(key);
  return deadlineMs > nowMs;
}

function shown(deadlineMs: number, unit: ExpiryUnit, nowMs: number): number {
  if (deadlineMs === 0) return answer.NO_DEADLINE;
  const ms = unit.absolute ? deadlineMs : deadlineMs - nowMs;
  return unit.seconds ? Math.floor((ms + 999) / 1000) : ms;
}

function persist(view: View, args: Args): Reply {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  const first = firstFieldOf(args);
  const fields = row.live ? fieldsOf(view, row) : undefined;
  const answers: Reply[] = [];
  for (let i = first; i < args.count; i++) {
    const key = fieldKeyAt(args, i);
    if (fields?.get(key) === undefined) answers.push(answer.NO_FIELD);
    else if (fields.deadline(key) === 0) answers.push(answer.NO_DEADLINE);
    else {
      fields.setDeadline(key, 0);
      answers.push(answer.SET);
    }
  }
  view.removeIfEmpty(row);
  return answers;
}

function expiresFields(unit: ExpiryUnit): EventRule {
  return (touched, args, put, nowMs) => {
    if (touched.length === 0) return;
    affectsFields(deadlineEvent(fieldDeadlineOf(args, 2, unit, nowMs, ''), nowMs))(touched, args, put, nowMs);
  };
}

/** A deadline that has passed deletes the fields. */
export function deadlineEvent(deadlineMs: number, nowMs: number): 'hdel' | 'hexpire' {
  return deadlineMs > nowMs ? 'hexpire' : 'hdel';
}
