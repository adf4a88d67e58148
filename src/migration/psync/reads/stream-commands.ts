/**
 * The commands for a stream. XADD and XGROUP CREATE cannot be repeated, so the *outline* of a stream says which last id
 * and which groups the follower has. All functions throw `Miss`.
 */

import { shownDeliveries } from '../../../commands/streams/stream-deliveries.ts';
import { CONSUMER, Group, isNacked, NACKED, PENDING } from '../../../commands/streams/stream-group.ts';
import { GREATEST_ID, ID_BYTES, idAfter, isLeast, textOfId } from '../../../commands/streams/stream-id.ts';
import { POSITION, Producers } from '../../../commands/streams/stream-producers.ts';
import { type Stream, wordsOfEntry } from '../../../commands/streams/stream-row.ts';
import { ELEMENT } from '../../../keyspace/cells/elements.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import { REDIS_IDEMPOTENT, REDIS_NACKED } from '../../../rdb/format.ts';
import { readU32 } from '../../../util/big-endian.ts';
import { compareBytes, copyOf, EMPTY, equalBytes } from '../../../util/bytes.ts';
import { wire } from '../../../util/wire.ts';
import { type Abilities, reads } from '../abilities.ts';
import type { Cell, Patch } from './patch.ts';

const GROUP_NUMBER_BYTES = 4;

const wireId = wire.checked(wire.block, 'id', (id) => id.length === ID_BYTES);

const wireOutline = wire.struct({
  type: wire.u8,
  lastId: wireId,
  added: wire.u64,
  /** Those of XCFGSET, or empty if the stream has never had an idempotent producer. */
  limits: wire.text,
  groups: wire.list(wire.struct({ number: wire.u32, name: wire.block, lastId: wireId, entriesRead: wire.f64 })),
});
type Outline = ReturnType<typeof wireOutline.decode>;

function outlineOf(stream: Stream, nowMs: number): Outline {
  const limits = Producers.find(stream, nowMs)?.limits;
  return {
    type: rowType.STREAM,
    lastId: stream.lastId,
    added: stream.added,
    limits: limits === undefined ? '' : `${limits.durationS} ${limits.maxSize}`,
    groups: Group.all(stream).map(({ number, name, lastId, entriesRead = -1 }) => ({
      number,
      name,
      lastId,
      entriesRead,
    })),
  };
}

export function streamOutline(stream: Stream, nowMs: number): Uint8Array {
  return wireOutline.encode(outlineOf(stream, nowMs));
}

export function streamLoss(stream: Stream, abilities: Abilities, nowMs: number): string {
  if (!reads(abilities, REDIS_IDEMPOTENT) && Producers.find(stream, nowMs) !== undefined)
    return 'the follower lacks its idempotent producers';
  const hasReleased = (group: Group): boolean => (group.consumer(NACKED)?.pending ?? 0) > 0;
  if (reads(abilities, REDIS_NACKED) || !Group.all(stream).some(hasReleased)) return '';
  return 'the follower has its released entries as those of a consumer without a name';
}

/** Returns false if the follower needs the whole stream. Throws `DamagedError`. */
export function patchStream(patch: Patch, stream: Stream, nowMs: number): boolean {
  const { abilities, part } = patch.request;
  if (part.outline[0] !== rowType.STREAM) return false;
  const [had, now] = [wireOutline.decode(part.outline), outlineOf(stream, nowMs)];
  const hasProducers = reads(abilities, REDIS_IDEMPOTENT);
  if (compareBytes(now.lastId, had.lastId) < 0 || (hasProducers && had.limits !== now.limits)) return false;

  const reached = addEntries(patch, stream, had);
  if (reached.added > now.added) return false;
  if (patch.isFull) {
    // The other cells may refer to entries that the follower does not have yet.
    for (const name of part.cells) patch.rest.push(name);
    patch.outline = wireOutline.encode(reached);
    return true;
  }
  patchGroups(patch, had, now);
  if (!patchDeliveries(patch, stream)) return false;
  if (hasProducers) recordMessages(patch, stream, nowMs);
  // Entries go last, because a follower can assign only those that it has.
  if (!removeEntries(patch, stream, had)) return false;
  const counters = ['ENTRIESADDED', now.added, 'MAXDELETEDID', textOfId(stream.maxDeletedId)];
  if (patch.rest.length === 0) patch.add('XSETID', [textOfId(now.lastId), ...counters]);
  patch.outline = wireOutline.encode(patch.rest.length === 0 ? now : { ...reached, groups: now.groups });
  return true;
}

/** Returns the outline after the additions. */
function addEntries(patch: Patch, stream: Stream, had: Outline): Outline {
  let { lastId, added } = had;
  const from = idAfter(lastId);
  if (from === undefined || compareBytes(from, stream.lastId) > 0) return had;
  stream.each(from, GREATEST_ID, (id, entry) => {
    patch.add('XADD', [textOfId(id), ...wordsOfEntry(entry)]);
    patch.count(entry.length);
    lastId = copyOf(id);
    added++;
    return !patch.isFull;
  });
  return { ...had, lastId, added };
}

function patchGroups(patch: Patch, had: Outline, now: Outline): void {
  const [before, after] = [had, now].map(({ groups }) => new Map(groups.map((group) => [group.number, group])));
  for (const { number, name } of had.groups) if (after?.has(number) !== true) patch.add('XGROUP DESTROY', [name]);
  for (const { number, name, lastId, entriesRead } of now.groups) {
    const old = before?.get(number);
    if (old !== undefined && equalBytes(old.lastId, lastId) && old.entriesRead === entriesRead) continue;
    patch.add(`XGROUP ${old === undefined ? 'CREATE' : 'SETID'}`, [name, textOfId(lastId), 'ENTRIESREAD', entriesRead]);
  }
}

/** Updates the listed pending entries, and then the consumers, whose deletion would take such entries along. */
function patchDeliveries(patch: Patch, stream: Stream): boolean {
  const groups = new Map(Group.all(stream).map((group) => [group.number, group]));
  const eachOf = (cells: readonly Cell[], visit: (group: Group, rest: Uint8Array, cell: Cell) => void): void =>
    patch.each(cells, (cell) => {
      const group = groups.get(readU32(cell.key, 0));
      if (group !== undefined) visit(group, cell.key.subarray(GROUP_NUMBER_BYTES), cell);
    });
  const postponed = new Set(patch.request.part.postponed);
  let isPossible = true;
  eachOf(patch.cells([PENDING], GROUP_NUMBER_BYTES + ID_BYTES), (group, id, { name }) => {
    if (patchPending(patch, group, id)) return;
    // A client that deletes an entry before it acknowledges it will mostly have done so by the next read.
    if (postponed.has(name)) isPossible = false;
    else patch.postponed.push(name);
  });
  eachOf(patch.cells([CONSUMER], GROUP_NUMBER_BYTES), (group, name) => {
    if (isNacked(name)) return;
    patch.add(`XGROUP ${group.consumer(name) === undefined ? 'DELCONSUMER' : 'CREATECONSUMER'}`, [group.name, name]);
  });
  return isPossible;
}

/** Returns false if the entry is pending but deleted, which no command can say. */
function patchPending(patch: Patch, group: Group, id: Uint8Array): boolean {
  const pending = group.pendingAt(id);
  if (pending === undefined) {
    patch.add('XACK', [group.name, textOfId(id)]);
    return true;
  }
  if (group.stream.entry(id) === undefined) return false;
  const isReleased = isNacked(pending.consumer);
  const options = ['RETRYCOUNT', shownDeliveries(pending.deliveries), 'FORCE'];
  if (isReleased && reads(patch.request.abilities, REDIS_NACKED))
    patch.add('XNACK', [group.name, 'FAIL', 'IDS', 1, textOfId(id), ...options]);
  else {
    const consumer = isReleased ? EMPTY : pending.consumer;
    patch.add('XCLAIM', [group.name, consumer, 0, textOfId(id), 'TIME', pending.deliveredMs, ...options, 'JUSTID']);
  }
  return true;
}

/** A follower forgets messages by itself, in the order in which it was told of them. */
function recordMessages(patch: Patch, stream: Stream, nowMs: number): void {
  const producers = Producers.find(stream, nowMs);
  const cells = patch.cells([POSITION], 12).sort((a, b) => compareBytes(a.key, b.key));
  patch.each(cells, ({ key }) => {
    const message = producers?.recordedAt(key);
    if (message !== undefined && stream.entry(message.id) !== undefined)
      patch.add('XIDMPRECORD', [message.producer, message.iid, textOfId(message.id)]);
  });
}

/** Returns false if XDEL would leave a trace at the follower that XSETID cannot remove. */
function removeEntries(patch: Patch, stream: Stream, had: Outline): boolean {
  if (stream.length === 0) {
    patch.add('XTRIM', ['MAXLEN', 0]);
    return true;
  }
  patch.add('XTRIM', ['MINID', textOfId(stream.start)]);
  const isAtFollower = ({ key }: Cell): boolean =>
    compareBytes(key, stream.start) >= 0 && compareBytes(key, had.lastId) <= 0;
  const deleted: string[] = [];
  patch.each(patch.cells([ELEMENT], ID_BYTES).filter(isAtFollower), ({ key }) => {
    if (stream.entry(key) === undefined) deleted.push(textOfId(key));
  });
  patch.addIfAny('XDEL', deleted);
  return deleted.length === 0 || !isLeast(stream.maxDeletedId);
}
