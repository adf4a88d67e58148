/**
 * The claims that batches hold at this replica, and what waits for them (docs/design/batches.md). A claim is a lock in
 * memory. The table does no I/O and has no timers.
 *
 * ```
 * claim        keeps waiting
 * shared       ACCEPTs, exclusive claims; those of batches that only read let a replica catch up (`letPass`)
 * exclusive    those, and READs, PREPAREs and shared claims
 * lingering    ACCEPTs, exclusive claims of other nodes
 * ```
 *
 * Invariants:
 * - The held claims of two batches never exclude each other.
 * - A claim waits only for those of older batches, so batches cannot deadlock.
 * - When claims end, ordinary requests go before the waiting claims. A row for which an ordinary write has waited is
 *   *wanted*, and no batch that writes claims it again before an ACCEPT has passed. A batch that only reads queues behind
 *   that write, unless it is older than a holder. So batches starve nobody.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { type RowName, slotOfRow, speaksForSlot } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { assert } from '../../util/assert.ts';
import type { ReplicaRequest } from '../register/replica-message.ts';
import { type Chained, RowTable } from '../register/row-table.ts';
import { hasSlot, type SlotRange } from './slot-list.ts';

export interface Passage {
  /** The highest ballot that may pass. */
  readonly ceiling: Version;
  /** Is called just before a write passes. */
  passing(): void;
}

export class Claim implements Chained<Claim> {
  readonly set: ClaimSet;
  readonly row: RowName;
  /** Set if the claim is exclusive. It then stands for a promise of this ballot. */
  readonly ballot: Version | undefined;
  state: 'queued' | 'held' | 'lingering' | 'ended' = 'queued';
  /** Whether a request waits for it. Only such claims end when the set's lifetime is over. */
  isAwaited = false;
  /** Set if its batch wants the row to catch up. */
  passage: Passage | undefined = undefined;
  /** Whether a write has been allowed to pass it. */
  isPassed = false;
  chain = 0;
  behind: Claim | undefined = undefined;

  constructor(set: ClaimSet, row: RowName, ballot: Version | undefined) {
    this.set = set;
    this.row = row;
    this.ballot = ballot;
  }
}

/** The claims of one batch. */
export class ClaimSet {
  readonly id: Version;
  readonly lifetimeMs: number;
  /** By the index of the request's item. */
  readonly claims: (Claim | undefined)[] = [];
  requests: (() => void)[] = [];
  batches: (() => void)[] = [];
  readonly onlyReads: boolean;
  /** The epoch in which the batch has chosen its replicas. */
  readonly epoch: number;

  constructor(id: Version, lifetimeMs: number, onlyReads = false, epoch = 0) {
    this.epoch = epoch;
    this.onlyReads = onlyReads;
    this.id = id;
    this.lifetimeMs = lifetimeMs;
  }
}

export class ClaimTable {
  private readonly rows = new RowTable<Claim>();
  private sets: readonly ClaimSet[] = [];
  /** The wanted rows and slots, each with the time for which it stays wanted at most. */
  private readonly wanted = new Map<RowName | number, number>();
  /** For each slot, the number of claims and of entries in `wanted`. */
  private readonly bySlot = new Uint32Array(SLOT_COUNT);
  private count = 0;

  get isEmpty(): boolean {
    return this.count === 0;
  }

  /** Whether requests in the slot need not consult this table. */
  isQuiet(slot: number): boolean {
    return this.count === 0 || this.bySlot[slot] === 0;
  }

  // --- batches -------------------------------------------------------------------------------------------------------

  open(set: ClaimSet): void {
    this.sets = [...this.sets, set];
  }

  isWanted(row: RowName): boolean {
    return this.wanted.size > 0 && (this.wanted.has(row) || this.wanted.has(slotOfRow(row)));
  }

  /** Whether a flush marker, a lease or a fence waits for the claims in the slot. */
  isSlotWanted(slot: number): boolean {
    return this.wanted.size > 0 && this.wanted.has(slot);
  }

  /**
   * Returns a claim whose end a reading batch must await, so that the write which waits for it goes first. If a younger
   * batch holds the row, the reader joins that one instead, since it must not wait for it.
   */
  beforeWrite(set: ClaimSet, row: RowName): Claim | undefined {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return undefined;
    for (let other = this.rows.get(row); other; other = other.behind)
      if (other.row === row && isGranted(other) && compareVersions(other.set.id, set.id) >= 0) return undefined;
    return this.anyOn(row);
  }

  /** Adds a queued claim. Returns undefined if it would have to wait for a younger batch. */
  enqueue(set: ClaimSet, row: RowName, ballot: Version | undefined): Claim | undefined {
    const claim = new Claim(set, row, ballot);
    const slot = slotOfRow(row);
    for (let other = this.isQuiet(slot) ? undefined : this.rows.get(row); other; other = other.behind)
      if (excludes(other, claim) && compareVersions(other.set.id, set.id) >= 0) return undefined;
    this.rows.insert(claim);
    this.countIn(slot, 1);
    return claim;
  }

  /** Returns an earlier claim for which a queued one must wait. The table links each claim to the earlier ones. */
  ahead(claim: Claim): Claim | undefined {
    for (let other = claim.behind; other; other = other.behind) if (excludes(other, claim)) return other;
    return undefined;
  }

  grant(claim: Claim): void {
    assert(claim.state === 'queued' && this.ahead(claim) === undefined, 'a claim must wait for those that exclude it');
    claim.state = 'held';
  }

  /** Lets the writes of the row up to a ballot pass the claims of all batches that only read. */
  letPass(claim: Claim, passage: Passage): void {
    claim.passage = passage;
    for (const { set } of this.grantedOn(claim.row)) this.resume(set);
  }

  /** Whether `set` could have a claim on the row at once, without overtaking anybody. */
  isFree(row: RowName, isExclusive: boolean, set: ClaimSet | undefined): boolean {
    if (this.isQuiet(slotOfRow(row))) return true;
    for (let other = this.rows.get(row); other; other = other.behind)
      if (other.row === row && other.set !== set && (isExclusive || other.ballot !== undefined)) return false;
    return !this.isWanted(row);
  }

  /** Adds a held claim for a batch that chooses the version of a write only when it stores it. Requires: `isFree`. */
  seize(set: ClaimSet, row: RowName, isExclusive: boolean): void {
    const claim = new Claim(set, row, isExclusive ? set.id : undefined);
    claim.state = 'held';
    set.claims.push(claim);
    this.rows.insert(claim);
    this.countIn(slotOfRow(row), 1);
  }

  /** The caller must then call `resume` or `close`. */
  end(claim: Claim): void {
    if (claim.state === 'ended') return;
    claim.state = 'ended';
    this.rows.delete(claim);
    this.countIn(slotOfRow(claim.row), -1);
  }

  /** Lets everything that waits for the set try again. */
  resume(set: ClaimSet): void {
    const { requests, batches } = set;
    if (requests.length + batches.length === 0) return;
    set.requests = [];
    set.batches = [];
    for (const run of requests) run();
    for (const run of batches) run();
  }

  close(set: ClaimSet): void {
    for (const claim of set.claims) if (claim !== undefined) this.end(claim);
    this.sets = this.sets.filter((each) => each !== set);
    this.resume(set);
  }

  // --- other requests ------------------------------------------------------------------------------------------------

  /** Returns the claim for which a read of the row must wait. */
  hiding(row: RowName): Claim | undefined {
    for (let claim = this.isQuiet(slotOfRow(row)) ? undefined : this.rows.get(row); claim; claim = claim.behind)
      if (claim.row === row && hides(claim)) return claim;
    return undefined;
  }

  /** Returns the claim for which the request must wait, or undefined if it may pass. */
  admit(request: ReplicaRequest<Uint8Array>): Claim | undefined {
    const { kind, row, isAlone } = request;
    const slot = slotOfRow(row);
    if (this.isQuiet(slot)) return undefined;
    if (kind === 'read') return isAlone === true ? undefined : this.hiding(row);
    if (kind === 'accept' && this.passes(row, request.ballot)) return undefined;
    const key = speaksForSlot(row) ? slot : row;
    const claim = key === slot ? this.anyIn(slot) : kind === 'prepare' ? this.hiding(row) : this.anyOn(row);
    if (claim !== undefined) this.want(key, claim.set.lifetimeMs);
    else if (kind === 'accept' && this.wanted.delete(key)) this.countIn(slot, -1);
    return claim;
  }

  anyIn(slot: number): Claim | undefined {
    return this.isQuiet(slot) ? undefined : this.anyWhere((each) => each === slot);
  }

  /** Returns a granted claim for which `has` is true. */
  anyWhere(has: (slot: number, claim: Claim) => boolean): Claim | undefined {
    for (const { claims } of this.sets)
      for (const claim of claims) if (claim && isGranted(claim) && has(slotOfRow(claim.row), claim)) return claim;
    return undefined;
  }

  /** Returns a claim in these slots whose write a promise of `version` would refuse. Its batch would take effect in part. */
  outbidBy(version: Version, slots: readonly SlotRange[]): Claim | undefined {
    return this.anyWhere(
      (slot, claim) => hides(claim) && compareVersions(claim.ballot as Version, version) <= 0 && hasSlot(slots, slot),
    );
  }

  /** Calls `run` when the claim may have ended. */
  wait(claim: Claim, run: () => void, among: 'requests' | 'batches' = 'requests'): void {
    assert(claim.state !== 'ended', 'nothing may wait for a claim that has ended');
    claim.isAwaited = true;
    const waiting = claim.set[among];
    if (waiting.at(-1) !== run) waiting.push(run);
  }

  /** Resolves when the rows that are claimed exclusively now may be read. Returns undefined if there are none. */
  whenReadable(): Promise<void> | undefined {
    const claims = this.sets.flatMap((set) => set.claims.filter((each): each is Claim => !!each && hides(each)));
    if (claims.length === 0) return undefined;
    for (const claim of claims) claim.isAwaited = true;
    return new Promise((resolve) => {
      const check = (): void => {
        const claim = claims.find(hides);
        if (claim === undefined) resolve();
        else this.wait(claim, check);
      };
      check();
    });
  }

  /** Forgets the wanted rows whose writers have not come back. */
  age(elapsedMs: number): void {
    for (const [key, leftMs] of this.wanted) {
      if (leftMs > elapsedMs) this.wanted.set(key, leftMs - elapsedMs);
      else if (this.wanted.delete(key)) this.countIn(slotOfKey(key), -1);
    }
  }

  private passes(row: RowName, ballot: Version): boolean {
    const claims = this.grantedOn(row);
    const isAwaited = claims.some(
      ({ passage }) => passage !== undefined && compareVersions(ballot, passage.ceiling) <= 0,
    );
    if (!isAwaited || !claims.every(({ set }) => set.onlyReads)) return false;
    if (this.wanted.delete(row)) this.countIn(slotOfRow(row), -1);
    for (const claim of claims) {
      claim.isPassed = true;
      claim.passage?.passing();
    }
    return true;
  }

  private grantedOn(row: RowName): Claim[] {
    const claims: Claim[] = [];
    for (let claim = this.rows.get(row); claim; claim = claim.behind)
      if (claim.row === row && isGranted(claim)) claims.push(claim);
    return claims;
  }

  private anyOn(row: RowName): Claim | undefined {
    for (let claim = this.rows.get(row); claim; claim = claim.behind)
      if (claim.row === row && isGranted(claim)) return claim;
    return undefined;
  }

  private want(key: RowName | number, forMs: number): void {
    if (!this.wanted.has(key)) this.countIn(slotOfKey(key), 1);
    this.wanted.set(key, forMs);
  }

  private countIn(slot: number, change: number): void {
    this.bySlot[slot] = (this.bySlot[slot] as number) + change;
    this.count += change;
  }
}

function slotOfKey(key: RowName | number): number {
  return typeof key === 'number' ? key : slotOfRow(key);
}

function isGranted({ state }: Claim): boolean {
  return state === 'held' || state === 'lingering';
}

function hides({ state, ballot }: Claim): boolean {
  return state === 'held' && ballot !== undefined;
}

function excludes(earlier: Claim, later: Claim): boolean {
  if (earlier.row !== later.row) return false;
  if (earlier.state === 'lingering') return later.ballot !== undefined && earlier.set.id.actor !== later.set.id.actor;
  return earlier.ballot !== undefined || later.ballot !== undefined;
}
