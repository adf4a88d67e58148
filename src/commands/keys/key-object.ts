/** OBJECT: internals of a key. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { encodingOf } from './key-encoding.ts';
import { keyCommand, keyDoc, rowAt } from '../key-row.ts';
import { parseInt64 } from '../number.ts';
import { type Reply, SimpleString } from '../reply.ts';

const SECOND_KEY = { first: 2, last: 2, step: 1 } as const;

/** Longest text of an integer. */
const INTEGER_TEXT_MAX = 20;

/** Redis shares the objects of the integers 0 to 9999, which shows in this reference count. */
const SHARED_INTEGERS = 10_000;
const SHARED_REFERENCES = 2_147_483_647;

const SWITCHING_POLICIES =
  'Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.';

const HELP = [
  'OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:',
  'ENCODING <key>',
  '    Return how Redis would represent the value of <key>.',
  'FREQ <key>',
  '    Return how often <key> is used, from 0 to 255, if maxmemory-policy is an LFU policy.',
  'IDLETIME <key>',
  '    Return the seconds since <key> was used; without eviction, since it was written.',
  'REFCOUNT <key>',
  '    Return the number of references that Redis would hold to the value of <key>.',
  'HELP',
  '    Print this help.',
];

const objectSubcommands: readonly Command[] = [
  objectCommand('encoding', 'Returns how Redis would represent a value.', '2.2.3', (view, row, { config }) =>
    encodingOf(view, row, config),
  ),
  objectCommand('freq', 'Returns how often a key is used, from 0 to 255.', '4.0.0', frequency),
  objectCommand('idletime', 'Returns the seconds since a key was used.', '2.2.3', idleSeconds),
  objectCommand('refcount', 'Returns the references that Redis would hold to a value.', '2.2.3', references),
  keyCommand({
    name: 'help',
    arity: 2,
    flags: ['loading', 'stale'],
    access: 'none',
    doc: keyDoc('Describes the subcommands of OBJECT.', '6.2.0'),
    run: () => HELP.map((line) => new SimpleString(line)),
  }),
];

export const objectCommands: readonly Command[] = [
  {
    name: 'object',
    arity: -2,
    flags: [],
    access: 'none',
    categories: [],
    doc: keyDoc('Inspects the internals of a key.', '2.2.3', 'Depends on the subcommand.'),
    subcommands: objectSubcommands,
  },
];

function objectCommand(
  name: string,
  summary: string,
  since: string,
  show: (view: View, row: Row, context: Context) => Reply,
): Command {
  return keyCommand({
    name,
    arity: 3,
    syntax: 'key',
    keyFlags: 'RO',
    tips: ['nondeterministic_output'],
    tellsMisses: false,
    flags: ['readonly'],
    keys: SECOND_KEY,
    access: 'read',
    doc: keyDoc(summary, since),
    run: (view, args, context) => {
      const row = rowAt(view, args, 2);
      return row.live ? show(view, row, context) : null;
    },
  });
}

function frequency(view: View, row: Row, { keyUses }: Context): Reply {
  const known = keyUses.frequencyOf(row, view.nowMs);
  if (known !== undefined) return known;
  throw new CommandError(
    `ERR An LFU maxmemory policy is not selected, access frequency not tracked. ${SWITCHING_POLICIES}`,
  );
}

function idleSeconds(view: View, row: Row, { keyUses }: Context): Reply {
  const idleMs = keyUses.idleMsOf(row, view.nowMs);
  if (idleMs !== undefined) return Math.floor(idleMs / 1000);
  throw new CommandError(`ERR An LFU maxmemory policy is selected, idle time not tracked. ${SWITCHING_POLICIES}`);
}

function references(view: View, row: Row): Reply {
  if (row.type !== rowType.STRING) return 1;
  const length = view.stringLength(row);
  const value = length <= INTEGER_TEXT_MAX ? parseInt64(view.string(row), 0, length) : undefined;
  return typeof value === 'number' && value >= 0 && value < SHARED_INTEGERS ? SHARED_REFERENCES : 1;
}
