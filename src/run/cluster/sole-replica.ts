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
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT, slotOf } from '../../cluster/slot.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { Args } from '../../commands/args.ts';
import { headFlag } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { databaseOfHead } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import type { RowInterest } from '../../repl/feeds/row-interest.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { latin1 } from '../../util/bytes.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { Server } from '../server-state.ts';
import type { ClusterLevels } from './cluster-levels.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';

/** Longer arguments and values take their usual route, which keeps them within what can be moved to another node. */
const MAX_BYTES = 64 * 1024;

export interface SoleReplicaOptions {
  readonly server: Pick<Server, 'keyspace' | 'notify' | 'following'>;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly levels: Pick<ClusterLevels, 'isPlainFor'>;
  readonly replica: Pick<Replica, 'servesAtOnce' | 'noteOwnWrite'>;
  readonly coordinator: Pick<Coordinator, 'isReady' | 'isWriting' | 'leases' | 'newestStamp' | 'actor'>;
  readonly interest: Pick<RowInterest, 'isWanted'>;
}

export class SoleReplica {
  private readonly options: SoleReplicaOptions;
  private readonly planned = new Planned();
  /** The topology for which `isSole` has a 1 at each slot whose only replica is this node. */
  private seen: Topology | undefined = undefined;
  private readonly isSole = new Uint8Array(SLOT_COUNT);
  private hasAny = false;
  /** The slot of the command that was admitted last, and its key if it writes. */
  private slot = 0;
  private written: RowName = '';

  constructor(options: SoleReplicaOptions) {
    this.options = options;
  }

  /** Whether the handler may run on the local store. */
  admits(client: Client, command: AnyCommand, args: Args): boolean {
    const { server, view, levels, replica, coordinator } = this.options;
    if (view.topology !== this.seen) this.follow(view.topology);
    // Earlier commands of the connection must take effect first.
    if (!this.hasAny || client.cluster.count > 0 || client.tracking !== undefined) return false;
    if (command.run === undefined || command.runs !== undefined || command.blocks !== undefined) return false;
    const { planned } = this;
    planOf(command, args, planned);
    if (planned.kind !== plan.ROW) return false;
    const { bytes, starts, ends, count } = args;
    const slot = (this.slot = slotOf(bytes, starts[planned.keyAt] as number, ends[planned.keyAt] as number));
    if (this.isSole[slot] === 0 || (ends[count - 1] as number) - (starts[0] as number) > MAX_BYTES) return false;
    if (server.following.isOn || server.keyspace.linkedKeys.isOn || !levels.isPlainFor(client)) return false;
    return coordinator.isReady && coordinator.leases?.keeps(slot) !== true && replica.servesAtOnce(slot);
  }

  /** Whether the reply and the changes of the handler that has just run in `view` are those of the usual route. */
  mayCommit(view: View): boolean {
    const { server, coordinator, interest } = this.options;
    if (view.rowCount !== 1 || server.notify.isActive) return false;
    const row = view.rows[0] as Row;
    const { before } = row;
    if (before.lock !== undefined || (before.flags & headFlag.SIBLINGS) !== 0 || row.expired) return false;
    if (!row.dirty) return true;
    // The head of a large collection has a size that only the usual route keeps up to date.
    if ((before.flags & headFlag.CELLS) !== 0 || (row.value?.length ?? 0) > MAX_BYTES) return false;
    // Versions that were copied or restored to this node may be ahead of its clock.
    const { newestStamp } = coordinator;
    if (before.stamp > newestStamp || before.modifiedStamp > newestStamp) return false;
    if (server.keyspace.isFlushed(databaseOfHead(row.head), this.slot, newestStamp + 1, 0)) return false;
    // A proposal that is under way would be outbid again and again, and blocked clients would not be woken.
    this.written = latin1(row.head, 0, row.headLength);
    return !coordinator.isWriting(this.written) && !interest.isWanted(this.written);
  }

  /** Records the command for the slot's promises, for the client's session token, and for WAIT. */
  committed(client: Client, view: View, hasWritten: boolean): void {
    const { server, replica, coordinator } = this.options;
    const { head, headLength, before, isSeen } = view.rows[0] as Row;
    const version = hasWritten ? { stamp: server.keyspace.committedStamp, actor: coordinator.actor } : undefined;
    if (version !== undefined) replica.noteOwnWrite(this.slot, version);
    const modified = (isSeen ? version : undefined) ?? { stamp: before.modifiedStamp, actor: before.modifiedActor };
    if (hasWritten) client.cluster.noteWrite(this.written, modified, false);
    else if (client.cluster.hasToken) client.cluster.noteRead(latin1(head, 0, headLength), modified, false);
    else client.cluster.noteSeen(modified);
  }

  private follow(topology: Topology | undefined): void {
    const { self } = this.options.view;
    if (topology?.slots !== this.seen?.slots) {
      this.isSole.fill(0);
      topology?.slots.forEach(({ replicas: { current, incoming } }, slot) => {
        if (current.length === 1 && current[0] === self && incoming.length === 0) this.isSole[slot] = 1;
      });
      this.hasAny = this.isSole.includes(1);
    }
    this.seen = topology;
  }
}
