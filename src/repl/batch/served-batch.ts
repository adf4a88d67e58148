/**
 * A batch that may write, at one replica: reads and claims its rows, and later accepts its writes.
 *
 * An exclusive claim is a PREPARE whose promise is not recorded, since the claim keeps every other ballot out anyway. So
 * a batch that writes nothing after all outbids nobody.
 *
 * Invariants:
 * - A claim becomes a promise if it ends while the proposer may still use its ballot.
 * - A row is confirmed only if its claim has been held from the grant to the COMMIT.
 * - An answer is given once, and only when the versions that it reveals are durable.
 */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { EMPTY, pooledBytes } from '../../util/bytes.ts';
import type { Claim } from '../replica/claim-table.ts';
import type { ClaimAnswer, ClaimItem, CommitRequest, Grant } from './batch-message.ts';
import { PATIENCE, ServedRows } from './served-rows.ts';

/**
 * A replica that misses a write of a collection may have to fetch all of it. So a larger one always counts as reserved,
 * and is busy as soon as batches compete for it.
 */
const COSTLY_BYTES = 32 * 1024;

export class ServedBatch extends ServedRows {
  private lingers = false;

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
    const { items, lifetimeMs } = this.request;
    this.granted = granted;
    replica.expect(this.request.items);
    // The engine's delay is served now, because the writes must not wait while their rows are claimed.
    const delayMs = replica.store.writeDelayMs;
    if (delayMs <= 0 || items.every(({ ballot }) => ballot === undefined)) this.advance();
    else if (delayMs <= lifetimeMs * PATIENCE) timers.after(delayMs, this.advance);
    else this.conclude();
  }

  protected grantOf(item: ClaimItem, i: number, slot: number): Grant | undefined {
    const grant = this.hold(item, i, slot);
    return grant === 'refused' && this.writesCostly(item) ? 'busy' : grant;
  }

  private writesCostly({ row, ballot }: ClaimItem): boolean {
    return ballot !== undefined && isCostly(this.deps.replica.held(row)?.value);
  }

  private hold(item: ClaimItem, i: number, slot: number): Grant | undefined {
    const { deps, set } = this;
    const { claims, journals, deferred } = deps.replica;
    const { row, ballot } = item;
    if (!journals.isFree(slot) || deps.gateOf(slot) !== undefined || claims.isWanted(row)) return 'busy';
    if (deferred.isAnyMarkAwaited && deferred.marks.queueOf(slot) !== undefined) return 'busy';
    if (ballot !== undefined && deps.isWriting(row)) return 'busy';
    const claim = (set.claims[i] ??= claims.enqueue(set, row, ballot));
    if (claim?.state !== 'queued') return 'refused';
    const ahead = claims.ahead(claim);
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
    if (this.request.style === 'hold' && writes.length > 1) replica.expect(this.request.items);
    const { claims } = this.set;
    const confirmed = pooledBytes(this.request.items.length);
    for (let i = 0; i < confirmed.length; i++) confirmed[i] = Number(this.holds(claims[i]));
    let left = writes.length + 1;
    const countDown = (): void => {
      if (--left > 0) return;
      if (this.request.style === 'direct' && confirmed.length > 1) replica.noteOffer(this.sequence);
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
   * The epoch is not checked again. The claim has kept the row as it was, and has held up the fence of any later move, so
   * the write counts as made when the claim was granted.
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

  expire(): void {
    for (const claim of this.set.claims) if (claim?.isAwaited === true) this.lose(claim);
    this.deps.replica.claims.resume(this.set);
  }

  abandon(): void {
    for (const claim of this.set.claims) if (claim !== undefined) this.lose(claim);
    this.close();
  }

  private lose(claim: Claim): void {
    const { promises, claims } = this.deps.replica;
    if (claim.state === 'held' && claim.ballot !== undefined) promises.raise(claim.row, claim.ballot);
    claims.end(claim);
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
