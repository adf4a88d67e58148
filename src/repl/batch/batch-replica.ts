/** The batches that this replica serves, for this node and for others. It ends the claims of proposers that fall silent. */

import { Lifetime } from '../../background/lifetime.ts';
import type { Answer } from '../../cluster/bus.ts';
import type { Timer } from '../../env/env.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { EMPTY } from '../../util/bytes.ts';
import { memberWithActor } from '../register/actors.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import { ClaimSet } from '../replica/claim-table.ts';
import { type ClaimAnswer, type ClaimRequest, type CommitRequest, decodeClaim, encodeGrants } from './batch-message.ts';
import { ServedBatch } from './served-batch.ts';
import { ServedOffers, type ServedOffersDeps } from './served-offers.ts';
import { ServedRead } from './served-read.ts';
import type { ServedBatchDeps, ServedRows } from './served-rows.ts';
import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { TakeOvers } from './take-over.ts';

/** Claims age by counting these intervals, so a pause of this process does not end them. */
const SWEEP_MS = 10;

/** Claims for which nothing waits end after this many lifetimes. */
const MAX_LIFETIMES = 4;

export class BatchReplica {
  readonly takeOvers: TakeOvers;
  readonly offers: ServedOffers;
  private readonly deps: ServedBatchDeps;
  private readonly view: ClusterView;
  /** The late nodes whose claims have been taken over. They get no more while they are late. */
  private readonly barred = new Set<MemberId>();
  /** Oldest first. There are few, since each proposer's admission control limits its commands in flight. */
  private served: readonly ServedRows[] = [];
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(deps: ServedBatchDeps & ServedOffersDeps & { readonly view: ClusterView; readonly peers: Peers }) {
    this.deps = deps;
    this.view = deps.view;
    this.takeOvers = new TakeOvers({ ...deps, abandon: (id) => this.abort(id) });
    this.offers = new ServedOffers(deps);
    deps.view.onLateness(() => {
      for (const member of this.barred) if (!deps.view.isLate(member)) this.barred.delete(member);
    });
  }

  /** Answers CLAIM. Throws `DamagedError`. */
  serve(payload: Uint8Array, epoch: number, answer: Answer): void {
    const request = decodeClaim(payload);
    if (request.style === 'direct')
      this.offers.admit(request, (done) => this.open(ServedBatch, request, epoch)?.offer(done), answer);
    else this.claim(request, epoch, (granted) => answer(encodeGrants(granted)));
  }

  claim(request: ClaimRequest, epoch: number, answer: (answer: ClaimAnswer) => void): void {
    if (request.style === 'catch-up') this.catchUp(request, answer);
    else if (request.style === 'hold' && this.isBarred(request.id)) answer(this.uniform(request, 'busy'));
    else if (request.style === 'hold') this.open(ServedBatch, request, epoch)?.claim(answer);
    else this.open(ServedRead, request, epoch)?.claim(answer);
  }

  private catchUp(request: ClaimRequest, answer: (answer: ClaimAnswer) => void): void {
    const { id, items } = request;
    const batch = this.find(id);
    if (batch instanceof ServedRead && batch.catchUp(items, answer)) return;
    answer(this.uniform(request, 'refused'));
  }

  private uniform({ items }: ClaimRequest, grant: 'refused' | 'busy'): ClaimAnswer {
    return { isAtOnce: true, reserved: [], newestStamp: this.deps.hlc.newest, grants: items.map(() => grant) };
  }

  private isBarred({ actor }: Version): boolean {
    return this.barred.size > 0 && this.barred.has(memberWithActor(this.view.topology, actor) ?? 0);
  }

  /** Ends all claims of a batch whose proposer is late or gone, if they hold up others. */
  private takeOver(batch: ServedRows): void {
    const { view, takeOvers } = this;
    const { set, ageMs, id } = batch;
    const holder = memberWithActor(view.topology, id.actor);
    if (holder === undefined || holder === view.self || ageMs <= view.patienceMs(holder)) return;
    if (isPrompt(view, holder)) view.probe(holder);
    else if (set.onlyReads) batch.expire();
    else if (batch.phase === 'lingering') batch.abandon();
    else if (batch.phase !== 'holding') return;
    else if (takeOvers.hasBegun(id)) {
      // The proposer has sent a part of its COMMITs, and is unlikely to send the rest.
      if (!view.isHealthy(holder) && takeOvers.hasFailed(id)) batch.expire();
    } else if (!view.isHealthy(holder) || set.claims.some((claim) => claim?.isAwaited === true))
      void takeOvers.begin(id, holder);
  }

  private abort(id: Version): void {
    const holder = memberWithActor(this.view.topology, id.actor);
    if (holder !== undefined && this.view.isLate(holder)) this.barred.add(holder);
    this.find(id)?.commit({ id, lingers: false, isInDoubt: true, writes: [] }, () => undefined);
  }

  private find(id: Version): ServedRows | undefined {
    return this.served.find((each) => equalVersions(each.id, id));
  }

  commit(request: CommitRequest, answer: (confirmed: Uint8Array) => void): void {
    this.takeOvers.admit(request.id, () => {
      const batch = this.find(request.id);
      if (batch === undefined) answer(EMPTY);
      else batch.commit(request, answer);
    });
  }

  /** Opens a set that the caller closes. It counts as the oldest, so every batch may wait for it, and it waits for none. */
  openOwn(): ClaimSet {
    const set = new ClaimSet(ZERO_VERSION, PHASE_TIMEOUT_MS);
    this.deps.replica.claims.open(set);
    this.timer ??= this.life.after(this.deps.timers, SWEEP_MS, this.sweep);
    return set;
  }

  close(): void {
    this.life.end();
    // A batch that ends resumes those that wait for it, and those are younger.
    for (const batch of this.served.toReversed()) batch.abandon();
  }

  private open<B extends ServedRows>(
    Served: new (...args: ConstructorParameters<typeof ServedRows>) => B,
    request: ClaimRequest,
    epoch: number,
  ): B | undefined {
    if (this.life.isOver) return undefined;
    const batch: B = new Served(this.deps, request, epoch, () => {
      this.served = this.served.filter((each) => each !== batch);
    });
    this.served = [...this.served, batch];
    this.timer ??= this.life.after(this.deps.timers, SWEEP_MS, this.sweep);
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
      else this.takeOver(batch);
    }
    const isIdle = this.served.length === 0 && replica.claims.isEmpty;
    this.timer = isIdle ? undefined : this.life.after(timers, SWEEP_MS, this.sweep);
  };
}
