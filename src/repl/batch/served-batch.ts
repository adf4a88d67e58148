/**
 * One batch at one replica: reads and claims its rows, and later accepts its writes.
 *
 * An exclusive claim is a PREPARE whose promise is not recorded, since the claim keeps every other ballot out anyway. So
 * a batch that writes nothing after all outbids nobody.
 *
 * Invariants:
 * - A claim becomes a promise if it ends while the proposer may still use its ballot.
 * - A row is confirmed only if its claim has been held from the grant to the COMMIT.
 * - An answer is given once, and only when the versions that it reveals are durable.
 */

import { lookup } from '../../engine/store.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { EMPTY, pooledBytes } from '../../util/bytes.ts';
import {
  type ClaimAnswer,
  type ClaimItem,
  type ClaimRequest,
  type CommitRequest,
  type Grant,
  MAX_BATCH_BYTES,
  MAX_VALUE_BYTES,
} from './batch-message.ts';
import { type Claim, ClaimSet } from '../replica/claim-table.ts';
import type { DurableGroup } from '../replica/durable-answers.ts';
import type { Replica } from '../replica/replica.ts';

/** A replica waits for the disk and for other batches for this part of a lifetime, and then refuses the rest. */
const PATIENCE = 1 / 6;

/**
 * A replica that misses a write of a collection may have to fetch all of it. So a larger one always counts as reserved,
 * and is busy as soon as batches compete for it.
 */
const COSTLY_BYTES = 32 * 1024;

export interface ServedBatchDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly replica: Replica;
  readonly hlc: Pick<Hlc, 'observe' | 'newest'>;
  /** Whether this node has a proposal for the row in progress, whose outcome a claim could make uncertain. */
  isWriting(row: RowName): boolean;
  /** Whether a lease on the slot is being acquired. */
  awaitsLease(slot: number): boolean;
  /** Wakes the clients that are blocked on the row. */
  changed(row: RowName, state: Uint8Array): void;
}

export class ServedBatch implements DurableGroup {
  sequence = 0;
  phase: 'claiming' | 'holding' | 'writing' | 'lingering' | 'ended' = 'claiming';
  ageMs = 0;
  readonly set: ClaimSet;
  private readonly deps: ServedBatchDeps;
  private readonly request: ClaimRequest;
  private readonly onlyReads: boolean;
  private readonly epoch: number;
  private readonly ended: () => void;
  private readonly grants: (Grant | undefined)[] = [];
  private granted: ((answer: ClaimAnswer) => void) | undefined = undefined;
  /** The items for which the disk is being read. */
  private loading: Set<number> | undefined = undefined;
  /** Set once an item has had to wait. */
  private timer: Timer | undefined = undefined;
  private readonly reserved: number[] = [];
  private lingers = false;
  private bytes = 0;

  constructor(deps: ServedBatchDeps, request: ClaimRequest, epoch: number, ended: () => void) {
    this.deps = deps;
    this.request = request;
    this.onlyReads = request.items.every(({ ballot }) => ballot === undefined);
    this.epoch = epoch;
    this.ended = ended;
    this.set = new ClaimSet(request.id, request.lifetimeMs);
    if (request.style !== 'look') deps.replica.claims.open(this.set);
  }

  // --- the first round -----------------------------------------------------------------------------------------------

  claim(answer: (answer: ClaimAnswer) => void): void {
    this.begin((granted) => this.deps.replica.whenDurable(this.sequence, () => answer(granted)));
  }

  /** Serves a direct request. */
  offer(answer: (confirmed: Uint8Array) => void): void {
    const { id, lingers, items } = this.request;
    this.begin(({ grants, reserved }) => {
      const writes: CommitRequest['writes'][number][] = [];
      let isTaken = reserved.length === 0;
      for (let item = 0; isTaken && item < items.length; item++) {
        const each = items[item] as ClaimItem;
        isTaken = this.set.claims[item]?.state === 'held' && isBase(each, grants[item] as Grant);
        if (each.value !== undefined) writes.push({ item, value: each.value });
      }
      if (isTaken) this.commit({ id, lingers, isInDoubt: false, writes }, answer);
      else {
        this.close();
        answer(EMPTY);
      }
    });
  }

  private begin(granted: (answer: ClaimAnswer) => void): void {
    const { replica, timers } = this.deps;
    const { lifetimeMs } = this.request;
    this.granted = granted;
    replica.rows.expect(this.request.items);
    // The engine's delay is served now, because the writes must not wait while their rows are claimed.
    const delayMs = replica.store.writeDelayMs;
    if (delayMs <= 0 || this.onlyReads) this.advance();
    else if (delayMs <= lifetimeMs * PATIENCE) timers.after(delayMs, this.advance);
    else this.conclude();
  }

  private readonly advance = (): void => {
    if (this.phase !== 'claiming') return;
    const { items, lifetimeMs } = this.request;
    let isComplete = true;
    for (let i = 0; i < items.length; i++) if (!this.decide(i)) isComplete = false;
    if (isComplete) this.conclude();
    else this.timer ??= this.deps.timers.after(lifetimeMs * PATIENCE, () => this.conclude());
  };

  /** Returns false if the item has to wait. */
  private decide(i: number): boolean {
    const { grants } = this;
    if (grants[i] !== undefined) return true;
    if (this.loading?.has(i) === true) return false;
    try {
      grants[i] = this.grantOf(this.request.items[i] as ClaimItem, i);
    } catch (error) {
      this.deps.replica.unableFor(error);
      grants[i] = 'refused';
    }
    return grants[i] !== undefined;
  }

  private conclude(): void {
    const { replica, hlc } = this.deps;
    const { grants, set, reserved } = this;
    this.phase = 'holding';
    this.timer?.cancel();
    for (let i = 0; i < this.request.items.length; i++) {
      grants[i] ??= 'refused';
      const claim = set.claims[i];
      if (claim?.state === 'queued') replica.claims.end(claim);
    }
    replica.claims.resume(set);
    const isAtOnce = this.timer === undefined;
    this.granted?.({ isAtOnce, reserved, newestStamp: hlc.newest, grants: grants as Grant[] });
    if (this.request.style === 'look') this.close();
  }

  private grantOf(item: ClaimItem, i: number): Grant | undefined {
    const { replica } = this.deps;
    const slot = slotOfRow(item.row);
    if (!replica.isThere(slot) || !replica.votesOn(slot, this.epoch)) return 'refused';
    if (!replica.journals.learn(slot)) return this.load(i, replica.journals.load(slot));
    if (this.request.style === 'look') return this.look(item, i);
    const grant = this.hold(item, i, slot);
    return grant === 'refused' && this.writesCostly(item) ? 'busy' : grant;
  }

  private writesCostly({ row, ballot }: ClaimItem): boolean {
    return ballot !== undefined && isCostly(this.deps.replica.held(row)?.value);
  }

  private look(item: ClaimItem, i: number): Grant | undefined {
    const { claims, journals } = this.deps.replica;
    const { row } = item;
    const hiding = claims.hiding(row);
    if (hiding !== undefined) claims.wait(hiding, this.advance);
    else if (journals.isFree(slotOfRow(row)) || !journals.isPending(slotOfRow(row), row)) return this.read(item, i);
    else {
      (this.loading ??= new Set()).add(i);
      journals.waitForRow(row, { again: () => this.loaded(i), giveUp: () => this.loaded(i, 'refused') });
    }
    return undefined;
  }

  private hold(item: ClaimItem, i: number, slot: number): Grant | undefined {
    const { deps, set } = this;
    const { claims, journals, deferred } = deps.replica;
    const { row, ballot } = item;
    if (!journals.isFree(slot) || deps.awaitsLease(slot)) return 'busy';
    if (this.onlyReads ? claims.isSlotWanted(slot) : claims.isWanted(row)) return 'busy';
    if (deferred.isAnyMarkAwaited && deferred.marks.queueOf(slot) !== undefined) return 'busy';
    if (ballot !== undefined && deps.isWriting(row)) return 'busy';
    const claim = (set.claims[i] ??= claims.enqueue(set, row, ballot));
    if (claim?.state !== 'queued') return 'refused';
    const ahead = claims.ahead(claim) ?? claims.beforeWrite(set, row);
    if (ahead !== undefined) {
      if (this.request.style === 'direct') return 'refused';
      if (ahead.set.id.actor !== set.id.actor && this.writesCostly(item)) return 'busy';
      claims.wait(ahead, this.advance, 'batches');
      return undefined;
    }
    const grant = this.read(item, i);
    if (grant === undefined || grant === 'refused' || grant === 'busy') return grant;
    if (ballot !== undefined && !this.promise(row, ballot, i)) return 'refused';
    if (ballot !== undefined && grant !== 'same' && isCostly(grant.state)) this.reserved.push(i);
    claims.grant(claim);
    return grant;
  }

  /** Applies the acceptor's rule for a PREPARE to the row that was just read. */
  private promise(row: RowName, ballot: Version, i: number): boolean {
    const { promises, rows, store } = this.deps.replica;
    const slot = slotOfRow(row);
    const at = promises.rows.find(row);
    if (store.refusal !== undefined || compareVersions(ballot, rows.floor) <= 0) return false;
    if (promises.isAboveAt(at, slot, ballot) || !this.deps.hlc.observe(ballot.stamp)) return false;
    // Flush markers, leases and moves choose their ballots above this bound.
    promises.noteVersion(slot, ballot);
    const reservedFor = promises.reservedAt(at, slot, rows.held);
    if (reservedFor !== 0 && reservedFor !== ballot.actor) this.reserved.push(i);
    return true;
  }

  private read({ row, have, wants }: ClaimItem, i: number): Grant | undefined {
    const { rows } = this.deps.replica;
    const found = have === undefined && wants !== 'version' ? rows.lookUpWhole(row) : rows.lookUp(row);
    if (found === lookup.MISS) return this.load(i, rows.fetch(row));
    if (rows.isLocked) return 'refused';
    const isSame = have !== undefined && equalVersions(have, rows.held);
    const hasState = !isSame && wants !== 'version' && this.bytes < MAX_BATCH_BYTES;
    if (hasState && !(wants === 'whole' ? rows.readToSend(MAX_VALUE_BYTES) : rows.readHere()))
      return this.load(i, rows.fetch(row));
    if (rows.sequence > this.sequence) this.sequence = rows.sequence;
    if (isSame) return 'same';
    const state = hasState ? rows.stateRead : undefined;
    this.bytes += state?.length ?? 0;
    return state !== undefined && state.length > MAX_VALUE_BYTES ? 'busy' : { version: rows.held, hasState, state };
  }

  private load(i: number, loaded: Promise<void>): undefined {
    (this.loading ??= new Set()).add(i);
    loaded.then(
      () => this.loaded(i),
      (error: unknown) => {
        this.deps.replica.unableFor(error);
        this.loaded(i, 'refused');
      },
    );
  }

  private loaded(i: number, grant?: Grant): void {
    if (this.phase !== 'claiming') return;
    this.loading?.delete(i);
    this.grants[i] = grant;
    if (this.decide(i) && this.loading?.size === 0) this.advance();
  }

  // --- the second round ----------------------------------------------------------------------------------------------

  commit({ lingers, isInDoubt, writes }: CommitRequest, answer: (confirmed: Uint8Array) => void): void {
    const { replica } = this.deps;
    if (this.phase === 'claiming') this.conclude();
    this.lingers = lingers;
    if (this.phase !== 'holding' || isInDoubt) {
      if (this.phase !== 'writing') this.abandon();
      answer(EMPTY);
      return;
    }
    this.phase = 'writing';
    const { claims } = this.set;
    const confirmed = pooledBytes(this.request.items.length);
    for (let i = 0; i < confirmed.length; i++) confirmed[i] = Number(this.holds(claims[i]));
    let left = writes.length + 1;
    const countDown = (): void => {
      if (--left > 0) return;
      this.written();
      replica.whenDurable(this.sequence, () => answer(confirmed));
    };
    const done = (item: number, isAccepted: boolean): void => {
      const claim = claims[item];
      confirmed[item] = Number(isAccepted);
      if (claim !== undefined && isAccepted) claim.state = 'lingering';
      else if (claim !== undefined) this.lose(claim);
      countDown();
    };
    for (const { item, value } of writes) this.write(item, value, done);
    countDown();
  }

  private holds(claim: Claim | undefined): claim is Claim {
    return claim?.state === 'held' && this.deps.replica.owns(slotOfRow(claim.row));
  }

  /**
   * The epoch is not checked again. The claim has kept the row as it was, and has held up the fence of a move, so the
   * write counts as made when the claim was granted.
   */
  private write(item: number, value: Uint8Array, done: (item: number, isAccepted: boolean) => void): void {
    const { deps } = this;
    const claim = this.set.claims[item];
    if (!this.holds(claim) || claim.ballot === undefined) {
      done(item, false);
      return;
    }
    const accepted = deps.replica.acceptClaimed(claim.row, claim.ballot, value, this);
    if (accepted === true) deps.changed(claim.row, value);
    if (typeof accepted === 'boolean') done(item, accepted);
    else void accepted.then((isLoaded) => (isLoaded ? this.write(item, value, done) : done(item, false)));
  }

  private written(): void {
    const { claims } = this.deps.replica;
    if (!this.lingers || this.phase === 'ended') {
      this.close();
      return;
    }
    this.phase = 'lingering';
    for (const claim of this.set.claims) if (claim?.state === 'held') claims.end(claim);
    claims.resume(this.set);
  }

  // --- the end -------------------------------------------------------------------------------------------------------

  /** Ends the claims for which requests wait. */
  expire(): void {
    for (const claim of this.set.claims) if (claim?.isAwaited === true) this.lose(claim);
    this.deps.replica.claims.resume(this.set);
  }

  /** Ends all claims without word from the proposer. */
  abandon(): void {
    for (const claim of this.set.claims) if (claim !== undefined) this.lose(claim);
    this.close();
  }

  private lose(claim: Claim): void {
    const { promises, claims } = this.deps.replica;
    if (claim.state === 'held' && claim.ballot !== undefined) promises.raise(claim.row, claim.ballot);
    claims.end(claim);
  }

  private close(): void {
    if (this.phase === 'ended') return;
    this.phase = 'ended';
    this.timer?.cancel();
    this.ended();
    this.deps.replica.claims.close(this.set);
  }
}

function isCostly(state: Uint8Array | undefined): boolean {
  return isDelta(state) && wholeLength(state) > COSTLY_BYTES;
}

/** Whether the replica has the state on which the proposer has run. As on the fast path, a write may replace an older one. */
function isBase({ have, value }: ClaimItem, grant: Grant): boolean {
  if (typeof grant === 'string') return grant === 'same';
  return have !== undefined && value !== undefined && !isDelta(value) && compareVersions(grant.version, have) < 0;
}
