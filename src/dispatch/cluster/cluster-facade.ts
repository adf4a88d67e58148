/** The view of the cluster that the commands CLUSTER and KV.MEMBERS use. */

import type { Bus } from '../../cluster/bus.ts';
import { isMajorityOfMachines } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { aboutOf, type Membership } from '../../cluster/membership.ts';
import type { MemberPorts } from '../../cluster/member-ports.ts';
import type { MemberStatus } from '../../cluster/swim-message.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { PortKind } from '../client-connection.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';
import type { CentreForget } from '../../repl/topology/centre-forget.ts';
import type { RebalanceControl } from '../../repl/topology/rebalance-control.ts';
import type { Leaving } from '../../repl/topology/leaving.ts';
import { keepingShard } from '../../repl/topology/steering-plans.ts';
import { draining, forgetMember } from '../../repl/topology/topology-forget.ts';
import type { TopologyJoin } from '../../repl/topology/topology-join.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import type { TopologyRegister } from '../../repl/topology/topology-register.ts';
import type { ReplacedMembers } from './replaced-members.ts';

/** How long CLUSTER FORGET waits for slots to move before it replies that they are moving. */
export const FORGET_TIMEOUT_MS = 15_000;

/** How often CLUSTER FORGET asks a running member whether it has delivered its writes. */
const FORGET_POLL_MS = 250;

/**
 * How long a member must be unreachable before clients are sent to other nodes. The delay keeps the slot map that
 * clients see from changing whenever a busy machine pauses.
 */
const SHOWN_GRACE_MS = 2_000;

/** The state of one member as known now. */
export interface Standing {
  readonly status: MemberStatus | 'unknown';
  /** The member's SWIM incarnation number, or 0 if it is unknown. */
  readonly incarnation: number;
  readonly version: string;
  /** The topology epoch that the member last reported. */
  readonly epoch: number;
}

export interface ClusterFacadeOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly keeper: TopologyKeeper;
  readonly membership: Membership;
  readonly joining: TopologyJoin;
  readonly register: TopologyRegister;
  readonly centres: Pick<CentreForget, 'dryRun' | 'forget'>;
  readonly rebalance: RebalanceControl;
  readonly leaving: Leaving;
  readonly replaced: ReplacedMembers;
  readonly bus: Pick<Bus, 'metrics' | 'onHealth'> & { readonly delays: Pick<Bus['delays'], 'isLogStuck'> };
  readonly version: string;
  /** Where clients reach this node. */
  ports(): MemberPorts;
  /** Whether this node is recovering writes that it may have lost. */
  isRecovering(): boolean;
}

export class ClusterFacade {
  /** Implements KV.FORGETCENTRE. */
  readonly centres: ClusterFacadeOptions['centres'];
  /** Implements KV.REBALANCE. */
  readonly rebalance: RebalanceControl;
  readonly leaving: Leaving;
  readonly replaced: ReplacedMembers;
  readonly joining: TopologyJoin;
  private readonly env: ClusterFacadeOptions['env'];
  private readonly keeper: TopologyKeeper;
  private readonly membership: Membership;
  private readonly register: TopologyRegister;
  private readonly bus: ClusterFacadeOptions['bus'];
  private readonly version: string;
  private readonly ownPorts: () => MemberPorts;
  private readonly isSelfRecovering: () => boolean;
  /** The time at which each unreachable node became unreachable, by node name. */
  private readonly lostSinceMs = new Map<string, number>();

  constructor(options: ClusterFacadeOptions) {
    this.env = options.env;
    this.keeper = options.keeper;
    this.membership = options.membership;
    this.joining = options.joining;
    this.register = options.register;
    this.centres = options.centres;
    this.rebalance = options.rebalance;
    this.leaving = options.leaving;
    this.replaced = options.replaced;
    this.bus = options.bus;
    this.version = options.version;
    this.ownPorts = () => options.ports();
    this.isSelfRecovering = () => options.isRecovering();
    this.bus.onHealth((name, healthy) => {
      if (healthy) this.lostSinceMs.delete(name);
      else if (!this.lostSinceMs.has(name)) this.lostSinceMs.set(name, this.nowMs());
    });
  }

  /** The current topology, or undefined if this node does not belong to a cluster yet. */
  get topology(): Topology | undefined {
    return this.keeper.topology;
  }

  get self(): MemberId {
    return this.keeper.self;
  }

  /** Calls the listener with each new topology. */
  onTopology(listener: (topology: Topology) => void): void {
    this.keeper.onTopology(listener);
  }

  get isShared(): boolean {
    return this.keeper.isShared;
  }

  isHealthy(id: MemberId): boolean {
    return this.keeper.isHealthy(id);
  }

  /**
   * Whether the slot map for Redis Cluster clients may name this member. It may if the member is reachable, or was
   * until less than `SHOWN_GRACE_MS` ago.
   */
  isShown(id: MemberId): boolean {
    if (this.keeper.isHealthy(id)) return true;
    const name = this.keeper.nameOf(id);
    const nowMs = this.nowMs();
    // For a member that was never reachable, the grace period starts when this method is first called for it.
    const sinceMs = this.lostSinceMs.get(name) ?? nowMs;
    this.lostSinceMs.set(name, sinceMs);
    return nowMs - sinceMs < SHOWN_GRACE_MS && !this.membership.isGone(name);
  }

  /** Machines are counted rather than slots, or the loss of a few slots would take every node out of service. */
  get hasMajority(): boolean {
    return isMajorityOfMachines(this.topology?.members ?? [], ({ id }) => this.isHealthy(id));
  }

  /** Whether this node has lacked a majority for so long that its clients should use another. */
  get isCutOff(): boolean {
    return this.topology !== undefined && !isMajorityOfMachines(this.topology.members, ({ id }) => this.isShown(id));
  }

  /** Whether a load balancer should end this node's connections. A node that is no member gets no published messages. */
  get isFailing(): boolean {
    return this.self === 0 || this.isCutOff;
  }

  /** Whether the member is recovering writes that it may have lost. It does not vote in the meantime. */
  isRecovering(id: MemberId): boolean {
    if (id === this.keeper.self) return this.isSelfRecovering();
    return aboutOf(this.membership.get(this.keeper.nameOf(id))?.about ?? '').isRecovering === true;
  }

  /** Returns the sorted names of the member's capabilities, or an empty list while the member is not connected. */
  capabilitiesOf(id: MemberId): string[] {
    return [...(this.keeper.capabilitiesOf(id) ?? [])].sort();
  }

  rttMs(id: MemberId): number {
    return this.keeper.rttMs(id);
  }

  standingOf(id: MemberId): Standing {
    const known = this.membership.get(this.keeper.nameOf(id));
    if (id === this.keeper.self) {
      const incarnation = known?.incarnation ?? 0;
      return { status: 'alive', incarnation, version: this.version, epoch: this.keeper.epoch };
    }
    if (known === undefined) return { status: 'unknown', incarnation: 0, version: '', epoch: 0 };
    return { status: known.status, incarnation: known.incarnation, ...aboutOf(known.about) };
  }

  /** Returns the member's client ports, or undefined if it has not announced them. */
  portsOf(id: MemberId): MemberPorts | undefined {
    if (id === this.keeper.self) return this.ownPorts();
    const known = this.membership.get(this.keeper.nameOf(id));
    return known === undefined ? undefined : aboutOf(known.about).ports;
  }

  /**
   * Whether this node, since it started, has received the member's description of itself (release, ports and so on).
   */
  isDescribed(id: MemberId): boolean {
    return id === this.keeper.self || (this.membership.get(this.keeper.nameOf(id))?.about ?? '') !== '';
  }

  /** Returns the member's port for a Redis Cluster client that is connected to this kind of port. */
  portFor({ id, port }: Member, { isTls }: PortKind): number {
    const ports = this.portsOf(id);
    if (ports === undefined) return port;
    return (isTls ? ports.shardTls || ports.tls : ports.shard || ports.plain) || port;
  }

  /** Whether this node is late, and its log holds up a write right now. */
  get isLogStuck(): boolean {
    return this.bus.delays.isLogStuck;
  }

  busMetrics(): Readonly<Record<string, number>> {
    return this.bus.metrics();
  }

  /** Implements CLUSTER MEET. Rejects with `TopologyError`. */
  meet(host: string, busPort: number): Promise<void> {
    return this.joining.meet(formatHostPort({ host, port: busPort }));
  }

  /** Sets a member's weight to 0. Rejects with `TopologyError`. */
  async drain(name: string): Promise<void> {
    await this.register.change(draining(name), this.nowMs() + FORGET_TIMEOUT_MS);
  }

  /** Undoes `drain` for a shard. Resolves to false if it has been forgotten already. Rejects with `TopologyError`. */
  async keepShard(name: string): Promise<boolean> {
    // The shards of a machine that has been removed from its cluster stay as they are.
    if (this.self === 0) return true;
    const { members } = await this.register.change(keepingShard(name), this.nowMs() + FORGET_TIMEOUT_MS);
    return members.some(({ identity }) => identity === name);
  }

  /** Implements CLUSTER FORGET for another member. Rejects with `TopologyError`. */
  forget(name: string): Promise<void> {
    const deadlineMs = this.nowMs() + FORGET_TIMEOUT_MS;
    const timeUp = (): Promise<void> =>
      new Promise((resolve) => {
        this.env.timers.after(FORGET_TIMEOUT_MS, resolve);
      });
    const rest = (): Promise<boolean> => sleep(this.env.timers, FORGET_POLL_MS).then(() => this.nowMs() < deadlineMs);
    const { keeper, register, leaving } = this;
    return forgetMember({ keeper, register, leaving, name, deadlineMs, timeUp, rest });
  }

  nowMs(): number {
    return monotonicMs(this.env.clock);
  }
}
