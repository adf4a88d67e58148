/**
 * Lets the only replica of a key run a single-key command on its store, as a standalone node does. On a machine with
 * shards that is a cluster of its own, every key has only one replica.
 *
 * That replica is a majority by itself, so reading its copy is a quorum read. A commit is a PREPARE and an ACCEPT in one
 * tick: its version comes from the replica's clock, which is above every ballot that the replica has promised. A
 * proposer that holds an older promise is then refused, as after any other write.
 *
 * The dispatcher asks `admits`, runs the handler, asks `mayCommit`, commits, and calls `committed`. Whatever needs more
 * than the key's stored value, such as a lock or a subscriber, is declined before the commit and takes its usual route.
 * A chained batch (pipeline/chain-part.ts) runs its commands under the same conditions.
 */

import { stretchesOf } from '../cluster/slot-stretches.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { SLOT_COUNT, slotOf } from '../schema/slot.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Args } from '../commands/args.ts';
import { headFlag } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { databaseOfHead, slotOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { RowInterest } from '../repl/feeds/row-interest.ts';
import type { Replica } from '../repl/replica/replica.ts';
import { latin1 } from '../util/bytes.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { ClusterLevels } from '../dispatch/cluster/cluster-levels.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';
import { isPlainKey } from './plain-keys.ts';
import type { SolePath } from '../dispatch/cluster/router.ts';

/** Longer arguments and values take their usual route, which keeps them within what can be moved to another node. */
export const MAX_SOLE_BYTES = 64 * 1024;

export interface SoleReplicaOptions {
  readonly server: Pick<Server, 'keyspace' | 'notify' | 'following'>;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly levels: Pick<ClusterLevels, 'isPlainFor' | 'storesAsWritten'>;
  readonly replica: Pick<Replica, 'servesAtOnce' | 'noteOwnWrite' | 'claims'>;
  readonly coordinator: Pick<Coordinator, 'isReady' | 'isWriting' | 'leases' | 'newestStamp' | 'actor'>;
  readonly interest: Pick<RowInterest, 'isWanted'>;
}

/** Whether the command's handler ends within one tick, and runs no other commands. */
export function isPlainCommand({ run, runs, blocks }: AnyCommand): boolean {
  return run !== undefined && runs === undefined && blocks === undefined;
}

/** Whether the stored value is all that a command on the row needs. */
export function isPlainRow({ before, expired }: Row): boolean {
  return before.lock === undefined && (before.flags & headFlag.SIBLINGS) === 0 && !expired;
}

export class SoleReplica implements SolePath {
  private readonly options: SoleReplicaOptions;
  private readonly planned = new Planned();
  /** The topology for which `isSole` has a 1 at each slot whose only replica is this node. */
  private seen: Topology | undefined = undefined;
  private readonly isSole = new Uint8Array(SLOT_COUNT);
  private hasAny = false;
  /** The key of the last command that was allowed to write. */
  private written: RowName = '';

  constructor(options: SoleReplicaOptions) {
    this.options = options;
  }

  /** Whether this node is the only replica of some keys, and no setting needs the usual route. */
  get isOn(): boolean {
    const { server, view, levels, coordinator } = this.options;
    if (view.topology !== this.seen) this.follow(view.topology);
    if (!this.hasAny || server.following.isOn) return false;
    return coordinator.isReady && isPlainKey(server, levels.storesAsWritten);
  }

  /** Whether commands on unclaimed keys of the slot may run on the local store. Requires: `isOn`. */
  serves(slot: number): boolean {
    const { replica, coordinator } = this.options;
    return this.isSole[slot] === 1 && coordinator.leases?.keeps(slot) !== true && replica.servesAtOnce(slot);
  }

  admits(client: Client, command: AnyCommand, args: Args): boolean {
    const { levels, replica } = this.options;
    // Earlier commands of the connection must take effect first.
    if (client.cluster.count > 0 || !this.isOn || client.tracking !== undefined || !isPlainCommand(command))
      return false;
    const { planned } = this;
    planOf(command, args, planned);
    if (planned.kind !== plan.ROW) return false;
    const { bytes, starts, ends, count } = args;
    if ((ends[count - 1] as number) - (starts[0] as number) > MAX_SOLE_BYTES) return false;
    const slot = slotOf(bytes, starts[planned.keyAt] as number, ends[planned.keyAt] as number);
    return this.serves(slot) && replica.claims.isQuiet(slot) && levels.isPlainFor(client);
  }

  mayCommit(view: View): boolean {
    const row = view.rows[0] as Row;
    if (view.rowCount !== 1 || !isPlainRow(row)) return false;
    if (!row.dirty) return true;
    this.written = latin1(row.head, 0, row.headLength);
    // The dispatcher would not wake blocked clients.
    return this.mayWrite(row, this.written) && !this.options.interest.isWanted(this.written);
  }

  /** Whether the changes that a handler has staged for the row may be committed. */
  mayWrite(row: Row, name: RowName): boolean {
    const { server, coordinator } = this.options;
    const { before, head } = row;
    // The head of a large collection has a size that only the usual route keeps up to date.
    if ((before.flags & headFlag.CELLS) !== 0 || (row.value?.length ?? 0) > MAX_SOLE_BYTES) return false;
    // Versions that were copied or restored to this node may be ahead of its clock.
    const { newestStamp } = coordinator;
    if (before.stamp > newestStamp || before.modifiedStamp > newestStamp) return false;
    if (server.keyspace.isFlushed(databaseOfHead(head), slotOfHead(head), newestStamp + 1, 0)) return false;
    // A proposal that is under way would be outbid again and again.
    return !coordinator.isWriting(name);
  }

  /** Records a commit in the slot's promises. Returns the row's modification version after the command. */
  noteCommit({ head, before, isSeen }: Row, hasWritten: boolean): Version {
    const { server, replica, coordinator } = this.options;
    const version = hasWritten ? { stamp: server.keyspace.committedStamp, actor: coordinator.actor } : undefined;
    if (version !== undefined) replica.noteOwnWrite(slotOfHead(head), version);
    return (isSeen ? version : undefined) ?? { stamp: before.modifiedStamp, actor: before.modifiedActor };
  }

  committed(client: Client, view: View, hasWritten: boolean): void {
    const row = view.rows[0] as Row;
    const { head, headLength } = row;
    const modified = this.noteCommit(row, hasWritten);
    if (hasWritten) client.cluster.noteWrite(this.written, modified, false);
    else if (client.cluster.hasToken) client.cluster.noteRead(latin1(head, 0, headLength), modified, false);
    else client.cluster.noteSeen(modified);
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
