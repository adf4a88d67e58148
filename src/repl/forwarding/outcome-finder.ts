/**
 * Finds out whether a write took effect, after its coordinator has died or reported an uncertain outcome
 * (docs/design/forwarding.md).
 *
 * ```
 * fence   make no-op writes of each register that may hold the write, until a version above its expiry is chosen
 * ask     collect the links of these registers from all reachable members (lineage/link-log.ts)
 * walk    follow the links from the chosen state back to the write's id (lineage/link.ts)
 *           the write is on the path         applied
 *           it is not                        not applied: it may be made again
 *           a link is missing                unknown
 * ```
 *
 * The search is safe for the following reasons. The write is proposed only under a modification version in (id, expiry]
 * (tracked-request.ts), and a proposal's ballot is never above its modification version. So after the fence, a proposal
 * that includes the write is either in the history of the chosen state or can never be chosen. Modification versions
 * rise along that history (link-recorder.ts), so the walk meets every write whose version is above the id.
 *
 * Searches that run at the same time share their no-op writes, and one query for links.
 */

import type { MemberId } from '../../cluster/member.ts';
import { Lineage, type Link, type Receipt } from '../lineage/link.ts';
import type { LinkQuery } from '../lineage/link-log.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** The pause before a no-op write is repeated, and before each query for links. */
const RETRY_MS = 20;

/** How many queries are made before a missing link is considered lost. */
const MAX_QUERIES = 3;

/**
 * How much further back than the start of a write the query for links looks. Clocks differ, so a link whose version is
 * above the write's id may have been recorded before the write began.
 */
const CLOCK_MARGIN_MS = 2_000;

/** A write whose outcome is not known. */
export interface Doubt<T> {
  readonly registers: readonly RowName[];
  /** If the registers are the journals of leases, a key that those leases may cover. */
  readonly coveredRow: RowName | undefined;
  /** If the write took effect, the stamp of its modification version is above `since` and at most `expiry`. */
  readonly since: number;
  readonly expiry: number;
  /** On the monotonic clock: when the write began, when its expiry is reached, and when to give up. */
  readonly beganMs: number;
  readonly expiresMs: number;
  readonly deadlineMs: number;
  /**
   * Returns the write's result if the proposal with this version and these receipts includes the write, else undefined.
   */
  match(modified: Version | undefined, receipts: readonly Receipt[]): T | undefined;
}

export type Outcome<T> = { readonly result: T } | 'not-applied' | 'unknown';

/** A chosen state of a register. */
export interface Fence {
  readonly version: Version;
  readonly modified: Version;
}

export interface OutcomeFinderDeps {
  self(): MemberId;
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Makes a no-op write of the register. Resolves to undefined if that fails. */
  look(row: RowName, deadlineMs: number): Promise<Fence | undefined>;
  /** Collects the links of this node and of all reachable members. `isComplete` is true if all have answered. */
  ask(query: LinkQuery): Promise<{ readonly links: readonly Link[]; readonly isComplete: boolean }>;
}

interface Known {
  readonly lineages: ReadonlyMap<RowName, Lineage>;
  readonly isComplete: boolean;
}

export class OutcomeFinder {
  private readonly deps: OutcomeFinderDeps;
  private readonly looks = new Map<RowName, Promise<Fence | undefined>>();
  /** The query for links that is about to be sent. Searches for other writes can still join it. */
  private next: { readonly doubts: Doubt<unknown>[]; readonly known: Promise<Known> } | undefined = undefined;
  private isClosed = false;

  constructor(deps: OutcomeFinderDeps) {
    this.deps = deps;
  }

  close(): void {
    this.isClosed = true;
  }

  async find<T>(doubt: Doubt<T>): Promise<Outcome<T>> {
    const { deps } = this;
    const waitMs = Math.min(doubt.expiresMs, doubt.deadlineMs) - deps.nowMs();
    if (waitMs > 0) await deps.sleep(waitMs);
    const fences = new Map<RowName, Fence>();
    for (const row of doubt.registers) {
      const fence = await this.fence(row, doubt);
      if (fence === undefined) return 'unknown';
      fences.set(row, fence);
    }
    for (let queries = 0; queries < MAX_QUERIES && !this.isClosed; queries++) {
      const outcome = this.judge(doubt, fences, await this.query(doubt));
      if (outcome !== 'unknown' || deps.nowMs() >= doubt.deadlineMs) return outcome;
    }
    return 'unknown';
  }

  private async fence(row: RowName, { coveredRow, expiry, deadlineMs }: Doubt<unknown>): Promise<Fence | undefined> {
    const { deps } = this;
    while (!this.isClosed && deps.nowMs() < deadlineMs) {
      // If the register is a lease's journal, first make a no-op write of a key under that lease. This revokes the
      // lease if its leaseholder is gone. Until then, replicas may refuse the journal's last entry under its old
      // version.
      const isReady = coveredRow === undefined || (await this.look(coveredRow, deadlineMs)) !== undefined;
      const fence = isReady ? await this.look(row, deadlineMs) : undefined;
      if (fence !== undefined && fence.version.stamp > expiry) return fence;
      await deps.sleep(RETRY_MS);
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

  private query(doubt: Doubt<unknown>): Promise<Known> {
    if (this.next === undefined) {
      const doubts: Doubt<unknown>[] = [];
      this.next = { doubts, known: this.deps.sleep(RETRY_MS).then(() => this.ask(doubts)) };
    }
    this.next.doubts.push(doubt);
    return this.next.known;
  }

  private async ask(doubts: readonly Doubt<unknown>[]): Promise<Known> {
    const { deps } = this;
    this.next = undefined;
    const lineages = new Map<RowName, Lineage>();
    let since = Number.MAX_SAFE_INTEGER;
    let beganMs = deps.nowMs();
    for (const doubt of doubts) {
      since = Math.min(since, doubt.since);
      beganMs = Math.min(beganMs, doubt.beganMs);
      for (const row of doubt.registers) lineages.set(row, new Lineage());
    }
    const ageMs = deps.nowMs() - beganMs + CLOCK_MARGIN_MS;
    const { links, isComplete } = await deps.ask({ ageMs, origin: deps.self(), since, rows: new Set(lineages.keys()) });
    for (const link of links) lineages.get(link.row)?.add(link);
    return { lineages, isComplete };
  }

  private judge<T>(doubt: Doubt<T>, fences: ReadonlyMap<RowName, Fence>, { lineages, isComplete }: Known): Outcome<T> {
    // The write can be ruled out only if every member that was asked has answered. A member that does not answer may
    // run an earlier release, under which modification versions do not always rise, so the walk could stop too early.
    let isRuledOut = isComplete;
    for (const [row, { modified }] of fences) {
      const lineage = lineages.get(row) ?? new Lineage();
      const walked = lineage.find(modified, doubt.since, (version, receipts) => doubt.match(version, receipts));
      if (typeof walked === 'object') return { result: walked.found };
      if (walked === 'gap' || doubt.match(undefined, lineage.unmodifying) !== undefined) isRuledOut = false;
    }
    return isRuledOut ? 'not-applied' : 'unknown';
  }
}
