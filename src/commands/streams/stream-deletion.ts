/**
 * Deletion of entries with respect to consumer groups (Redis 8.2): XDELEX and XACKDEL, and the policies for trimming
 * by XADD and XTRIM.
 */

import { compareBytes } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { parseSafeInteger } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { Group } from './stream-group.ts';
import { idAt, type StreamId } from './stream-id.ts';
import { type Stream, streamAt, streamCommand, streamDoc } from './stream-row.ts';
import { deletesEntries } from './stream-events.ts';
import { counted, inSteps } from '../collections/in-steps.ts';
import { ofIds } from './stream-steps.ts';

/**
 * What happens to a deleted entry in consumer groups: KEEPREF: it stays pending; DELREF: it is removed there too;
 * ACKED: it is deleted only if every group has received and acknowledged it.
 */
export type DeletionPolicy = 'KEEPREF' | 'DELREF' | 'ACKED';

/** The reply for each id: there is no such entry; it was deleted; it is still needed by a group. */
const NOTHING = -1;
const DELETED = 1;
const NEEDED = 2;

const BAD_COUNT = 'ERR Number of IDs must be a positive integer';
const OTHER_COUNT = 'ERR The `numids` parameter must match the number of arguments';

export const deletionStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'xdelex',
    syntax: 'key [KEEPREF|DELREF|ACKED] (IDS numids:i id...)',
    keyFlags: 'RW delete',
    events: deletesEntries,
    arity: -5,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc(
      'Deletes entries, with control over their references in consumer groups.',
      '8.2.0',
      'O(N) for N ids',
    ),
    ...inSteps(ofIds('each', counted('IDS', 2)), deleteEntries),
  }),
  streamCommand({
    name: 'xackdel',
    syntax: 'key group [KEEPREF|DELREF|ACKED] (IDS numids:i id...)',
    keyFlags: 'RW update delete',
    events: deletesEntries,
    arity: -6,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Acknowledges entries and deletes them.', '8.2.0', 'O(N) for N ids'),
    ...inSteps(ofIds('each', counted('IDS', 3)), acknowledgeAndDelete),
  }),
];

/** The policy with this name. Returns undefined if there is none. */
export function policyOf(name: string): DeletionPolicy | undefined {
  return name === 'KEEPREF' || name === 'DELREF' || name === 'ACKED' ? name : undefined;
}

interface Deletion {
  readonly policy: DeletionPolicy;
  /** Indexes of the arguments with the ids, which Redis parses only if the stream and the group exist. */
  readonly places: readonly number[];
}

/** Parses the arguments from `from` on: a policy, and IDS with a number, in any order. */
function deletionOf(args: Args, from: number): Deletion {
  let policy: DeletionPolicy | undefined;
  let places: number[] | undefined;
  for (let i = from; i < args.count; i++) {
    const name = optionName(args, i);
    const named = policyOf(name);
    if (named !== undefined && policy === undefined) policy = named;
    else if (name === 'IDS' && i + 1 < args.count) {
      const count = parseSafeInteger(args.bytes, args.starts[i + 1] as number, args.ends[i + 1] as number);
      if (!(count >= 1)) throw new CommandError(BAD_COUNT);
      if (i + 2 + count > args.count) throw new CommandError(OTHER_COUNT);
      places = Array.from({ length: count }, (_, n) => i + 2 + n);
      i += 1 + count;
    } else throw syntaxError();
  }
  if (places === undefined) throw syntaxError();
  return { policy: policy ?? 'KEEPREF', places };
}

function deleteEntries(view: View, args: Args): Reply {
  const stream = streamAt(view, args);
  const { policy, places } = deletionOf(args, 2);
  if (stream === undefined) return places.map(() => NOTHING);
  const ids = places.map((i) => idAt(args, i));
  const groups = policy === 'KEEPREF' ? [] : Group.all(stream);
  const replies = ids.map((id) => deleteOne(stream, groups, id, policy));
  for (const group of groups) group.saveReleases();
  return replies;
}

function deleteOne(stream: Stream, groups: readonly Group[], id: StreamId, policy: DeletionPolicy): number {
  if (policy === 'DELREF') forget(groups, id);
  if (policy === 'ACKED' && isNeeded(groups, id)) return NEEDED;
  return stream.delete(id) ? DELETED : NOTHING;
}

function acknowledgeAndDelete(view: View, args: Args): Reply {
  const stream = streamAt(view, args);
  const { policy, places } = deletionOf(args, 3);
  const groups = stream === undefined ? [] : Group.all(stream);
  const own = groups.find(({ name }) => compareBytes(name, args.at(2)) === 0);
  if (stream === undefined || own === undefined) return places.map(() => NOTHING);
  const ids = places.map((i) => idAt(args, i));
  const replies = ids.map((id) => {
    const pending = own.pendingAt(id);
    if (pending === undefined) return NOTHING;
    own.release(id, pending);
    // It may have been deleted before: then nothing is left to do.
    return deleteOne(stream, groups, id, policy) === NEEDED ? NEEDED : DELETED;
  });
  for (const group of groups) group.saveReleases();
  return replies;
}

/** Removes the entry from all groups. Throws `Miss`. */
export function forget(groups: readonly Group[], id: StreamId): void {
  for (const group of groups) {
    const pending = group.pendingAt(id);
    if (pending !== undefined) group.release(id, pending);
  }
}

/** Whether a group has not received the entry yet, or not acknowledged it. Throws `Miss`. */
export function isNeeded(groups: readonly Group[], id: StreamId): boolean {
  return groups.some((group) => compareBytes(id, group.lastId) > 0 || group.pendingAt(id) !== undefined);
}
