/**
 * What this node does about a journal that another node holds, or that nobody holds any more, when its replica needs
 * something from it: the outcome of an entry, a renewal, or the journal's end. It asks the leaseholder while that is
 * prompt, and otherwise has the lease revoked.
 */

import { isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { monotonicMs, type Timer } from '../../env/env.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { memberWithActor } from '../register/actors.ts';
import { downOf, tallyOf } from '../register/quorum.ts';
import type { Entry } from '../replica/journal-state.ts';
import type { LeaseDemand } from './lease-demand.ts';
import { type LeaseDeps, limitMs, writeJournal } from './lease-deps.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import { kind, LEASE_NEWS } from './lease-message.ts';
import { LeaseRevoker } from './lease-revoker.ts';
import { isAnyMoving } from '../../cluster/slot-stretches.ts';

/** An entry that so many successive reviews find pending has been forgotten by its holder. */
const REVIEWS_UNTIL_FORGOTTEN = 3;

/** A wait for another node to close the journal `id`. */
interface Closing {
  readonly id: Version;
  readonly timers: readonly Timer[];
}

export class ForeignLeases {
  private readonly deps: LeaseDeps;
  private readonly demand: LeaseDemand;
  private readonly revoker: LeaseRevoker;
  /** By home slot. */
  private readonly closings = new Map<number, Closing>();
  /** The watches on leaseholders for whose entries reads are waiting, by home slot. */
  private readonly awaited = new Map<number, Timer>();
  /** How many successive reviews have found each of these entries pending. */
  private reviewed = new Map<Entry, number>();
  private readonly isOwn: (home: number) => boolean;

  /** `isOwn` says whether this node has a lease at a home slot, in any state. */
  constructor(deps: LeaseDeps, demand: LeaseDemand, isOwn: (home: number) => boolean) {
    const { env, view, replica } = deps;
    this.deps = deps;
    this.demand = demand;
    this.isOwn = isOwn;
    this.revoker = new LeaseRevoker({
      view,
      abstaining: replica.journals.abstaining,
      nowMs: () => this.nowMs(),
      isOwn,
      isHeld: (id) => this.promptHolderOf(id) !== undefined,
      isReplaced: (home, id) => this.isReplaced(home, id),
      change: (home, change, failed, mayYield) => {
        const timeoutMs = limitMs(deps, home, 'revocationWriteMs') * 2 ** failed;
        return writeJournal(deps, home, change, {
          timeoutMs: Math.min(timeoutMs, LEASE_LIMITS.journalWriteMs),
          mayYield,
        });
      },
      revoking: (home, id) => this.warnHolder(home, id),
      revoked: (home) => env.log.debug('revoked a lease that its holder had not given up', { event: 'lease', home }),
    });
  }

  /** Returns the holder of the journal `id`, if that is another node and prompt. */
  promptHolderOf(id: Version): MemberId | undefined {
    const { view } = this.deps;
    const holder = memberWithActor(view.topology, id.actor);
    return holder !== undefined && holder !== view.self && isPrompt(view, holder) ? holder : undefined;
  }

  /** Gets the journal `id` closed, by its holder if possible. */
  requestClose(home: number, id: Version): void {
    if (equalVersions(this.closings.get(home)?.id ?? ZERO_VERSION, id)) return;
    const holder = this.promptHolderOf(id);
    if (holder === undefined) this.revoke(home, id);
    else this.askToClose(holder, home, id, () => this.revoke(home, id));
  }

  /** Handles another replica's request to close a journal, for which this node has no lease. */
  closeWanted(home: number, id: Version): void {
    // A returning replica asks about a journal that has been replaced. Revoking it would only outbid the successor's rounds.
    if (this.isReplaced(home, id)) return;
    if (id.actor === this.deps.coordinator.actor) this.revoke(home, id);
    else this.revoker.revoke(home, id);
  }

  private isReplaced(home: number, id: Version): boolean {
    const current = this.deps.replica.journals.idAt(home);
    return current !== undefined && compareVersions(current, id) > 0 && this.promptHolderOf(current) !== undefined;
  }

  /**
   * All replicas notice a late leaseholder at the same time, and their revocations would outbid each other. So they
   * leave it to the first prompt one.
   */
  revoke(home: number, id: Version): void {
    const { view, coordinator } = this.deps;
    const holder = memberWithActor(view.topology, id.actor);
    const isAble = (member: MemberId): boolean =>
      isPrompt(view, member) &&
      (member === view.self
        ? coordinator.mayBegin(this.nowMs())
        : member !== holder && view.supports(member, 'leases'));
    const first = holder === view.self && isAble(holder) ? holder : view.replicas(home).current.find(isAble);
    if (first === undefined || first === view.self) this.revoker.revoke(home, id);
    else this.askToClose(first, home, id, () => this.revoker.revoke(home, id));
  }

  /** A holder that is only thought to be late would otherwise go on with its rounds, and keep outbidding the revoker. */
  private warnHolder(home: number, id: Version): void {
    const { view, peers, replica } = this.deps;
    const holder = memberWithActor(view.topology, id.actor);
    if (holder !== undefined && holder !== view.self && view.isHealthy(holder) && replica.journals.has(home, id))
      peers.tell(holder, LEASE_NEWS, { kind: kind.WANTED, slot: home, version: id });
  }

  private askToClose(member: MemberId, home: number, id: Version, otherwise: () => void): void {
    const { env, view, peers, replica, late } = this.deps;
    const giveUp = (): void => {
      this.endClosing(home);
      if (replica.journals.has(home, id)) otherwise();
    };
    const waitMs = limitMs(this.deps, home, 'revokeAfterMs');
    this.endClosing(home);
    const ask = (): void => peers.tell(member, LEASE_NEWS, { kind: kind.WANTED, slot: home, version: id });
    const timers = [late.watch(member, giveUp), env.timers.after(waitMs, giveUp)];
    // The holder may close the journal in the epoch before the move, which this replica refuses. It repeats that if asked again.
    if (isAnyMoving(view.topology?.slots ?? [])) timers.push(env.timers.after(view.patienceMs(member), ask));
    this.closings.set(home, { id, timers });
    ask();
  }

  private endClosing(home: number): void {
    for (const timer of this.closings.get(home)?.timers ?? []) timer.cancel();
    this.closings.delete(home);
  }

  /** Asks the leaseholder to send its commit notices at once, because a read waits for one (chosen-notices.ts). */
  entryAwaited(home: number, id: Version): void {
    const { peers, late } = this.deps;
    if (this.awaited.has(home)) return;
    const holder = this.promptHolderOf(id);
    if (holder === undefined) {
      this.requestClose(home, id);
      return;
    }
    const watch = late.watch(holder, () => {
      this.awaited.delete(home);
      this.requestClose(home, id);
    });
    this.awaited.set(home, watch);
    if (this.demand.noteWaitingRead({ home, isWide: false }, this.nowMs()))
      peers.tell(holder, LEASE_NEWS, { kind: kind.AWAITED, slot: home, version: ZERO_VERSION });
  }

  /** Asks for a renewal of a journal whose opening this replica has missed. Returns false if nobody can renew it. */
  requestRenewal(home: number, id: Version): boolean {
    const { view, peers } = this.deps;
    const holder = this.promptHolderOf(id);
    if (holder === undefined || !view.supports(holder, 'rejoining')) return false;
    peers.tell(holder, LEASE_NEWS, { kind: kind.RENEW, slot: home, version: id });
    return true;
  }

  /**
   * Finds the outcome of entries that no request waits for, as after a crash of their holder. Until then the replicas may
   * differ in the entry's rows, and repair does not see that.
   */
  review(): void {
    const { view, replica } = this.deps;
    const before = this.reviewed;
    const unwritable = replica.journals.unwritableEntries();
    this.reviewed = new Map();
    if (view.isLate(view.self)) return;
    for (const { home, id } of replica.journals.opened) {
      const entry = replica.journals.pendingAt(home);
      if (entry === undefined || unwritable.has(home) || this.isOwn(home)) continue;
      const tally = tallyOf(view.replicas(home));
      if (tally.isHopeless(downOf(view, tally))) continue;
      const reviews = 1 + (before.get(entry) ?? 0);
      if (reviews < REVIEWS_UNTIL_FORGOTTEN) this.reviewed.set(entry, reviews);
      else if (!this.requestRenewal(home, id)) this.requestClose(home, id);
    }
  }

  /** Called when the journal has changed at this replica, before its waiting requests run again. */
  updated(home: number): void {
    this.awaited.get(home)?.cancel();
    this.awaited.delete(home);
    const closing = this.closings.get(home);
    if (closing !== undefined && !this.deps.replica.journals.has(home, closing.id)) this.endClosing(home);
  }

  close(): void {
    for (const home of this.closings.keys()) this.endClosing(home);
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
