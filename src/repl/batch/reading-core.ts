/**
 * The proposer of a batch that only reads, as a pure state machine (docs/design/reads.md).
 *
 * ```
 * look    read here ─ read at the others ─ unless all were still: check that the versions are unchanged ─ run
 * share   claim here ─ claim at the others ─ let replicas that lag catch up ─ run ─ COMMIT, which checks the versions
 * ```
 *
 * Invariants:
 * - A row is `ordered` only if a majority of its replicas is known to have had its version at the batch's moment.
 * - Every replica that may hold claims is sent a COMMIT.
 * - The effects `run` and `end` occur once each, in this order.
 */

import type { MemberId } from '../../cluster/member.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { assert } from '../../util/assert.ts';
import type { BatchEffect, BatchEvent, BatchTerms } from './batch-core.ts';
import type { ClaimAnswer, ClaimItem, ClaimRequest, Grant, Reading } from './batch-message.ts';
import { BatchParts, Part } from './batch-parts.ts';
import type { BatchRow } from './batch-row.ts';

export interface ReadingTerms extends Omit<BatchTerms, 'style'> {
  readonly style: 'look' | 'share';
  /** Whether leases stay paused until all replicas have answered the COMMIT. */
  readonly isUrgent: boolean;
  /** Is called before the start, which a mark must precede. Returns undefined for a node of an earlier release. */
  readingAt(member: MemberId): Reading | undefined;
}

class ReadPart extends Part {
  readonly reading: Reading | undefined;
  /** The rows of its latest request. */
  asked: readonly BatchRow[] = [];
  isAtOnce = false;
  /** Whether it had the reported versions already when the batch started. */
  isStill = false;

  constructor(member: MemberId, reading: Reading | undefined) {
    super(member);
    this.reading = reading;
  }
}

export class ReadingCore {
  readonly style: ReadingTerms['style'];
  /** When the caller must pass the event `wake`. */
  wakeAtMs = Number.POSITIVE_INFINITY;
  readonly parts: BatchParts<ReadPart>;
  private phase: 'local' | 'remote' | 'catching-up' | 'checking' | 'running' | 'committing' | 'ended' = 'local';
  private readonly terms: ReadingTerms;
  private lingers = false;
  private nowMs = 0;
  private effects: BatchEffect[] = [];

  constructor(terms: ReadingTerms) {
    this.terms = terms;
    this.style = terms.style;
    this.parts = new BatchParts(terms.self, terms.rows, (member) => new ReadPart(member, terms.readingAt(member)));
  }

  step(event: BatchEvent, nowMs: number): readonly BatchEffect[] {
    const { phase } = this;
    const { own } = this.parts;
    this.effects = [];
    this.nowMs = nowMs;
    switch (event.kind) {
      case 'start':
        if (own === undefined) this.askOthers();
        else this.ask(own, own.rows, this.style);
        break;
      case 'granted': {
        const part = this.parts.of(event.from);
        if (part.awaited === event.request) this.granted(part, event.request, event.answer);
        break;
      }
      case 'ran':
        assert(phase === 'running', 'the commands of a batch run once');
        this.lingers = this.terms.isUrgent && this.terms.rows.some(isLeased);
        this.phase = 'committing';
        this.commit();
        this.judgeCommit();
        break;
      case 'confirmed':
        if (phase === 'committing') this.confirmed(this.parts.of(event.from), event.answer);
        break;
      case 'wake':
        if (phase === 'remote' || phase === 'catching-up' || phase === 'checking') this.endRound();
    }
    return this.effects;
  }

  // --- rounds --------------------------------------------------------------------------------------------------------

  private ask(part: ReadPart, rows: readonly BatchRow[], style: ClaimRequest['style']): void {
    if (rows.length === 0) return;
    const { id, lifetimeMs } = this.terms;
    const items = rows.map((each): ClaimItem => {
      const have = each.hasState || style === 'catch-up' ? each.version : undefined;
      return { row: each.row, ballot: undefined, have, wants: this.wantsOf(part, each), value: undefined };
    });
    const request = (part.awaited = { style, id, lifetimeMs, lingers: false, items, reading: part.reading });
    part.asked = rows;
    part.mayHold = style !== 'look';
    this.effects.push({ kind: 'claim', to: [part.member], request });
  }

  private wantsOf(part: ReadPart, row: BatchRow): ClaimItem['wants'] {
    const { phase, terms } = this;
    if (phase === 'checking') return 'version';
    if (part === this.parts.own) return 'state';
    return phase === 'catching-up' ? 'version' : row.wantsFrom(part.member, terms);
  }

  private askOthers(): void {
    this.phase = 'remote';
    for (const part of this.parts.others) this.ask(part, part.rows, this.style);
    this.awaitRound();
  }

  private awaitRound(): void {
    const { terms, phase } = this;
    const awaited = this.parts.awaitedMembers();
    if (awaited.length === 0) this.endRound();
    else if (terms.isThorough && phase !== 'catching-up') this.wakeAtMs = this.nowMs + terms.lifetimeMs / 2;
    else this.wakeAtMs = this.nowMs + terms.graceMs(awaited, Number.POSITIVE_INFINITY);
  }

  private granted(part: ReadPart, { items }: ClaimRequest, answer: ClaimAnswer | 'unsent' | 'unknown'): void {
    const { member, asked } = part;
    part.awaited = undefined;
    if (typeof answer !== 'string') {
      part.isAtOnce = answer.isAtOnce;
      part.isStill = part === this.parts.own ? answer.isAtOnce : answer.stillness?.isStill === true;
      for (const item of answer.reserved) (asked[item] as BatchRow).isReserved = true;
      for (let i = 0; i < asked.length; i++) {
        const row = asked[i] as BatchRow;
        const grant = answer.grants[i] as Grant;
        if (this.phase !== 'checking') row.note(member, grant, (items[i] as ClaimItem).have, part === this.parts.own);
        else if (grant === 'same') row.confirmed |= bitOf(part, row);
      }
    }
    if (this.phase === 'local') this.askOthers();
    else this.judgeRound();
  }

  private judgeRound(): void {
    const { terms, phase, nowMs } = this;
    const awaited = this.parts.awaitedMembers();
    // Any replica that has not answered yet may be the leaseholder, whose version counts.
    const isSettled = (row: BatchRow): boolean =>
      phase === 'checking'
        ? row.isConfirmed || !row.hasQuorum
        : row.isBusy || !(this.lags(row) || (phase === 'remote' && isLeased(row)));
    if (awaited.length === 0 || terms.rows.every(isSettled)) this.endRound();
    else if (this.style === 'share' && terms.rows.every(({ isGranted }) => isGranted))
      this.wakeAtMs = Math.min(this.wakeAtMs, nowMs + terms.graceMs(awaited, Number.POSITIVE_INFINITY));
  }

  /** Whether the row needs further replicas to report its highest version. */
  private lags(row: BatchRow): boolean {
    if (!row.hasQuorum || (isLeased(row) && row.hasHigher)) return true;
    const needsOwn = this.style === 'share' && isDelta(row.before);
    return needsOwn && (row.dissenters & row.replicas.tally.bitOf(this.terms.self)) !== 0;
  }

  private endRound(): void {
    this.parts.stopWaiting();
    if (this.phase === 'checking') this.run((row) => row.hasState && row.isConfirmed);
    else if (this.phase === 'catching-up') this.run((row) => row.hasQuorum);
    else if (this.style === 'look') this.check();
    else this.catchUp();
  }

  private catchUp(): void {
    const lagging = this.terms.rows.filter((row) => row.isGranted && !row.isBusy && this.lags(row));
    this.phase = 'catching-up';
    for (const row of lagging) row.takeHighest();
    for (const part of this.parts.all) {
      const rows = lagging.filter((row) => (row.dissenters & bitOf(part, row)) !== 0);
      this.ask(part, rows, 'catch-up');
    }
    this.awaitRound();
  }

  /**
   * If all witnesses were still, the batch's moment was its start. Otherwise, if only one other node was asked and has read
   * all its rows at once, that was the moment. This node has read its own before, so it only has to read them again.
   */
  private check(): void {
    const last = this.parts.others.length > 1 ? undefined : (this.parts.others[0] ?? this.parts.own);
    const isWitness = (part: ReadPart, row: BatchRow): boolean => (row.witnesses & bitOf(part, row)) !== 0;
    const areStill = this.parts.all.every((part) => part.isStill || !part.rows.some((row) => isWitness(part, row)));
    this.phase = 'checking';
    for (const part of this.parts.all) {
      const rows = part.rows.filter((row) => row.hasQuorum && isWitness(part, row));
      if (areStill || (part === last && part.isAtOnce)) for (const row of rows) row.confirmed |= bitOf(part, row);
      else this.ask(part, rows, 'look');
    }
    this.awaitRound();
  }

  private run(isValid: (row: BatchRow) => boolean): void {
    for (const row of this.terms.rows) row.isValid = !row.isBusy && isValid(row);
    this.phase = 'running';
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    this.effects.push({ kind: 'run' });
  }

  // --- the end -------------------------------------------------------------------------------------------------------

  /** This node comes last, because it may hold a lease, whose next entry must not overtake these requests. */
  private commit(): void {
    const request = { id: this.terms.id, lingers: this.lingers, isInDoubt: false, writes: [] };
    for (const part of [...this.parts.others, this.parts.own]) {
      if (part?.mayHold !== true) continue;
      part.awaited = request;
      this.effects.push({ kind: 'commit', to: part.member, request });
    }
  }

  private confirmed(part: ReadPart, answer: Uint8Array | 'unsent' | 'unknown'): void {
    part.awaited = undefined;
    if (typeof answer !== 'string')
      for (const [i, row] of part.rows.entries()) if (answer[i] === 1) row.confirmed |= bitOf(part, row);
    this.judgeCommit();
  }

  private judgeCommit(): void {
    const { rows } = this.terms;
    if (this.parts.awaitedMembers().length > 0 && !rows.every((row) => !row.isUsed || row.isConfirmed)) return;
    this.phase = 'ended';
    for (const row of rows) {
      assert(
        !row.isUsed || (row.isValid && row.written === undefined),
        'a read uses only valid rows, and changes none',
      );
      if (row.isUsed) row.conclude();
    }
    if (this.lingers) {
      this.lingers = false;
      this.commit();
    }
    this.effects.push({ kind: 'end' });
  }
}

function bitOf({ member }: ReadPart, { replicas }: BatchRow): number {
  return replicas.tally.bitOf(member);
}

function isLeased({ isReserved }: BatchRow): boolean {
  return isReserved;
}
