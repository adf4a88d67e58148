/** What the links need from the centre in which this node runs. A centre is a cluster, or a single node. */

import type { MemberId } from '../cluster/member.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { Method } from '../cluster/rpc.ts';

export interface SiteNode {
  readonly id: MemberId;
  readonly identity: string;
  /** The host at which it is reached, or '' if it listens on all addresses and announces none. */
  readonly host: string;
  /** Its client ports. 0 means none. */
  readonly plainPort: number;
  readonly tlsPort: number;
}

export interface Site {
  /** Whether rows are replicated to other nodes. */
  readonly isShared: boolean;
  /** Whether this node reaches at most half of the centre's nodes, including itself. */
  readonly isInMinority: boolean;
  /** The epoch of the topology. */
  readonly epoch: number;
  readonly self: MemberId;
  /** All nodes of the centre. Empty while this node is still joining its cluster. */
  nodes(): readonly SiteNode[];
  /** The replica that sends the rows of the slot, and answers questions about them. */
  coordinatorOf(slot: number): MemberId;
  /** Whether this node is a replica of the slot. */
  stores(slot: number): boolean;
  /** Whether this node is a replica of the slot, and is not recovering it. */
  owns(slot: number): boolean;
  /** Makes sure that no write with a stamp up to this one will reach this node's rows any more, or resolves to false. */
  fence(stamp: number): Promise<boolean>;
  /**
   * Returns a stamp that is at most those of the transactions that this node has run at any time since the previous
   * call. A transaction may draw its stamps before it has locked a row.
   */
  oldestTransaction(): number;
  /** Starts to finish or abort the transaction that holds a lock. */
  endLock(row: RowName, lock: RowLock): void;
  /** Asks another node (node-requests.ts). Resolves to undefined if it does not answer. */
  ask<Q, A>(node: MemberId, method: Method<Q, A>, request: Q, timeoutMs: number): Promise<A | undefined>;
}
