/**
 * Makes the progress of rebalancing known to all members: the shell around progress-core.ts. The rebalancer announces a
 * report whenever its state or the topology changes, and once a second while slots move. An idle cluster sends nothing.
 */

import { type Env, monotonicMs } from '../../env/env.ts';
import { type Outlook, ProgressCore } from './progress-core.ts';
import { type RebalanceReport, REBALANCE, REBALANCE_NEWS } from './rebalance-report.ts';
import { rebalancerOf } from './rebalancer-core.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError } from './topology-register.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers, Handler } from '../../cluster/peers.ts';
import { Failed } from '../../cluster/rpc.ts';

const ANNOUNCE_INTERVAL_MS = 1_000;

/** A report that slots are moving is believed for this long, since the rebalancer may have died. */
const REPORT_VALID_MS = 3 * ANNOUNCE_INTERVAL_MS;

/** The rebalancer may have to fetch a topology document before it answers. */
const ANSWER_TIMEOUT_MS = 3_000;

export interface RebalanceProgressOptions {
  readonly env: Pick<Env, 'clock'>;
  readonly keeper: TopologyKeeper;
  readonly peers: Pick<Peers, 'ask' | 'tell'>;
}

export class RebalanceProgress {
  private readonly options: RebalanceProgressOptions;
  private readonly core = new ProgressCore();
  /** Defined while this node is the rebalancer. */
  private outlook: Outlook | undefined = undefined;
  /** The last report that this node has announced or heard. */
  private last: { readonly report: RebalanceReport; readonly atMs: number } | undefined = undefined;

  /** Must be created before the `Rebalancer`, so that it counts a document's finished moves before they are reported. */
  constructor(options: RebalanceProgressOptions) {
    this.options = options;
    options.keeper.onTopology((next, previous) => {
      if (previous !== undefined) this.core.follow(next, previous, this.outlook !== undefined);
    });
  }

  /** The number of slots that have yet to move, by the last report. It is 0 unless the moves are going on. */
  get slotsLeft(): number {
    const { last } = this;
    return last?.report.state === 'moving' && this.nowMs() - last.atMs < REPORT_VALID_MS ? last.report.slotsLeft : 0;
  }

  copied(slot: number, bytes: number): void {
    this.core.copied(slot, bytes);
  }

  /** Called whenever the rebalancer has looked at the cluster, with undefined if another member has that role. */
  looked(outlook: Outlook | undefined): void {
    const { last, outlook: before } = this;
    this.outlook = outlook;
    if (outlook === undefined) {
      // A member that takes the role back after a restart has heard no totals yet.
      if (before !== undefined && last !== undefined && last.report.state !== 'idle') this.tellAll(last.report);
      return;
    }
    const isNew =
      before?.topology !== outlook.topology ||
      before.isBalanced !== outlook.isBalanced ||
      (before.plan === undefined) !== (outlook.plan === undefined);
    const isAtRest = last?.report.state === 'idle' || last?.report.state === 'paused';
    const nowMs = this.nowMs();
    if (!isNew && (isAtRest || nowMs - (last?.atMs ?? 0) < ANNOUNCE_INTERVAL_MS)) return;
    const report = this.core.report(outlook, nowMs);
    this.last = { report, atMs: nowMs };
    if (report.slotsLeft > 0 || (last?.report.slotsLeft ?? 0) > 0) this.tellAll(report);
  }

  /** Asks the rebalancer for a report about this node's topology or a later one. Rejects with a `TopologyError`. */
  async fetch(): Promise<{ readonly rebalancer: MemberId; readonly report: RebalanceReport }> {
    const { keeper, peers } = this.options;
    if (this.outlook !== undefined) {
      return { rebalancer: keeper.self, report: this.core.report(this.outlook, this.nowMs()) };
    }
    const rebalancer = keeper.topology && rebalancerOf(keeper.topology, (id) => keeper.isHealthy(id));
    if (rebalancer === undefined) throw new TopologyError('no-quorum', 'no voter of the topology is reachable');
    if (keeper.capabilitiesOf(rebalancer)?.has('steering') === false) {
      throw new TopologyError('refused', `the rebalancer, member ${rebalancer}, runs an earlier release`);
    }
    const report = await peers.ask(rebalancer, REBALANCE, null, { timeoutMs: ANSWER_TIMEOUT_MS });
    if (report === undefined) throw new TopologyError('no-quorum', 'another member is taking over as the rebalancer');
    return { rebalancer, report };
  }

  /** Handles the request REBALANCE. */
  readonly onRequest: Handler<null, RebalanceReport> = (_request, { epoch }) =>
    new Promise((resolve) => {
      const reply = (): void => {
        if (this.outlook === undefined) resolve(new Failed('this node is not the rebalancer'));
        else resolve(this.core.report(this.outlook, this.nowMs()));
      };
      if (!this.options.keeper.reach(epoch, reply)) resolve(new Failed('this node is busy'));
    });

  /** Handles the notice REBALANCE_NEWS. */
  readonly onNotice = (report: RebalanceReport, from: string): void => {
    this.options.keeper.heard(from, report.epoch);
    this.core.heard(report);
    if (this.outlook === undefined) this.last = { report, atMs: this.nowMs() };
  };

  private tellAll(report: RebalanceReport): void {
    const { keeper, peers } = this.options;
    for (const { id, identity } of keeper.topology?.members ?? []) {
      if (id !== keeper.self && keeper.supports(id, 'steering')) peers.tell(identity, REBALANCE_NEWS, report);
    }
  }

  private nowMs(): number {
    return monotonicMs(this.options.env.clock);
  }
}
