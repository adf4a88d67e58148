/** Judges the master that the nodes name to Sentinel clients, throughout a run. */

import type { Node } from '../../../src/node/node.ts';
import { isLinkFailure, type Outage } from './one-failure.ts';
import type { SimCluster } from './sim-cluster.ts';

const SAMPLE_MS = 100;
/** A node that has lacked a majority for so long must name nothing. */
const SILENT_AFTER_MS = 3_500;
const AGREEMENT_MS = 15_000;

export class MasterWatch {
  private readonly cluster: SimCluster;
  private readonly seen = new WeakMap<Node, { term: number; majorityMs: number }>();
  /** The machine of each term's master, in the order in which they were first named. */
  private readonly reigns = new Map<string, { readonly host: string | undefined; readonly sinceMs: number }>();
  private isOver = false;

  constructor(cluster: SimCluster) {
    this.cluster = cluster;
    this.sample();
  }

  /** Requires: all nodes serve, and nothing goes wrong any more. `outages` is given if they were the only faults. */
  async finish(outages: readonly Outage[] | undefined): Promise<void> {
    const { cluster } = this;
    const hosts = (): unknown[] => cluster.machines.map(({ node }) => node && masterHostOf(node));
    const agree = (): boolean => new Set(hosts()).size === 1 && !hosts().includes(undefined);
    if (cluster.machines.length > 1 && !(await cluster.reaches(agree, { withinMs: AGREEMENT_MS, stepMs: SAMPLE_MS })))
      cluster.violation(`the nodes do not name one master: ${hosts().join()}`);
    this.isOver = true;
    if (outages === undefined) return;
    const causes = new Set(outages.filter(({ name }) => !isLinkFailure(name)));
    const reigns = [...this.reigns.values()];
    for (const [i, { host, sinceMs }] of reigns.slice(1).entries()) {
      const old = reigns[i]?.host;
      const cause = [...causes].find(({ victim, startMs }) => victim === old && startMs <= sinceMs);
      if (cause === undefined) cluster.violation(`the master changed from ${old}, which had not failed, to ${host}`);
      else causes.delete(cause);
    }
  }

  private sample(): void {
    if (this.isOver) return;
    const { cluster } = this;
    const { nowMs } = cluster;
    cluster.loop.post(SAMPLE_MS * 1000, () => this.sample());
    for (const { name, node } of cluster.machines) {
      if (node === undefined) continue;
      const seen = this.seen.get(node) ?? { term: 0, majorityMs: nowMs };
      this.seen.set(node, seen);
      if (node.server.cluster?.hasMajority === true) seen.majorityMs = nowMs;
      const named = node.server.sentinel?.named;
      if (named === undefined) continue;
      if (nowMs - seen.majorityMs > SILENT_AFTER_MS) cluster.violation(`${name} names a master without a majority`);
      if (named.term < seen.term) cluster.violation(`${name} names the master of an earlier term again`);
      seen.term = named.term;
      const key = `${named.term} ${named.master}`;
      if (!this.reigns.has(key)) this.reigns.set(key, { host: masterHostOf(node), sinceMs: nowMs });
    }
  }
}

function masterHostOf({ server }: Node): string | undefined {
  return server.cluster?.topology?.members.find(({ identity }) => identity === server.sentinel?.named?.master)?.host;
}
