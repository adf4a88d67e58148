/**
 * All leases of this node. This class routes commands and register writes into the leases, acquires those that
 * lease-starter.ts asks for, and handles the lease messages of other nodes. Each lease then runs by itself
 * (lease-core.ts, lease.ts). The protocol is described in docs/design/lease.md.
 *
 * Invariant: the leases of one node never overlap, so a write has at most one queue to join.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas, sameMembers } from '../../cluster/replicas.ts';
import { monotonicMs, type Timer, stampMs } from '../../env/env.ts';
import { isInSystem, isJournalRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { assert } from '../../util/assert.ts';
import type { RowLeases } from '../coordinator/coordinator-deps.ts';
import type { RowTask } from '../coordinator/row-tasks.ts';
import { memberWithActor } from '../register/actors.ts';
import { type Span, spanOfSlot, wideSpan, type WideSpans, withSlots } from '../replica/span.ts';
import { LeaseDemand, thresholds } from './lease-demand.ts';
import { type LeaseDeps, limitMs } from './lease-deps.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import { kind, LEASE_NEWS, type LeaseMessage } from './lease-message.ts';
import type { RoundGate } from '../replica/round-gate.ts';
import { tallyOf } from '../register/quorum.ts';
import { ForeignLeases } from './foreign-leases.ts';
import { LeaseStarter } from './lease-starter.ts';
import { PastJournals } from './past-journals.ts';
import { Lease, type LeaseTable, type LeaseTerms } from './lease.ts';
import { answerComparison, computeHashes, hasHashes } from './same-rows.ts';
import { JOURNAL_WATCHER } from '../replica/replica-journals.ts';
import { slotCount } from '../replica/slot-list.ts';
import { surveyJournals } from './journal-survey.ts';
import { OpeningRepair } from './opening-repair.ts';
import { hasMovingLeases, stayingReplicas } from '../../cluster/staying-replicas.ts';
import { HandBacks } from './hand-backs.ts';
import { HeardLeases } from './heard-leases.ts';
import type { LeaseAddress, RoundWork, WorkLeases } from './round-work.ts';
import { FIRST_HOMES } from '../replica/wide-homes.ts';
import type { NodeName } from '../../cluster/swim-message.ts';

/** A node with this many leases does not try to acquire another. */
const MAX_LEASES = 256;

export class Leases implements RowLeases, WorkLeases {
  readonly starter: LeaseStarter;
  private readonly deps: LeaseDeps;
  private readonly table: LeaseTable;
  private readonly foreign: ForeignLeases;
  private readonly spans: WideSpans;
  /** This node's leases in any state but `closed`, by home slot. */
  private readonly leases = new Map<number, Lease>();
  /** The wide leases among `leases`. */
  private wide: readonly Lease[] = [];
  /** The wide spans in which leases on single slots are being closed. */
  private readonly clearing: Span[] = [];
  private readonly handBacks = new HandBacks(() => this.nowMs());
  private readonly demand = new LeaseDemand();
  private readonly heard = new HeardLeases(() => this.nowMs());
  private readonly unsubscribe: () => void;
  /** The journals, by home slot, that this node could not get closed yet, because it had a lease there. */
  private readonly wanted = new Map<number, Version>();
  private readonly life = new Lifetime();
  /** Some lease waits for the writes in flight to end. */
  private awaitsChangeEnd = false;
  /** The node is shutting down, and starts no more leases. */
  private isFinishing = false;
  /** During a shutdown, it is called whenever a journal has changed at this node's replica. */
  private onShutdownProgress: (() => void) | undefined = undefined;
  /** Counters for INFO. No lease is borrowed, but programs may still read that field. */
  private readonly counts = { journalsOpened: 0, journalsBorrowed: 0, journalTransactions: 0 };

  constructor(deps: LeaseDeps) {
    this.deps = deps;
    const { env, view, replica, coordinator } = deps;
    this.spans = replica.journals.spans;
    this.table = {
      past: new PastJournals(),
      nextRepairMs: 0,
      mayOpen: (span, replicas) => this.mayOpen(span, replicas),
      drain: (lease) => this.drain(lease),
      opened: ({ follows, span }) => {
        if (span.isWide && follows === undefined)
          env.log.debug('this node took a wide lease', { event: 'lease', slots: slotCount(span.ranges) });
        this.counts.journalsOpened++;
      },
      backOff: ({ span }) => this.demand.backOff(span, LEASE_LIMITS.maxBackoffMs, this.nowMs()),
      ended: (lease) => this.remove(lease),
      revoke: (home, id) => this.foreign.revoke(home, id),
      handOn: (work) => this.submit(work),
    };
    this.foreign = new ForeignLeases(deps, this.demand, (home) => this.leases.has(home));
    this.starter = new LeaseStarter(deps, this.demand, {
      isFinishing: () => this.isFinishing,
      keeps: (slot) => this.keeps(slot),
      takesWork: (member) => this.takesWork(member),
      acquire: (span) => void this.acquire(span),
    });
    deps.hooks.provide(JOURNAL_WATCHER, {
      onCloseWanted: (home, id) => this.requestClose(home, id),
      onEntryAwaited: (home, id) => {
        if (!this.leases.has(home)) this.foreign.entryAwaited(home, id);
      },
      onEntryOverdue: (home, id, waitedMs) => this.onEntryOverdue(home, id, waitedMs),
      onOpeningMissed: (home, id) => this.isFinishing || this.foreign.requestRenewal(home, id),
      onUpdated: (home) => this.onJournalUpdated(home),
      // When a wide lease ends, schedule anti-entropy repair of its slots with every other replica. Only the
      // leaseholder knows which entries a replica has missed, and it may be gone.
      onWideClosed: (home, id, slots) => {
        // The transactions that a failed holder has counted go on, so the next one starts a lease here.
        const holder = this.foreign.promptHolderOf(id);
        const span = wideSpan(home, slots);
        this.demand.noteHeld(span, this.nowMs());
        if (holder === undefined && id.actor !== coordinator.actor) this.demand.noteEnded(span, this.nowMs());
        else if (holder !== undefined && !this.spans.isInForce(span)) this.heard.add(holder, span);
        for (const member of view.replicas(home).current) if (member !== view.self) deps.suspect(member, slots);
      },
    });
    surveyJournals(deps);
    coordinator.onChangeEnded.listen(() => this.changeEnded());
    this.unsubscribe = view.onTopology((next, previous) => {
      for (const lease of this.leases.values())
        if (view.replicas(lease.span.home) !== lease.replicas || !this.spans.isInForce(lease.span)) lease.outdate();
      if (previous !== undefined && next.lost.length > previous.lost.length) this.revokeAll();
    });
    this.life.own(
      env.jobs.every({ name: 'lease-review', intervalMs: LEASE_LIMITS.reviewMs }, () => {
        this.heard.sweep();
        this.foreign.review();
        for (const lease of this.leases.values()) lease.review();
      }),
    );
  }

  /** The number of queued writes and transactions, plus the rounds in flight. */
  get pending(): number {
    let pending = 0;
    for (const { holder } of this.leases.values()) pending += holder.pending;
    return pending;
  }

  get metrics(): Readonly<Record<string, number>> {
    return { ...this.counts, journals: this.leases.size };
  }

  /**
   * Prepares a shutdown. This node closes its own journals, so that other nodes need not revoke them. The leases of other
   * nodes go on if they keep a majority. But this node accepts no further entry, and waits for the outcome of its pending
   * ones, because it may be restarted with an earlier release of Kvorum, which could not resolve them.
   */
  async finish(): Promise<void> {
    const { replica, env, view } = this.deps;
    const { journals } = replica;
    this.isFinishing = true;
    await Promise.all([...this.leases.values()].map((lease) => lease.close()));
    for (const { home, id } of journals.opened) {
      const tally = tallyOf(view.replicas(home));
      const staying = tally.members.filter((member) => member !== view.self && isPrompt(view, member));
      const goesOn = tally.isQuorum(tally.maskOf(staying)) && this.foreign.promptHolderOf(id) !== undefined;
      // An earlier release would not find a wide journal beyond the first slots.
      if (goesOn && (home < FIRST_HOMES || !journals.isWide(home))) journals.leave(home);
      else this.requestClose(home, id);
    }
    if (journals.hasLeftAll) return;
    let timeout: Timer | undefined;
    await new Promise<void>((resolve) => {
      this.onShutdownProgress = () => (journals.hasLeftAll ? resolve() : undefined);
      timeout = env.timers.after(LEASE_LIMITS.shutdownMs, resolve);
    });
    timeout?.cancel();
  }

  /** Stops the periodic review and ignores further topology changes. */
  close(): void {
    this.isFinishing = true;
    this.life.end();
    this.unsubscribe();
    this.foreign.close();
    this.deps.late.close();
  }

  knows(member: MemberId): boolean {
    const { view } = this.deps;
    return view.isHealthy(member) && view.supports(member, 'leases');
  }

  /**
   * Reports that a member has become healthy or unhealthy. A replica that comes back with an earlier release cannot
   * relay, and its transactions would have to take their locks through the lease.
   */
  met(name: string, isHealthy: boolean): void {
    const { view, late } = this.deps;
    late.check();
    if (this.life.isOver || !isHealthy) return;
    const isStranded = (member: MemberId): boolean => view.nameOf(member) === name && !view.supports(member, 'parcels');
    this.closeWhere(({ replicas }) => distinctReplicas(replicas).some(isStranded));
  }

  // --- routing -----------------------------------------------------------------------------------------------------

  leaseOf(slot: number): LeaseAddress | undefined {
    const { view, replica } = this.deps;
    const own = this.leases.size === 0 ? undefined : this.leaseAt(slot);
    if (own?.takesWork === true) return own.address;
    const { journals } = replica;
    const holder = this.leaseholderOf(slot);
    if (holder === undefined) {
      const heard = this.heard.of(slot);
      return heard !== undefined && isPrompt(view, heard.holder) && this.takesWork(heard.holder) ? heard : undefined;
    }
    const home = journals.homeOf(slot);
    return this.takesWork(holder) ? { holder, home, has: (each) => journals.homeOf(each) === home } : undefined;
  }

  private takesWork(member: MemberId): boolean {
    return member !== this.deps.view.self && this.deps.view.supports(member, 'parcels');
  }

  submit(work: RoundWork): void {
    const lease = this.leaseAt(work.slot);
    if (this.isFinishing || lease?.takesWork !== true) {
      work.end('unleased');
      return;
    }
    this.counts.journalTransactions += work.transactions;
    lease.submit(work);
    if (!lease.span.isWide && work.transactions > 0)
      this.starter.noteLeased(work.slot, work.transactions, this.leases.size - this.wide.length);
  }

  noteAnswer(lease: LeaseAddress, isTaken: boolean): void {
    this.heard.noteAnswer(lease, isTaken);
  }

  advertise(slot: number, to: NodeName): void {
    const { view, peers, replica } = this.deps;
    const lease = this.leaseOf(slot);
    const member = lease && view.topology?.members.find(({ identity }) => identity === to)?.id;
    if (lease === undefined || member === undefined) return;
    if (view.replicas(slot).current.includes(member) || !this.takesWork(member)) return;
    const isWide = this.leaseAt(slot)?.span.isWide ?? replica.journals.isWide(slot);
    const version = { stamp: 0, actor: lease.holder };
    peers.tell(member, LEASE_NEWS, { kind: isWide ? kind.HELD : kind.HELD_SLOT, slot: lease.home, version });
  }

  /**
   * Such work is postponed, since its origin could not find its outcome. The lease takes it in the end, so the origin would
   * never doubt what it has heard.
   */
  correct(slot: number, { origin, anchor }: { readonly origin: MemberId; readonly anchor: number }): void {
    const home = this.leaseAt(slot)?.span.home;
    if (home !== undefined && home !== anchor && home !== slot) this.advertise(slot, this.deps.view.nameOf(origin));
  }

  /**
   * Takes over a single-key write to a leased slot: queues the write here, or has it passed on to the leaseholder.
   * Returns false if the `Coordinator` must propose the write itself. If another node has a lease on the slot, that
   * proposal causes the lease to be closed.
   */
  take(row: RowName, task: RowTask, deadlineMs: number): boolean {
    // Internal rows, such as transaction records and flush markers, are never written through a lease. A flush is still
    // ordered with the lease's writes, because the PREPARE of its marker makes the replicas close the journal.
    if (isInSystem(row) && !this.wouldOutbid(row, task)) return false;
    const slot = slotOfRow(row);
    const lease = this.leases.size === 0 ? undefined : this.leaseAt(slot);
    if (lease?.core.state === 'repairing' && task instanceof OpeningRepair) return false;
    if (lease !== undefined) {
      lease.holder.change(row, task, deadlineMs);
      return true;
    }
    if (task.passOn === undefined) return false;
    const holder = this.leaseholderOf(slot);
    if (holder === undefined && !this.handsBack(slot)) return false;
    // The sender may have come here because it finds the holder late, of which this node has seen nothing yet.
    if (holder !== undefined) this.deps.view.probe(holder);
    this.deps.env.timers.after(LEASE_LIMITS.passOnMs, () => {
      if (this.nowMs() < deadlineMs) task.passOn?.();
      else task.done({ kind: 'no-quorum' });
    });
    return true;
  }

  /** A fence of a journal must wait for another node's opening and then go to that node, or the two would outbid each other. */
  private wouldOutbid(row: RowName, { isFence }: RowTask): boolean {
    if (isFence !== true || !isJournalRow(row)) return false;
    const lease = this.leaseAt(slotOfRow(row));
    return lease === undefined || lease.core.state === 'holding';
  }

  /** Whether the slot's writes have just returned from this node to their usual coordinator. */
  private handsBack(slot: number): boolean {
    return this.handBacks.has(slot) && !this.deps.coordinates(slot);
  }

  /** Whether writes to the slot queue at this node, either for its own lease or while another node acquires one. */
  keeps(slot: number): boolean {
    return this.leases.size > 0 && this.leaseAt(slot) !== undefined;
  }

  gateOf(slot: number): RoundGate | undefined {
    return this.leases.size === 0 ? undefined : this.leaseAt(slot)?.holder.gate;
  }

  /** Reports that `member` has declined a forwarded write. If `member` is the leaseholder, its journal gets closed. */
  declined(slot: number, member: MemberId): void {
    const { view, replica } = this.deps;
    this.handBacks.declined(slot, view.patienceMs(member));
    // The first requests after this node's own pause are declined as delayed, which says nothing against the holder.
    if (this.leaseholderOf(slot) === member && !view.isLate(view.self)) replica.journals.end(slot);
  }

  /** Returns the slot's leaseholder, unless the slot has no lease or its holder is a late or unreachable peer. */
  leaseholderOf(slot: number): MemberId | undefined {
    const { replica, view } = this.deps;
    const actor = replica.journals.leaseholderOf(slot);
    if (actor === undefined) return undefined;
    const member = memberWithActor(view.topology, actor);
    if (member === undefined) return undefined;
    if (member !== view.self) return isPrompt(view, member) ? member : undefined;
    // After a restart, this replica may still have the journal of its former lease while it holds for another node's.
    const state = this.leaseAt(slot)?.core.state;
    return state === undefined || state === 'holding' ? undefined : member;
  }

  private leaseAt(slot: number): Lease | undefined {
    for (const lease of this.wide) if (lease.span.has(slot)) return lease;
    const lease = this.leases.get(slot);
    return lease?.span.isWide === true ? undefined : lease;
  }

  // --- acquiring and ending leases ---------------------------------------------------------------------------------

  private async acquire(span: Span): Promise<void> {
    const { view, replica } = this.deps;
    const replicas = view.replicas(span.home);
    if (this.leases.size >= MAX_LEASES || !this.mayOpen(span, replicas)) return;
    if (replica.eventualTimes.hasWithin(span.ranges, thresholds.quietMs)) return;
    // A journal without a holder has to be revoked first, and an attempt here would hold that up.
    if (replica.journals.leaseholderOf(span.home) !== undefined && this.leaseholderOf(span.home) === undefined) {
      replica.journals.end(span.home);
      return;
    }
    if (!this.canFollow(replicas) || !(await computeHashes(this.deps, span))) return;
    if (span.isWide) await this.closeSlotLeases(span);
    if (this.mayOpen(span, replicas)) this.add({ span, replicas })?.step({ kind: 'acquire' });
  }

  /** Whether a majority of the replicas can follow a lease now, and none is known to run a release that does not relay. */
  private canFollow(replicas: Replicas): boolean {
    const { view } = this.deps;
    const tally = tallyOf(replicas);
    const relays = (id: MemberId): boolean =>
      view.isHealthy(id) ? view.supports(id, 'parcels') : this.deps.hadRelay(id);
    // The new replica of a move does not count, since it may lack rows.
    const prompt = replicas.current.filter((id) => isPrompt(view, id));
    return tally.members.every(relays) && tally.isQuorum(tally.maskOf(prompt));
  }

  /**
   * Answers a HOLD request, with which another node asks this node to hold its writes back while it opens a journal.
   */
  private async hold(span: Span | undefined, from: MemberId, answer: (bytes: Uint8Array) => void): Promise<void> {
    let lease: Lease | undefined;
    if (span !== undefined && isPrompt(this.deps.view, from) && this.takesWork(from)) {
      const replicas = this.deps.view.replicas(span.home);
      if (this.mayHold(span, replicas)) {
        await this.closeSlotLeases(span);
        const own = this.leases.get(span.home);
        lease = own?.span === span ? own : this.add({ span, replicas });
      }
    }
    if (lease === undefined) answer(Uint8Array.of(0));
    else lease.hold(from, answer);
    // Transactions that took locks meanwhile would only be in the way of the new lease.
    if (lease?.core.state === 'holding') this.heard.add(from, lease.span);
  }

  /** A node that is unfit to lead must still let another lead, which may not know that it is unfit. */
  private mayHold(span: Span, { incoming }: Replicas): boolean {
    const { replica, view } = this.deps;
    if (this.isFinishing || !replica.owns(span.home) || !view.isShared) return false;
    if (incoming.length > 0 && (span.isWide || !hasMovingLeases(view))) return false;
    return this.deps.isAllowed(span);
  }

  private mayOpen(span: Span, replicas: Replicas): boolean {
    const { view, coordinator } = this.deps;
    if (!stayingReplicas(replicas).includes(view.self)) return false;
    return this.mayHold(span, replicas) && coordinator.mayCoordinate(span.home) && !view.isLate(view.self);
  }

  /** Closes this node's single-slot leases inside the span, to make room for a lease that will cover them. */
  private async closeSlotLeases(span: Span): Promise<void> {
    const inside = [...this.leases.values()].filter((lease) => !lease.span.isWide && span.has(lease.span.home));
    if (!span.isWide) {
      await Promise.all(inside.map((lease) => lease.close()));
      return;
    }
    // Among many busy slots, one would always have begun its next lease before the last has ended.
    this.clearing.push(span);
    const ended = inside.map((lease) => lease.whenOver());
    for (const lease of inside) lease.step({ kind: 'close' });
    await Promise.all(ended);
    this.clearing.splice(this.clearing.indexOf(span), 1);
  }

  /**
   * Adds a lease, which makes writes to its slots queue at this node. Returns undefined if the lease may not open, or
   * if it would overlap another lease.
   */
  private add(terms: LeaseTerms): Lease | undefined {
    const { span, replicas } = terms;
    if (!this.mayHold(span, replicas)) return undefined;
    if (!span.isWide && this.clearing.some(({ has }) => has(span.home))) return undefined;
    for (const { span: other } of this.leases.values()) {
      if (span.has(other.home) || other.has(span.home)) return undefined;
    }
    assert(!this.leases.has(span.home), 'the leases of a node do not overlap');
    const lease = new Lease(this.deps, this.table, terms);
    this.leases.set(span.home, lease);
    if (span.isWide) this.wide = [...this.wide, lease];
    return lease;
  }

  private remove(lease: Lease): void {
    const { span, core } = lease;
    assert(this.leases.get(span.home) === lease, 'a lease ends only once');
    if (core.id !== undefined) this.demand.noteEnded(span, core.usedMs);
    this.leases.delete(span.home);
    this.wide = this.wide.filter((other) => other !== lease);
    const wanted = this.wanted.get(span.home);
    this.wanted.delete(span.home);
    if (wanted !== undefined && this.deps.replica.journals.has(span.home, wanted))
      this.foreign.requestClose(span.home, wanted);
    if (lease.goesOn) this.continueLease(lease);
    if (core.id !== undefined) this.handBacks.add(span, LEASE_LIMITS.handBackMs + this.deps.view.remoteRttMs());
  }

  /** Opens the next journal at once, so that the work on the slots that stay never has to take locks. */
  private continueLease({ span: before, replicas: { current }, core }: Lease): void {
    const { view, replica } = this.deps;
    const span = before.isWide
      ? this.spans.all().find(({ home }) => sameMembers(view.replicas(home).current, current))
      : before;
    if (span === undefined) return;
    this.demand.noteEnded(span, core.usedMs);
    const replicas = view.replicas(span.home);
    if (replica.journals.idAt(before.home) !== undefined || !(span.isWide || this.deps.coordinates(span.home))) return;
    if (this.mayOpen(span, replicas) && this.canFollow(replicas) && hasHashes(this.deps, span))
      this.add({ span, replicas, follows: core.id })?.step({ kind: 'acquire' });
  }

  private drain(lease: Lease): void {
    if (this.deps.coordinator.isAtWork(lease.span.has)) this.awaitsChangeEnd = true;
    else lease.step({ kind: 'drained' });
  }

  /**
   * Many writes can end in one tick, and `isAtWork` walks over all remaining ones, so it is asked once for them all.
   */
  private changeEnded(): void {
    if (!this.awaitsChangeEnd) return;
    this.awaitsChangeEnd = false;
    this.deps.env.timers.atTickEnd(() => {
      for (const each of this.leases.values()) if (each.core.awaitsDrain) this.drain(each);
    });
  }

  // --- requests of this node's replica -----------------------------------------------------------------------------

  private closeWhere(isWanted: (lease: Lease) => boolean): void {
    for (const lease of this.leases.values()) if (isWanted(lease)) lease.step({ kind: 'close' });
  }

  /**
   * Gets every journal closed that is open at this replica. Called when a data centre is declared lost. That changes
   * the slots' replicas at once, whereas an ordinary slot move waits for leases to end.
   */
  private revokeAll(): void {
    for (const { home, id } of this.deps.replica.journals.opened) this.requestClose(home, id);
  }

  /** Gets the journal `id` closed, because a request waits for rows that the journal covers. */
  private requestClose(home: number, id: Version): void {
    const lease = this.leases.get(home);
    // A move that ends a journal says nothing against the next one.
    if (lease?.goesOn !== true)
      this.demand.noteRevoked(lease?.span ?? spanOfSlot(home), id, stampMs(this.deps.env.clock), this.nowMs());
    if (lease === undefined) this.foreign.requestClose(home, id);
    else this.giveUp(lease, id);
  }

  /** A read has waited for long for the outcome of an entry. Ends the lease if that can help. */
  private onEntryOverdue(home: number, id: Version, waitedMs: number): void {
    const { view } = this.deps;
    const core = this.leases.get(home)?.core;
    const isOwnRoundSlow = core?.state === 'open' && !core.mayStartRound;
    // If this node is the one that lags, the other replicas answer the read.
    const isLagging = view.isLate(view.self) && this.foreign.promptHolderOf(id) !== undefined;
    if (!isOwnRoundSlow && !isLagging && waitedMs >= limitMs(this.deps, home, 'entryWaitMs'))
      this.requestClose(home, id);
  }

  /** Ends a lease of this node for the sake of closing the journal `id`, which may be another node's. */
  private giveUp(lease: Lease, id: Version): void {
    this.wanted.set(lease.span.home, id);
    if (!lease.isPast(id)) lease.step({ kind: 'close' });
  }

  private onJournalUpdated(home: number): void {
    const { env, replica } = this.deps;
    const { journals } = replica;
    const lease = this.leases.get(home);
    this.foreign.updated(home);
    const entry = journals.pendingAt(home);
    // A revocation is a journal of its own, whose id is the new version of its only entry.
    if (entry !== undefined && entry.was.length > 0)
      this.table.past.note(home, entry.version, withSlots([], Array.from(entry.writes.keys(), slotOfRow)));
    // The local replica calls this in the middle of storing the journal's new state. So the lease, which will apply the
    // entry to the rows, is told only at the end of the tick.
    if (lease?.core.awaitsReplica === true) env.timers.atTickEnd(() => lease.step({ kind: 'replica-updated' }));
    if (lease?.core.id !== undefined && !journals.has(home, lease.core.id))
      env.timers.atTickEnd(() => (lease.isSuperseded ? lease.step({ kind: 'revoked' }) : undefined));
    this.onShutdownProgress?.();
  }

  // --- messages of other nodes -------------------------------------------------------------------------------------

  /** Answers a request. */
  answer(message: LeaseMessage, from: MemberId, answer: (bytes: Uint8Array) => void): void {
    if (message.kind === kind.HOLD) void this.hold(this.spans.at(message.slot), from, answer);
    else if (message.kind === kind.HOLD_SLOT) void this.hold(spanOfSlot(message.slot), from, answer);
    else void answerComparison(this.deps, message, answer);
  }

  /** Handles a message that needs no answer. */
  hear(message: LeaseMessage): void {
    const { slot, version } = message;
    const lease = this.leases.get(slot);
    switch (message.kind) {
      case kind.CHOSEN:
        void this.applyChosen(slot, version);
        break;
      case kind.HELD:
      case kind.HELD_SLOT: {
        const span = message.kind === kind.HELD ? this.spans.at(slot) : spanOfSlot(slot);
        if (span === undefined) break;
        this.heard.add(version.actor, span);
        if (span.isWide) this.demand.noteHeld(span, this.nowMs());
        break;
      }
      case kind.OFFER: {
        const span = this.deps.replica.journals.isWide(slot) ? undefined : this.spans.at(slot);
        if (span !== undefined && this.demand.noteOffer(span, this.nowMs())) void this.acquire(span);
        break;
      }
      case kind.AWAITED:
        lease?.holder.notices.awaited();
        break;
      case kind.RELEASE:
        lease?.step({ kind: 'release' });
        break;
      case kind.WANTED:
        if (lease === undefined) this.foreign.closeWanted(slot, version);
        // A replica that was away may still have an earlier journal open, which this lease's next state replaces.
        else if (compareVersions(version, lease.core.id ?? version) >= 0) this.giveUp(lease, version);
        break;
      case kind.RENEW:
        if (lease?.core.id !== undefined && equalVersions(version, lease.core.id)) lease.step({ kind: 'renew' });
        else if (lease === undefined) this.foreign.closeWanted(slot, version);
        break;
    }
  }

  /**
   * Writes another leaseholder's chosen entry to this node's rows. The loop repeats whenever a row first had to be read
   * from disk.
   */
  private async applyChosen(home: number, version: Version): Promise<void> {
    for (;;) {
      const applied = this.deps.replica.journals.chosen(home, version);
      if (typeof applied === 'boolean' || !(await applied)) return;
    }
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
