/** Commands that set and get whole strings: SET, GET and others. */

import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { EX, PX, type ExpiryUnit, positiveDeadlineOf } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { comparisonHolds } from './string-compare.ts';
import { deadlineOfOptions, stringOptions, type StringOptions } from './string-options.ts';
import { rowAt, setUnlessPast, stringCommand, stringDoc, stringRowAt } from './string-row.ts';
import { setArgument, stringReply, writeAhead } from './string-whole.ts';
import { overwrites, stores } from '../events.ts';
import { getsAndExpires, setWithDeadline } from './string-events.ts';
import { EXPIRATION } from '../syntax-words.ts';
import { hasWord } from '../key-flags.ts';
import { bareRowAt } from '../key-row.ts';

export const plainStringCommands: readonly Command[] = [
  stringCommand({
    name: 'set',
    isPlainWithTwo: true,
    syntax: `key value [NX|XX] [GET] [${EXPIRATION}|KEEPTTL)]`,
    keyFlags: 'RW access update variable_flags',
    keyFlagsOf: (args) => (hasWord(args, 3, 'GET') ? 'RW access update' : 'OW update'),
    events: setWithDeadline,
    arity: -3,
    flags: ['write', 'denyoom'],
    access: 'overwrite',
    looksAtOldValue,
    doc: stringDoc('Sets a key to a string, whatever its type was, optionally with a condition or an expiry.', '1.0.0'),
    run: set,
    spansTicks: true,
  }),
  stringCommand({
    name: 'get',
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: stringDoc('Returns the string at a key.', '1.0.0'),
    run: get,
  }),
  stringCommand({
    name: 'getex',
    tellsMisses: true,
    syntax: `key [${EXPIRATION}|PERSIST)]`,
    events: getsAndExpires,
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: stringDoc('Returns the string at a key and sets or removes its expiry.', '6.2.0'),
    run: getAndExpire,
  }),
  stringCommand({
    name: 'getdel',
    tellsMisses: true,
    syntax: 'key',
    keyFlags: 'RW access delete',
    events: stores('g', 'del'),
    arity: 2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: stringDoc('Returns the string at a key and deletes the key.', '6.2.0'),
    run: getAndDelete,
  }),
  stringCommand({
    name: 'getset',
    tellsMisses: true,
    syntax: 'key value',
    events: overwrites('$', 'set'),
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: stringDoc('Sets a key to a string and returns the old value.', '1.0.0'),
    run: getAndSet,
    spansTicks: true,
  }),
  stringCommand({
    name: 'setnx',
    syntax: 'key value',
    keyFlags: 'OW insert',
    events: overwrites('$', 'set'),
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: stringDoc('Sets a key to a string if the key does not exist.', '1.0.0'),
    run: setIfAbsent,
    spansTicks: true,
  }),
  stringCommand({
    name: 'setex',
    syntax: 'key seconds:i value',
    keyFlags: 'OW update',
    events: setWithDeadline,
    arity: 4,
    flags: ['write', 'denyoom'],
    access: 'overwrite',
    doc: stringDoc('Sets a key to a string that expires after some seconds.', '2.0.0'),
    run: (view, args) => setExpiring(view, args, EX, 'setex'),
    spansTicks: true,
  }),
  stringCommand({
    name: 'psetex',
    syntax: 'key milliseconds:i value',
    keyFlags: 'OW update',
    events: setWithDeadline,
    arity: 4,
    flags: ['write', 'denyoom'],
    access: 'overwrite',
    doc: stringDoc('Sets a key to a string that expires after some milliseconds.', '2.6.0'),
    run: (view, args) => setExpiring(view, args, PX, 'psetex'),
    spansTicks: true,
  }),
  stringCommand({
    name: 'strlen',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: stringDoc('Returns the length of a string in bytes.', '2.2.0'),
    run: length,
  }),
];

function set(view: View, args: Args): Reply {
  if (args.count > 3) return setWithOptions(view, args, stringOptions(args, 3, 'set'));
  setArgument(view, bareRowAt(view, args, 1), args.at(2), 0);
  return OK;
}

function looksAtOldValue(args: Args): boolean {
  if (args.count === 3) return false;
  const { get, existence, comparison, expiry } = stringOptions(args, 3, 'set');
  return get || existence !== 'any' || comparison !== undefined || expiry === 'keep';
}

function setWithOptions(view: View, args: Args, options: StringOptions): Reply {
  const deadlineMs = deadlineOfOptions(view, args, options, 'set');
  const looksAtValue = options.get || options.comparison !== undefined;
  const row = looksAtValue ? stringRowAt(view, args, 1) : bareRowAt(view, args, 1);
  const holds = conditionHolds(view, row, args, options);
  if (holds && options.get) writeAhead(view, row, args.at(2));
  const old = options.get && row.live ? stringReply(view, row) : null;
  if (!holds) return old;
  setUnlessPast(view, row, args.at(2), options.expiry === 'keep' ? KEEP_DEADLINE : deadlineMs);
  return options.get ? old : OK;
}

function conditionHolds(view: View, row: Row, args: Args, options: StringOptions): boolean {
  if (options.existence === 'absent') return !row.live;
  if (options.existence === 'present') return row.live;
  const { comparison } = options;
  return comparison === undefined || comparisonHolds(view, row, comparison, args, options.comparisonAt);
}

function get(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 1);
  return row.live ? stringReply(view, row) : null;
}

function getAndExpire(view: View, args: Args): Reply {
  const options = stringOptions(args, 2, 'getex');
  const row = stringRowAt(view, args, 1);
  if (!row.live) return null;
  const deadlineMs = deadlineOfOptions(view, args, options, 'getex');
  const value = stringReply(view, row);
  if (options.expiry === 'timed') expireAt(view, row, deadlineMs);
  if (options.expiry === 'persist' && row.expiresAtMs !== 0) view.setExpiry(row, 0);
  return value;
}

function expireAt(view: View, row: Row, deadlineMs: number): void {
  if (deadlineMs <= view.expiryMs) view.remove(row);
  else view.setExpiry(row, deadlineMs);
}

function getAndDelete(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 1);
  if (!row.live) return null;
  const value = stringReply(view, row);
  view.remove(row);
  return value;
}

function getAndSet(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 1);
  writeAhead(view, row, args.at(2));
  const old = row.live ? stringReply(view, row) : null;
  setArgument(view, row, args.at(2), 0);
  return old;
}

function setIfAbsent(view: View, args: Args): Reply {
  const row = rowAt(view, args, 1);
  if (row.live) return 0;
  setArgument(view, row, args.at(2), 0);
  return 1;
}

function setExpiring(view: View, args: Args, unit: ExpiryUnit, command: string): Reply {
  const deadlineMs = positiveDeadlineOf(args, 2, unit, view.nowMs, command);
  setArgument(view, bareRowAt(view, args, 1), args.at(3), deadlineMs);
  return OK;
}

function length(view: View, args: Args): Reply {
  const row = stringRowAt(view, args, 1);
  return row.live ? view.stringLength(row) : 0;
}
