/** One lease at this node: the shell that carries out the effects of lease-core.ts, and reports their results to it. */

import { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { monotonicMs, type Timer } from '../../env/env.ts';
import { journalRowOf } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { must } from '../../util/assert.ts';
import { decodeJournal, encodeJournal, type Journal, MAX_PAST, pastWith } from '../replica/journal-state.ts';
import type { Span } from '../replica/span.ts';
import { LeaseCore, type LeaseEffect, type LeaseEvent } from './lease-core.ts';
import { askReplica, type LeaseDeps, notifyReplicas, otherReplicas, writeJournal } from './lease-deps.ts';
import { LEASE_LIMITS, ROUND_TRIPS } from './lease-limits.ts';
import { kind } from './lease-message.ts';
import { Leaseholder, type LeaseholderDeps } from './leaseholder.ts';
import { compareRows } from './same-rows.ts';

/** What one lease needs from `Leases` (leases.ts), which manages all leases of the node. */
export interface LeaseTable {
  mayOpen(span: Span, replicas: Replicas): boolean;
  /** Sends the event `drained` to the lease once this node has no write to the lease's slots in flight. */
  drain(lease: Lease): void;
  opened(lease: Lease): void;
  backOff(lease: Lease): void;
  ended(lease: Lease): void;
  revoke(home: number): void;
}

export interface LeaseTerms {
  readonly span: Span;
  readonly replicas: Replicas;
  /** The previous leaseholder of the slot has offered the lease to this node. */
  readonly isTransfer: boolean;
}

export class Lease {
  readonly span: Span;
  readonly replicas: Replicas;
  readonly isTransfer: boolean;
  readonly core: LeaseCore;
  /** Queues the writes to the lease's slots, and runs them while the lease is open. */
  readonly holder: Leaseholder;
  private readonly deps: LeaseDeps;
  private readonly table: LeaseTable;
  /**
   * Answers the HOLD request for which this node holds its writes back. It is undefined if this node wants the lease
   * itself.
   */
  private answerHold: ((answer: Uint8Array) => void) | undefined = undefined;
  /** The versions of the entries that were proposed in earlier journals of the slot but were not chosen. */
  private discarded: readonly Version[] = [];
  private whenEnded: (() => void) | undefined = undefined;
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;

  constructor(deps: LeaseDeps, table: LeaseTable, { span, replicas, isTransfer }: LeaseTerms) {
    const { view, replica } = deps;
    this.deps = deps;
    this.table = table;
    this.span = span;
    this.replicas = replicas;
    this.isTransfer = isTransfer;
    this.core = new LeaseCore({
      self: view.self,
      replicas,
      isWide: span.isWide,
      isTransfer,
      mayOpen: () => table.mayOpen(span, replicas),
      isTopologyUnchanged: () => view.replicas(span.home) === replicas && replica.journals.spans.isInForce(span),
      limits: {
        drainMs: LEASE_LIMITS.drainMs + ROUND_TRIPS.drain * view.remoteRttMs(),
        holdMs: LEASE_LIMITS.holdMs + ROUND_TRIPS.hold * view.remoteRttMs(),
      },
    });
    this.holder = new Leaseholder(this.holderDeps());
  }

  /** Holds this node's writes back for another node, and answers its HOLD request. */
  hold(answer: (bytes: Uint8Array) => void): void {
    this.answerHold = answer;
    this.step({ kind: 'hold' });
  }

  /**
   * Closes the lease. If this call starts to close a journal, the promise resolves when the lease has ended. Otherwise
   * the promise resolves at once.
   */
  close(): Promise<void> {
    const { state } = this.core;
    return new Promise((resolve) => {
      if (state === 'open' || state === 'comparing') this.whenEnded = resolve;
      else resolve();
      this.step({ kind: 'close' });
    });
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
        void this.requestHolds();
        break;
      case 'answer-hold':
        must(this.answerHold, 'a hold has a request to answer')(this.encodeHoldAnswer(effect.isHolding));
        break;
      case 'release-holds':
        notifyReplicas(deps, this.replicas, { kind: kind.RELEASE, slot: span.home, version: ZERO_VERSION });
        break;
      case 'open-journal':
        void this.openJournal();
        break;
      case 'compare':
        void compareRows(deps, this, effect.id).then((answers) => this.step({ kind: 'compared', answers }));
        break;
      case 'repair':
        deps.suspect(effect.member, span.slots);
        break;
      case 'serve':
        table.opened(this);
        holder.begin(effect.isAtAllReplicas ? undefined : this.discarded);
        break;
      case 'apply':
        this.apply(effect.entry);
        break;
      case 'answer-round':
        holder.answerRound();
        break;
      case 'close-journal':
        void this.closeJournal();
        break;
      case 'back-off':
        table.backOff(this);
        break;
      case 'end':
        table.ended(this);
        holder.end();
        this.whenEnded?.();
        break;
      case 'revoke':
        table.revoke(span.home);
        break;
    }
  }

  private async requestHolds(): Promise<void> {
    const { deps, span } = this;
    const request = { kind: span.isWide ? kind.HOLD : kind.HOLD_SLOT, slot: span.home, version: ZERO_VERSION };
    const answers = await Promise.all(otherReplicas(deps, this.replicas).map((to) => askReplica(deps, to, request)));
    // The journal's ballot must be above all earlier writes, so this node advances its clock to the newest timestamp
    // that each replica reports.
    const areAllHolding = answers.every(
      (answer) => answer?.[0] === 1 && deps.coordinator.observe(new ByteReader(answer.subarray(1)).u64()),
    );
    this.step({ kind: 'holds-answered', areAllHolding });
  }

  private encodeHoldAnswer(isHolding: boolean): Uint8Array {
    return isHolding ? new ByteWriter().u8(1).u64(this.deps.coordinator.newestStamp).finish() : Uint8Array.of(0);
  }

  private async openJournal(): Promise<void> {
    const { home, isWide } = this.span;
    let opened: Journal | undefined;
    const outcome = await writeJournal(this.deps, home, (state, ballot) => {
      const found = decodeJournal(state);
      opened = undefined;
      const discarded = found?.discarded ?? [];
      const past = found === undefined ? [] : pastWith(found);
      if (found?.isOpen === true || past.length > MAX_PAST) return state;
      opened = { isOpen: true, isWide, id: ballot, chosen: ZERO_VERSION, discarded, past, last: undefined };
      return encodeJournal(opened, ballot);
    });
    this.discarded = opened?.discarded ?? [];
    this.step({ kind: 'journal-opened', id: outcome.kind === 'done' ? opened?.id : undefined });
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

  private async closeJournal(): Promise<void> {
    const { home } = this.span;
    await writeJournal(this.deps, home, (state, ballot) => {
      const closed = this.core.closedJournal(decodeJournal(state));
      return closed === undefined ? state : encodeJournal(closed, ballot);
    });
    const journal = decodeJournal(this.deps.replica.held(journalRowOf(home))?.value);
    this.step({ kind: 'journal-closed', isClosedHere: journal?.isOpen === false });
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
      areAllHealthy: () => view.replicas(home).current.every((member) => view.isHealthy(member)),
      held: (row) => replica.held(row),
      load: (row) => replica.load(row),
      whole: (row, state) => replica.whole(row, state),
      submit: (row, task, deadlineMs) => coordinator.submit(row, task, deadlineMs),
      tell: (version) => notifyReplicas(deps, view.replicas(home), { kind: kind.CHOSEN, slot: home, version }),
      nowMs: () => this.nowMs(),
      wallMs: () => env.clock.wallMs(),
      atTickEnd: (run) => env.timers.atTickEnd(run),
      after: (ms, run) => void env.timers.after(ms, run),
      watched: (row, task) => deps.watched(row, task),
      changed: (row, state) => deps.changed(row, state),
    };
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
