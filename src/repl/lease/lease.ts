/** One lease at this node: the shell that carries out the effects of lease-core.ts, and reports their results to it. */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { monotonicMs, type Timer } from '../../env/env.ts';
import { journalRowOf } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { must } from '../../util/assert.ts';
import {
  decodeJournal,
  encodeJournal,
  isJournalOf,
  type Journal,
  type PastJournal,
  pastWith,
} from '../replica/journal-state.ts';
import { tallyOf } from '../register/quorum.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import type { Span } from '../replica/span.ts';
import { LeaseCore, type LeaseEffect, type LeaseEvent } from './lease-core.ts';
import {
  askReplica,
  type JournalChange,
  type LeaseDeps,
  limitMs,
  notifyReplicas,
  otherReplicas,
  writeJournal,
} from './lease-deps.ts';
import { kind } from './lease-message.ts';
import { SlotTally } from './slot-tally.ts';
import { Leaseholder, type LeaseholderDeps } from './leaseholder.ts';
import type { PastJournals } from './past-journals.ts';
import { compareRows, hasHashes } from './same-rows.ts';
import { repairRows, rowsToRepair } from './opening-repair.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import type { LeaseAddress, RoundWork } from './round-work.ts';

/** How often the write that opens a journal is made, while other proposers leave its outcome unknown. */
const MAX_OPENING_WRITES = 3;

/** What one lease needs from `Leases` (leases.ts), which manages all leases of the node. */
export interface LeaseTable {
  readonly past: PastJournals;
  /** No lease begins to repair rows before this time. */
  nextRepairMs: number;
  mayOpen(span: Span, replicas: Replicas): boolean;
  /** Sends the event `drained` to the lease once this node has no write to the lease's slots in flight. */
  drain(lease: Lease): void;
  opened(lease: Lease): void;
  backOff(lease: Lease): void;
  ended(lease: Lease): void;
  revoke(home: number, id: Version): void;
  handOn(work: RoundWork): void;
}

export interface LeaseTerms {
  readonly span: Span;
  readonly replicas: Replicas;
  /** The journal in which the lease has run so far. */
  readonly follows?: Version | undefined;
}

export class Lease {
  readonly span: Span;
  readonly replicas: Replicas;
  readonly follows: Version | undefined;
  readonly address: LeaseAddress;
  readonly core: LeaseCore;
  /** Queues the writes to the lease's slots, and runs them while the lease is open. */
  readonly holder: Leaseholder;
  private readonly deps: LeaseDeps;
  private readonly table: LeaseTable;
  private readonly tally: SlotTally | undefined;
  /** The HOLD requests that wait for this node's writes in flight. */
  private readonly holdAnswers: ((answer: Uint8Array) => void)[] = [];
  /** Ends a hold if a node that has asked for it is late. */
  private readonly candidateWatches: Timer[] = [];
  /** The earlier journals that this lease's entries must still list. */
  private past: readonly PastJournal[] = [];
  private hasServed = false;
  private hadWork = false;
  private isOutdated = false;
  private readonly awaitingEnd: (() => void)[] = [];
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;

  constructor(deps: LeaseDeps, table: LeaseTable, { span, replicas, follows }: LeaseTerms) {
    const { view } = deps;
    this.deps = deps;
    this.table = table;
    this.span = span;
    this.replicas = replicas;
    this.follows = follows;
    this.tally = span.isWide ? new SlotTally((slot) => view.replicas(slot).current[0] as MemberId) : undefined;
    this.address = { holder: view.self, home: span.home, has: span.has };
    this.core = new LeaseCore({
      self: view.self,
      replicas,
      isWide: span.isWide,
      mayOpen: () => table.mayOpen(span, replicas),
      mayRepair: () => this.nowMs() >= table.nextRepairMs,
      isTopologyUnchanged: () => this.fitsTopology,
      limits: { drainMs: limitMs(deps, span.home, 'drainMs'), holdMs: limitMs(deps, span.home, 'holdMs') },
    });
    this.holder = new Leaseholder(this.holderDeps());
  }

  /**
   * Holds this node's writes back for another node, and answers its HOLD request. Replicas often want a lease at the same
   * moment, as after its holder has failed. Then the one with the lower id gets it, and a hold serves either.
   */
  hold(candidate: MemberId, answer: (bytes: Uint8Array) => void): void {
    const { state, awaitsDrain } = this.core;
    const givesWay = state === 'acquiring' && candidate < this.deps.view.self;
    if (state !== 'closed' && state !== 'holding' && !givesWay) {
      answer(this.encodeHoldAnswer(false));
      return;
    }
    this.candidateWatches.push(this.deps.late.watch(candidate, () => this.step({ kind: 'release' })));
    if (state === 'holding' && !awaitsDrain) answer(this.encodeHoldAnswer(true));
    else this.holdAnswers.push(answer);
    if (state !== 'holding') this.step({ kind: givesWay ? 'give-way' : 'hold' });
  }

  /**
   * Closes the lease. If this call starts to close a journal, the promise resolves when the lease has ended. Otherwise
   * the promise resolves at once.
   */
  close(): Promise<void> {
    const { state, id } = this.core;
    const hasJournal = ['open', 'comparing', 'repairing'].includes(state) || (state === 'opening' && id !== undefined);
    const ended = hasJournal ? this.whenOver() : Promise.resolve();
    this.step({ kind: 'close' });
    return ended;
  }

  /** Requires: the lease has not ended. */
  whenOver(): Promise<void> {
    return new Promise((resolve) => this.awaitingEnd.push(resolve));
  }

  submit(work: RoundWork): void {
    this.hadWork = true;
    this.tally?.note(work);
    this.holder.submit(work);
  }

  /** Closes the lease if it is no longer worth having. */
  review(): void {
    this.step({ kind: 'review', isAllowed: this.deps.isAllowed(this.span) });
    if (this.tally?.review(this.nowMs()) !== true || this.core.state !== 'open') return;
    this.table.backOff(this);
    this.step({ kind: 'close' });
  }

  /** Closes the journal, because its slots or their replicas have changed. */
  outdate(): void {
    this.isOutdated = true;
    this.step({ kind: 'close' });
  }

  /** Whether the lease goes on in a new journal, for the slots that it has by then. Its queue is kept for that. */
  get goesOn(): boolean {
    return this.isOutdated && this.hadWork && this.nowMs() - this.core.usedMs < LEASE_LIMITS.maxGapMs;
  }

  /** Whether the lease has left this journal behind, so that a wish to close it is no reason to end. */
  isPast(id: Version): boolean {
    const earlier = this.core.isBetweenJournals ? this.core.id : this.follows;
    return earlier !== undefined && equalVersions(id, earlier);
  }

  get takesWork(): boolean {
    return this.core.acceptsTransactions || this.goesOn;
  }

  /** Whether this node's replica has seen the lease's journal closed or replaced. */
  get isSuperseded(): boolean {
    const { replica } = this.deps;
    const { id } = this.core;
    if (id === undefined || replica.journals.has(this.span.home, id)) return false;
    const held = replica.held(journalRowOf(this.span.home));
    return held !== undefined && compareVersions(held.version, id) > 0 && !isJournalOf(decodeJournal(held.value), id);
  }

  private get fitsTopology(): boolean {
    const { view, replica } = this.deps;
    return view.replicas(this.span.home) === this.replicas && replica.journals.spans.isInForce(this.span);
  }

  step(event: LeaseEvent): void {
    for (const effect of this.core.step(event, this.nowMs())) this.carryOut(effect);
    this.wakeInTime();
  }

  private carryOut(effect: LeaseEffect): void {
    const { deps, table, span, holder } = this;
    switch (effect.kind) {
      case 'drain':
        table.drain(this);
        break;
      case 'request-holds':
        void this.requestHolds().then((areAllHolding) => this.step({ kind: 'holds-answered', areAllHolding }));
        break;
      case 'answer-hold':
        for (const answer of this.holdAnswers.splice(0)) answer(this.encodeHoldAnswer(effect.isHolding));
        break;
      case 'release-holds':
        notifyReplicas(deps, this.replicas, { kind: kind.RELEASE, slot: span.home, version: ZERO_VERSION });
        break;
      case 'open-journal':
        void this.openJournal();
        break;
      case 'compare':
        void this.compare(effect.id);
        break;
      case 'repair':
        void this.repair(effect.members);
        break;
      case 'serve':
        table.nextRepairMs = 0;
        if (!this.hasServed) table.opened(this);
        this.hasServed = true;
        this.past = table.past.beyond(span, this.past);
        holder.begin();
        break;
      case 'apply':
        this.apply(effect.entry);
        break;
      case 'answer-round':
        holder.answerRound();
        break;
      case 'close-journal':
        void this.closeJournal().then((isClosedHere) => this.step({ kind: 'journal-closed', isClosedHere }));
        break;
      case 'back-off':
        table.backOff(this);
        break;
      case 'end':
        for (const watch of this.candidateWatches) watch.cancel();
        table.ended(this);
        holder.end();
        for (const resolve of this.awaitingEnd) resolve();
        break;
      case 'revoke':
        if (!this.isSuperseded) table.revoke(span.home, must(this.core.id, 'only an opened journal is revoked'));
        break;
    }
  }

  /** Resolves to whether all replicas that could write are holding their writes back. */
  private async requestHolds(): Promise<boolean> {
    const { deps, span } = this;
    const request = { kind: span.isWide ? kind.HOLD : kind.HOLD_SLOT, slot: span.home, version: ZERO_VERSION };
    const tally = tallyOf(this.replicas);
    let comparable = tally.bitOf(deps.view.self);
    const isOutOfTheWay = async (member: MemberId): Promise<boolean> => {
      const answer = await deps.late.unlessLate(member, askReplica(deps, member, request));
      // A replica that is late or down coordinates nothing. Should it write all the same, the lease merely ends.
      if (answer === 'late' || !isPrompt(deps.view, member)) return true;
      if (answer?.[0] !== 1) return false;
      const reader = new ByteReader(answer.subarray(1));
      const stamp = reader.u64();
      if (reader.left === 0) comparable |= tally.bitOf(member);
      // The journal's ballot must be above all earlier writes, so this node advances its clock to the newest timestamp
      // that each replica reports.
      return deps.coordinator.observe(stamp);
    };
    const answers = await Promise.all(otherReplicas(deps, this.replicas).map(isOutOfTheWay));
    return !answers.includes(false) && tally.isQuorum(comparable);
  }

  private encodeHoldAnswer(isHolding: boolean): Uint8Array {
    if (!isHolding) return Uint8Array.of(0);
    const answer = new ByteWriter().u8(1).u64(this.deps.coordinator.newestStamp);
    return (hasHashes(this.deps, this.span) ? answer : answer.u8(1)).finish();
  }

  private async openJournal(): Promise<void> {
    const { home, ranges } = this.span;
    const proposed: Journal[] = [];
    let opened: Journal | undefined;
    const open: JournalChange = (state, ballot) => {
      const found = decodeJournal(state);
      // The replicas may have promised too much by now to accept an earlier attempt, which has no entry, under its id.
      const earlier = proposed.find(({ id }) => isJournalOf(found, id));
      if (!this.fitsTopology) {
        opened = undefined;
        const closed = this.withdrawn(found, earlier);
        return closed === undefined ? state : encodeJournal(closed, ballot);
      }
      opened = earlier === undefined ? this.successorOf(found, ballot) : { ...earlier, id: ballot };
      if (opened === undefined) return state;
      proposed.push(opened);
      return encodeJournal(opened, ballot);
    };
    const write = (): Promise<ChangeOutcome<undefined>> => writeJournal(this.deps, home, open, { isImpatient: true });
    let outcome = await write();
    for (let writes = 1; outcome.kind === 'uncertain' && writes < MAX_OPENING_WRITES; writes++) outcome = await write();
    const id = outcome.kind === 'done' ? opened?.id : undefined;
    if (id !== undefined) this.table.past.note(home, id, ranges);
    this.past = opened?.past ?? [];
    this.step({ kind: 'journal-opened', id });
  }

  /**
   * Returns the closed state of what this lease has left in the register, if anything. Once its slots have changed, the replicas
   * refuse to open it, and all writes would queue until the opening times out.
   */
  private withdrawn(found: Journal | undefined, earlierAttempt: Journal | undefined): Journal | undefined {
    if (earlierAttempt !== undefined) return { ...earlierAttempt, isOpen: false };
    return this.core.isRenewing ? this.core.closedJournal(found) : undefined;
  }

  /** Returns the open journal `id` that follows `found`, or undefined if this lease may not replace that. */
  private successorOf(found: Journal | undefined, id: Version): Journal | undefined {
    const isRenewal = this.core.isRenewing;
    const closed = isRenewal ? this.core.closedJournal(found) : found;
    if (closed === undefined ? isRenewal : closed.isOpen) return undefined;
    const discarded = closed?.discarded ?? [];
    const past = closed === undefined ? [] : pastWith(closed);
    return { isOpen: true, isWide: this.span.isWide, id, chosen: ZERO_VERSION, discarded, past, last: undefined };
  }

  private async compare(id: Version): Promise<void> {
    const { deps, span } = this;
    const { decisive, all } = compareRows(deps, this, id);
    this.step({ kind: 'compared', answers: await decisive });
    const answers = await all;
    const others = otherReplicas(deps, this.replicas);
    // A replica that has this journal open has no pending entry of an earlier one.
    if (answers.length === others.length && this.core.id === id && this.core.state === 'open') this.past = [];
    for (const member of others) {
      if (!answers.some((each) => each.member === member && each.hasSameRows)) deps.suspect(member, span.ranges);
    }
  }

  /** The rows are found while the journal keeps them still. From its end on, only the holds keep other writes away. */
  private async repair(members: readonly MemberId[]): Promise<void> {
    const { deps, span, table } = this;
    table.nextRepairMs = this.nowMs() + LEASE_LIMITS.repairPauseMs;
    const rows = await rowsToRepair(deps, span, members);
    const [, isClosedHere] = await Promise.all([rows && this.requestHolds(), this.closeJournal()]);
    if (rows !== undefined && isClosedHere) await repairRows(deps, span, rows);
    this.step({ kind: 'repaired', isClosedHere, isRepaired: rows !== undefined });
  }

  private apply(entry: Version): void {
    const written = this.deps.replica.journals.chosen(this.span.home, entry);
    if (typeof written === 'boolean') {
      this.step({ kind: 'applied', outcome: written ? 'written' : this.isMissingHere(entry) ? 'missing' : 'failed' });
      return;
    }
    // A row has to be read from disk first.
    void written.then((isLoaded) => (isLoaded ? this.apply(entry) : this.step({ kind: 'applied', outcome: 'failed' })));
  }

  /** Whether this node's replica has yet to accept the entry. */
  private isMissingHere(entry: Version): boolean {
    const held = this.deps.replica.held(journalRowOf(this.span.home));
    return held === undefined || compareVersions(held.version, entry) < 0;
  }

  /** Resolves to whether this node's own copy of the journal is closed. */
  private async closeJournal(): Promise<boolean> {
    const { home } = this.span;
    const { coordinator } = this.deps;
    // A node that has stood still may hear of the next lease before it may write again. Its write would only outbid that.
    if (!coordinator.mayBegin(this.nowMs())) {
      await new Promise<void>((resolve) => coordinator.whenReady(Infinity, resolve, resolve));
      if (this.isSuperseded) return false;
    }
    await writeJournal(this.deps, home, (state, ballot) => {
      const closed = this.core.closedJournal(decodeJournal(state));
      return closed === undefined ? state : encodeJournal(closed, ballot);
    });
    const journal = decodeJournal(this.deps.replica.held(journalRowOf(home))?.value);
    return journal?.isOpen === false;
  }

  private wakeInTime(): void {
    const { wakeAtMs } = this.core;
    if (wakeAtMs === this.timerAtMs) return;
    this.timer?.cancel();
    this.timer = undefined;
    this.timerAtMs = wakeAtMs;
    if (wakeAtMs === Number.POSITIVE_INFINITY) return;
    this.timer = this.deps.env.timers.after(Math.max(0, Math.ceil(wakeAtMs - this.nowMs())), () => {
      this.timerAtMs = Number.POSITIVE_INFINITY;
      this.step({ kind: 'wake' });
    });
  }

  private holderDeps(): LeaseholderDeps {
    const { deps, core } = this;
    const { env, view, replica, coordinator } = deps;
    const { home, has } = this.span;
    return {
      home,
      core,
      step: (event) => this.step(event),
      notChosen: coordinator.notChosen,
      covers: has,
      past: () => this.past,
      isSuperseded: () => this.isSuperseded,
      stillCovers: (slot) => !this.span.isWide || replica.journals.spans.at(home)?.has(slot) === true,
      mayPutOffRepair: (slot) => {
        const { current, incoming } = view.replicas(slot);
        return incoming.length === 0 && !current.every((member) => view.isHealthy(member));
      },
      watchLock: (row, lock) => coordinator.watchLock(row, lock),
      lockWaitMs: () => limitMs(deps, home, 'lockWaitMs'),
      held: (row) => replica.held(row),
      load: (row) => replica.load(row),
      whole: (row, state) => replica.whole(row, state),
      submit: (row, task, deadlineMs) => coordinator.submit(row, task, deadlineMs),
      tell: (version) => notifyReplicas(deps, view.replicas(home), { kind: kind.CHOSEN, slot: home, version }),
      nowMs: () => this.nowMs(),
      needsLease: ({ origin }) => origin !== view.self || !deps.runsAlone(home),
      handOn: (work) => this.table.handOn(work),
      atTickEnd: (run) => env.timers.atTickEnd(run),
      after: (ms, run) => env.timers.after(ms, run),
      interest: deps.interest,
    };
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
