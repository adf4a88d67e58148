/**
 * Starts a lease where transactions or collisions are frequent. Routing reports what has run without a lease. This class
 * finds the span that a lease would need, counts the demand for it (lease-demand.ts), and chooses its holder.
 */

import { isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { monotonicMs } from '../../env/env.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { must } from '../../util/assert.ts';
import { type Span, spanOfSlot, type WideSpans } from '../replica/span.ts';
import { type LeaseDemand, thresholds } from './lease-demand.ts';
import type { LeaseDeps } from './lease-deps.ts';
import { kind, LEASE_NEWS } from './lease-message.ts';
import { candidatesFor } from './lease-spread.ts';

/** The part of `Leases` that the starter uses. */
interface OwnLeases {
  isFinishing(): boolean;
  keeps(slot: number): boolean;
  takesWork(member: MemberId): boolean;
  acquire(span: Span): void;
}

export class LeaseStarter {
  private readonly deps: LeaseDeps;
  private readonly demand: LeaseDemand;
  private readonly leases: OwnLeases;
  private readonly spans: WideSpans;

  constructor(deps: LeaseDeps, demand: LeaseDemand, leases: OwnLeases) {
    this.deps = deps;
    this.demand = demand;
    this.leases = leases;
    this.spans = deps.replica.journals.spans;
  }

  /** Counts a transaction that takes locks, and acquires a lease if such transactions are frequent. */
  noteTransaction(rows: Iterable<RowName>, isForwarded: boolean): void {
    if (!this.leases.isFinishing()) this.noteDemand(new Set(Array.from(rows, slotOfRow)), isForwarded);
  }

  /** Reports transactions under this node's lease on one slot. `held` is the number of such leases that it has. */
  noteLeased(slot: number, transactions: number, held: number): void {
    const span = this.spans.around(slot);
    if (span === undefined) return;
    if (held > thresholds.busySlots) this.noteWide(span);
    else this.demand.noteSpread(span, transactions, this.nowMs());
  }

  private noteCrossing(slots: ReadonlySet<number>): void {
    const crossed = new Set(Array.from(slots, (each) => this.spans.around(each)));
    for (const each of crossed) if (each !== undefined) this.demand.noteCrossing(each, this.nowMs());
  }

  /** Reports that a busy key holds up a pipeline on these slots, which one lease could run in a single round. */
  noteContention(slots: ReadonlySet<number>): void {
    // A pipeline across replica sets takes no locks, so it does not count against their leases as a transaction does.
    if (slots.size === 1 || this.spans.of(slots) !== undefined) this.noteDemand(slots);
  }

  /** Reports that a blocking pop has been served at once without a lease, which takes a request for each of its keys. */
  notePop(rows: readonly RowName[]): void {
    const slots = new Set(rows.map(slotOfRow));
    // Pops alone do not justify a lease on all keys of the cluster.
    if (slots.size > 1 && this.spans.all().length > 1) this.noteContention(slots);
  }

  /** Reports that another node's write has found its key in this slot being written. */
  noteCollision(slot: number): void {
    const span = this.spans.around(slot);
    if (span === undefined || this.deps.replica.journals.isWide(slot)) return;
    if (this.demand.noteCollision(span, slot, this.deps.coordinator.counts.changes, this.nowMs())) this.startWide(span);
  }

  /** Counts a transaction that runs without a lease, and acquires one if such transactions are frequent. */
  private noteDemand(slots: ReadonlySet<number>, isForwarded = false): void {
    const [slot] = slots;
    if (slot === undefined || this.deps.replica.journals.isWide(slot)) return;
    const wide = this.spans.of(slots);
    if (wide === undefined && slots.size > 1) {
      this.noteCrossing(slots);
      return;
    }
    if (!isForwarded && this.deps.runsAlone(slot)) return;
    if (slots.size === 1) this.noteInSlot(slot, wide);
    else if (wide !== undefined) this.noteWide(wide);
  }

  /** Many hash tags may each be too idle for a lease of their own. So the first transaction in each counts for the wide one. */
  private noteInSlot(slot: number, wide: Span | undefined): void {
    if (this.leases.keeps(slot)) return;
    const { demand } = this;
    const span = spanOfSlot(slot);
    const nowMs = this.nowMs();
    if (wide !== undefined && demand.isIdle(slot, nowMs) && demand.noteTransaction(wide, nowMs, false))
      this.startWide(wide);
    if (demand.noteTransaction(span, nowMs) && this.deps.coordinates(slot)) this.leases.acquire(span);
  }

  private noteWide(span: Span): void {
    if (this.demand.noteTransaction(span, this.nowMs())) this.startWide(span);
  }

  /** Acquires the lease, or offers it to the member that should hold it (lease-spread.ts). */
  private startWide(span: Span): void {
    const { view, peers } = this.deps;
    const topology = must(view.topology, 'a span belongs to a topology');
    const able = candidatesFor(topology, view.replicas(span.home).current, view.self).filter(
      (id) => id === view.self || (isPrompt(view, id) && this.leases.takesWork(id)),
    );
    const holder = this.demand.nextCandidate(span, able, this.nowMs());
    if (holder === view.self) this.leases.acquire(span);
    else if (holder !== undefined)
      peers.tell(holder, LEASE_NEWS, { kind: kind.OFFER, slot: span.home, version: ZERO_VERSION });
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
