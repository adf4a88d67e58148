/**
 * The driver's side of a bulk copy, which fills the new replicas of a move from a snapshot of one current replica. The rows
 * go straight from that *source* to the new replica, the *target*. The driver only verifies the snapshot and grants bytes.
 *
 * ```
 * open     the source takes a snapshot, and reports the Merkle digest of each slot in it      (bulk-source.ts)
 * digests  the other fenced replicas report theirs
 * send     the source sends the verified slots to the target, as far as the limit allows      (bulk-target.ts)
 * ```
 *
 * A slot is *verified* if a majority of the current replicas, all of them fenced, has the snapshot's digest. That majority
 * would have listed exactly the snapshot's rows. So by the argument of move-core.ts every version in the snapshot is
 * chosen, and none that was chosen before the fence is newer or missing. Copying an unverified slot would be wrong in both
 * ways: it may lack acknowledged writes, and it may give a majority to a write that was never chosen.
 *
 * A slot that cannot be verified or sent is left to the lists of move-core.ts, as if there were no bulk copy.
 */

import { retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import {
  type BulkRequest,
  readDigests,
  readOpenedSnapshot,
  readSendReport,
  type SendRequest,
  type SlotDigest,
  BULK_COPY,
} from './bulk-message.ts';
import { BULK_IDLE_MS, PART_TIMEOUT_MS } from './bulk-part.ts';
import type { MovePace } from './move-pace.ts';
import type { BulkJob } from './slot-move.ts';
import type { Peers } from '../../cluster/peers.ts';

/** The most copies in which one node is the source or the target at a time. It bounds the node's memory and load. */
const COPIES_PER_NODE = 3;

/** Writes in flight make digests differ for a moment, so a slot is compared this often before it is left to the lists. */
const COMPARISONS = 4;

/**
 * A target is given up when the attempts since the last completed slot have taken `PATIENCE_MS`, which is longer than a
 * restart. One attempt counts for at most `MAX_ATTEMPT_MS`, so that a source that has timed out leaves time for the others.
 */
const PATIENCE_MS = 5_000;
const MAX_ATTEMPT_MS = 1_000;

/** A majority is fenced when a copy begins. It waits this long for the other healthy replicas, and checks at this interval. */
const FENCE_WAIT_MS = 200;
const FENCE_POLL_MS = 2;

const DIGEST_TIMEOUT_MS = 2_000;
const SEND_TIMEOUT_MS = 2 * PART_TIMEOUT_MS;

export interface BulkCopyOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'isHealthy' | 'supports'>;
  readonly pace: Pick<MovePace, 'reserve' | 'refund'>;
  readonly peers: Pick<Peers, 'ask'>;
  /** Called with the bytes that a new replica of the slot has stored. */
  copied(slot: number, bytes: number): void;
}

/** The copy of a batch to one new replica. */
interface Fill {
  readonly job: BulkJob;
  readonly target: MemberId;
  /** The slots that are still to be copied, in ascending order, each with the number of its failed comparisons. */
  readonly open: Map<number, number>;
  readonly stored: Set<number>;
  /** How often each source has been tried. */
  readonly tried: Map<MemberId, number>;
}

export class BulkCopy {
  private readonly options: BulkCopyOptions;
  private readonly copiesAt = new Map<MemberId, number>();
  /** Those who wait until a copy ends. */
  private waiting: (() => void)[] = [];

  constructor(options: BulkCopyOptions) {
    this.options = options;
  }

  /** Copies what it can of a batch, and resolves to the slots that are left. Requires: there is a new replica. */
  async run(job: BulkJob): Promise<readonly number[]> {
    const { env, view } = this.options;
    const { current, incoming } = job.replicas;
    const isLate = (id: MemberId): boolean => view.isHealthy(id) && !job.fenced.has(id);
    for (let ms = 0; ms < FENCE_WAIT_MS && current.some(isLate); ms += FENCE_POLL_MS)
      await sleep(env.timers, FENCE_POLL_MS);
    const targets = incoming.filter((id) => !current.includes(id));
    assert(targets.length > 0, 'a bulk copy must have a new replica to fill');
    const stored = await Promise.all(targets.map((target) => this.fill(job, target)));
    return job.slots.filter((slot) => stored.some((slots) => !slots.has(slot)));
  }

  private async fill(job: BulkJob, target: MemberId): Promise<ReadonlySet<number>> {
    const { clock, timers } = this.options.env;
    const open = new Map(job.slots.map((slot) => [slot, 0]));
    const fill: Fill = { job, target, open, stored: new Set(), tried: new Map() };
    for (let wastedMs = 0; open.size > 0 && wastedMs < PATIENCE_MS && this.isWanted(job);) {
      const source = this.chooseSource(fill);
      if (source !== undefined && !(this.hasRoom(source) && this.hasRoom(target))) {
        await new Promise<void>((resolve) => this.waiting.push(resolve));
        continue;
      }
      const [beganMs, before] = [monotonicMs(clock), fill.stored.size];
      if (source !== undefined) await this.occupying([source, target], () => this.attempt(fill, source));
      if (open.size > 0) await sleep(timers, retryMs.STEP);
      wastedMs = fill.stored.size > before ? 0 : wastedMs + Math.min(MAX_ATTEMPT_MS, monotonicMs(clock) - beganMs);
    }
    return fill.stored;
  }

  /** A replica that is down may return with this release, but one that runs an earlier release is not waited for. */
  private isWanted({ replicas, isCancelled }: BulkJob): boolean {
    const { view } = this.options;
    return (
      !isCancelled() && distinctReplicas(replicas).every((id) => !view.isHealthy(id) || view.supports(id, 'bulk-copy'))
    );
  }

  private reachable({ fenced }: BulkJob): MemberId[] {
    const { view } = this.options;
    return [...fenced].filter((id) => view.isHealthy(id) && view.supports(id, 'bulk-copy'));
  }

  /** Prefers a source that has not been tried, then one in the target's data centre, and then the least busy. */
  private chooseSource({ job, target, tried }: Fill): MemberId | undefined {
    const members = this.options.view.topology?.members ?? [];
    const centreOf = (member: MemberId): string | undefined => members.find(({ id }) => id === member)?.dataCentre;
    const isRemote = (id: MemberId): number => Number(centreOf(id) !== centreOf(target));
    const more = (counts: ReadonlyMap<MemberId, number>, a: MemberId, b: MemberId): number =>
      (counts.get(a) ?? 0) - (counts.get(b) ?? 0);
    return this.reachable(job).sort(
      (a, b) => more(tried, a, b) || isRemote(a) - isRemote(b) || more(this.copiesAt, a, b),
    )[0];
  }

  private hasRoom(member: MemberId): boolean {
    return (this.copiesAt.get(member) ?? 0) < COPIES_PER_NODE;
  }

  private async occupying(members: readonly MemberId[], work: () => Promise<void>): Promise<void> {
    const { copiesAt } = this;
    for (const id of members) copiesAt.set(id, (copiesAt.get(id) ?? 0) + 1);
    await work();
    for (const id of members) copiesAt.set(id, (copiesAt.get(id) ?? 0) - 1);
    for (const resume of this.waiting.splice(0)) resume();
  }

  private async attempt(fill: Fill, source: MemberId): Promise<void> {
    const { job, open, tried } = fill;
    tried.set(source, (tried.get(source) ?? 0) + 1);
    const slots = [...open.keys()];
    const others = this.reachable(job).filter((id) => id !== source);
    const [snapshot, digests] = await Promise.all([
      this.ask(source, { kind: 'open', slots }, job, readOpenedSnapshot),
      Promise.all(others.map((id) => this.ask(id, { kind: 'digests', slots }, job, readDigests))),
    ]);
    if (snapshot === undefined) return;
    const verified: number[] = [];
    for (const [i, slot] of slots.entries()) {
      const reports = new Map(others.map((id, at) => [id, digests[at]?.[i]])).set(source, snapshot.digests[i]);
      const verdict = judgeSlot(job.replicas, source, reports);
      const failed = (open.get(slot) ?? 0) + Number(verdict === 'different');
      if (verdict === 'verified') verified.push(slot);
      else if (verdict === 'ineligible' || failed === COMPARISONS) open.delete(slot);
      else open.set(slot, failed);
    }
    const { id } = snapshot;
    const maySend = verified.length > 0 && this.options.view.isHealthy(fill.target);
    const isSent = maySend && (await this.send(fill, source, { id, slots: verified }));
    if (!isSent && id !== 0) void this.ask(source, { kind: 'close', id }, job, () => undefined);
  }

  /** Has the source send its snapshot, one grant of bytes after another. Returns false if it did not get to the end. */
  private async send(fill: Fill, source: MemberId, { id, slots }: Pick<SendRequest, 'id' | 'slots'>): Promise<boolean> {
    const { view, pace } = this.options;
    const { job, target, open, stored } = fill;
    while (view.supports(target, 'bulk-copy')) {
      // A grant of 0 bytes is sent too, because it keeps the copy from expiring under a low limit.
      const bytes = await pace.reserve(BULK_IDLE_MS / 4);
      const request = { kind: 'send', id, target, bytes, slots } as const;
      const report = job.isCancelled() ? undefined : await this.ask(source, request, job, readSendReport);
      if (report === undefined || job.isCancelled()) return false;
      pace.refund([...report.sent.values()].reduce((unused, sent) => unused - sent, bytes));
      for (const [slot, sent] of report.sent) this.options.copied(slot, sent);
      for (const slot of slots) if (slot < report.nextSlot && open.delete(slot)) stored.add(slot);
      if (report.nextSlot === SLOT_COUNT) return true;
    }
    return false;
  }

  /** Resolves to undefined if there is no valid answer. */
  private async ask<T>(
    to: MemberId,
    request: BulkRequest,
    { epoch }: BulkJob,
    read: (answer: ByteReader) => T,
  ): Promise<T | undefined> {
    const { env, view, peers } = this.options;
    if (!view.supports(to, 'bulk-copy')) return undefined;
    const timeoutMs = request.kind === 'send' ? SEND_TIMEOUT_MS : DIGEST_TIMEOUT_MS;
    const answer = await peers.ask(to, BULK_COPY, request, { epoch, timeoutMs });
    try {
      return answer && read(new ByteReader(answer));
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      env.log.error('malformed BULK_COPY answer from peer', { from: to, cause: error.message });
      return undefined;
    }
  }
}

/**
 * Decides whether a slot may be copied from the source's snapshot. `reports` has what each fenced replica has said, the
 * source included. The verdict is `unknown` if too few digests are available.
 *
 * Besides a majority of the current replicas, there are two conditions. Those that agree must form a majority of the
 * incoming replicas together with the new ones, because a bulk copy sends nothing to a replica that stays. And no replica
 * that leaves may disagree, because it might have the only copy of an eventual write.
 */
export function judgeSlot(
  { current, incoming }: Replicas,
  source: MemberId,
  reports: ReadonlyMap<MemberId, SlotDigest | undefined>,
): 'verified' | 'different' | 'unknown' | 'ineligible' {
  const own = reports.get(source) ?? 'unbuilt';
  if (own === 'ineligible') return own;
  if (own === 'unbuilt') return 'unknown';
  const agreeing = current.filter((id) => {
    const digest = reports.get(id);
    return typeof digest === 'object' && digest.high === own.high && digest.low === own.low;
  });
  const filled = incoming.filter((id) => agreeing.includes(id) || !current.includes(id));
  const isMajority = 2 * agreeing.length > current.length && 2 * filled.length > incoming.length;
  const objecting = current.filter(
    (id) => !incoming.includes(id) && !agreeing.includes(id) && reports.get(id) !== undefined,
  );
  if (isMajority && objecting.length === 0) return 'verified';
  if (objecting.some((id) => reports.get(id) === 'unbuilt')) return 'unknown';
  const answered = current.filter((id) => (reports.get(id) ?? 'unbuilt') !== 'unbuilt');
  return 2 * answered.length > current.length ? 'different' : 'unknown';
}
