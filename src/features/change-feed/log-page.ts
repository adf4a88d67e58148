/** CHANGE_LOG, with which a consumer's node reads a part of one member's change log. */

import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { type ChangeEntry, entryKind, wireEntry } from './log/change-entry.ts';
import { NEVER } from './log/change-log.ts';
import { escapedPrefix, KEY_AT } from '../../keyspace/rows/row-key.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { latin1 } from '../../util/bytes.ts';
import { hasWitness, type LogHost, newestWitness, NO_WITNESS, wireWitness } from './witness.ts';

/** A page ends after so many bytes of entries, wanted or not, which takes a few milliseconds. */
const MAX_SCANNED_BYTES = 256 * 1024;

/** The keys that a consumer follows. The prefix is in latin1. */
export const wireScope = wire.struct({ prefix: wire.name, firstSlot: wire.u16, lastSlot: wire.u16 });
export type Scope = ReturnType<typeof wireScope.decode>;

/** With NEVER as `after`, it asks where the log ends. */
const request = wire.struct({
  scope: wireScope,
  after: wire.u64,
  count: wire.u32,
  witness: wire.optional(wireWitness),
  /** Whether it asks for all that a follower needs, whatever the scope. It requires a witness. */
  isForFollower: wire.optional(wire.flag),
});

const answer = wire.struct({
  epoch: wire.u64,
  /** These three are those of the `ChangeLog`. */
  since: wire.u64,
  floor: wire.u64,
  soleUntil: wire.u64,
  /** The page has all stored entries up to this position, and no further one will get a position up to it. */
  upTo: wire.u64,
  /** Whether a limit has ended the page. */
  isCut: wire.flag,
  entries: wire.list(wireEntry),
  /** Whether the log lacks the request's witness. */
  isRolledBack: wire.optional(wire.flag),
  /** The next witness, if the request asks where the log ends and the log has the last one. */
  witness: wire.optional(wireWitness),
  /** Only for a follower: the stamp of the oldest transaction that may have committed without having written its rows. */
  unwrittenSince: wire.optional(wire.u64),
});
export type LogPage = ReturnType<typeof answer.decode>;

export const CHANGE_LOG = method({
  name: 'CHANGE_LOG',
  number: 230,
  since: '53a3ffc2',
  needs: 'change-feed',
  route: 'any → all',
  purpose: 'list the rows that have changed at a node since a position',
  request,
  answer,
});

export function hasSlot({ firstSlot, lastSlot }: Scope, slot: number): boolean {
  return slot >= firstSlot && slot <= lastSlot;
}

/** Rejects with an `EngineError`. */
export async function readLogPage(
  host: LogHost & { unwrittenSince(): number },
  { scope, after, count, witness = NO_WITNESS, isForFollower = false }: ReturnType<typeof request.decode>,
  epoch: number,
): Promise<LogPage> {
  const { changeLog } = host;
  const { hlc } = host.keyspace;
  const prefix = latin1(escapedPrefix(scope.prefix));
  const isWanted = ({ kind, row }: ChangeEntry): boolean =>
    isForFollower ||
    kind === entryKind.FLUSH ||
    (kind < entryKind.DETAILS &&
      hasSlot(scope, slotOfRow(row)) &&
      (kind === entryKind.MARKERS || row.startsWith(prefix, KEY_AT)));
  // These are read in the tick in which the walk takes its snapshot.
  const { floor, soleUntil, followedSince = NEVER } = changeLog.stored;
  const unwrittenSince = isForFollower ? host.unwrittenSince() : undefined;
  const entries: ChangeEntry[] = [];
  const page = {
    epoch,
    since: isForFollower ? followedSince : changeLog.sinceOf(scope.prefix),
    floor,
    soleUntil,
    upTo: hlc.next(),
    isCut: false,
    entries,
  };
  let [items, bytes] = [0, 0];
  await changeLog.walk({ after }, (entry) => {
    page.isCut = items >= count || bytes >= MAX_SCANNED_BYTES;
    if (page.isCut) page.upTo = entry.position - 1;
    else if (isWanted(entry)) {
      entries.push(entry);
      items += Math.max(1, entry.elements.length);
    }
    bytes += entry.bytes;
    return !page.isCut;
  });
  const isRolledBack = !(await hasWitness(host, witness));
  const next = after === NEVER && !isRolledBack ? await newestWitness(host) : undefined;
  // A field that may be missing can be followed by another only if it is there.
  return { ...page, isRolledBack, witness: next ?? (isForFollower ? witness : undefined), unwrittenSince };
}
