/** Commands on single fields of a hash: HSET, HGET and others. Each field is an element. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, typedRowAt } from './collection-row.ts';
import type { Command } from '../command.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { fieldKeyAt, fieldsAt, fieldsOf, fieldsToFill, HashFields } from './hash-fields.ts';
import { OK, type Reply } from '../reply.ts';
import { affectsFields, writesFields } from './hash-events.ts';
import { inSteps } from './in-steps.ts';
import { lookups } from './lookups.ts';

export const hashCommand = commandsOf('hash');
export const hashDoc = docsOf('hash');

export const plainHashCommands: readonly Command[] = [
  hashCommand({
    name: 'hset',
    syntax: 'key (field value)...',
    keyFlags: 'RW update',
    events: writesFields('hset'),
    arity: -4,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: hashDoc('Sets fields of a hash.', '2.0.0', 'O(N) for N fields'),
    ...inSteps({ type: rowType.HASH, width: 2, reply: 'sum' }, (view, args) => set(view, args, 'hset')),
  }),
  hashCommand({
    name: 'hmset',
    syntax: 'key (field value)...',
    keyFlags: 'RW update',
    events: writesFields('hset'),
    arity: -4,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: hashDoc('Sets fields of a hash, like HSET, and replies OK.', '2.0.0', 'O(N) for N fields'),
    ...inSteps({ type: rowType.HASH, width: 2, reply: 'last' }, (view, args) => {
      set(view, args, 'hmset');
      return OK;
    }),
  }),
  hashCommand({
    name: 'hsetnx',
    syntax: 'key field value',
    keyFlags: 'RW insert',
    events: writesFields('hset'),
    arity: 4,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: hashDoc('Sets a field if it does not exist.', '2.0.0'),
    run: setIfAbsent,
  }),
  hashCommand({
    name: 'hget',
    arity: 3,
    syntax: 'key field',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc('Returns the value of a field.', '2.0.0'),
    run: (view, args) => fieldsAt(view, args)?.get(fieldKeyAt(args, 2)) ?? null,
  }),
  hashCommand({
    name: 'hmget',
    arity: -3,
    syntax: 'key field...',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc('Returns the values of several fields.', '2.0.0', 'O(N) for N fields'),
    ...lookups(rowType.HASH, (elements, args, { expiryMs }) => {
      const fields = elements && new HashFields(elements, expiryMs);
      return (i) => fields?.get(fieldKeyAt(args, i)) ?? null;
    }),
  }),
  hashCommand({
    name: 'hdel',
    syntax: 'key field...',
    keyFlags: 'RW delete',
    events: affectsFields('hdel'),
    arity: -3,
    flags: ['write', 'fast'],
    access: 'update',
    doc: hashDoc('Deletes fields of a hash.', '2.0.0', 'O(N) for N fields'),
    ...inSteps({ type: rowType.HASH, reply: 'sum' }, remove),
  }),
  hashCommand({
    name: 'hlen',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc('Returns the number of fields.', '2.0.0'),
    run: (view, args) => fieldsAt(view, args)?.count ?? 0,
  }),
  hashCommand({
    name: 'hstrlen',
    arity: 3,
    syntax: 'key field',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc('Returns the length of the value of a field.', '3.2.0'),
    run: (view, args) => fieldsAt(view, args)?.get(fieldKeyAt(args, 2))?.length ?? 0,
  }),
  hashCommand({
    name: 'hexists',
    arity: 3,
    syntax: 'key field',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: hashDoc('Checks whether a field exists.', '2.0.0'),
    run: (view, args) => (fieldsAt(view, args)?.get(fieldKeyAt(args, 2)) === undefined ? 0 : 1),
  }),
];

/** Returns the number of new fields. */
function set(view: View, args: Args, name: string): Reply {
  if (args.count % 2 !== 0) throw new CommandError(wrongArity(name));
  const fields = fieldsToFill(view, args);
  let added = 0;
  for (let i = 2; i < args.count; i += 2) if (fields.set(fieldKeyAt(args, i), args.at(i + 1))) added++;
  return added;
}

function setIfAbsent(view: View, args: Args): Reply {
  const fields = fieldsToFill(view, args);
  const key = fieldKeyAt(args, 2);
  if (fields.get(key) !== undefined) return 0;
  fields.set(key, args.at(3));
  return 1;
}

function remove(view: View, args: Args): Reply {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  if (!row.live) return 0;
  const fields = fieldsOf(view, row);
  let removed = 0;
  for (let i = 2; i < args.count; i++) if (fields.delete(fieldKeyAt(args, i))) removed++;
  view.removeIfEmpty(row);
  return removed;
}
