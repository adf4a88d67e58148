/**
 * Revokes a lease without its leaseholder's help, by closing its journal. Any replica may do that at any time: the
 * ballots of the journal's register fence the old leaseholder out.
 */

import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import { downOf, tallyOf } from '../register/quorum.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decodeJournal, encodeJournal, isRevocation, nextRevocationState } from '../replica/journal-state.ts';
import { compareVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';
import type { JournalChange } from './lease-deps.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/**
 * The most journals for which the revoker remembers a pause between revocations. At this limit it forgets all pauses.
 */
const MAX_PAUSES = 4_096;

/** The maximum number of writes to the journal, including failed ones, that this node makes to revoke one lease. */
const MAX_STEPS = 12;

/**
 * After this many consecutive failures to close a journal, every second attempt uses a majority without this node,
 * whose own copy of the journal may be what the others refuse (see `abstain`).
 */
const STEPS_WITH_SELF = 3;

export interface RevokerDeps {
  readonly view: Pick<ClusterView, 'replicas' | 'self' | 'isHealthy' | 'isLate'>;
  /**
   * The home slots of the journals for which this node's replica currently refuses every PREPARE. The revoker adds a
   * slot to force its next attempt to use a majority of the other replicas.
   */
  readonly abstaining: Set<number>;
  nowMs(): number;
  /** Whether this node has a lease at this home slot, in any state. */
  isOwn(home: number): boolean;
  /** Whether the journal `id` was opened by another node that is prompt. */
  isHeld(id: Version): boolean;
  /** Whether this node's replica has accepted a later journal than `id`, whose holder is prompt. */
  isReplaced(home: number, id: Version): boolean;
  /** Called when a revocation begins. */
  revoking(home: number, id: Version): void;
  /** Called after an attempt that has found the journal open. */
  revoked(home: number): void;
  /** Makes one write to the journal's register, after this many consecutive ones have failed. See `writeJournal`. */
  change(
    home: number,
    change: JournalChange,
    failed: number,
    mayYield: () => boolean,
  ): Promise<ChangeOutcome<undefined>>;
}

interface Pause {
  readonly untilMs: number;
  readonly pauseMs: number;
  /** The pause does not apply to a journal with a higher id. */
  readonly upTo: Version;
}

export class LeaseRevoker {
  private readonly deps: RevokerDeps;
  private readonly closing = new Set<number>();
  /**
   * For each recently revoked journal, by home slot, the pause before this node may revoke it again. Revoking too often
   * does harm, because each write to a journal invalidates the promised ballots of all rows in its slot. An immediate
   * retry is also useless while a restarted replica refuses every request.
   */
  private readonly pauses = new Map<number, Pause>();

  constructor(deps: RevokerDeps) {
    this.deps = deps;
  }

  /** Closes the journal `id`, and any successor whose holder is not prompt. */
  revoke(home: number, id: Version): void {
    const { deps, pauses } = this;
    const before = pauses.get(home);
    const isPaused = before !== undefined && deps.nowMs() < before.untilMs && compareVersions(id, before.upTo) <= 0;
    if (this.closing.has(home) || deps.isOwn(home) || isPaused) return;
    // A node that is cut off finds every holder gone. Its attempt could only end a sound lease once it is back.
    const tally = tallyOf(deps.view.replicas(home));
    if (tally.isHopeless(downOf(deps.view, tally))) return;
    this.closing.add(home);
    deps.revoking(home, id);
    void this.closeJournal(home, id).then(({ wasOpen, upTo }) => {
      this.closing.delete(home);
      if (wasOpen) deps.revoked(home);
      const { minRevokePauseMs: minMs, maxRevokePauseMs: maxMs } = LEASE_LIMITS;
      const pauseMs = wasOpen ? minMs : Math.min(2 * (before?.pauseMs ?? minMs), maxMs);
      if (pauses.size >= MAX_PAUSES) pauses.clear();
      pauses.set(home, { untilMs: deps.nowMs() + pauseMs, pauseMs, upTo });
    });
  }

  /**
   * Proposes the journal's last entry again under a new version, so that the entry is certainly chosen, and then closes
   * the journal. If the journal is closed already, its state is proposed unchanged, for the sake of replicas that
   * missed the closing. Returns whether the journal was ever found open, and the last ballot that was used.
   */
  private async closeJournal(home: number, id: Version): Promise<{ wasOpen: boolean; upTo: Version }> {
    let upTo = id;
    let wasOpen = false;
    /** The version under which the previous iteration got the journal's last entry chosen, if it did. */
    let known: Version | undefined;
    let isOver = false;
    let failed = 0;
    // A node loses its connections one by one, so it may begin just before it finds itself cut off.
    const wasHeld = this.deps.isHeld(id);
    const isNeedless = (): boolean => !wasHeld && !wasOpen && this.deps.isHeld(id);
    for (let tries = 0; !isOver && tries < MAX_STEPS && !this.deps.isOwn(home); tries++) {
      let proposed: Version | undefined;
      const before = known;
      if (failed >= STEPS_WITH_SELF && failed % 2 === 1) this.abstain(home);
      const change: JournalChange = (state, ballot) => {
        proposed = undefined;
        const journal = decodeJournal(state);
        upTo = maxVersion(upTo, ballot);
        // A replica that was away may know only a journal that another lease has long replaced.
        isOver =
          journal?.isOpen !== true ||
          (compareVersions(journal.id, id) > 0 && !isRevocation(journal) && this.deps.isHeld(journal.id));
        if (journal === undefined || isOver) return state;
        wasOpen = true;
        const next = nextRevocationState(journal, before, ballot);
        if (next.isOpen) proposed = ballot;
        // A further write would only outbid the requests that have waited for this one.
        else isOver = true;
        return encodeJournal(next, ballot);
      };
      const outcome = await this.deps.change(home, change, failed, isNeedless);
      this.deps.abstaining.delete(home);
      failed = outcome.kind === 'done' ? 0 : failed + 1;
      known = outcome.kind === 'done' ? proposed : undefined;
      if (outcome.kind !== 'done') isOver = isNeedless() || this.deps.isReplaced(home, id);
    }
    return { wasOpen, upTo };
  }

  /**
   * Makes this node's replica refuse the next PREPARE of the journal, so that the attempt uses a majority of the other
   * replicas.
   *
   * This breaks a livelock. A revocation proposes the journal's last entry again, and this replica may be the only one
   * to accept it. The others refuse it permanently if they have written the entry's rows since (`EntryRows.canRepeat`).
   * This replica then has the highest version, so every PREPARE that includes it adopts the refused state again. Only a
   * majority without it can discover that the journal is already closed.
   */
  private abstain(home: number): void {
    const { view, abstaining } = this.deps;
    const others = view.replicas(home).current.filter((member) => member !== view.self);
    if (others.length >= 2 && others.every((member) => isPrompt(view, member))) abstaining.add(home);
  }
}
