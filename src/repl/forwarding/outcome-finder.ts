/**
 * Finds out whether a write took effect, after its coordinator has died or reported an uncertain outcome
 * (docs/design/forwarding.md).
 *
 * The search uses the recent history of each register, its lineage. Each proposed write is recorded as an *edge* from
 * its modification version to that of the state it replaces. The write's id and expiry are HLC timestamps.
 *
 * ```
 * fence   make no-op writes of each register that may hold the write, until a version above its expiry is chosen
 * ask     collect the edges of these registers from their replicas (edge-queries.ts)
 * walk    follow the edges from the chosen state back to the write's id (lineage/edge.ts)
 *           the write is on the path         applied
 *           it is not                        not applied: it may be made again
 *           an edge is missing                unknown
 * ```
 *
 * The search is safe for the following reasons. The write is proposed only under a modification version in (id, expiry]
 * (tracked-request.ts), and a proposal's ballot is never above its modification version. So after the fence, a proposal
 * that includes the write is either in the history of the chosen state or can never be chosen. Modification versions
 * rise along that history (edge-recorder.ts), so the walk meets every write whose version is above the id.
 *
 * Searches that run at the same time share their no-op writes, and one query for edges.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import type { MemberId } from '../../cluster/member.ts';
import { Lineage, type Edge, type Receipt } from '../lineage/edge.ts';
import type { EdgeQuery } from '../lineage/edge-log.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** How many times a no-op write is repeated without a pause. */
const QUICK_TRIES = 3;

/** How many times the members are asked for a key's recent history before a gap in it makes the outcome unknown. */
const MAX_QUERIES = 3;

/**
 * The query for a key's recent history reaches back this much further than the start of the write in question. Clocks
 * differ, so a write with a higher version may have been recorded before that write began.
 */
const CLOCK_MARGIN_MS = 2_000;

/**
 * A write whose outcome is not known. `registers` are the keys or lease journals in which it may have been committed.
 */
export interface Doubt<T> {
  readonly registers: readonly RowName[];
  /** This node's id when it sent the write, which the receipts name. A node loses its id when it is forgotten. */
  readonly origin: MemberId;
  /** If `registers` are the journals of leases, this is a key of the write, which those leases may cover. */
  readonly coveredRow: RowName | undefined;
  /** If the write took effect, the timestamp of its modification version is above `since` and at most `expiry`. */
  readonly since: number;
  readonly expiry: number;
  /** Three times on the monotonic clock: when the write began, when it expires, and when the search gives up. */
  readonly beganMs: number;
  readonly expiresMs: number;
  readonly deadlineMs: number;
  /** Once this returns false, the search makes no further no-op write, since that could outbid the coordinator. */
  readonly isWanted?: (() => boolean) | undefined;
  /**
   * Tests one proposal from the register's history. Returns the write's result if the proposal includes the write, else
   * undefined. `modified` is the proposal's modification version, and `receipts` name the forwarded requests in it.
   */
  match(modified: Version | undefined, receipts: readonly Receipt[]): T | undefined;
}

export type Outcome<T> = { readonly result: T } | 'not-applied' | 'unknown';

/** The version and the modification version of a register's state that a no-op write has shown to be chosen. */
export interface Fence {
  readonly version: Version;
  readonly modified: Version;
}

export interface OutcomeFinderDeps {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Makes a no-op write of the register. Resolves to undefined if that fails. */
  look(row: RowName, deadlineMs: number): Promise<Fence | undefined>;
  /** Advances the clocks of the register's replicas past a stamp. */
  pass(row: RowName, stamp: number): void;
  /** If `mark` is a flush marker, resolves to the row's modification version before it (flush-gaps.ts). */
  beforeFlush(row: RowName, mark: Version): Promise<Version | undefined>;
  /** Collects the recent history of some registers. With `isThorough` it waits for all reachable members. */
  ask(query: EdgeQuery, isThorough: boolean): Promise<FoundEdges>;
}

export interface FoundEdges {
  readonly edges: readonly Edge[];
  /** Whether all reachable members record edges, and none that was awaited has failed to answer. */
  readonly isComplete: boolean;
}

interface Known {
  readonly lineages: ReadonlyMap<RowName, Lineage>;
  readonly isComplete: boolean;
}

export class OutcomeFinder {
  private readonly deps: OutcomeFinderDeps;
  private readonly looks = new Map<RowName, Promise<Fence | undefined>>();
  /** The next queries for the recent history of registers. Until one is sent, other searches can join it. */
  private readonly next = new Map<string, { readonly doubts: Doubt<unknown>[]; readonly known: Promise<Known> }>();
  private readonly life = new Lifetime();

  constructor(deps: OutcomeFinderDeps) {
    this.deps = deps;
  }

  close(): void {
    this.life.end();
  }

  async find<T>(doubt: Doubt<T>): Promise<Outcome<T>> {
    const { deps } = this;
    const waitMs = Math.min(doubt.expiresMs, doubt.deadlineMs) - deps.nowMs();
    if (waitMs > 0) await deps.sleep(waitMs);
    const found = await Promise.all(doubt.registers.map(async (row) => [row, await this.fence(row, doubt)] as const));
    const fences = new Map<RowName, Fence>();
    for (const [row, fence] of found) {
      if (fence === undefined) return 'unknown';
      fences.set(row, fence);
    }
    for (let queries = 0; queries < MAX_QUERIES && !this.life.isOver; queries++) {
      const outcome = await this.judge(doubt, fences, await this.query(doubt, queries > 0));
      if (outcome !== 'unknown' || deps.nowMs() >= doubt.deadlineMs) return outcome;
    }
    return 'unknown';
  }

  private async fence(
    row: RowName,
    { coveredRow, expiry, deadlineMs, isWanted }: Doubt<unknown>,
  ): Promise<Fence | undefined> {
    const { deps } = this;
    for (let tries = 0; !this.life.isOver && deps.nowMs() < deadlineMs; tries++) {
      if (isWanted?.() === false) break;
      // If the register is a lease's journal, first make a no-op write of a key under that lease. This revokes the
      // lease if its leaseholder is gone. Before the revocation, the no-op write of the journal could fail, because
      // replicas may refuse the journal's last entry under its old version.
      const isReady = coveredRow === undefined || (await this.look(coveredRow, deadlineMs)) !== undefined;
      const fence = isReady ? await this.look(row, deadlineMs) : undefined;
      if (fence !== undefined && fence.version.stamp > expiry) return fence;
      // The no-op write was begun for an older search, has used a cached ballot, or comes from a clock that is behind.
      if (fence !== undefined) deps.pass(row, expiry);
      if (tries >= QUICK_TRIES) await deps.sleep(2 * retryMs.REQUEST);
    }
    return undefined;
  }

  private look(row: RowName, deadlineMs: number): Promise<Fence | undefined> {
    let look = this.looks.get(row);
    if (look === undefined) {
      look = this.deps.look(row, deadlineMs).finally(() => this.looks.delete(row));
      this.looks.set(row, look);
    }
    return look;
  }

  private query(doubt: Doubt<unknown>, isThorough: boolean): Promise<Known> {
    const { origin } = doubt;
    const name = `${origin} ${isThorough}`;
    let next = this.next.get(name);
    if (next === undefined) {
      const doubts: Doubt<unknown>[] = [];
      const known = this.deps.sleep(isThorough ? 2 * retryMs.REQUEST : 0).then(() => {
        this.next.delete(name);
        return this.ask(origin, doubts, isThorough);
      });
      this.next.set(name, (next = { doubts, known }));
    }
    next.doubts.push(doubt);
    return next.known;
  }

  private async ask(origin: MemberId, doubts: readonly Doubt<unknown>[], isThorough: boolean): Promise<Known> {
    const { deps } = this;
    const lineages = new Map<RowName, Lineage>();
    let since = Number.MAX_SAFE_INTEGER;
    let beganMs = deps.nowMs();
    for (const doubt of doubts) {
      since = Math.min(since, doubt.since);
      beganMs = Math.min(beganMs, doubt.beganMs);
      for (const row of doubt.registers) lineages.set(row, new Lineage());
    }
    const ageMs = deps.nowMs() - beganMs + CLOCK_MARGIN_MS;
    const { edges, isComplete } = await deps.ask({ ageMs, origin, since, rows: new Set(lineages.keys()) }, isThorough);
    for (const edge of edges) lineages.get(edge.row)?.add(edge);
    return { lineages, isComplete };
  }

  private async walk<T>(
    doubt: Doubt<T>,
    row: RowName,
    lineage: Lineage,
    from: Version,
  ): Promise<{ readonly found: T } | 'none' | 'gap'> {
    const walked = lineage.find(from, doubt.since, (version, receipts) => doubt.match(version, receipts));
    if (walked === 'none' || 'found' in walked) return walked;
    const parent = await this.deps.beforeFlush(row, walked.gapAt);
    return parent === undefined || parent.stamp >= walked.gapAt.stamp
      ? 'gap'
      : await this.walk(doubt, row, lineage, parent);
  }

  private async judge<T>(
    doubt: Doubt<T>,
    fences: ReadonlyMap<RowName, Fence>,
    { lineages, isComplete }: Known,
  ): Promise<Outcome<T>> {
    // The writes of the earliest releases do not always raise the modification version. With such a member, the walk
    // back through the key's history could stop before it reaches the write.
    let isRuledOut = isComplete;
    for (const [row, { modified }] of fences) {
      const lineage = lineages.get(row) ?? new Lineage();
      const walked = await this.walk(doubt, row, lineage, modified);
      if (typeof walked === 'object') return { result: walked.found };
      if (walked === 'gap' || doubt.match(undefined, lineage.unmodifying) !== undefined) isRuledOut = false;
    }
    return isRuledOut ? 'not-applied' : 'unknown';
  }
}
