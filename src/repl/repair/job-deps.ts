import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import type { LackingRow } from './lacking-rows.ts';
import type { TreeRequest } from './tree-answers.ts';
import type { Peers } from '../../cluster/peers.ts';

/** How many rows a replica lists in one answer when anti-entropy compares two replicas. */
export const PAGE_ROWS = 1_024;

/** What a comparison job (list-job.ts, tree-job.ts) needs from the node and from the scheduler. */
export interface JobDeps {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly peers: Pick<Peers, 'ask'>;
  /**
   * Sends a TREE request, which reads Merkle trees, to a replica or to this node. Resolves to undefined without an
   * answer.
   */
  askTrees(replica: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** Reports a row that one of the two replicas lacks, or has in an older version. */
  found(lacking: LackingRow): void;
  /**
   * Pauses the comparison job after a step of work that took `workedMs`. Resolves when the scheduler lets the job
   * continue, at least `waitMs` later.
   */
  yieldStep(workedMs: number, waitMs?: number): Promise<void>;
}
