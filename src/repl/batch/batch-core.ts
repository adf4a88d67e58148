/**
 * The proposer of a batch that may write, as a pure state machine (docs/design/batches.md). All commands of a batch take effect at
 * one moment, at which a majority of each row's replicas, its *witnesses*, has the version that they run on.
 *
 * ```
 * hold     claim here ─ claim at the others ─ run ─ COMMIT at the others ─ one confirms ─ COMMIT here
 * direct   claim here ─ run ─ offer to the others ─ one takes it all ─ COMMIT here
 * ```
 *
 * Invariants:
 * - No write is sent before the moment, and no replica becomes a witness after it.
 * - A row is `ordered` only if a majority confirms it after the moment, each a witness or a replica that was behind them.
 * - Every replica that may hold claims is sent a COMMIT.
 * - The effects `run` and `end` occur once each, in this order.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { assert } from '../../util/assert.ts';
import type { ClaimAnswer, ClaimItem, ClaimRequest, CommitRequest, Grant } from './batch-message.ts';
import { BatchParts, Part } from './batch-parts.ts';
import type { BatchRow } from './batch-row.ts';

export interface BatchTerms {
  readonly self: MemberId;
  readonly id: Version;
  /** `direct` requires that all rows have the same replicas, and that this node and any other one are a majority. */
  readonly style: 'direct' | 'hold';
  readonly rows: readonly BatchRow[];
  readonly lifetimeMs: number;
  /** Whether every replica is asked for the states, and not only the fastest. */
  readonly isThorough: boolean;
  /** How long to wait for these replicas, if the batch can go on without them or can ask others instead. */
  graceMs(members: readonly MemberId[], elapsedMs: number): number;
}

export type BatchEvent =
  | { readonly kind: 'start' }
  | {
      readonly kind: 'granted';
      readonly from: MemberId;
      readonly request: ClaimRequest;
      readonly answer: ClaimAnswer | 'unsent' | 'unknown';
    }
  | { readonly kind: 'confirmed'; readonly from: MemberId; readonly answer: Uint8Array | 'unsent' | 'unknown' }
  | { readonly kind: 'ran'; readonly lingers: boolean }
  | { readonly kind: 'wake' };

export type BatchEffect =
  | { readonly kind: 'claim'; readonly to: readonly MemberId[]; readonly request: ClaimRequest }
  | { readonly kind: 'commit'; readonly to: MemberId; readonly request: CommitRequest }
  /** The caller runs the commands on the valid rows, and reports `ran`. */
  | { readonly kind: 'run' }
  /** Every used row has its fate. */
  | { readonly kind: 'end' }
  /** The replica is not known to have the row's write. */
  | { readonly kind: 'missed'; readonly to: MemberId; readonly row: BatchRow };

export class BatchCore {
  style: BatchTerms['style'];
  /** When the caller must pass the event `wake`. */
  wakeAtMs = Number.POSITIVE_INFINITY;
  readonly parts: BatchParts<Part>;
  private phase: 'local' | 'remote' | 'running' | 'offering' | 'committing' | 'ended' = 'local';
  private readonly terms: BatchTerms;
  private used: BatchRow[] = [];
  private lingers = false;
  private startMs = 0;
  private nowMs = 0;
  private effects: BatchEffect[] = [];

  constructor(terms: BatchTerms) {
    this.terms = terms;
    this.style = terms.style;
    this.parts = new BatchParts(terms.self, terms.rows, (member) => new Part(member));
    assert(
      terms.style !== 'direct' || this.parts.own?.rows.length === terms.rows.length,
      'a direct batch has all rows here',
    );
  }

  step(event: BatchEvent, nowMs: number): readonly BatchEffect[] {
    this.effects = [];
    this.nowMs = nowMs;
    switch (event.kind) {
      case 'start':
        this.startMs = nowMs;
        if (this.parts.own === undefined) this.askOthers();
        else this.ask(this.parts.own, () => 'state');
        break;
      case 'granted': {
        const part = this.parts.of(event.from);
        if (part.awaited === event.request) this.granted(part, event.request, event.answer);
        break;
      }
      case 'ran':
        this.ran(event.lingers);
        break;
      case 'confirmed':
        this.confirmed(this.parts.of(event.from), event.answer);
        break;
      case 'wake':
        if (this.phase === 'remote') this.endRound();
    }
    return this.effects;
  }

  /**
   * Whether the order of the commands can still be established if the answers that are missing in the second round never
   * come. That is not so for a batch on several keys that has already done without another replica.
   */
  get bearsDoubt(): boolean {
    const isBearable = ({ isConfirmed, isFragile, replicas }: BatchRow): boolean =>
      this.style === 'direct' ? replicas.asked.length === replicas.tally.members.length : isConfirmed || isFragile;
    return this.used.length === 1 || this.used.every(isBearable);
  }

  /**
   * Whether the batch could take effect in part if this replica's answer stayed unknown: it has an offer of several rows,
   * which no replica is known to have taken.
   */
  dependsOn(member: MemberId): boolean {
    const isOffered = this.style === 'direct' && this.phase === 'offering' && this.used.length > 1;
    return isOffered && this.parts.of(member).awaited !== undefined;
  }

  /** Past this time, the claims could expire before a COMMIT arrives, so the batch writes nothing. */
  private get dueMs(): number {
    return this.startMs + this.terms.lifetimeMs / 2;
  }

  // --- reading -------------------------------------------------------------------------------------------------------

  private ask(part: Part, wantsOf: (row: BatchRow) => ClaimItem['wants']): void {
    const { id, lifetimeMs } = this.terms;
    const items = part.rows.map((each): ClaimItem => {
      const { row, ballot, version, hasState } = each;
      return { row, ballot, have: hasState ? version : undefined, wants: wantsOf(each), value: undefined };
    });
    const request = (part.awaited = { style: 'hold', id, lifetimeMs, lingers: false, items } as const);
    part.mayHold = true;
    this.effects.push({ kind: 'claim', to: [part.member], request });
  }

  private askOthers(): void {
    this.phase = 'remote';
    for (const part of this.parts.others) this.ask(part, (row) => row.wantsFrom(part.member, this.terms));
    if (this.parts.others.length === 0) this.endRound();
    else this.wakeAtMs = this.dueMs;
  }

  private granted(part: Part, { items }: ClaimRequest, answer: ClaimAnswer | 'unsent' | 'unknown'): void {
    const { member, rows } = part;
    part.awaited = undefined;
    if (answer === 'unsent') part.mayHold = false;
    else if (answer !== 'unknown') {
      for (const item of answer.reserved) (rows[item] as BatchRow).isReserved = true;
      if (answer.reserved.length > 0 && this.style === 'direct') this.style = 'hold';
      for (let i = 0; i < rows.length; i++)
        (rows[i] as BatchRow).note(member, answer.grants[i] as Grant, (items[i] as ClaimItem).have);
    }
    if (this.phase !== 'local') this.judgeRound();
    else if (this.style === 'direct' || this.terms.rows.every(({ isBusy }) => isBusy))
      this.run(({ hasState }) => hasState);
    else this.askOthers();
  }

  /** A batch waits briefly for more witnesses than a majority, so that it can afford to lose one. */
  private judgeRound(): void {
    const { terms, nowMs } = this;
    const awaited = this.parts.awaitedMembers();
    const isSettled = (row: BatchRow): boolean => row.isClaimed || row.isBusy;
    if (awaited.length > 0 && !terms.rows.every(isSettled)) return;
    const graceMs = awaited.length === 0 ? 0 : terms.graceMs(awaited, nowMs - this.startMs);
    if (graceMs === 0) this.endRound();
    else this.wakeAtMs = Math.min(this.wakeAtMs, nowMs + Math.min(graceMs, (this.dueMs - nowMs) / 2));
  }

  private endRound(): void {
    this.parts.stopWaiting();
    for (const row of this.terms.rows) row.countThoseBehind();
    this.run((row) => row.isClaimed);
  }

  private run(isValid: (row: BatchRow) => boolean): void {
    for (const row of this.terms.rows) row.isValid = !row.isBusy && isValid(row);
    this.phase = 'running';
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    this.effects.push({ kind: 'run' });
  }

  // --- writing -------------------------------------------------------------------------------------------------------

  private ran(lingers: boolean): void {
    const { style, terms } = this;
    assert(this.phase === 'running', 'the commands of a batch run once');
    if (this.nowMs > this.dueMs) for (const row of terms.rows) row.isUsed = false;
    this.used = terms.rows.filter(({ isUsed }) => isUsed);
    this.lingers = lingers;
    for (const { isValid, written, ballot } of this.used)
      assert(isValid && (written === undefined || ballot !== undefined), 'a command may use only what is claimed');
    if (style === 'direct' && this.used.length > 0) {
      this.offer();
      return;
    }
    const isLast = this.commitsLast();
    this.phase = isLast ? 'offering' : 'committing';
    for (const part of isLast ? this.parts.others : this.parts.all) {
      if (part.mayHold) this.commit(part);
      else this.count(part, 'unsent');
    }
    if (!isLast) this.judgeCommit();
  }

  /** Whether this node has writes that must leave no trace if the others abort the batch (take-over.ts). */
  private commitsLast(): boolean {
    const isAbortable = ({ written, replicas }: BatchRow): boolean =>
      written !== undefined && replicas.tally.members.length > 2;
    return this.parts.own?.rows.some(isAbortable) === true;
  }

  private offer(): void {
    const { used, lingers } = this;
    const { others } = this.parts;
    const { id, lifetimeMs } = this.terms;
    const items = used.map(({ row, ballot, version, written }): ClaimItem => {
      return { row, ballot: written && ballot, have: version, wants: 'version', value: written };
    });
    const request = { style: 'direct', id, lifetimeMs, lingers, items } as const;
    this.phase = 'offering';
    for (const part of others) {
      part.rows = used;
      part.awaited = request;
    }
    this.effects.push({ kind: 'claim', to: others.map(({ member }) => member), request });
  }

  private commit(part: Part): void {
    const writes: CommitRequest['writes'][number][] = [];
    for (let item = 0; item < part.rows.length; item++) {
      const { written } = part.rows[item] as BatchRow;
      if (written !== undefined) writes.push({ item, value: written });
    }
    const request = (part.awaited = { id: this.terms.id, lingers: this.lingers, isInDoubt: false, writes });
    this.effects.push({ kind: 'commit', to: part.member, request });
  }

  private confirmed(part: Part, answer: Uint8Array | 'unsent' | 'unknown'): void {
    if (part.awaited === undefined) return;
    part.awaited = undefined;
    const isAll = this.count(part, answer);
    if (this.phase === 'offering')
      this.judgeOffer(part, this.style === 'direct' ? isAll : typeof answer !== 'string' && answer.includes(1));
    else if (this.phase === 'committing') this.judgeCommit();
    else if (!isAll) for (const row of part.rows) this.noteMissed(row, part.member);
  }

  /** Returns true if the node has confirmed all its rows. */
  private count({ member, rows }: Part, answer: Uint8Array | 'unsent' | 'unknown'): boolean {
    if (answer === 'unknown') return false;
    let isAll = true;
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i] as BatchRow;
      const bit = row.replicas.tally.bitOf(member);
      if (answer !== 'unsent' && answer[i] === 1) row.confirmed |= bit;
      else {
        row.refused |= bit;
        isAll = false;
      }
    }
    return isAll;
  }

  /** This node accepts last, as on the fast path, so a batch that all others refuse has certainly had no effect. */
  private judgeOffer({ member }: Part, isTaken: boolean): void {
    const own = this.parts.own as Part;
    if (isTaken) {
      if (this.style === 'direct') for (const row of this.used) row.witnesses |= row.replicas.tally.bitOf(member);
      this.phase = 'committing';
      this.commit(own);
    } else if (this.parts.awaitedMembers().length === 0) {
      this.count(own, 'unsent');
      const isInDoubt = this.used.some(({ refused, replicas }) => refused !== replicas.tally.maskOf(replicas.asked));
      const request = { id: this.terms.id, lingers: false, isInDoubt, writes: [] };
      this.effects.push({ kind: 'commit', to: own.member, request });
      this.judgeCommit();
    }
  }

  private judgeCommit(): void {
    const awaited = this.parts.awaitedMembers();
    if (awaited.length > 0 && !this.used.every(({ isConfirmed }) => isConfirmed)) return;
    this.phase = 'ended';
    for (const row of this.used) {
      row.conclude();
      if (row.written === undefined) continue;
      const { tally, asked } = row.replicas;
      for (const member of tally.members)
        if (!awaited.includes(member) || !asked.includes(member)) this.noteMissed(row, member);
    }
    this.effects.push({ kind: 'end' });
  }

  private noteMissed(row: BatchRow, to: MemberId): void {
    const hasIt = (row.confirmed & row.replicas.tally.bitOf(to)) !== 0;
    if (!hasIt && row.written !== undefined && row.fate !== 'void') this.effects.push({ kind: 'missed', to, row });
  }
}
