/**
 * Logs the events of the cluster: members that die, stop, return or are forgotten, the progress of rebalancing, and data
 * centres whose loss the cluster would not survive.
 */

import { centreNames, centreText, criticalCentres } from '../../cluster/centres.ts';
import type { Membership } from '../../cluster/membership.ts';
import type { Known, MemberStatus, NodeName } from '../../cluster/swim-message.ts';
import { isAnyMoving } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Env, Timer } from '../../env/env.ts';
import { busAddress, type TopologyKeeper } from '../../repl/topology/topology-keeper.ts';

/** Slots move in batches, so rebalancing counts as finished when no slot has moved for this long. */
const SETTLED_MS = 2_000;

export interface ClusterLogOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly membership: Pick<Membership, 'onChange'>;
  readonly keeper: Pick<TopologyKeeper, 'topology' | 'onTopology'>;
  /** Returns the number of rows that still have to be copied to this node. */
  rowsToCopy(): number;
}

export class ClusterLog {
  private readonly env: ClusterLogOptions['env'];
  private readonly rowsToCopy: () => number;
  private readonly statuses = new Map<NodeName, MemberStatus>();
  private isMoving = false;
  private settled: Timer | undefined = undefined;
  private centresCheck: Timer | undefined = undefined;
  /** What the last warnings about data centres were about, so that they are not repeated. */
  private centresWarned = '';
  private readonly stops: readonly (() => void)[];

  constructor({ env, membership, keeper, ...options }: ClusterLogOptions) {
    this.env = env;
    this.rowsToCopy = () => options.rowsToCopy();
    this.stops = [
      membership.onChange((member) => this.noteStatus(member, keeper.topology)),
      keeper.onTopology((next, previous) => this.noteTopology(next, previous)),
    ];
    if (keeper.topology !== undefined) this.checkCentresSoon(keeper.topology);
  }

  close(): void {
    for (const stop of this.stops) stop();
    this.settled?.cancel();
    this.centresCheck?.cancel();
  }

  private noteStatus({ name, status, address }: Readonly<Known>, topology: Topology | undefined): void {
    const before = this.statuses.get(name);
    // A suspicion is not logged unless it is confirmed.
    if (status === before || status === 'suspect') return;
    this.statuses.set(name, status);
    // Gossip has the address of the bus, but an operator knows a node by that of its clients.
    const entry = topology?.members.find(({ identity }) => identity === name);
    const member = { event: 'member', server: entry && formatHostPort(entry), node: name, address };
    const { log } = this.env;
    if (status === 'dead')
      log.warn('a member is down: start it again, or run kvorum cluster replace if its disk is lost', member);
    else if (status === 'left') log.info('a member was stopped', member);
    else if (before !== undefined) log.info('a member is back', member);
  }

  private noteTopology(next: Topology, previous: Topology | undefined): void {
    const { log, timers } = this.env;
    this.checkCentresSoon(next);
    for (const member of previous?.members ?? []) {
      if (next.members.some(({ id }) => id === member.id)) continue;
      log.info('a member was forgotten', { event: 'member', node: member.identity, address: busAddress(member) });
    }
    if (isAnyMoving(next.slots)) {
      if (!this.isMoving)
        log.info('rebalancing started: slots are moving to other replicas', {
          event: 'move',
          members: next.members.length,
        });
      this.isMoving = true;
      this.settled?.cancel();
      this.settled = undefined;
    } else if (this.isMoving) {
      this.settled ??= timers.after(SETTLED_MS, () => this.noteSettled(true));
    }
  }

  /** Waits until the topology has stopped changing, because a cluster that is still forming has critical centres. */
  private checkCentresSoon(topology: Topology): void {
    this.centresCheck?.cancel();
    if (centreNames(topology).length < 2) return;
    this.centresCheck = this.env.timers.after(SETTLED_MS, () => this.checkCentres(topology));
  }

  private checkCentres(topology: Topology): void {
    if (isAnyMoving(topology.slots)) return;
    const { log } = this.env;
    const critical = criticalCentres(topology);
    const warned = critical.map((each) => [each.name, each.slotsStopped > 0, each.stopsTopology]).join();
    if (warned === this.centresWarned) return;
    this.centresWarned = warned;
    if (critical.length === 0)
      log.info('the cluster now survives the loss of any one data centre', { event: 'member' });
    for (const { name, slotsStopped, stopsTopology } of critical) {
      const stopped = [slotsStopped > 0 ? `${slotsStopped} slots` : [], stopsTopology ? 'changes of the topology' : []];
      log.warn(`the loss of one data centre would stop ${stopped.flat().join(' and ')}`, {
        event: 'member',
        centre: centreText(name),
      });
    }
  }

  /** A move ends when a majority of the replicas has each row, so this node may still be receiving rows afterwards. */
  private noteSettled(isFirst: boolean): void {
    const { log, timers } = this.env;
    const rows = this.rowsToCopy();
    if (rows > 0) {
      if (isFirst) log.info('slots have moved; keys are still being copied to this node', { event: 'move', rows });
      this.settled = timers.after(SETTLED_MS, () => this.noteSettled(false));
      return;
    }
    this.isMoving = false;
    this.settled = undefined;
    log.info('rebalancing finished', { event: 'move' });
  }
}
