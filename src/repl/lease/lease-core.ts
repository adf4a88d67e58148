/**
 * The life of one lease at one node, as a pure state machine: `step` takes an event and returns effects, which lease.ts
 * carries out. The protocol is described in docs/design/lease.md.
 *
 * ```
 * holding ◀──▶ closed ──▶ acquiring ──▶ opening ──▶ comparing ──▶ open ──▶ stopping ──▶ closing ──▶ closed
 * ```
 *
 * An open lease goes back to `opening` when it is *renewed* for a replica that has missed the opening.
 * If the rows differ, it goes there once by way of `repairing`. `TRANSITIONS` has the remaining arrows, which are those of failures. In every state but `closed`, writes to the
 * lease's slots queue at this node (leaseholder.ts). The writes leave the queue in rounds while the lease is open. When
 * the lease ends, the remaining writes go back to this node's `Coordinator`, which proposes them without a lease.
 *
 * Invariants, which are asserted here and checked with random events in test/repl/lease/lease-core.test.ts:
 * - The journal is opened only after this node's writes in flight have ended.
 * - Rounds run only after a majority of the replicas, including this node, was found to have the same rows.
 * - At most one round is in flight, and it starts only when this node's rows contain all earlier entries.
 * - The clients of a round are answered only after its entry is chosen.
 * - The journal is closed only between rounds or in place of a round's entry. The lease ends only between rounds.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { assert, must, unreachable } from '../../util/assert.ts';
import { isJournalOf, type Journal, versionOfEntry } from '../replica/journal-state.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

export type LeaseState =
  /** There is no lease. This is both the first state and the last, because a `LeaseCore` serves only one lease. */
  | 'closed'
  /** Another node is acquiring the lease, and this node holds its own writes back meanwhile. */
  | 'holding'
  /** This node waits for its writes in flight to end, and for the other replicas to hold their own writes back. */
  | 'acquiring'
  /** The write that opens the journal is in flight. */
  | 'opening'
  /** The journal is open. The replicas compare their rows, to prove that this node has the newest version of each. */
  | 'comparing'
  /** The rows differ. This node finds out which, closes the journal and repairs them, while all writes are held back. */
  | 'repairing'
  /** This node is the leaseholder and runs rounds. */
  | 'open'
  /** The lease has to end, but the leaseholder's last journal entry is still in flight. */
  | 'stopping'
  /** The write that closes the journal is in flight. */
  | 'closing';

const TRANSITIONS: Readonly<Record<LeaseState, readonly LeaseState[]>> = {
  closed: ['acquiring', 'holding'],
  holding: ['closed'],
  acquiring: ['holding', 'opening', 'closed'],
  opening: ['comparing', 'closed'],
  comparing: ['open', 'repairing', 'closing'],
  repairing: ['opening', 'closed'],
  open: ['opening', 'stopping', 'closed'],
  stopping: ['closing', 'closed'],
  closing: ['closed'],
};

const BEFORE_OPEN: ReadonlySet<LeaseState> = new Set(['acquiring', 'opening', 'comparing', 'repairing']);

/**
 * The progress of the leaseholder's current round. In `applying` and `awaiting-replica`, the round's entry is chosen
 * but has not yet been written to this node's rows.
 */
type RoundState = 'none' | 'proposed' | 'applying' | 'awaiting-replica';

/** The result of comparing this node's rows with those of another replica that has the journal open. */
export interface Comparison {
  readonly member: MemberId;
  readonly hasSameRows: boolean;
}

export type LeaseEvent =
  /**
   * The first event of a lease. `acquire`: this node wants the lease. `hold`: another node wants it, and has asked this
   * node to hold its writes back meanwhile.
   */
  | { readonly kind: 'acquire' | 'hold' }
  /** A candidate with precedence has asked for a hold while this node is acquiring the same lease. */
  | { readonly kind: 'give-way' }
  /** The node that asked this node to hold its writes back (HOLD) has ended the hold (RELEASE). */
  | { readonly kind: 'release' }
  /** The lease has to end. */
  | { readonly kind: 'close' }
  /** A replica has missed the opening, and has promised too much since to accept the journal under its present id. */
  | { readonly kind: 'renew' }
  /** This node's replica shows that another node has taken the journal over. */
  | { readonly kind: 'revoked' }
  /**
   * The periodic check that the lease is still useful. `isAllowed` says whether the setting `cluster-leases` still
   * permits the lease.
   */
  | { readonly kind: 'review'; readonly isAllowed: boolean }
  /** The time `wakeAtMs` has come. */
  | { readonly kind: 'wake' }
  | { readonly kind: 'drained' }
  | { readonly kind: 'holds-answered'; readonly areAllHolding: boolean }
  /**
   * The write that opens the journal has ended. `id` is the ballot of that write. `id` is undefined if the write
   * failed, or if it could not open the journal, for example because the journal was open already.
   */
  | { readonly kind: 'journal-opened'; readonly id: Version | undefined }
  | { readonly kind: 'compared'; readonly answers: readonly Comparison[] }
  /** `isClosedHere` is as in `journal-closed`. `isRepaired` is false if the rows were too many, or could not be found. */
  | { readonly kind: 'repaired'; readonly isClosedHere: boolean; readonly isRepaired: boolean }
  | { readonly kind: 'round-started' }
  /** The round's write to the journal is chosen. `entry` is the entry's version, or zero if the round wrote no row. */
  | { readonly kind: 'round-chosen'; readonly entry: Version }
  /** The round's write has certainly had no effect. */
  | { readonly kind: 'round-failed' }
  /**
   * The leaseholder could not append its batch of writes to the journal, because another node has taken the journal
   * over or the entry was too large. Or it cannot tell whether it did.
   */
  | { readonly kind: 'round-abandoned' }
  /**
   * The attempt to write the chosen entry to this node's rows has ended. `missing` means that this node's replica has
   * not accepted the entry yet.
   */
  | { readonly kind: 'applied'; readonly outcome: 'written' | 'missing' | 'failed' }
  /** This node's replica has accepted a new state of the journal. */
  | { readonly kind: 'replica-updated' }
  /**
   * The write that closes the journal has ended. `isClosedHere` says whether this node's own copy of the journal is now
   * closed.
   */
  | { readonly kind: 'journal-closed'; readonly isClosedHere: boolean };

export type LeaseEffect =
  /** Report the event `drained` once this node has no write to the lease's slots in flight. */
  | { readonly kind: 'drain' }
  /** Send HOLD, which asks the other replicas to hold their writes back, and report `holds-answered`. */
  | { readonly kind: 'request-holds' }
  | { readonly kind: 'answer-hold'; readonly isHolding: boolean }
  /** Send RELEASE, which lets the other replicas resume their writes. */
  | { readonly kind: 'release-holds' }
  /** Open the journal, in place of this lease's present one if it has one, and report `journal-opened`. */
  | { readonly kind: 'open-journal' }
  /** Ask the other replicas for a digest of their rows (the SAME request), and report `compared`. */
  | { readonly kind: 'compare'; readonly id: Version }
  /** Send HOLD, close the journal, repair the rows in which these replicas differ, and report `repaired`. */
  | { readonly kind: 'repair'; readonly members: readonly MemberId[] }
  /** The lease is acquired or renewed: start committing the queued writes. */
  | { readonly kind: 'serve' }
  /** Write the chosen entry to this node's rows, and report `applied`. */
  | { readonly kind: 'apply'; readonly entry: Version }
  /** Answer the clients whose writes are in the journal entry that was just chosen. */
  | { readonly kind: 'answer-round' }
  /** Close the journal with `closedJournal`, and report `journal-closed`. */
  | { readonly kind: 'close-journal' }
  /** Do not try to acquire this lease again soon. */
  | { readonly kind: 'back-off' }
  /** Forget the lease, and give the queued writes back to this node's `Coordinator`. */
  | { readonly kind: 'end' }
  /** If the journal may still be open, revoke it like a node that is not the leaseholder (lease-revoker.ts). */
  | { readonly kind: 'revoke' };

export interface LeaseCoreLimits {
  readonly drainMs: number;
  readonly holdMs: number;
  readonly ownReplicaMs: number;
  readonly minAgeMs: number;
  readonly idleMs: number;
  readonly minBackoffMs: number;
  readonly maxBackoffMs: number;
  /**
   * A wide lease is closed when it gets more than this many single-key writes per transaction. The leaseholder has to
   * coordinate all those writes, whereas without the lease all replicas share that work.
   */
  readonly maxWritesPerTransaction: number;
}

const DEFAULT_LIMITS: LeaseCoreLimits = { ...LEASE_LIMITS, maxWritesPerTransaction: 50 };

export interface LeaseCoreOptions {
  readonly self: MemberId;
  readonly replicas: Replicas;
  /** True if the lease covers all slots that have the replicas `replicas`; false if it covers a single slot. */
  readonly isWide: boolean;
  /** Whether this node may open a journal for the slots now. Must have no side effects. */
  mayOpen(): boolean;
  /** Whether a repair of differing rows is worth trying now. Must have no side effects. */
  mayRepair(): boolean;
  /** Whether the topology still gives the lease the same slots and replicas. Must have no side effects. */
  isTopologyUnchanged(): boolean;
  readonly limits?: Partial<LeaseCoreLimits>;
}

const NEVER = Number.POSITIVE_INFINITY;

export class LeaseCore {
  private readonly options: LeaseCoreOptions;
  private readonly limits: LeaseCoreLimits;
  private readonly tally: Tally;
  private current: LeaseState = 'closed';
  private round: RoundState = 'none';
  private startedMs: number | undefined = undefined;
  private deadlineMs = NEVER;
  private drain: 'waiting' | 'done' | 'timed-out' = 'waiting';
  private holds: 'waiting' | 'granted' | 'refused' = 'waiting';
  /**
   * Whether the lease was told to close before its journal was open. The acquisition then continues until the replicas
   * have compared their rows, and the journal is closed at that point.
   */
  private isCancelled = false;
  /** Whether the rows were repaired since the lease was last open. */
  private hasRepaired = false;
  private isRenewalDue = false;
  private renewedMs = Number.NEGATIVE_INFINITY;
  private renewalPauseMs = 0;
  private journalId: Version | undefined = undefined;
  /**
   * The version of the last journal entry that this node has applied to its rows, or tried to apply. It is zero if the
   * journal's last chosen state contains no entry.
   */
  private applied: Version = ZERO_VERSION;
  /** The entry of the current round, once it is chosen. */
  private chosen: Version = ZERO_VERSION;
  private chosenMs = 0;
  private lastTransactionMs = 0;
  /** Transactions and plain writes since the last review. */
  private transactions = 0;
  private writes = 0;
  private effects: LeaseEffect[] = [];

  constructor(options: LeaseCoreOptions) {
    this.options = options;
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.tally = tallyOf(options.replicas);
  }

  // --- queries -----------------------------------------------------------------------------------------------------

  get state(): LeaseState {
    return this.current;
  }

  /** When the shell must report `wake`; Infinity if no deadline is running. */
  get wakeAtMs(): number {
    return this.deadlineMs;
  }

  /** The id of the journal, which is the ballot that opened it. It is undefined until the journal has been opened. */
  get id(): Version | undefined {
    return this.journalId;
  }

  /** When the last transaction arrived. If none has arrived yet, this is when the lease began. */
  get usedMs(): number {
    return this.lastTransactionMs;
  }

  /** Whether new transactions may join the queue, because the lease is open or is expected to open. */
  get acceptsTransactions(): boolean {
    const { current } = this;
    if (current === 'open') return true;
    return !this.isCancelled && BEFORE_OPEN.has(current);
  }

  /** Whether the write that opens the journal must replace this lease's open one. */
  get isRenewing(): boolean {
    return this.journalId !== undefined && !this.hasRepaired;
  }

  /** Whether the journal `id` is being closed for a repair, or has been. */
  get isBetweenJournals(): boolean {
    return this.hasRepaired && (this.current === 'repairing' || this.current === 'opening');
  }

  get mayStartRound(): boolean {
    return this.current === 'open' && this.round === 'none';
  }

  get awaitsDrain(): boolean {
    return this.drain === 'waiting' && (this.current === 'acquiring' || this.current === 'holding');
  }

  get awaitsReplica(): boolean {
    return this.round === 'awaiting-replica';
  }

  /**
   * Decides what the current round may do, given the state of the journal that the round's PREPARE found.
   * - `ours`: the round may append an entry.
   * - `behind`: the journal's last entry is not the one that this node has applied. The round only makes sure that the
   *   last entry is chosen.
   * - `lost`: the round may do nothing. The journal is closed or has another leaseholder, or this lease is ending.
   */
  standingOf(journal: Journal | undefined): 'ours' | 'behind' | 'lost' {
    if (this.current !== 'open' || !isJournalOf(journal, must(this.journalId, 'an open lease has a journal'))) {
      return 'lost';
    }
    return this.hasApplied(journal) ? 'ours' : 'behind';
  }

  /** Whether the journal's last entry is the one that this node has applied last. */
  hasApplied({ last }: Journal): boolean {
    return equalVersions(versionOfEntry(last), this.applied);
  }

  /**
   * Returns the journal state that this node must propose to close its lease. Returns undefined if the journal no
   * longer belongs to this lease, or if its last entry is not known to be chosen. In those cases only a revocation
   * (lease-revoker.ts) can close the journal.
   */
  closedJournal(journal: Journal | undefined): Journal | undefined {
    assert(
      this.round === 'none' || this.round === 'proposed',
      'a journal is not closed while an entry is being applied',
    );
    const id = must(this.journalId, 'only a journal that was opened is closed');
    if (!isJournalOf(journal, id) || !this.hasApplied(journal)) return undefined;
    const chosen = journal.last === undefined ? journal.chosen : this.applied;
    return { ...journal, isOpen: false, chosen, last: undefined };
  }

  // --- events ------------------------------------------------------------------------------------------------------

  /** Counts a transaction for the periodic review of the lease. It bypasses `step` to avoid allocating an event. */
  countTransaction(nowMs: number, count = 1): void {
    this.lastTransactionMs = nowMs;
    this.transactions += count;
  }

  /** Counts commands that need no lease, for its periodic review. The writes of a transaction are not among them. */
  countWrite(count = 1): void {
    this.writes += count;
  }

  step(event: LeaseEvent, nowMs: number): readonly LeaseEffect[] {
    this.effects = [];
    switch (event.kind) {
      case 'acquire':
      case 'hold':
        this.start(event.kind === 'acquire' ? 'acquiring' : 'holding', nowMs);
        break;
      case 'give-way':
        this.giveWay(nowMs);
        break;
      case 'release':
        if (this.current === 'holding') this.endHold();
        break;
      case 'close':
        this.close();
        break;
      case 'renew':
        this.requestRenewal(nowMs);
        break;
      case 'revoked':
        if (this.mayStartRound) this.end();
        break;
      case 'review':
        this.review(event.isAllowed, nowMs);
        break;
      case 'wake':
        if (nowMs >= this.deadlineMs) this.onDeadline();
        break;
      case 'drained':
        if (this.awaitsDrain) this.onDrained(nowMs);
        break;
      case 'holds-answered':
        this.holds = event.areAllHolding ? 'granted' : 'refused';
        if (this.current === 'acquiring' && this.drain !== 'waiting') this.openOrGiveUp();
        break;
      case 'journal-opened':
        this.onOpened(event.id);
        break;
      case 'compared':
        this.onCompared(event.answers);
        break;
      case 'repaired':
        this.onRepaired(event.isClosedHere, event.isRepaired);
        break;
      case 'round-started':
        assert(this.mayStartRound, 'a round starts only in an open lease, after the previous round has ended');
        this.round = 'proposed';
        break;
      case 'round-chosen':
        this.onChosen(event.entry, nowMs);
        break;
      case 'round-failed':
        assert(this.round === 'proposed', 'only a proposed round can fail');
        this.endRound(false);
        break;
      case 'round-abandoned':
        assert(this.round === 'proposed', 'only a proposed round can be abandoned');
        this.round = 'none';
        this.end();
        this.effects.push({ kind: 'revoke' });
        break;
      case 'applied':
        this.onApplied(event.outcome, nowMs);
        break;
      case 'replica-updated':
        if (this.awaitsReplica) this.apply();
        break;
      case 'journal-closed':
        assert(this.current === 'closing', 'only a closing lease writes the closed journal');
        this.end();
        if (!event.isClosedHere) this.effects.push({ kind: 'revoke' });
        break;
      default:
        unreachable(event);
    }
    return this.effects;
  }

  private enter(state: LeaseState): void {
    assert(TRANSITIONS[this.current].includes(state), `a lease cannot go from ${this.current} to ${state}`);
    assert(state === 'stopping' || this.round === 'none', `a lease cannot become ${state} while a round is in flight`);
    this.current = state;
    // A change of state cancels the timeout, except that `stopping` keeps the timeout of the journal entry in flight.
    if (state !== 'stopping') this.deadlineMs = NEVER;
  }

  private onDeadline(): void {
    this.deadlineMs = NEVER;
    if (this.awaitsReplica) this.apply();
    else if (this.current === 'holding') this.endHold();
    else {
      assert(this.current === 'acquiring', `a lease that is ${this.current} has no deadline`);
      if (this.drain === 'waiting') this.drain = 'timed-out';
      if (this.holds !== 'waiting' || !this.needsHolds) this.openOrGiveUp();
    }
  }

  // --- opening -----------------------------------------------------------------------------------------------------

  /**
   * Whether this node may open the journal only after all other replicas have agreed to hold their writes back (HOLD).
   * That is required for a wide lease, because the other replicas coordinate some of its keys.
   *
   * For one slot, the other replicas make only fast-path writes to the slot, and this node does not insist on
   * their answers. If such a write slips through, the replicas' rows differ, and the lease is tried again later.
   */
  private get needsHolds(): boolean {
    return this.options.isWide;
  }

  private start(state: 'acquiring' | 'holding', nowMs: number): void {
    assert(this.startedMs === undefined, 'a lease is started only once');
    this.enter(state);
    this.startedMs = nowMs;
    this.lastTransactionMs = nowMs;
    this.deadlineMs = nowMs + this.limits.drainMs;
    if (state === 'acquiring') this.effects.push({ kind: 'request-holds' });
    this.effects.push({ kind: 'drain' });
  }

  /** The holds that this node has been granted now serve the other candidate, whose RELEASE ends them. */
  private giveWay(nowMs: number): void {
    this.enter('holding');
    this.startedMs = nowMs;
    this.deadlineMs = nowMs + this.limits.drainMs;
    if (this.drain === 'done') this.onDrained(nowMs);
    else if (this.drain === 'timed-out') this.endHold();
  }

  private onDrained(nowMs: number): void {
    this.drain = 'done';
    if (this.current === 'holding') {
      this.deadlineMs = must(this.startedMs, 'a hold has a start') + this.limits.holdMs;
      this.effects.push({ kind: 'answer-hold', isHolding: true });
    } else if (this.holds !== 'waiting') this.openOrGiveUp();
    // Wait for the other replicas to answer HOLD. If their agreement is required, no deadline is needed, because the
    // requests time out by themselves. If it is optional, wait only for `drainMs`, which is shorter than that timeout.
    else this.deadlineMs = this.needsHolds ? NEVER : nowMs + this.limits.drainMs;
  }

  private endHold(): void {
    this.end();
    if (this.drain !== 'done') this.effects.push({ kind: 'answer-hold', isHolding: false });
  }

  private openOrGiveUp(): void {
    this.openIf(this.drain === 'done' && (this.holds === 'granted' || !this.needsHolds));
  }

  private openIf(isReady: boolean): void {
    if (isReady && this.options.mayOpen()) {
      this.enter('opening');
      this.effects.push({ kind: 'open-journal' });
    } else {
      this.effects.push({ kind: 'release-holds' });
      this.end();
    }
  }

  private onOpened(id: Version | undefined): void {
    assert(
      this.current === 'opening' && this.drain === 'done',
      'a journal is opened only after the writes have drained',
    );
    const isRenewal = this.isRenewing;
    if (!isRenewal) this.effects.push({ kind: 'release-holds' });
    if (id === undefined) {
      this.end();
      if (isRenewal) this.effects.push({ kind: 'revoke' });
      return;
    }
    this.applied = ZERO_VERSION;
    this.journalId = id;
    this.enter('comparing');
    this.effects.push({ kind: 'compare', id });
  }

  /**
   * Completes the acquisition if a majority of the replicas has the same rows as this node, and otherwise repairs
   * them or closes the journal. This proves that this node has all chosen writes: every chosen write is stored by a majority, and no
   * earlier write can still be chosen once the journal is open.
   */
  private onCompared(answers: readonly Comparison[]): void {
    assert(this.journalId !== undefined, 'rows are compared only after the journal is open');
    const { tally, options } = this;
    let same = tally.bitOf(options.self);
    for (const { member, hasSameRows } of answers) if (hasSameRows) same |= tally.bitOf(member);
    if (this.current !== 'comparing') return;
    const hasNewestRows = tally.isQuorum(same);
    // A new replica gets its rows from the move.
    const members = answers
      .filter(({ member, hasSameRows }) => !hasSameRows && options.replicas.current.includes(member))
      .map(({ member }) => member);
    if (this.isCancelled || !options.isTopologyUnchanged()) this.closeJournal();
    else if (hasNewestRows) {
      this.hasRepaired = false;
      this.enter('open');
      this.effects.push({ kind: 'serve' });
    } else if (!this.hasRepaired && tally.isQuorum(same | tally.maskOf(members)) && options.mayRepair()) {
      this.hasRepaired = true;
      this.enter('repairing');
      this.effects.push({ kind: 'repair', members });
    } else this.closeJournal();
  }

  private onRepaired(isClosedHere: boolean, isRepaired: boolean): void {
    assert(this.current === 'repairing', 'only a lease whose rows differ repairs them');
    this.openIf(isClosedHere && isRepaired && !this.isCancelled);
    if (!isClosedHere) this.effects.push({ kind: 'revoke' });
  }

  /** A replica may be unable to follow even the renewed journal, so the pause between renewals doubles. */
  private requestRenewal(nowMs: number): void {
    const { minBackoffMs, maxBackoffMs } = this.limits;
    const sinceMs = nowMs - this.renewedMs;
    if (this.current !== 'open' || this.isRenewalDue || sinceMs < this.renewalPauseMs) return;
    this.renewalPauseMs =
      sinceMs > 2 * this.renewalPauseMs ? minBackoffMs : Math.min(2 * this.renewalPauseMs, maxBackoffMs);
    this.renewedMs = nowMs;
    this.isRenewalDue = true;
    if (this.round === 'none') this.renew();
  }

  /** One write closes the journal and opens the next. Nothing needs to be held back, since the slots stay leased. */
  private renew(): void {
    this.isRenewalDue = false;
    this.enter('opening');
    this.effects.push({ kind: 'open-journal' });
  }

  // --- rounds ------------------------------------------------------------------------------------------------------

  private onChosen(entry: Version, nowMs: number): void {
    assert(this.round === 'proposed', 'only a proposed round can be chosen');
    this.chosen = entry;
    this.chosenMs = nowMs;
    if (entry.stamp === 0) this.answerRound(true);
    else this.apply();
  }

  private apply(): void {
    this.round = 'applying';
    this.deadlineMs = NEVER;
    this.effects.push({ kind: 'apply', entry: this.chosen });
  }

  private onApplied(outcome: 'written' | 'missing' | 'failed', nowMs: number): void {
    assert(this.round === 'applying', 'only a chosen entry is written to the rows');
    const deadlineMs = this.chosenMs + this.limits.ownReplicaMs;
    if (outcome === 'missing' && nowMs < deadlineMs) {
      this.round = 'awaiting-replica';
      this.deadlineMs = deadlineMs;
    } else this.answerRound(outcome === 'written');
  }

  /**
   * Answers the clients of a round whose entry is chosen. The entry is committed even if this node could not write it
   * to its own rows. In that case the lease closes, because the next round would read stale rows.
   */
  private answerRound(isInRows: boolean): void {
    this.applied = this.chosen;
    this.effects.push({ kind: 'answer-round' });
    this.endRound(!isInRows);
  }

  private endRound(mustClose: boolean): void {
    this.round = 'none';
    if (this.current === 'stopping') this.closeJournal();
    else if (mustClose) this.close();
    else if (this.isRenewalDue) this.renew();
  }

  // --- closing -----------------------------------------------------------------------------------------------------

  private review(isAllowed: boolean, nowMs: number): void {
    const { limits, transactions, writes } = this;
    if (this.current !== 'open' || nowMs - must(this.startedMs, 'an open lease has a start') < limits.minAgeMs) return;
    this.transactions = 0;
    this.writes = 0;
    const isBottleneck = this.options.isWide && writes > limits.maxWritesPerTransaction * Math.max(transactions, 1);
    if (isBottleneck) this.effects.push({ kind: 'back-off' });
    if (isBottleneck || nowMs - this.lastTransactionMs > limits.idleMs || !isAllowed) this.close();
  }

  private close(): void {
    switch (this.current) {
      case 'holding':
        this.endHold();
        break;
      case 'acquiring':
      case 'opening':
      case 'repairing':
        this.isCancelled = true;
        break;
      case 'comparing':
        this.closeJournal();
        break;
      case 'open':
        this.enter('stopping');
        if (this.round === 'none') this.closeJournal();
        break;
      case 'stopping':
      case 'closing':
      case 'closed':
        break;
    }
  }

  private closeJournal(): void {
    this.enter('closing');
    this.effects.push({ kind: 'close-journal' });
  }

  private end(): void {
    this.enter('closed');
    this.effects.push({ kind: 'end' });
  }
}
