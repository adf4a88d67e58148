/**
 * What other members know to be missing here: hints that they keep for this node, and rows that they have found it to
 * lack. Method LACKING: an empty request; the answer is their number, u32.
 *
 * A member is asked when it comes into reach, and again while it has something; else now and then. One of an earlier
 * release does not know the method, and counts as having nothing.
 */

import { readU32, writeU32 } from '../../cluster/big-endian.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env, Timer } from '../../env/env.ts';

const TICK_MS = 500;

/** Ticks between questions to a member that has nothing. */
const IDLE_TICKS = 20;

interface Debt {
  /** undefined: it has not answered yet. */
  rows: number | undefined;
  /** Ticks until it is asked again. */
  ticks: number;
}

export interface OwedRowsOptions {
  readonly timers: Pick<Env['timers'], 'every'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  /** Asks a member; undefined: there was no answer, or it does not know the method. */
  ask(member: MemberId, answered: (answer: Uint8Array | undefined) => void): void;
}

export class OwedRows {
  private readonly options: OwedRowsOptions;
  private readonly debts = new Map<MemberId, Debt>();
  private readonly timer: Timer;

  constructor(options: OwedRowsOptions) {
    this.options = options;
    this.timer = options.timers.every(TICK_MS, () => this.look());
  }

  /** Rows that members in reach have for this node; a member that has not been asked yet counts as having one. */
  get total(): number {
    let total = 0;
    for (const id of this.reached()) total += this.debts.get(id)?.rows ?? 1;
    return total;
  }

  /** Rows that this member has said to have for this node. */
  of(member: MemberId): number {
    return this.debts.get(member)?.rows ?? 0;
  }

  close(): void {
    this.timer.cancel();
  }

  private look(): void {
    const reached = new Set(this.reached());
    for (const id of this.debts.keys()) if (!reached.has(id)) this.debts.delete(id);
    for (const id of reached) {
      let debt = this.debts.get(id);
      if (debt === undefined) this.debts.set(id, (debt = { rows: undefined, ticks: 0 }));
      if (debt.ticks-- <= 0) this.ask(id, debt);
    }
  }

  private reached(): MemberId[] {
    const { view } = this.options;
    const others = (view.topology?.members ?? []).filter(({ id }) => id !== view.self && view.isHealthy(id));
    return others.map(({ id }) => id);
  }

  private ask(id: MemberId, debt: Debt): void {
    debt.ticks = 0;
    this.options.ask(id, (answer) => {
      debt.rows = answer?.length === 4 ? readU32(answer, 0) : 0;
      debt.ticks = debt.rows === 0 ? IDLE_TICKS : 0;
    });
  }
}

export function encodeOwed(rows: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeU32(bytes, 0, rows);
  return bytes;
}
