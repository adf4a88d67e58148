/** What the log of a node tells of the cluster: who is gone, stopped, back or forgotten, and when slots have found their owners. */

import type { Membership } from '../cluster/membership.ts';
import type { Known, MemberStatus, NodeName } from '../cluster/swim-message.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Env, Timer } from '../env/env.ts';
import { busAddress, type TopologyKeeper } from '../repl/topology/topology-keeper.ts';

/** Slots move in batches: they are there when none has moved for so long. */
const SETTLED_MS = 2_000;

export interface ClusterLogOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly membership: Pick<Membership, 'onChange'>;
  readonly keeper: Pick<TopologyKeeper, 'onTopology'>;
  /** Rows that this node still lacks. */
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
    // A suspicion is no news before it is borne out.
    if (status === before || status === 'suspect') return;
    this.statuses.set(name, status);
    const member = { node: name, address };
    const { log } = this.env;
    if (status === 'dead') log.warn('a member is gone: if it will not come back, CLUSTER FORGET its node', member);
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
      if (!this.isMoving) log.info('slots move to other owners', { members: next.members.length });
      this.isMoving = true;
      this.settled?.cancel();
      this.settled = undefined;
    } else if (this.isMoving) {
      this.settled ??= timers.after(SETTLED_MS, () => this.noteSettled(true));
    }
  }

  /** A move ends when a majority of the owners has each row: this node may not be among them. */
  private noteSettled(isFirst: boolean): void {
    const { log, timers } = this.env;
    const rows = this.rowsToCopy();
    if (rows > 0) {
      if (isFirst) log.info('slots have other owners now; rows are still copied to this one', { rows });
      this.settled = timers.after(SETTLED_MS, () => this.noteSettled(false));
      return;
    }
    this.isMoving = false;
    this.settled = undefined;
    log.info('slots are where they belong');
  }
}
