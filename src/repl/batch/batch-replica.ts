/** The batches that this replica serves, for this node and for others. It ends the claims of proposers that fall silent. */

import type { Answer } from '../../cluster/bus.ts';
import type { Timer } from '../../env/env.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { EMPTY } from '../../util/bytes.ts';
import {
  type ClaimAnswer,
  type ClaimRequest,
  type CommitRequest,
  decodeClaim,
  encodeGrants,
} from './batch-message.ts';
import { ServedBatch, type ServedBatchDeps } from './served-batch.ts';

/** Claims age by counting these intervals, so a pause of this process does not end them. */
const SWEEP_MS = 50;

/** Claims for which nothing waits end after this many lifetimes. */
const MAX_LIFETIMES = 4;

export class BatchReplica {
  private readonly deps: ServedBatchDeps;
  private readonly served = new Set<ServedBatch>();
  /** Those that may get a COMMIT, by their proposer and then by the stamp of their id. */
  private readonly byId = new Map<number, Map<number, ServedBatch>>();
  private timer: Timer | undefined = undefined;
  private isClosed = false;

  constructor(deps: ServedBatchDeps) {
    this.deps = deps;
  }

  /** Answers CLAIM. Throws `DamagedError`. */
  serve(payload: Uint8Array, epoch: number, answer: Answer): void {
    const request = decodeClaim(payload);
    if (request.style === 'direct') this.open(request, epoch)?.offer(answer);
    else this.claim(request, epoch, (granted) => answer(encodeGrants(granted)));
  }

  claim(request: ClaimRequest, epoch: number, answer: (answer: ClaimAnswer) => void): void {
    this.open(request, epoch)?.claim(answer);
  }

  commit(request: CommitRequest, answer: (confirmed: Uint8Array) => void): void {
    const batch = this.byId.get(request.id.actor)?.get(request.id.stamp);
    if (batch === undefined) answer(EMPTY);
    else batch.commit(request, answer);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    // A batch that ends resumes those that wait for it, and those are younger.
    for (const batch of [...this.served].toReversed()) batch.abandon();
  }

  private open(request: ClaimRequest, epoch: number): ServedBatch | undefined {
    if (this.isClosed) return undefined;
    const { id, style, lingers } = request;
    const named = style === 'hold' || lingers ? this.ofProposer(id) : undefined;
    const batch: ServedBatch = new ServedBatch(this.deps, request, epoch, () => {
      this.served.delete(batch);
      named?.delete(id.stamp);
    });
    this.served.add(batch);
    named?.set(id.stamp, batch);
    this.timer ??= this.deps.timers.after(SWEEP_MS, this.sweep);
    return batch;
  }

  private ofProposer({ actor }: Version): Map<number, ServedBatch> {
    let batches = this.byId.get(actor);
    if (batches === undefined) this.byId.set(actor, (batches = new Map()));
    return batches;
  }

  private readonly sweep = (): void => {
    const { owner, timers } = this.deps;
    owner.claims.age(SWEEP_MS);
    for (const batch of this.served) {
      batch.ageMs += SWEEP_MS;
      const { lifetimeMs } = batch.set;
      if (batch.phase === 'claiming') continue;
      if (batch.ageMs > MAX_LIFETIMES * lifetimeMs) batch.abandon();
      else if (batch.ageMs > lifetimeMs) batch.expire();
    }
    const isIdle = this.served.size === 0 && owner.claims.isEmpty;
    this.timer = isIdle ? undefined : timers.after(SWEEP_MS, this.sweep);
  };
}
