/**
 * Keeps the decisions of forwarded transactions readable. An origin that misses the answer reads the transaction record,
 * so that record is not reused until the origin has acknowledged the request, as in RIFL (Lee et al. 2015).
 *
 * Invariant: reusing a record too early makes an outcome unknown, but never wrong. So the wait may end at a deadline.
 */

import type { MemberId } from '../../cluster/member.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { TrackedRequest } from './tracked-request.ts';

export const OPEN_REQUESTS = method({
  name: 'OPEN_REQUESTS',
  number: 45,
  tag: 8,
  since: 'c29f7863',
  needs: 'hedging',
  route: "transaction's node → client's node",
  purpose: 'ask which forwarded transactions still lack their outcome',
  request: wire.list(wire.u64),
  answer: wire.list(wire.u64),
});

/** One message asks an origin about all its transactions that have ended in this time. */
const ASK_INTERVAL_MS = 25;

export interface AnnouncedCommitsDeps {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Resolves to those of the requests whose outcome the origin may still look up, or to undefined without an answer. */
  askOpen(origin: MemberId, ids: readonly number[]): Promise<readonly number[] | undefined>;
}

interface Announcement extends Pick<TrackedRequest, 'origin' | 'id'> {
  /** When the origin gives up, on this node's monotonic clock. */
  readonly deadlineMs: number;
}

interface Unacknowledged extends Announcement {
  resolve(): void;
}

export class AnnouncedCommits {
  private readonly deps: AnnouncedCommitsDeps;
  /** A batch of transactions has one lock. */
  private readonly announced = new WeakMap<RowLock, Announcement[]>();
  private readonly byOrigin = new Map<MemberId, Set<Unacknowledged>>();

  constructor(deps: AnnouncedCommitsDeps) {
    this.deps = deps;
  }

  add(lock: RowLock, announcement: Announcement): void {
    if (this.announced.get(lock)?.push(announcement) === undefined) this.announced.set(lock, [announcement]);
  }

  /** Resolves when no origin needs the lock's record any more. Returns undefined if none was told of it. */
  acknowledged(lock: RowLock): Promise<unknown> | undefined {
    const announcements = this.announced.get(lock);
    return announcements && Promise.all(announcements.map((each) => this.awaitOne(each)));
  }

  close(): void {
    for (const waiting of this.byOrigin.values()) waiting.clear();
  }

  private awaitOne(announcement: Announcement): Promise<void> {
    return new Promise((resolve) => {
      const { origin } = announcement;
      const entry = { ...announcement, resolve };
      if (this.byOrigin.get(origin)?.add(entry) === undefined) void this.poll(origin, new Set([entry]));
    });
  }

  private async poll(origin: MemberId, waiting: Set<Unacknowledged>): Promise<void> {
    const { deps } = this;
    this.byOrigin.set(origin, waiting);
    while (waiting.size > 0) {
      await deps.sleep(ASK_INTERVAL_MS);
      const asked = [...waiting];
      const ids = asked.map(({ id }) => id);
      if (ids.length === 0) break;
      const open = new Set((await deps.askOpen(origin, ids)) ?? ids);
      for (const entry of asked) {
        if (open.has(entry.id) && deps.nowMs() < entry.deadlineMs) continue;
        waiting.delete(entry);
        entry.resolve();
      }
    }
    this.byOrigin.delete(origin);
  }
}
