/** Collects the edges (lineage/edge.ts) that the search for the outcome of a write needs. */

import { DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { EMPTY } from '../../util/bytes.ts';
import { decodeEdges, type EdgeQuery } from '../lineage/edge-log.ts';
import type { FoundEdges } from './outcome-finder.ts';

/**
 * A chosen proposal has brought its edge to a majority of the replicas, so the prompt replicas normally know enough. A
 * thorough query waits for all reachable members, among which are the proposers and any former replicas.
 *
 * `ask` asks a member, which may be this node, and resolves to undefined if no answer comes.
 */
export async function collectEdges(
  view: ClusterView,
  { rows }: EdgeQuery,
  isThorough: boolean,
  ask: (member: MemberId) => Promise<Uint8Array | undefined>,
): Promise<FoundEdges> {
  const reachable = (view.topology?.members ?? []).map(({ id }) => id).filter((id) => view.isHealthy(id));
  const replicas = new Set([...rows].flatMap((row) => distinctReplicas(view.replicas(slotOfRow(row)))));
  const asked = new Set([view.self, ...reachable.filter((id) => isThorough || replicas.has(id))]);
  const areAllAble = reachable.every((id) => view.supports(id, 'write-outcomes'));
  const answers = await Promise.all(
    Array.from(asked, async (id) => (await ask(id)) ?? (view.isLate(id) && !isThorough ? EMPTY : undefined)),
  );
  try {
    const edges = answers.flatMap((answer) => decodeEdges(answer ?? EMPTY));
    return { edges, isComplete: areAllAble && !answers.includes(undefined) };
  } catch (thrown) {
    if (!(thrown instanceof DamagedError)) throw thrown;
    return { edges: [], isComplete: false };
  }
}
