/** Closes journals that this node does not write, or no longer: those of dead nodes, and those that were left open. */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decodeJournal, encodeJournal, nearerToClosed } from '../owner/journal-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** How long a journal is left alone after it was closed, or was found to be closed: then doubled up to the longest. */
const CALM_MS = 50;
const MAX_CALM_MS = 1_000;

/** Journals remembered for that. */
const MAX_CALM = 4_096;

/** Steps in which a journal is closed, with those that fail. */
const MAX_STEPS = 12;

/** Steps that fail one after another before every second one goes without this node's promise. */
const STEPS_WITH_SELF = 3;

export type JournalChange = (state: Uint8Array | undefined, ballot: Version) => Uint8Array | undefined;

export interface RevokerDeps {
  readonly view: Pick<ClusterView, 'owners' | 'self' | 'isHealthy'>;
  /** As `OwnerJournals.abstaining`. */
  readonly abstaining: Set<number>;
  nowMs(): number;
  /** Whether this node writes the journal with this home, or is about to. */
  isOwn(home: number): boolean;
  /** Changes the journal's register. */
  change(home: number, change: JournalChange): Promise<ChangeOutcome<undefined>>;
}

export class LeaseRevoker {
  private readonly deps: RevokerDeps;
  private readonly closing = new Set<number>();
  /**
   * Journals that are left alone for a while: whoever changes the register disturbs the changes of all rows, and an owner that was
   * restarted refuses everything for some time.
   */
  private readonly calm = new Map<number, { readonly untilMs: number; readonly restMs: number }>();

  constructor(deps: RevokerDeps) {
    this.deps = deps;
  }

  close(home: number): void {
    const { deps, calm } = this;
    const before = calm.get(home);
    const isCalm = before !== undefined && deps.nowMs() < before.untilMs;
    if (this.closing.has(home) || deps.isOwn(home) || isCalm) return;
    this.closing.add(home);
    void this.closeFound(home).then((wasOpen) => {
      this.closing.delete(home);
      const restMs = wasOpen ? CALM_MS : Math.min(2 * (before?.restMs ?? CALM_MS), MAX_CALM_MS);
      if (calm.size >= MAX_CALM) calm.clear();
      calm.set(home, { untilMs: deps.nowMs() + restMs, restMs });
    });
  }

  /**
   * Proposes the last entry again, under a new version, so that it is chosen if it was not; then closes the journal. If it is
   * closed, it is proposed as it is, for owners that have missed that; returns false then.
   */
  private async closeFound(home: number): Promise<boolean> {
    let wasOpen = false;
    /** The entry that is known to be chosen. */
    let known: Version | undefined;
    let isOver = false;
    let failed = 0;
    for (let tries = 0; !isOver && tries < MAX_STEPS && !this.deps.isOwn(home); tries++) {
      let proposed: Version | undefined;
      const before = known;
      if (failed >= STEPS_WITH_SELF && failed % 2 === 1) this.abstain(home);
      const outcome = await this.deps.change(home, (state, ballot) => {
        proposed = undefined;
        const journal = decodeJournal(state);
        isOver = journal?.isOpen !== true;
        if (journal === undefined || isOver) return state;
        wasOpen = true;
        const next = nearerToClosed(journal, before, ballot);
        if (next.isOpen) proposed = ballot;
        return encodeJournal(next, ballot);
      });
      this.deps.abstaining.delete(home);
      failed = outcome.kind === 'done' ? 0 : failed + 1;
      known = outcome.kind === 'done' ? proposed : undefined;
      if (outcome.kind !== 'done') isOver = false;
    }
    return wasOpen;
  }

  /**
   * This node alone may have taken an entry again that the others refuse for good, since one of them has seen the journal closed and
   * they have changed its rows (`EntryRows.canRepeat`). Its version is the highest, so only a majority without this node finds theirs.
   */
  private abstain(home: number): void {
    const { view, abstaining } = this.deps;
    const others = view.owners(home).current.filter((member) => member !== view.self);
    if (others.length >= 2 && others.every((member) => view.isHealthy(member))) abstaining.add(home);
  }
}
