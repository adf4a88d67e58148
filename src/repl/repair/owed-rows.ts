/**
 * Polls the other members for the number of rows that they still have to deliver to this node. A member counts the
 * hints that it stores for this node, and the rows that it has found this node to lack. The bus method is LACKING. Its
 * request is empty, and its answer is that number as a u32.
 *
 * A member is asked when it becomes reachable, then twice a second while it has rows to deliver, and otherwise every
 * ten seconds, or less often in a large cluster, whose members take turns. A member whose release does not know the method counts as having no rows to deliver.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { MAX_NEIGHBOURS } from '../../cluster/neighbours.ts';
import { priority } from '../../cluster/frame.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { Jobs } from '../../util/jobs.ts';

const TICK_MS = 500;

/** A member that has no rows to deliver to this node is asked again after this many intervals of `TICK_MS`. */
const IDLE_TICKS = 20;

/** How many members without rows to deliver are asked within `IDLE_TICKS`. A small cluster has no more than that. */
const IDLE_ASKS = MAX_NEIGHBOURS;

interface Debt {
  /** The number of rows that the member has yet to deliver to this node; undefined until the member has answered. */
  rows: number | undefined;
  /** The number of `TICK_MS` intervals until the member is asked again. */
  ticks: number;
}

export const LACKING = method({
  name: 'LACKING',
  number: 31,
  since: 'f7e18b6',
  route: 'member → other members, in turn',
  purpose: 'count the keys still to be delivered, for INFO',
  priority: priority.REPAIR,
  timeoutMs: 2_000,
  request: wire.nothing,
  answer: wire.u32,
});

export interface OwedRowsOptions {
  readonly jobs: Pick<Jobs, 'every'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  readonly peers: Pick<Peers, 'call'>;
}

export class OwedRows {
  private readonly options: OwedRowsOptions;
  private readonly debts = new Map<MemberId, Debt>();
  private ticks = 0;
  private idleAsksLeft = IDLE_ASKS;

  constructor(options: OwedRowsOptions) {
    this.options = options;
    options.jobs.every({ name: 'owed-rows', intervalMs: TICK_MS }, () => this.poll());
  }

  /**
   * The number of rows that reachable members have yet to deliver to this node, as hints or repairs. A member that has
   * not answered yet counts as 1.
   */
  get total(): number {
    let total = 0;
    for (const id of this.reachable()) total += this.debts.get(id)?.rows ?? 1;
    return total;
  }

  /** Returns the number of rows that `member` has yet to deliver to this node, according to its last answer. */
  of(member: MemberId): number {
    return this.debts.get(member)?.rows ?? 0;
  }

  private poll(): void {
    const reachable = new Set(this.reachable());
    for (const id of this.debts.keys()) if (!reachable.has(id)) this.debts.delete(id);
    for (const id of reachable) if (!this.debts.has(id)) this.debts.set(id, { rows: undefined, ticks: 0 });
    if (++this.ticks % IDLE_TICKS === 0) this.idleAsksLeft = IDLE_ASKS;
    const due = [...this.debts].filter(([, debt]) => debt.ticks-- <= 0);
    // The members that are overdue for longest come first.
    for (const [id, debt] of due.sort(([, a], [, b]) => a.ticks - b.ticks)) {
      if (debt.rows !== 0 || this.idleAsksLeft-- > 0) this.ask(id, debt);
    }
  }

  private reachable(): MemberId[] {
    const { view } = this.options;
    const others = (view.topology?.members ?? []).filter(({ id }) => id !== view.self && view.isHealthy(id));
    return others.map(({ id }) => id);
  }

  private ask(id: MemberId, debt: Debt): void {
    debt.ticks = 0;
    this.options.peers.call(id, LACKING, null, {}, (rows) => {
      debt.rows = rows ?? 0;
      debt.ticks = debt.rows === 0 ? IDLE_TICKS : 0;
    });
  }
}
