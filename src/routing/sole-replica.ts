/**
 * Says when the only replica of a key may use its store as a standalone node does, and records such writes. On a machine
 * with shards that is a cluster of its own, every key has only one replica. sole-runner.ts runs a client's commands under
 * these conditions, and pipeline/chain-part.ts those of a chained batch.
 *
 * That replica is a majority by itself, so reading its copy is a quorum read. A commit is a PREPARE and an ACCEPT in one
 * tick: its version comes from the replica's clock, which is above every ballot that the replica has promised. A
 * proposer that holds an older promise is then refused, as after any other write.
 */

import { stretchesOf } from '../cluster/slot-stretches.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import type { Topology } from '../cluster/topology.ts';
import { headFlag, shownType } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { databaseOfHead, slotOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { changeBytes } from '../keyspace/state/row-upload.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { RowInterest } from '../repl/feeds/row-interest.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { AnyCommand } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';

/** Longer arguments and changes take their usual route, which keeps them within what can be moved to another node. */
export const MAX_SOLE_BYTES = 64 * 1024;

export interface SoleReplicaOptions {
  readonly server: Pick<Server, 'keyspace' | 'following'>;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly replica: Pick<Replica, 'servesAtOnce' | 'noteOwnWrite'>;
  readonly coordinator: Pick<Coordinator, 'isReady' | 'isWriting' | 'leases' | 'newestStamp' | 'actor'>;
  readonly interest: Pick<RowInterest, 'noteTypes'>;
}

/** Whether the command's handler ends within one tick, and runs no other commands. */
export function isPlainCommand({ run, runs, blocks }: AnyCommand): boolean {
  return run !== undefined && runs === undefined && blocks === undefined;
}

/** Whether the stored value is all that a command on the row needs, unless it has expired. */
export function isPlainRow({ before, link }: Row): boolean {
  return before.lock === undefined && (before.flags & headFlag.SIBLINGS) === 0 && link === undefined;
}

export class SoleReplica {
  private readonly options: SoleReplicaOptions;
  /** The topology for which `isSole` has a 1 at each slot whose only replica is this node. */
  private seen: Topology | undefined = undefined;
  private readonly isSole = new Uint8Array(SLOT_COUNT);
  private hasAny = false;

  constructor(options: SoleReplicaOptions) {
    this.options = options;
  }

  /** Whether this node is the only replica of some keys, and may write them now. */
  get isOn(): boolean {
    const { server, view, coordinator } = this.options;
    if (view.topology !== this.seen) this.follow(view.topology);
    return this.hasAny && !server.following.isOn && coordinator.isReady;
  }

  /** Whether this node is the only replica of the slot. Requires: `isOn`. */
  has(slot: number): boolean {
    return this.isSole[slot] === 1;
  }

  /** Whether commands on unclaimed keys of the slot may run on the local store. Requires: `isOn`. */
  serves(slot: number): boolean {
    const { replica, coordinator } = this.options;
    return this.has(slot) && coordinator.leases?.keeps(slot) !== true && replica.servesAtOnce(slot);
  }

  /** Whether the changes that a handler has staged for the row may be committed. */
  mayWrite({ before, head, value, elements }: Row, name: RowName): boolean {
    const { server, coordinator } = this.options;
    if ((value?.length ?? 0) > MAX_SOLE_BYTES || (elements !== undefined && changeBytes(elements) > MAX_SOLE_BYTES))
      return false;
    // Versions that were copied or restored to this node may be ahead of its clock.
    const { newestStamp } = coordinator;
    if (before.stamp > newestStamp || before.modifiedStamp > newestStamp) return false;
    if (server.keyspace.isFlushed(databaseOfHead(head), slotOfHead(head), newestStamp + 1, 0)) return false;
    // A proposal that is under way would be outbid again and again.
    return !coordinator.isWriting(name);
  }

  /**
   * Records that the last commit has written the row, and tells the nodes whose clients wait for it. Returns its
   * modification version.
   */
  noteWrite(row: Row, name: RowName): Version {
    const { server, replica, coordinator, interest } = this.options;
    const version = { stamp: server.keyspace.committedStamp, actor: coordinator.actor };
    replica.noteOwnWrite(name, version);
    interest.noteTypes(name, shownType(row.before.type), row.type);
    return row.isSeen ? version : modifiedBefore(row);
  }

  private follow(topology: Topology | undefined): void {
    const { self } = this.options.view;
    if (topology?.slots !== this.seen?.slots) {
      this.isSole.fill(0);
      for (const { from, end, entry } of topology === undefined ? [] : stretchesOf(topology.slots)) {
        const { current, incoming } = entry.replicas;
        if (current.length === 1 && current[0] === self && incoming.length === 0) this.isSole.fill(1, from, end);
      }
      this.hasAny = this.isSole.includes(1);
    }
    this.seen = topology;
  }
}

export function modifiedBefore({ before }: Row): Version {
  return { stamp: before.modifiedStamp, actor: before.modifiedActor };
}
