/** Collects the edges (lineage/edge.ts) that the search for the outcome of a write needs. */

import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { EMPTY } from '../../util/bytes.ts';
import { decodeEdges, type EdgeQuery } from '../lineage/edge-log.ts';
import type { FoundEdges } from './outcome-finder.ts';

/** Asks a member, which may be this node. The answer is undefined if none has come. */
type Ask = (member: MemberId, query: EdgeQuery) => Promise<Uint8Array | undefined>;

export class EdgeQueries {
  private readonly view: ClusterView;
  private readonly ask: Ask;
  /** For each query in flight, the test whether it can end. */
  private readonly open = new Set<() => void>();

  constructor(view: ClusterView, ask: Ask) {
    this.view = view;
    this.ask = ask;
    view.onLateness(() => {
      for (const judge of this.open) judge();
    });
  }

  /**
   * A chosen proposal has brought its edge to a majority of the replicas, so the prompt replicas normally know enough. A
   * thorough query waits for all reachable members, among which are the proposers and any former replicas.
   */
  async collect(query: EdgeQuery, isThorough: boolean): Promise<FoundEdges> {
    const { view } = this;
    const reachable = (view.topology?.members ?? []).map(({ id }) => id).filter((id) => view.isHealthy(id));
    const replicas = new Set([...query.rows].flatMap((row) => distinctReplicas(view.replicas(slotOfRow(row)))));
    const awaited = new Set([view.self, ...reachable.filter((id) => isThorough || replicas.has(id))]);
    const answers: (Uint8Array | undefined)[] = [];
    const areAllAble = reachable.every((id) => view.supports(id, 'write-outcomes'));
    await new Promise<void>((resolve) => {
      const judge = (): void => {
        for (const id of awaited) if (isThorough || id === view.self || !view.isLate(id)) return;
        this.open.delete(judge);
        resolve();
      };
      this.open.add(judge);
      for (const id of awaited) {
        void this.ask(id, query).then((answer) => {
          answers.push(answer);
          awaited.delete(id);
          return judge();
        });
      }
    });
    try {
      const edges = answers.flatMap((answer) => decodeEdges(answer ?? EMPTY));
      return { edges, isComplete: areAllAble && !answers.includes(undefined) };
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      return { edges: [], isComplete: false };
    }
  }
}
