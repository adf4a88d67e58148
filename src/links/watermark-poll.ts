/**
 * Gathers the evidence for the floor (floor-core.ts). Once a second the coordinator of the centre's record asks every
 * node for a report, and writes the result together with a new beat. Two nodes may do so at once, since each change of
 * the record is judged against the record that it finds.
 */

import { stampMs } from '../env/env.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { syncStore } from '../engine/store.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { type Hlc, STAMPS_PER_MS } from '../keyspace/versions/hlc.ts';
import type { LinkState } from '../dispatch/link-control.ts';
import { type CentreRecord, continues } from './centre-record.ts';
import { afterGreetings, afterRound, fenceFor, type NodeReport, withPolicies } from './floor-core.ts';
import { lastBeat, withBeat } from './history.ts';
import type { LinkDeps } from './link-deps.ts';
import { LINK_ROUND } from './node-requests.ts';
import type { SiteNode } from './site.ts';

/** How far the fence stays behind the clock. A write that takes longer than this is refused, and starts again. */
const MARGIN_MS = 5_000;

/** A peer is named as holding the floor if its own proof is this much further behind. */
const BEHIND_MS = 10_000;

const REPORT_TIMEOUT_MS = 2_000;

export interface WatermarkPollDeps extends LinkDeps {
  readonly hlc: Hlc;
  /** Identifies this process in the centre's history. */
  incarnation(): number;
  stateOf(peer: CentreId): LinkState;
  /** Whether this node has compared its rows with the peer in this generation. */
  hasCompared(peer: CentreId, generation: number): boolean;
}

export class WatermarkPoll {
  /** Whether every node has answered the last round that this node led. */
  haveAllAnswered = true;
  private readonly deps: WatermarkPollDeps;

  constructor(deps: WatermarkPollDeps) {
    this.deps = deps;
  }

  /** Leads one round. Rejects like `RecordStore.change`. */
  async lead(base: CentreRecord): Promise<void> {
    const { server, site, records, greetings } = this.deps;
    const { epoch } = site;
    const nodes = site.nodes();
    const fence = fenceFor(base, (stampMs(server.env.clock) - MARGIN_MS) * STAMPS_PER_MS);
    const answers = await Promise.all(nodes.map((node) => this.ask(node, base, epoch, fence)));
    const reports = answers.filter((report) => report !== undefined);
    const silent = nodes.filter((_, i) => answers[i] === undefined);
    this.haveAllAnswered = silent.length === 0;
    await records.change((record) => {
      if (!continues(record, base)) return record;
      let next = withPolicies(record, greetings.policies);
      if (next === record && silent.length === 0) next = afterRound(record, { base, fence, reports });
      next = withBeat(greetings.withSeenBeats(afterGreetings(next, greetings.heard)), this.deps.incarnation());
      // The nodes of a cluster have fsynced `base` in this round. A single node fsyncs each record before it is used.
      const durableBeat = lastBeat(site.isShared ? base : next);
      return { ...next, durableBeat, holders: this.holders(next, { fence, reports, silent }) };
    });
  }

  /**
   * This node's part of a round. Resolves to undefined if it cannot give the promise now. Rejects with an `EngineError`.
   * Requires: this node's copy of the record is at least as new as `base`.
   */
  async report(base: CentreRecord, epoch: number, fence: number): Promise<NodeReport | undefined> {
    const { server, site, state, unsent, hlc } = this.deps;
    const { generation } = base.progress;
    if (site.epoch !== epoch || !(await site.fence(fence))) return undefined;
    const stamp = hlc.next();
    // The locks are read before the marks, because a transaction replaces its lock with a mark.
    let oldestLock = site.oldestTransaction();
    // A row that was locked when its slot moved away stays in the list, and no write will ever reach it here.
    for (const [row, lock] of state.locked.select((each) => site.owns(slotOfRow(each)))) {
      oldestLock = Math.min(oldestLock, lock.id.stamp);
      if (lock.id.stamp <= fence) site.endLock(row, lock);
    }
    const isCompared = base.peers.every(({ id }) => this.deps.hasCompared(id, generation));
    const oldestUnsent = new Map<CentreId, number>();
    for (const { id } of base.peers) oldestUnsent.set(id, await unsent.oldest(id));
    if (site.isShared) await syncStore(server.keyspace.store);
    // While the topology stays the same, no replica gives up a slot whose marks another has not seen.
    return site.epoch === epoch
      ? { stamp, oldestLock, oldestUnsent, compared: isCompared ? generation : 0 }
      : undefined;
  }

  private async ask(node: SiteNode, base: CentreRecord, epoch: number, fence: number): Promise<NodeReport | undefined> {
    const { site } = this.deps;
    if (node.id === site.self) return await this.report(base, epoch, fence);
    return await site.ask(node.id, LINK_ROUND, { record: base, epoch, fence }, REPORT_TIMEOUT_MS);
  }

  private holders(
    record: CentreRecord,
    { fence, reports, silent }: { fence: number; reports: readonly NodeReport[]; silent: readonly SiteNode[] },
  ): string[] {
    const { generation, compared } = record.progress;
    const holders = silent.map(({ host, plainPort, tlsPort }) => {
      return `node ${formatHostPort({ host, port: plainPort || tlsPort })}: it is down, recovering or busy`;
    });
    if (reports.some(({ oldestLock }) => oldestLock <= fence)) holders.push('a transaction: it has not ended');
    for (const { id, name } of record.peers) {
      const state = this.deps.stateOf(id);
      const theirs = this.deps.greetings.heard.get(id);
      if (state !== 'up') holders.push(`${name}: the link is ${state}`);
      else if (compared < generation && reports.some((report) => report.compared < generation)) {
        holders.push(`${name}: the comparison with it has not ended`);
      } else if (reports.some(({ oldestUnsent }) => (oldestUnsent.get(id) ?? Infinity) <= fence)) {
        holders.push(`${name}: it has not received all changes`);
      } else if ((theirs?.progress.clean ?? 0) < fence - BEHIND_MS * STAMPS_PER_MS) {
        holders.push(`${name}: it has not delivered all its changes`);
      }
    }
    return holders;
  }
}
