/**
 * The operations of a link on one row, as commands. So each is an ordinary read or write of the key's register, on every
 * path that a client's command can take, and indexes, notifications, client-side caches and WATCH follow a merge.
 * links/linked-rows.ts calls them.
 *
 * ```
 * KV.LINKREAD key peer                       null if nothing is unsent; else the part, its receipt, and 1 if it is the last
 * KV.LINKWRITE key MERGE peer agreed part    the number of conflicts, then some of them: key, value, stamp, centre
 * KV.LINKWRITE key CONFIRM peer [receipt]    advances the mark, or without a receipt removes it
 * KV.LINKWRITE key MARK peer                 marks the whole row as unsent
 * KV.LINKWRITE key TIDY                      1 if it has done a slice of the row's background work (garbage.ts)
 * ```
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { isLinkable } from '../../keyspace/linked/linked-keys.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../../commands/args.ts';
import { memberOf } from '../../commands/collections/member-key.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError, NOT_AN_INTEGER } from '../../commands/errors.ts';
import type { EventLetter, EventRule } from '../../commands/events.ts';
import { FIRST_KEY, keyDoc, rowAt } from '../../commands/key-row.ts';
import { parseSafeInteger } from '../../commands/number.ts';
import { syntaxError } from '../../commands/options.ts';
import { OK, type Reply } from '../../commands/reply.ts';
import { isReleased, openForLink, release } from './conversion.ts';
import { tidy } from './garbage.ts';
import { type Conflict, confirmPart, markWhole, mergePart, readPart } from './parts.ts';
import { memberCopy } from '../../commands/collections/member-key.ts';

/** The reply of KV.LINKREAD for a row whose policy has been removed. Any write to it removes its marks. */
export const RELEASED = 0;

/** A merge describes this many of its conflicts, each with at most this many bytes of its value. */
const DESCRIBED_CONFLICTS = 32;
const DESCRIBED_BYTES = 1_024;

const NOT_LINKED = 'ERR no policy of this centre links the key';
const NOT_ADMITTED = 'TRYAGAIN the sender is not linked with this centre, or has read the key below the floor';

/** The events of a merge that has added or changed elements, and of one that has only removed some. */
const MERGE_EVENTS: Partial<Record<RowType, readonly [EventLetter, added: string, removed: string]>> = {
  [rowType.STRING]: ['$', 'set', 'set'],
  [rowType.JSON]: ['d', 'json.set', 'json.set'],
  [rowType.HASH]: ['h', 'hset', 'hdel'],
  [rowType.SET]: ['s', 'sadd', 'srem'],
  [rowType.SORTED_SET]: ['z', 'zadd', 'zrem'],
};

const mergeEvents: EventRule = (touched, _args, put) => {
  for (const one of touched) {
    const { row, wasLive } = one;
    const events = MERGE_EVENTS[row.type];
    const changes = one.changes.filter(({ tag }) => tag === ELEMENT);
    if (!row.isSeen) continue;
    if (events === undefined) {
      if (wasLive) put('g', 'del', one);
    } else if (changes.length === 0 && wasLive) put('g', row.expiresAtMs === 0 ? 'persist' : 'expire', one);
    else {
      const hasAdded = !wasLive || changes.some(({ value }) => value !== undefined);
      const fields = row.type === rowType.HASH ? () => changes.map(({ key }) => memberCopy(key)) : undefined;
      put(events[0], hasAdded ? events[1] : events[2], one, fields);
    }
  }
};

const INTERNAL = ['admin', 'noscript', 'no_multi', 'skip_monitor', 'skip_slowlog'] as const;

export const linkRowCommands: readonly Command[] = [
  {
    name: 'kv.linkread',
    arity: 3,
    syntax: 'key peer:i',
    // Without the flag `readonly`, so that the ACL category @read does not grant it.
    flags: INTERNAL,
    keys: FIRST_KEY,
    access: 'read',
    tellsMisses: false,
    categories: ['keyspace'],
    doc: keyDoc('An internal command that reads the unsent changes of a linked key.', '0.1.0', 'O(N) for N changes'),
    run: read,
  },
  {
    name: 'kv.linkwrite',
    arity: -3,
    syntax: 'key operation [arg]...',
    flags: ['write', ...INTERNAL],
    keys: FIRST_KEY,
    access: 'update',
    events: mergeEvents,
    categories: ['keyspace'],
    doc: keyDoc('An internal command that merges or confirms changes of a linked key.', '0.1.0', 'O(N) for N changes'),
    run: write,
  },
];

function numberAt(args: Args, i: number, most = Number.MAX_SAFE_INTEGER): number {
  if (i >= args.count) throw syntaxError();
  const number = parseSafeInteger(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (!(number >= 0 && number <= most)) throw new CommandError(NOT_AN_INTEGER);
  return number;
}

function peerAt(args: Args, i: number): number {
  return numberAt(args, i, 0xffff_ffff);
}

function read(view: View, args: Args): Reply {
  const peer = peerAt(args, 2);
  const row = rowAt(view, args, 1);
  if (row.link?.isStoredLinked !== true) return null;
  if (isReleased(view, row)) return RELEASED;
  const linked = openForLink(view, row);
  const mark = linked.header.markOf(peer);
  if (mark === undefined) return null;
  const { payload, receipt, isLast } = readPart(linked, mark);
  return [payload, receipt, Number(isLast)];
}

function write(view: View, args: Args): Reply {
  const row = rowAt(view, args, 1);
  const operation = args.upper(2);
  try {
    if (operation === 'MERGE' && args.count === 6) return merge(view, row, args);
    if (operation === 'TIDY' && args.count === 3) return Number(tidyRow(view, row));
    if (operation === 'MARK' && args.count === 4) mark(view, row, peerAt(args, 3));
    else if (operation === 'CONFIRM' && args.count <= 5)
      confirm(view, row, peerAt(args, 3), args.count === 5 ? args.at(4) : undefined);
    else throw syntaxError();
    return OK;
  } catch (thrown) {
    throw thrown instanceof DamagedError ? new CommandError(`ERR ${thrown.message}`) : thrown;
  }
}

function merge(view: View, row: Row, args: Args): Reply {
  const [peer, agreed] = [peerAt(args, 3), numberAt(args, 4)];
  if (row.link === undefined || isReleased(view, row)) throw new CommandError(NOT_LINKED);
  if (!view.keyspace.centre.admits(peer, agreed)) throw new CommandError(NOT_ADMITTED);
  const replacesLocalKey = row.live && !row.link.isStoredLinked && !isLinkable(row.before);
  const linked = openForLink(view, row);
  const conflicts = mergePart(linked, args.at(5));
  // A deletion in another centre cannot have seen a key that is not linked, such as a list.
  if (replacesLocalKey && !linked.hasValues) row.dirty = false;
  else if (conflicts !== undefined || row.dirty) linked.seal();
  const described = (conflicts ?? []).slice(0, DESCRIBED_CONFLICTS).flatMap(describe);
  return [(conflicts?.length ?? 0) + Number(replacesLocalKey && linked.hasValues), ...described];
}

function describe({ key, value, entry }: Conflict): Reply[] {
  const name = key.length === 0 ? null : memberOf(key).slice(0, DESCRIBED_BYTES);
  return [name, value.slice(0, DESCRIBED_BYTES), entry.last, entry.centre];
}

function confirm(view: View, row: Row, peer: number, receipt: Uint8Array | undefined): void {
  if (row.link?.isStoredLinked !== true || release(view, row)) return;
  const linked = openForLink(view, row);
  const { header } = linked;
  const unsent = header.markOf(peer);
  if (unsent === undefined) return;
  if (receipt === undefined) header.marks = header.marks.filter((each) => each !== unsent);
  else if (!confirmPart(linked, unsent, receipt)) return;
  linked.seal();
}

function mark(view: View, row: Row, peer: number): void {
  const { link } = row;
  if (link === undefined || !(link.isStoredLinked || (row.live && isLinkable(row.before))) || release(view, row))
    return;
  const linked = openForLink(view, row);
  if (markWhole(linked, peer) || row.dirty) linked.seal();
}

function tidyRow(view: View, row: Row): boolean {
  if (row.link?.isStoredLinked !== true) return false;
  if (release(view, row)) return true;
  const linked = openForLink(view, row);
  if (!tidy(linked, view.keyspace.centre.garbageFloor)) return false;
  // The key was hidden already, so its readers see no change.
  linked.isSeen = false;
  linked.seal();
  return true;
}
