/** Logs the events of the cluster: members that die, stop, return or are forgotten, and the progress of rebalancing. */

import type { Membership } from '../cluster/membership.ts';
import type { Known, MemberStatus, NodeName } from '../cluster/swim-message.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Env, Timer } from '../env/env.ts';
import { busAddress, type TopologyKeeper } from '../repl/topology/topology-keeper.ts';

/** Slots move in batches, so rebalancing counts as finished when no slot has moved for this long. */
const SETTLED_MS = 2_000;

export interface ClusterLogOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly membership: Pick<Membership, 'onChange'>;
  readonly keeper: Pick<TopologyKeeper, 'onTopology'>;
  /** Returns the number of rows that still have to be copied to this node. */
  rowsToCopy(): number;
}

export class ClusterLog {
  private readonly env: ClusterLogOptions['env'];
  private readonly rowsToCopy: () => number;
  private readonly statuses = new Map<NodeName, MemberStatus>();
  private isMoving = false;
  private settled: Timer | undefined = undefined;
  private readonly stops: readonly (() => void)[];

  constructor({ env, membership, keeper, ...options }: ClusterLogOptions) {
    this.env = env;
    this.rowsToCopy = () => options.rowsToCopy();
    this.stops = [
      membership.onChange((member) => this.noteStatus(member)),
      keeper.onTopology((next, previous) => this.noteTopology(next, previous)),
    ];
  }

  close(): void {
    for (const stop of this.stops) stop();
    this.settled?.cancel();
  }

  private noteStatus({ name, status, address }: Readonly<Known>): void {
    const before = this.statuses.get(name);
    // A suspicion is not logged unless it is confirmed.
    if (status === before || status === 'suspect') return;
    this.statuses.set(name, status);
    const member = { node: name, address };
    const { log } = this.env;
    if (status === 'dead')
      log.warn('a member is down: if it will not come back, remove it with CLUSTER FORGET', member);
    else if (status === 'left') log.info('a member was stopped', member);
    else if (before !== undefined) log.info('a member is back', member);
  }

  private noteTopology(next: Topology, previous: Topology | undefined): void {
    const { log, timers } = this.env;
    for (const member of previous?.members ?? []) {
      if (next.members.some(({ id }) => id === member.id)) continue;
      log.info('a member was forgotten', { node: member.identity, address: busAddress(member) });
    }
    if (next.slots.some(({ owners }) => owners.incoming.length > 0)) {
      if (!this.isMoving)
        log.info('rebalancing started: slots are moving to other replicas', { members: next.members.length });
      this.isMoving = true;
      this.settled?.cancel();
      this.settled = undefined;
    } else if (this.isMoving) {
      this.settled ??= timers.after(SETTLED_MS, () => this.noteSettled(true));
    }
  }

  /** A move ends when a majority of the replicas has each row, so this node may still be receiving rows afterwards. */
  private noteSettled(isFirst: boolean): void {
    const { log, timers } = this.env;
    const rows = this.rowsToCopy();
    if (rows > 0) {
      if (isFirst) log.info('slots have moved; keys are still being copied to this node', { rows });
      this.settled = timers.after(SETTLED_MS, () => this.noteSettled(false));
      return;
    }
    this.isMoving = false;
    this.settled = undefined;
    log.info('rebalancing finished');
  }
}
