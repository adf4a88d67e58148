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
 * This is safe because the write is proposed only under a modification version in (id, expiry] (tracked-request.ts),
 * and a proposal's ballot is never above its modification version. After the fence, such a proposal is either in the
 * history of the chosen state or can never be chosen. Modification versions rise along that history (link-recorder.ts),
 * so the walk meets every write in it that is above the id.
 *
 * Writes that are in doubt at the same time share their fences and one query.
 */

import type { MemberId } from '../../cluster/member.ts';
import { Lineage, type Link, type Receipt } from '../lineage/link.ts';
import type { LinkQuery } from '../lineage/link-log.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** The pause before a fence or a query is repeated. */
const RETRY_MS = 20;

/** How many queries are made before a missing link is considered lost. */
const MAX_QUERIES = 3;

/** A link above a write's id may be this much older than the write, because clocks differ. */
const CLOCK_MARGIN_MS = 2_000;

export interface Doubt<T> {
  readonly registers: readonly RowName[];
  /** If the registers are the journals of leases, a key that those leases may cover. */
  readonly coveredRow: RowName | undefined;
  /** The write has a modification version above `since`, and up to `expiry`. */
  readonly since: number;
  readonly expiry: number;
  /** On the monotonic clock: when the write began, when its expiry is reached, and when to give up. */
  readonly beganMs: number;
  readonly expiresMs: number;
  readonly deadlineMs: number;
  /** Returns the write's result if the proposal with this version and these receipts includes it. */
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
  /** The next query, which further writes in doubt can still join. */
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
      // A no-op write of the key revokes a lease whose leaseholder is gone. Until then, replicas may refuse the
      // journal's last entry under its old version.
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
    // A member that does not answer may be of an earlier release, which does not keep modification versions rising.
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
