/** Commands on single members and whole sets: SADD, SISMEMBER and others. */

import { EMPTY } from '../../util/bytes.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from './bulks-reply.ts';
import { elementsToFill, isLarge, lastingElementsAt, typedRowAt } from './collection-row.ts';
import { scanRow } from './collection-scan.ts';
import { eachStepSliced } from './collection-steps.ts';
import type { Command } from '../command.ts';
import { TWO_KEYS } from '../key-row.ts';
import { memberCopy, memberOf } from './member-key.ts';
import { type Reply, SetReply } from '../reply.ts';
import { walkable } from './collection-random.ts';
import { memberKeyAt, membersAt, setCommand, setDoc } from './set-row.ts';
import type { Sliced } from '../sliced.ts';
import { each, type PutEvent, type TouchedRow } from '../events.ts';
import { inSetOrder, smallIntegersOf } from './set-order.ts';
import { inSteps } from './in-steps.ts';
import { lookups } from './lookups.ts';

export const plainSetCommands: readonly Command[] = [
  setCommand({
    name: 'sadd',
    syntax: 'key member...',
    keyFlags: 'RW insert',
    events: each('s', 'sadd'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: setDoc('Adds members to a set.', '1.0.0', 'O(N) for N members'),
    ...inSteps({ type: rowType.SET, reply: 'sum' }, add),
  }),
  setCommand({
    name: 'srem',
    syntax: 'key member...',
    keyFlags: 'RW delete',
    events: each('s', 'srem'),
    arity: -3,
    flags: ['write', 'fast'],
    access: 'update',
    doc: setDoc('Removes members from a set.', '1.0.0', 'O(N) for N members'),
    ...inSteps({ type: rowType.SET, reply: 'sum' }, remove),
  }),
  setCommand({
    name: 'sismember',
    arity: 3,
    syntax: 'key member',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: setDoc('Checks whether a member is in a set.', '1.0.0'),
    run: (view, args) => Number(membersAt(view, args)?.has(ELEMENT, memberKeyAt(args, 2)) === true),
  }),
  setCommand({
    name: 'smismember',
    arity: -3,
    syntax: 'key member...',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: setDoc('Checks for each of several members whether it is in a set.', '6.2.0', 'O(N) for N members'),
    ...lookups(rowType.SET, (members, args) => (i) => Number(members?.has(ELEMENT, memberKeyAt(args, i)) === true)),
  }),
  setCommand({
    name: 'scard',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: setDoc('Returns the number of members.', '1.0.0'),
    run: (view, args) => membersAt(view, args)?.count ?? 0,
  }),
  setCommand({
    name: 'smembers',
    arity: 2,
    syntax: 'key',
    tips: ['nondeterministic_output_order'],
    flags: ['readonly'],
    access: 'read',
    doc: setDoc('Returns all members.', '1.0.0', 'O(N) for N members'),
    run: all,
    isLong: (view, args) => isLarge(view, args, 1, rowType.SET),
    runSliced: allSliced,
  }),
  setCommand({
    name: 'smove',
    syntax: 'source:k destination:k member',
    keyFlags: ['RW access delete', 'RW insert'],
    events: movesMember,
    arity: 4,
    flags: ['write', 'fast'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: setDoc('Moves a member from one set to another.', '1.0.0'),
    run: move,
  }),
  scanRow({
    name: 'sscan',
    type: rowType.SET,
    category: 'set',
    summary: 'Iterates over the members of a set.',
    open: walkable,
    ordered: (elements) => smallIntegersOf(elements)?.map((member) => [member]),
    show: (shown, key) => shown.add(memberOf(key)),
  }),
];

function add(view: View, args: Args): Reply {
  const members = elementsToFill(view, args, 1, rowType.SET);
  let added = 0;
  for (let i = 2; i < args.count; i++) {
    const key = memberKeyAt(args, i);
    if (members.has(ELEMENT, key)) members.confirm(key);
    else {
      members.add(ELEMENT, key, EMPTY);
      added++;
    }
  }
  return added;
}

function remove(view: View, args: Args): Reply {
  const row = typedRowAt(view, args, 1, rowType.SET);
  if (!row.live) return 0;
  const members = view.elements(row);
  let removed = 0;
  for (let i = 2; i < args.count; i++) if (members.delete(ELEMENT, memberKeyAt(args, i))) removed++;
  view.removeIfEmpty(row);
  return removed;
}

function all(view: View, args: Args): Reply {
  const members: Uint8Array[] = [];
  membersAt(view, args)?.each(ELEMENT, {}, (key) => void members.push(memberCopy(key)));
  return new SetReply(inSetOrder(members));
}

function* allSliced(view: View, args: Args): Sliced<Reply> {
  const members = new BulksReply('set');
  const set = lastingElementsAt(view, args, 1, rowType.SET);
  if (set !== undefined) yield* eachStepSliced(set.walk(ELEMENT), (key) => members.add(memberOf(key)));
  return members;
}

function move(view: View, args: Args): Reply {
  const from = typedRowAt(view, args, 1, rowType.SET);
  if (!from.live) return 0;
  const to = typedRowAt(view, args, 2, rowType.SET);
  const key = memberKeyAt(args, 3);
  const source = view.elements(from);
  if (from === to) return Number(source.has(ELEMENT, key));
  if (!source.delete(ELEMENT, key)) return 0;
  view.removeIfEmpty(from);
  const target = to.live ? view.elements(to) : view.create(to, rowType.SET);
  // A target that has the member already does not change.
  if (target.has(ELEMENT, key)) target.confirm(key);
  else target.add(ELEMENT, key, EMPTY);
  return 1;
}

function movesMember(touched: readonly TouchedRow[], _args: Args, put: PutEvent): void {
  const [source, target] = touched;
  if (source === undefined) return;
  put('s', 'srem', source);
  if (!source.row.live) put('g', 'del', source);
  if (target !== undefined) put('s', 'sadd', target);
}
