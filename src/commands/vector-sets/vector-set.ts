/** The table entries of the commands of vector sets. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { isLongPick } from '../collections/collection-pick.ts';
import { docsOf } from '../collections/collection-row.ts';
import { readAtOnce, readSnapshot, type SlicedRead } from '../collections/collection-snapshot.ts';
import type { Command, Context } from '../command.ts';
import { each, noEvents } from '../events.ts';
import { FIRST_KEY, rowAt } from '../key-row.ts';
import type { Reply } from '../reply.ts';
import { inOneGo } from '../sliced.ts';
import { randomMember, randomMembers, vcard, vdim, vemb, vgetattr, vinfo, vismember, vrange } from './vector-read.ts';
import { vlinks, vsim } from './vector-search.ts';
import { vadd, vrem, vrestore, vsetattr } from './vector-write.ts';

/** A set of more elements is read in slices. The number is low because one element may be large. */
const SLICED_ABOVE = 16;

const doc = docsOf('vector_set');

function command(row: Omit<Command, 'keys' | 'access' | 'categories'>, categories: readonly string[] = []): Command {
  return { keys: FIRST_KEY, access: row.flags.includes('write') ? 'update' : 'read', categories, ...row };
}

/** Makes both forms of a handler that returns either its reply, or the read of the set that produces it. */
function longRead(
  plan: (view: View, args: Args, context: Context) => Reply | SlicedRead<Reply>,
): Pick<Command, 'run' | 'isLong' | 'runSliced'> {
  return {
    run(view, args, context) {
      const read = plan(view, args, context);
      return typeof read === 'function' ? readAtOnce(view, rowAt(view, args, 1), read) : read;
    },
    isLong(view, args) {
      const row = rowAt(view, args, 1);
      return row.live && row.type === rowType.VECTOR_SET && view.elements(row).count > SLICED_ABOVE;
    },
    *runSliced(view, args, context) {
      const read = plan(view, args, context);
      return typeof read === 'function' ? yield* readSnapshot(view, rowAt(view, args, 1), read) : read;
    },
  };
}

export const vectorSetCommands: readonly Command[] = [
  command({
    name: 'vadd',
    arity: -5,
    syntax:
      'key [REDUCE dim:i] (FP32 blob|(VALUES count:i value:d...)) element [CAS] [NOQUANT|Q8|BIN] [EF effort:i] [SETATTR attributes] [M links:i]',
    flags: ['write', 'denyoom', 'module'],
    events: each('d', 'vadd'),
    doc: doc('Adds an element to a vector set, or replaces its vector.', '8.0.0', 'O(log N)'),
    run: vadd,
  }),
  command({
    name: 'vrem',
    arity: 3,
    syntax: 'key element',
    flags: ['write', 'module'],
    events: each('d', 'vrem'),
    doc: doc('Removes an element from a vector set.', '8.0.0'),
    run: vrem,
  }),
  command({
    name: 'vsetattr',
    arity: 4,
    syntax: 'key element attributes',
    flags: ['write', 'fast', 'module'],
    events: each('d', 'vsetattr'),
    doc: doc('Sets or removes the JSON attributes of an element.', '8.0.0'),
    run: vsetattr,
  }),
  command({
    name: 'vsim',
    arity: -4,
    syntax:
      'key (ELE element|FP32 blob|(VALUES count:i value:d...)) [WITHSCORES] [WITHATTRIBS] [COUNT matches:i] [EPSILON distance:d] [EF effort:i] [FILTER expression] [FILTER-EF filter-effort:i] [TRUTH] [NOTHREAD]',
    flags: ['readonly', 'module'],
    doc: doc(
      'Returns the elements that are most similar to a vector or an element.',
      '8.0.0',
      'O(EF log N), or O(N) with TRUTH',
    ),
    ...longRead(vsim),
  }),
  command({
    name: 'vlinks',
    arity: -3,
    syntax: 'key element [WITHSCORES]',
    flags: ['readonly', 'module'],
    doc: doc('Returns the nearest neighbours of an element.', '8.0.0', 'O(log N)'),
    ...longRead(vlinks),
  }),
  command({
    name: 'vrange',
    arity: -4,
    syntax: 'key start end [count:i]',
    flags: ['readonly', 'module'],
    doc: doc('Returns the elements in a lexicographic range.', '8.4.0', 'O(M) for M returned elements'),
    ...longRead(vrange),
  }),
  command({
    name: 'vrandmember',
    arity: -2,
    syntax: 'key [count:i]',
    flags: ['readonly', 'module'],
    tips: ['nondeterministic_output'],
    doc: doc('Returns random elements of a vector set.', '8.0.0', 'O(M) for M returned elements'),
    run: (view, args, context) =>
      args.count === 2 ? randomMember(view, args, context) : inOneGo(randomMembers(view, args, context)),
    isLong: (view, args) => isLongPick(view, args, rowType.VECTOR_SET),
    runSliced: randomMembers,
  }),
  command({
    name: 'vcard',
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'fast', 'module'],
    doc: doc('Returns the number of elements in a vector set.', '8.0.0'),
    run: vcard,
  }),
  command({
    name: 'vdim',
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'fast', 'module'],
    doc: doc('Returns the dimensions of the vectors in a set.', '8.0.0'),
    run: vdim,
  }),
  command({
    name: 'vemb',
    arity: -3,
    syntax: 'key element [RAW]',
    flags: ['readonly', 'fast', 'module'],
    doc: doc('Returns the vector of an element.', '8.0.0'),
    run: vemb,
  }),
  command({
    name: 'vgetattr',
    arity: 3,
    syntax: 'key element',
    flags: ['readonly', 'fast', 'module'],
    doc: doc('Returns the JSON attributes of an element.', '8.0.0'),
    run: vgetattr,
  }),
  command({
    name: 'vinfo',
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'fast', 'module'],
    doc: doc('Describes a vector set.', '8.0.0'),
    run: vinfo,
  }),
  command({
    name: 'vismember',
    arity: 3,
    syntax: 'key element',
    flags: ['readonly', 'module'],
    doc: doc('Returns whether an element is in a vector set.', '8.2.0'),
    run: vismember,
  }),
  command(
    {
      name: 'kv.vrestore',
      arity: 3,
      syntax: 'key serialized-value',
      keyFlags: 'RW update',
      flags: ['write', 'denyoom'],
      events: noEvents,
      doc: doc(
        'Adds the elements of a DUMP payload to a vector set. Used by imports.',
        '0.4.0',
        'O(M log N) for M elements',
      ),
      run: vrestore,
    },
    ['dangerous'],
  ),
];
