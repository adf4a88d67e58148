/**
 * Implements `RouteView`, through which `route` (route.ts) reads this node's knowledge of replicas, leases and health.
 */

import { type ClusterView, isPrompt } from '../cluster/cluster-view.ts';
import type { MemberId } from '../cluster/member.ts';
import { isInSystem, type RowName } from '../keyspace/rows/row-name.ts';
import { isPast } from '../keyspace/state/given-rows.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { RowAffinity } from '../repl/transactions/row-affinity.ts';
import type { ClusterLevels } from '../dispatch/cluster/cluster-levels.ts';
import type { LargeValues } from './large-values.ts';
import type { PendingRunner } from './pending-run.ts';
import type { CommandWrite, RouteView } from './route.ts';
import type { HandlingServer } from './row-handler.ts';
import { bytesOf } from '../util/bytes.ts';
import type { LeaseAddress } from '../repl/lease/round-work.ts';
import type { CommandRelay } from './relay/relay.ts';

export interface RouteViewDeps {
  readonly view: ClusterView;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly relay: Pick<CommandRelay, 'leases'>;
  readonly affinity: RowAffinity;
  readonly levels: ClusterLevels;
  readonly large: LargeValues;
  readonly pending: PendingRunner | undefined;
  readonly server: Pick<HandlingServer, 'notify' | 'env' | 'keyspace'>;
}

export class NodeRouteView implements RouteView {
  private readonly deps: RouteViewDeps;

  constructor(deps: RouteViewDeps) {
    this.deps = deps;
  }

  get self(): MemberId {
    return this.deps.view.self;
  }

  replicasOf(slot: number): readonly MemberId[] {
    return this.deps.view.replicas(slot).current;
  }

  isPrompt(member: MemberId): boolean {
    return isPrompt(this.deps.view, member);
  }

  leaseholderOf(slot: number): MemberId | undefined {
    return this.deps.coordinator.leases?.leaseholderOf(slot);
  }

  leaseOf(slot: number): LeaseAddress | undefined {
    return this.deps.relay.leases?.leaseOf(slot);
  }

  coordinatorOf(slot: number): MemberId {
    return this.deps.forwarder.coordinatorOf(slot);
  }

  affinityOf(rows: readonly RowName[]): MemberId | undefined {
    return this.deps.affinity.of(rows, this, this.deps.coordinator.nowMs());
  }

  keepsSiblings(row: RowName): boolean {
    return this.deps.levels.keepsSiblings(row);
  }

  isLinked(row: RowName): boolean {
    const { linkedKeys } = this.deps.server.keyspace;
    return linkedKeys.isOn && linkedKeys.covers(bytesOf(row), row.length);
  }

  takesPendingWrite(row: RowName): boolean {
    return this.keepsSiblings(row) && this.deps.pending?.accepts(row) === true;
  }

  isLarge(write: CommandWrite): boolean {
    return !isInSystem(write.row) && this.deps.large.isLargeRequest([write]);
  }

  mayNotify(row: RowName): boolean {
    const { notify, env } = this.deps.server;
    if (notify.isOnForCommands) return true;
    // A write of a key that has expired publishes the `expired` event.
    return notify.isOn && isPast(this.deps.coordinator.held(row)?.value, env.clock.wallMs());
  }
}
