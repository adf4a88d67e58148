/**
 * Closes the gap that a flush leaves in a row's lineage (docs/design/forwarding.md).
 *
 * A flush marker is a write of every row in its slot that has skipped reading them. This makes up for the read: as in a
 * PREPARE, the highest version that a majority had before the marker includes every write that was chosen. Another
 * majority could name another version that was never chosen. So a majority must also record the result, and each replica
 * records only the first.
 *
 * A replica need not have had the marker. It then reports what it had before its first version above the marker. One
 * replica of the majority must know that the version is a marker, since any other write may have read the row.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { Failed, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { FlushedHeads } from '../../keyspace/state/flushed-heads.ts';
import type { RecentWrites } from '../../keyspace/state/recent-writes.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { compareVersions, equalVersions, type Version, versionText } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';

export const BEFORE_FLUSH = method({
  name: 'BEFORE_FLUSH',
  number: 45,
  tag: 4,
  since: 'c29f7863',
  needs: 'hedging',
  route: "client's node → replicas",
  purpose: 'find, and then record, the last write of a key before a flush',
  request: wire.struct({ row: wire.name, mark: wireVersion, proposed: wire.optional(wireVersion) }),
  answer: wire.struct({
    version: wireVersion,
    modified: wireVersion,
    isMarker: wire.flag,
    decided: wire.optional(wireVersion),
  }),
});

export function serveFlushGaps(
  { peers, view, hlc }: { readonly peers: Peers; readonly view: ClusterView; readonly hlc: Pick<Hlc, 'newest'> },
  heads: FlushedHeads,
  writes: RecentWrites,
): void {
  const reset = (): void => {
    // A new replica of a slot has not seen what was flushed.
    heads.clear();
    writes.clear(hlc.newest);
    writes.isListening = (view.topology?.replicas ?? 1) > 1;
  };
  reset();
  view.onTopology(reset);
  peers.serve(BEFORE_FLUSH, ({ row, mark, proposed }, { epoch }) => {
    const note = epoch === view.topology?.epoch ? (heads.before(row, mark) ?? writes.before(row, mark)) : undefined;
    if (note === undefined) return new Failed('this node does not know what the flush has deleted');
    const decided = note.decided?.get(versionText(mark)) ?? proposed;
    if (decided !== undefined) (note.decided ??= new Map()).set(versionText(mark), decided);
    return { ...note.head, isMarker: heads.isMarker(slotOfRow(row), mark), decided };
  });
}

/** Resolves to the row's modification version before the flush marker `mark`, or to undefined if that is not known. */
export async function modifiedBeforeFlush(
  { peers, view }: { readonly peers: Pick<Peers, 'ask'>; readonly view: ClusterView },
  row: RowName,
  mark: Version,
): Promise<Version | undefined> {
  const tally = tallyOf(view.replicas(slotOfRow(row)));
  const options = { epoch: view.topology?.epoch ?? 0 };
  const heads = await fromMajority(tally, (id) =>
    peers.ask(id, BEFORE_FLUSH, { row, mark, proposed: undefined }, options),
  );
  if (heads?.some(({ isMarker }) => isMarker) !== true) return undefined;
  const highest = heads.reduce((a, b) => (compareVersions(b.version, a.version) > 0 ? b : a));
  const proposed = heads.find(({ decided }) => decided !== undefined)?.decided ?? highest.modified;
  const votes = await fromMajority(tally, async (id) => {
    const decided = (await peers.ask(id, BEFORE_FLUSH, { row, mark, proposed }, options))?.decided;
    return decided !== undefined && equalVersions(decided, proposed) ? decided : undefined;
  });
  return votes?.[0];
}

/** Resolves to the answers of the first majority, or to undefined once there can be none. */
function fromMajority<T>(tally: Tally, ask: (member: MemberId) => Promise<T | undefined>): Promise<T[] | undefined> {
  const answers: T[] = [];
  let yes = 0;
  let no = 0;
  return new Promise((resolve) => {
    const count = async (member: MemberId): Promise<void> => {
      const answer = await ask(member);
      if (answer === undefined) no |= tally.bitOf(member);
      else {
        yes |= tally.bitOf(member);
        answers.push(answer);
      }
      if (tally.isQuorum(yes) || tally.isHopeless(no)) resolve(tally.isQuorum(yes) ? [...answers] : undefined);
    };
    for (const member of tally.members) void count(member);
  });
}
