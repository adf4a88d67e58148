/**
 * Decides which slots of this node have a journal: those where transactions come so often that they are worth it. A journal is for one
 * slot, or for all with the same owners (span.ts), if there are many transactions over several slots. The writers
 * (leaseholder.ts) do the rest.
 *
 * ```
 * open    all owners know how; no change of the span's rows is under way at any of them, and none begins
 *           ─▶ the journal's register says that it is open: no other coordinator can change the rows from now on
 *           ─▶ a majority of the owners, this node among them, have the same rows, by their hash trees: so these are the
 *              newest that were chosen                                                            else it is closed again
 * lend    one slot: its writer offers it to another owner, which opens it once the writer has closed its own
 * close   somebody waits for a row (owner-journals.ts), a slot moves, nobody needs it any more, or this node stops
 *         wide: or most of its work are changes of single rows, which all owners could share
 * ```
 *
 * Any node closes a journal whose writer is gone: it first proposes again what it finds, so that the last entry is chosen
 * or never was, and then closes it.
 */

import { allSupport, type ClusterView } from '../../cluster/cluster-view.ts';
import { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners, type Owners } from '../../cluster/owners.ts';
import { monotonicMs, sleep, type Env, type Timer } from '../../env/env.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { RowLeases } from '../coordinator/coordinator-deps.ts';
import type { RowTask } from '../coordinator/row-tasks.ts';
import type { Owner } from '../owner/owner.ts';
import { isInSystem, journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { memberWithActor, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { HashTrees } from '../owner/hash-trees.ts';
import type { TransactionRun } from '../transactions/transaction-run.ts';
import { type JournalChange, LeaseRevoker } from './lease-revoker.ts';
import { IDLE_MS, LeaseDemand, MAX_REST_MS, RECENT_MS } from './lease-demand.ts';
import { decodeMessage, encodeMessage, type LeaseMessage, kind } from './lease-message.ts';
import { decodeJournal, encodeJournal, type Journal, MAX_PAST, pastWith } from '../owner/journal-state.ts';
import type { JournalOutcome } from './journal-round.ts';
import { Leaseholder } from './leaseholder.ts';
import { SameRows } from './same-rows.ts';
import { type Span, spanOfSlot, type WideSpans } from '../owner/span.ts';

const MAX_JOURNALS = 256;

/** A wide journal is closed if a transaction comes only with so many changes of single rows. */
const MAX_SINGLE = 50;

/** How long changes may hold up the opening. */
const DRAIN_MS = 50;

/** How long an owner holds its changes back for a node that does not say what became of the journal. */
const HOLD_MS = 300;

/** How long the writer may take to close a journal before another node does. */
const WRITER_MS = 60;

/** How long a change waits before it is sent to the node that writes its journal: each may still learn of it. */
const PASS_ON_MS = 1;

/** How long a node that stops waits for others to close their journals. */
const FINISH_MS = 200;

const PHASE_MS = 2_000;
const TIMEOUT_MS = 500;

export interface LeasesOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: ClusterView;
  readonly coordinator: Coordinator;
  readonly owner: Owner;
  readonly trees: HashTrees;
  /** Whether `cluster-journals` allows a journal of this span. */
  isAllowed(span: Span): boolean;
  /** Settles when the hashes of the slot's rows are known, or cannot be. */
  know(slot: number): Promise<void>;
  /** Whether this node coordinates the slot. */
  coordinates(slot: number): boolean;
  /** Asks another member; undefined: no answer. The bytes are valid during the call. */
  ask(to: MemberId, payload: Uint8Array, answered: (answer: Uint8Array | undefined) => void, timeoutMs: number): void;
  /** Sends a notice to another member. */
  tell(to: MemberId, payload: Uint8Array): void;
  /** The member may lack rows of the slots. */
  suspect(member: MemberId, slots: readonly number[]): void;
  /** As `RowInterest`. */
  watched(row: RowName, task: RowTask): RowTask;
  changed(row: RowName, state: Uint8Array | undefined): void;
}

interface Kept {
  readonly span: Span;
  readonly writer: Leaseholder;
  readonly owners: Owners;
  readonly sinceMs: number;
  /** It only holds changes back, for another node that opens a journal. */
  readonly isHold: boolean;
  /** It is of one slot, which another node has coordinated. */
  readonly isBorrowed: boolean;
  /** undefined: it is being opened. */
  id: Version | undefined;
  isClosing: boolean;
}

export class Leases implements RowLeases {
  private readonly options: LeasesOptions;
  private readonly closer: LeaseRevoker;
  private readonly spans: WideSpans;
  private readonly same: SameRows;
  /** By the home of their spans. */
  private readonly kept = new Map<number, Kept>();
  private wide: readonly Kept[] = [];
  private readonly demand = new LeaseDemand();
  private readonly sweeper: Timer;
  private readonly stop: () => void;
  private isClosed = false;
  /** None is opened any more. */
  private isFinishing = false;
  /** Since the start. */
  private readonly counted = { journalsOpened: 0, journalsBorrowed: 0, journalTransactions: 0 };

  constructor(options: LeasesOptions) {
    this.options = options;
    const { env, view, owner, coordinator } = options;
    this.spans = owner.journals.spans;
    this.same = new SameRows({
      ...options,
      spans: this.spans,
      ask: (to, message) => this.ask(to, message),
      until: (ms, isSo) => this.until(ms, isSo),
    });
    this.closer = new LeaseRevoker({
      view,
      abstaining: owner.journals.abstaining,
      nowMs: () => this.nowMs(),
      isOwn: (home) => this.kept.has(home),
      change: (home, change) => this.change(home, change),
    });
    owner.journals.wanted = (home, id) => this.want(home, id);
    owner.journals.awaited = (home) => this.remind(home);
    // Who has missed an entry gets a hint with the journal's last state at best, and none of the rows.
    owner.journals.ended = (home, slots) => {
      for (const member of view.owners(home).current) if (member !== view.self) options.suspect(member, slots);
    };
    coordinator.leases = this;
    this.stop = view.onTopology(() =>
      this.closeWhere(({ owners, span }) => view.owners(span.home) !== owners || !this.spans.isInForce(span)),
    );
    this.sweeper = env.timers.every(RECENT_MS, () => this.sweep());
  }

  /** Changes that wait for a journal, or are in one. */
  get pending(): number {
    let pending = 0;
    for (const { writer } of this.kept.values()) pending += writer.pending;
    return pending;
  }

  get metrics(): Readonly<Record<string, number>> {
    return { ...this.counted, journals: this.kept.size };
  }

  /**
   * Closes its own journals, so that other nodes need not, and has others close theirs: this node may come back in an earlier
   * release, which would not know what became of an entry.
   */
  async finish(): Promise<void> {
    const { journals } = this.options.owner;
    this.isFinishing = true;
    await Promise.all([...this.kept.keys()].map((home) => this.closeOwn(home)));
    for (const { home, id } of journals.opened) this.want(home, id);
    await this.until(FINISH_MS, () => journals.opened.length === 0);
  }

  /** Nothing is done any more. */
  close(): void {
    this.isFinishing = true;
    this.isClosed = true;
    this.sweeper.cancel();
    this.stop();
  }

  knows(member: MemberId): boolean {
    const { view } = this.options;
    return view.isHealthy(member) && view.supports(member, 'leases');
  }

  /**
   * The connection to this member has ended, or there is one again. Then journals are opened anew, so that it takes part: it may
   * have missed that they were.
   */
  met(name: string, isThere: boolean): void {
    if (this.isClosed) return;
    const { view } = this.options;
    if (isThere) this.closeWhere(({ owners }) => distinctOwners(owners).some((member) => view.nameOf(member) === name));
  }

  // --- what comes here ---------------------------------------------------------------------------------------------

  /** Runs a transaction in the journal of its slots; undefined: they have none here. */
  run(transaction: TransactionRun): Promise<JournalOutcome> | undefined {
    if (this.isFinishing) return undefined;
    const slots = new Set<number>();
    for (const row of transaction.rows.keys()) slots.add(slotOfRow(row));
    let kept: Kept | undefined;
    for (const slot of slots) {
      const own = this.keptAt(slot);
      if (own === undefined || (kept ?? own) !== own) {
        this.note(slots);
        return undefined;
      }
      kept = own;
    }
    if (kept === undefined || kept.isClosing || kept.isHold) return undefined;
    this.counted.journalTransactions++;
    if (!kept.span.isWide) this.lend(kept, transaction.learner || this.options.view.self);
    return kept.writer.transact(transaction);
  }

  /** Takes a change of a row that a journal covers; false: none does, or it is for its coordinator to wait. */
  take(row: RowName, task: RowTask, deadlineMs: number): boolean {
    // A flush marker cannot be part of an entry. Its PREPARE has the journal closed.
    if (isInSystem(row)) return false;
    const slot = slotOfRow(row);
    const kept = this.kept.size === 0 ? undefined : this.keptAt(slot);
    if (kept !== undefined) {
      kept.writer.change(row, task, deadlineMs);
      return true;
    }
    if (task.passOn === undefined || this.leaseholderOf(slot) === undefined) return false;
    this.options.env.timers.after(PASS_ON_MS, () => {
      if (this.nowMs() < deadlineMs) task.passOn?.();
      else task.done({ kind: 'no-quorum' });
    });
    return true;
  }

  keeps(slot: number): boolean {
    return this.kept.size > 0 && this.keptAt(slot) !== undefined;
  }

  declined(slot: number, member: MemberId): void {
    if (this.leaseholderOf(slot) === member) this.options.owner.journals.end(slot);
  }

  /** The node that writes the journal which covers the slot; undefined: none does, or it is out of reach. */
  leaseholderOf(slot: number): MemberId | undefined {
    const { owner, view } = this.options;
    // What comes while it is opened waits for it here.
    if (this.kept.size > 0 && this.kept.get(slot)?.isBorrowed === true) return view.self;
    const actor = owner.journals.leaseholderOf(slot);
    if (actor === undefined) return undefined;
    const member = memberWithActor(view.topology, actor);
    if (member === undefined || !view.isHealthy(member)) return undefined;
    return member !== view.self || this.keptAt(slot) !== undefined ? member : undefined;
  }

  /** The node that writes the journals which cover all these rows. */
  leaseholderFor(rows: Iterable<RowName>): MemberId | undefined {
    let writer: MemberId | undefined;
    for (const row of rows) {
      const own = this.leaseholderOf(slotOfRow(row));
      if (own === undefined || (writer ?? own) !== own) return undefined;
      writer = own;
    }
    return writer;
  }

  private keptAt(slot: number): Kept | undefined {
    for (const kept of this.wide) if (kept.span.has(slot)) return kept;
    const kept = this.kept.get(slot);
    return kept?.span.isWide === true ? undefined : kept;
  }

  /** Opens a journal if transactions on these slots, or others with the same owners, come often. */
  private note(slots: ReadonlySet<number>): void {
    const [slot] = slots;
    if (slot === undefined || (this.options.owner.journals.isWide(slot) && this.leaseholderOf(slot) !== undefined))
      return;
    const span = slots.size === 1 ? spanOfSlot(slot) : this.spans.of(slots);
    if (span === undefined) return;
    const isWorth = this.demand.note(span, this.nowMs());
    if (isWorth && (span.isWide || this.options.coordinates(slot))) void this.open(span);
  }

  /**
   * Offers the journal of one slot to the owner from whose clients most transactions come: that saves forwarding them. Only if all
   * members are owners: others would not know where to send their changes.
   */
  private lend({ span, owners, id }: Kept, from: MemberId): void {
    const { view, tell } = this.options;
    const nowMs = this.nowMs();
    if (!this.demand.leads(span, from, nowMs) || from === view.self || id === undefined) return;
    this.demand.lent(span, nowMs);
    if (
      view.topology?.members.every((member) => owners.current.includes(member.id) && view.isHealthy(member.id)) === true
    ) {
      tell(from, encodeMessage({ kind: kind.OFFER, slot: span.home, version: id }));
    }
  }

  // --- opening -----------------------------------------------------------------------------------------------------

  private async open(span: Span, isBorrowed = false): Promise<void> {
    const { view } = this.options;
    const owners = view.owners(span.home);
    if (this.kept.size >= MAX_JOURNALS || !this.mayOpen(span, owners)) return;
    if (!allSupport(view, 'leases', distinctOwners(owners)) || !(await this.same.know(span))) return;
    if (span.isWide) await this.clear(span);
    const kept = this.mayOpen(span, owners) ? this.keep(span, owners, { isHold: false, isBorrowed }) : undefined;
    if (kept === undefined) return;
    const opened = (await this.isStill(kept)) && this.mayOpen(span, owners) ? await this.propose(span) : undefined;
    this.tellOthers(kept, { kind: kind.RELEASE, slot: span.home, version: ZERO_VERSION });
    if (opened === undefined) {
      kept.writer.end();
      return;
    }
    const { id, discarded } = opened;
    kept.id = id;
    const followers = new Set<MemberId>();
    const isNewest = this.same.isKnown(span) && (await this.same.areSame(kept, id, followers));
    if (isNewest && !kept.isClosing && view.owners(span.home) === owners && this.spans.isInForce(span)) {
      this.counted.journalsOpened++;
      if (isBorrowed) this.counted.journalsBorrowed++;
      kept.writer.begin(id, followers.size === distinctOwners(owners).length - 1 ? undefined : discarded);
      return;
    }
    kept.isClosing = false;
    await this.closeOwn(span.home);
  }

  private mayOpen(span: Span, { incoming }: Owners): boolean {
    const { owner, view, coordinator, isAllowed } = this.options;
    const { home } = span;
    if (this.isFinishing || incoming.length > 0 || !owner.owns(home) || !view.isShared) return false;
    return isAllowed(span) && coordinator.mayCoordinate(home);
  }

  /** From now on changes of the span's rows wait here; undefined: some have a journal here. */
  private keep(span: Span, owners: Owners, purpose: Pick<Kept, 'isHold' | 'isBorrowed'>): Kept | undefined {
    for (const { span: other } of this.kept.values()) {
      if (span.has(other.home) || other.has(span.home)) return undefined;
    }
    const writer = new Leaseholder(this.worldOf(span));
    const kept: Kept = { span, writer, owners, sinceMs: this.nowMs(), id: undefined, isClosing: false, ...purpose };
    this.kept.set(span.home, kept);
    if (span.isWide) this.wide = [...this.wide, kept];
    return kept;
  }

  /** Closes this node's journals of single slots, for another one that is to cover them. */
  private async clear(span: Span): Promise<void> {
    const narrow = [...this.kept.values()].filter((kept) => !kept.span.isWide && span.has(kept.span.home));
    await Promise.all(narrow.map((kept) => this.closeOwn(kept.span.home)));
  }

  /** Whether no change of the span's rows is under way, here and at the other owners, and none begins. */
  private async isStill(kept: Kept): Promise<boolean> {
    const held = this.holdOthers(kept);
    const isDrained = await this.drained(kept.span);
    if (kept.span.isWide || kept.isBorrowed) return (await held) && isDrained;
    // The others coordinate none of the rows. At worst this node misses their direct changes, and has to try again.
    await Promise.race([held, sleep(this.options.env.timers, DRAIN_MS)]);
    return isDrained;
  }

  /** Whether what this node had begun has ended in time. */
  private drained({ has }: Span): Promise<boolean> {
    return this.until(DRAIN_MS, () => !this.options.coordinator.isAtWork(has));
  }

  private async holdOthers({ span, owners }: Kept): Promise<boolean> {
    const { coordinator, view } = this.options;
    const others = distinctOwners(owners).filter((member) => member !== view.self);
    const message = { kind: span.isWide ? kind.HOLD : kind.HOLD_SLOT, slot: span.home, version: ZERO_VERSION };
    const answers = await Promise.all(others.map((member) => this.ask(member, message)));
    // The journal has to be newer than all that was changed before.
    return answers.every(
      (answer) => answer?.[0] === 1 && coordinator.observe(new ByteReader(answer.subarray(1)).u64()),
    );
  }

  /** Holds back this node's changes of the span's rows, for another node; false: it cannot be now. */
  private async hold(span: Span): Promise<boolean> {
    const { home } = span;
    const owners = this.options.view.owners(home);
    if (!this.mayOpen(span, owners) || !this.same.isKnown(span)) return false;
    await this.clear(span);
    const kept = this.mayOpen(span, owners) ? this.keep(span, owners, { isHold: true, isBorrowed: false }) : undefined;
    if (kept === undefined) return false;
    this.options.env.timers.after(HOLD_MS, () => kept.writer.end());
    const isDrained = await this.drained(span);
    if (!isDrained) kept.writer.end();
    return isDrained && this.kept.get(home) === kept;
  }

  /** Opens the journal's register; undefined: that failed, or it is open already. */
  private async propose({ home, isWide }: Span): Promise<Journal | undefined> {
    let opened: Journal | undefined;
    let isOpen = false;
    const outcome = await this.change(home, (state, ballot) => {
      const found = decodeJournal(state);
      opened = undefined;
      isOpen = found?.isOpen === true;
      const discarded = found?.discarded ?? [];
      const past = found === undefined ? [] : pastWith(found);
      if (isOpen || past.length > MAX_PAST) return state;
      opened = { isOpen: true, isWide, id: ballot, chosen: ZERO_VERSION, discarded, past, last: undefined };
      return encodeJournal(opened, ballot);
    });
    if (isOpen) this.takeOver(home);
    return outcome.kind === 'done' ? opened : undefined;
  }

  // --- closing -----------------------------------------------------------------------------------------------------

  private sweep(): void {
    const nowMs = this.nowMs();
    this.closeWhere(({ writer, id, span, sinceMs }) => {
      // At first transactions that have begun before finish with locks: to the writer these are changes of single rows.
      if (id === undefined || nowMs - sinceMs < 2 * RECENT_MS) return false;
      const { transactions, changes } = writer.takeCounts();
      if (span.isWide && changes > MAX_SINGLE * Math.max(transactions, 1)) {
        this.demand.rest(span, MAX_REST_MS, nowMs);
        return true;
      }
      return nowMs - writer.usedMs > IDLE_MS || !this.options.isAllowed(span);
    });
  }

  private closeWhere(isWanted: (kept: Kept) => boolean): void {
    for (const [home, kept] of this.kept) if (isWanted(kept)) void this.closeOwn(home);
  }

  /** Closes a journal of this node. What waits for it goes on without. */
  private async closeOwn(home: number): Promise<void> {
    const kept = this.kept.get(home);
    if (kept === undefined || kept.isClosing) return;
    const { writer, id, isHold } = kept;
    if (isHold) {
      writer.end();
      return;
    }
    kept.isClosing = true;
    // Still being opened: that will fail.
    if (id === undefined) return;
    await writer.stop();
    if (this.kept.get(home) !== kept) return;
    await this.change(home, writer.closing(id));
    writer.end();
    // Nearly always there is nothing left to do.
    const journal = decodeJournal(this.options.owner.held(journalRowOf(home))?.value);
    if (journal?.isOpen !== false) this.takeOver(home);
  }

  /** Somebody waits for rows of a journal with this home, opened by this change. */
  private want(home: number, id: Version): void {
    const kept = this.kept.get(home);
    this.demand.disturbed(kept?.span ?? spanOfSlot(home), id, this.options.env.clock.wallMs(), this.nowMs());
    if (kept !== undefined) {
      void this.closeOwn(home);
      return;
    }
    const { view } = this.options;
    const writer = memberWithActor(view.topology, id.actor);
    if (writer === undefined || writer === view.self || !view.isHealthy(writer)) {
      this.takeOver(home);
      return;
    }
    this.options.tell(writer, encodeMessage({ kind: kind.WANTED, slot: home, version: id }));
    this.options.env.timers.after(WRITER_MS, () => {
      if (!this.isClosed && this.options.owner.journals.has(home, id)) this.takeOver(home);
    });
  }

  /** A read waits for an entry of the journal with this home (chosen-notices.ts). */
  private remind(home: number): void {
    if (this.kept.has(home) || !this.demand.isAwaitedAnew({ home, isWide: false }, this.nowMs())) return;
    const writer = this.leaseholderOf(home);
    if (writer !== undefined)
      this.options.tell(writer, encodeMessage({ kind: kind.AWAITED, slot: home, version: ZERO_VERSION }));
  }

  private takeOver(home: number): void {
    this.closer.close(home);
  }

  // --- the bus -----------------------------------------------------------------------------------------------------

  /** Answers a request. Throws `DamagedError`. */
  answer(payload: Uint8Array, answer: (bytes: Uint8Array) => void): void {
    const message = decodeMessage(payload);
    if (message.kind === kind.HOLD) void this.answerHold(this.spans.at(message.slot), answer);
    else if (message.kind === kind.HOLD_SLOT) void this.answerHold(spanOfSlot(message.slot), answer);
    else this.same.answer(message, answer);
  }

  private async answerHold(span: Span | undefined, answer: (bytes: Uint8Array) => void): Promise<void> {
    const isHeld = span !== undefined && (await this.hold(span));
    answer(isHeld ? new ByteWriter().u8(1).u64(this.options.coordinator.newestStamp).finish() : Uint8Array.of(0));
  }

  /** Hears a notice. Throws `DamagedError`. */
  hear(payload: Uint8Array): void {
    const { kind: of, slot, version } = decodeMessage(payload);
    const kept = this.kept.get(slot);
    if (of === kind.CHOSEN) void this.apply(slot, version);
    else if (of === kind.AWAITED) kept?.writer.notices.awaited();
    else if (of === kind.RELEASE) {
      if (kept?.isHold === true) kept.writer.end();
    } else if (of === kind.OFFER) {
      this.demand.lent(spanOfSlot(slot), this.nowMs());
      if (this.options.owner.journals.has(slot, version)) void this.open(spanOfSlot(slot), true);
    } else if (of === kind.WANTED) {
      if (kept === undefined) this.takeOver(slot);
      else void this.closeOwn(slot);
    }
  }

  private ask(to: MemberId, message: LeaseMessage): Promise<Uint8Array | undefined> {
    return new Promise((resolve) => {
      this.options.ask(to, encodeMessage(message), (answer) => resolve(answer?.slice()), TIMEOUT_MS);
    });
  }

  private tellOthers({ owners }: Pick<Kept, 'owners'>, message: LeaseMessage): void {
    const { view, tell } = this.options;
    const notice = encodeMessage(message);
    for (const member of distinctOwners(owners)) if (member !== view.self) tell(member, notice);
  }

  private async apply(home: number, version: Version): Promise<void> {
    for (;;) {
      const applied = this.options.owner.journals.chosen(home, version);
      if (typeof applied === 'boolean' || !(await applied)) return;
    }
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  private worldOf({ home, has }: Span): ConstructorParameters<typeof Leaseholder>[0] {
    const { env, view, owner, coordinator } = this.options;
    return {
      home,
      notChosen: coordinator.notChosen,
      covers: has,
      areAllThere: () => view.owners(home).current.every((member) => view.isHealthy(member)),
      held: (row) => owner.held(row),
      load: (row) => owner.load(row),
      whole: (row, state) => owner.whole(row, state),
      propose: (task, deadlineMs) => coordinator.submit(journalRowOf(home), task, deadlineMs),
      apply: (version) => owner.journals.chosen(home, version),
      tell: (version) => this.tellOthers({ owners: view.owners(home) }, { kind: kind.CHOSEN, slot: home, version }),
      nowMs: () => this.nowMs(),
      wallMs: () => env.clock.wallMs(),
      atTurnEnd: (run) => env.timers.atTurnEnd(run),
      after: (ms, run) => void env.timers.after(ms, run),
      watched: (row, task) => this.options.watched(row, task),
      changed: (row, state) => this.options.changed(row, state),
      stuck: () => void this.closeOwn(home),
      over: () => {
        const kept = this.kept.get(home);
        if (kept?.id !== undefined) this.demand.used(kept.span, kept.writer.usedMs);
        this.kept.delete(home);
        this.wide = this.wide.filter((each) => each !== kept);
      },
      resubmit: (row, task, deadlineMs) => coordinator.submit(row, task, deadlineMs),
    };
  }

  /** Changes a journal's register. */
  private async change(home: number, change: JournalChange): Promise<ChangeOutcome<undefined>> {
    const { coordinator } = this.options;
    return await new Promise((done) => {
      const task = { elements: 'here', nextState: change, done } as const;
      coordinator.submit(journalRowOf(home), task, this.nowMs() + PHASE_MS);
    });
  }

  private nowMs(): number {
    return monotonicMs(this.options.env.clock);
  }

  /** Asks again and again; false: it is not so after this time. */
  private async until(ms: number, isSo: () => boolean | Promise<boolean>): Promise<boolean> {
    const untilMs = this.nowMs() + ms;
    while (!(await isSo())) {
      if (this.nowMs() >= untilMs || this.isClosed) return false;
      await sleep(this.options.env.timers, 1);
    }
    return true;
  }
}
