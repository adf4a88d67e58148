/** The batches that this replica serves, for this node and for others. It ends the claims of proposers that fall silent. */

import type { Answer } from '../../cluster/bus.ts';
import type { Timer } from '../../env/env.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { EMPTY } from '../../util/bytes.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import { ClaimSet } from '../replica/claim-table.ts';
import { type ClaimAnswer, type ClaimRequest, type CommitRequest, decodeClaim, encodeGrants } from './batch-message.ts';
import { ServedBatch } from './served-batch.ts';
import { ServedRead } from './served-read.ts';
import type { ServedBatchDeps, ServedRows } from './served-rows.ts';

/** Claims age by counting these intervals, so a pause of this process does not end them. */
const SWEEP_MS = 50;

/** Claims for which nothing waits end after this many lifetimes. */
const MAX_LIFETIMES = 4;

export class BatchReplica {
  private readonly deps: ServedBatchDeps;
  /** Oldest first. There are few, since each proposer's admission control limits its commands in flight. */
  private served: readonly ServedRows[] = [];
  private timer: Timer | undefined = undefined;
  private isClosed = false;

  constructor(deps: ServedBatchDeps) {
    this.deps = deps;
  }

  /** Answers CLAIM. Throws `DamagedError`. */
  serve(payload: Uint8Array, epoch: number, answer: Answer): void {
    const request = decodeClaim(payload);
    if (request.style === 'direct') this.open(ServedBatch, request, epoch)?.offer(answer);
    else this.claim(request, epoch, (granted) => answer(encodeGrants(granted)));
  }

  claim(request: ClaimRequest, epoch: number, answer: (answer: ClaimAnswer) => void): void {
    if (request.style === 'catch-up') this.catchUp(request, answer);
    else if (request.style === 'hold') this.open(ServedBatch, request, epoch)?.claim(answer);
    else this.open(ServedRead, request, epoch)?.claim(answer);
  }

  private catchUp({ id, items }: ClaimRequest, answer: (answer: ClaimAnswer) => void): void {
    const batch = this.find(id);
    if (batch instanceof ServedRead && batch.catchUp(items, answer)) return;
    answer({ isAtOnce: true, reserved: [], newestStamp: this.deps.hlc.newest, grants: items.map(() => 'refused') });
  }

  private find(id: Version): ServedRows | undefined {
    return this.served.find((each) => equalVersions(each.id, id));
  }

  commit(request: CommitRequest, answer: (confirmed: Uint8Array) => void): void {
    const batch = this.find(request.id);
    if (batch === undefined) answer(EMPTY);
    else batch.commit(request, answer);
  }

  /** Opens a set that the caller closes. It counts as the oldest, so every batch may wait for it, and it waits for none. */
  openOwn(): ClaimSet {
    const set = new ClaimSet(ZERO_VERSION, PHASE_TIMEOUT_MS);
    this.deps.replica.claims.open(set);
    this.timer ??= this.deps.timers.after(SWEEP_MS, this.sweep);
    return set;
  }

  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    // A batch that ends resumes those that wait for it, and those are younger.
    for (const batch of this.served.toReversed()) batch.abandon();
  }

  private open<B extends ServedRows>(
    Served: new (...args: ConstructorParameters<typeof ServedRows>) => B,
    request: ClaimRequest,
    epoch: number,
  ): B | undefined {
    if (this.isClosed) return undefined;
    const batch: B = new Served(this.deps, request, epoch, () => {
      this.served = this.served.filter((each) => each !== batch);
    });
    this.served = [...this.served, batch];
    this.timer ??= this.deps.timers.after(SWEEP_MS, this.sweep);
    return batch;
  }

  private readonly sweep = (): void => {
    const { replica, timers } = this.deps;
    replica.claims.age(SWEEP_MS);
    for (const batch of this.served) {
      batch.ageMs += SWEEP_MS;
      const { lifetimeMs } = batch.set;
      if (batch.phase === 'claiming') continue;
      if (batch.ageMs > MAX_LIFETIMES * lifetimeMs) batch.abandon();
      else if (batch.ageMs > lifetimeMs) batch.expire();
    }
    const isIdle = this.served.length === 0 && replica.claims.isEmpty;
    this.timer = isIdle ? undefined : timers.after(SWEEP_MS, this.sweep);
  };
}
