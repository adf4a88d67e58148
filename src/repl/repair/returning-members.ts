/**
 * Finds the members that have returned and are still catching up (docs/design/membership.md). They count as late
 * (cluster/peer-delays.ts), so they vote, but neither coordinate nor hold leases while the others can do without them.
 *
 * A node cannot tell by itself whether the others have gone on without it. So each node that has seen a member go, and
 * has kept a majority meanwhile, tells the member after its return whether it still has writes to deliver to it. The
 * member answers whether it is behind for any reason. So they all change their minds at about the same time.
 *
 * Invariants: nobody is behind when a whole cluster starts. No return counts for longer than `MAX_RETURN_MS`.
 */

import { Lifetime } from '../../background/lifetime.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { wire } from '../../util/wire.ts';
import { type Env, monotonicMs, type Timer } from '../../env/env.ts';

const POLL_MS = 50;

/** A report holds for this long. A member is also asked for at least this long, since others may reach it later. */
const REPORT_MS = 1_000;

/** A member that cannot catch up, as under overload, takes its share of the work again after this long. */
export const MAX_RETURN_MS = 30_000;

export const RETURNED = method({
  name: 'RETURNED',
  number: 39,
  since: 'c29f7863',
  needs: 'rejoining',
  route: 'member → a member that has returned',
  purpose: 'say whether it lacks writes, and ask whether it has caught up',
  priority: priority.CONTROL,
  request: wire.flag,
  answer: wire.flag,
});

export interface ReturningMembersDeps {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: Pick<ClusterView, 'topology' | 'isHealthy' | 'supports'>;
  readonly peers: Pick<Peers, 'self' | 'call'>;
  /** Whether this node has hints for the member, or has yet to repair it. */
  owes(member: MemberId): boolean;
  /** Whether this node could coordinate at full speed, for all that it knows by itself. */
  isFit(): boolean;
  /** Takes the nodes that are behind, which may include this one. */
  setBehind(names: readonly NodeName[]): void;
}

interface Return {
  readonly member: MemberId;
  readonly sinceMs: number;
  /** The member's last answer. */
  isBehind: boolean;
}

export class ReturningMembers {
  private readonly deps: ReturningMembersDeps;
  private readonly away = new Set<NodeName>();
  private readonly returns = new Map<NodeName, Return>();
  /** What other members have said about this node's own return. */
  private readonly reports = new Map<NodeName, { readonly owes: boolean; readonly atMs: number }>();
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(deps: ReturningMembersDeps) {
    this.deps = deps;
  }

  /** Whether this node has returned and is still catching up. */
  get isBehind(): boolean {
    return this.reports.size > 0 && ([...this.reports.values()].some(({ owes }) => owes) || !this.deps.isFit());
  }

  healthChanged(name: NodeName, isHealthy: boolean): void {
    const { view } = this.deps;
    const members = view.topology?.members ?? [];
    const member = members.find(({ identity }) => identity === name)?.id;
    if (member === undefined) return;
    if (isHealthy) {
      if (!this.away.delete(name) || !view.supports(member, 'rejoining')) return;
      const returned = { member, sinceMs: this.nowMs(), isBehind: false };
      this.returns.set(name, returned);
      this.ask(name, returned);
    } else if (2 * members.filter(({ id }) => view.isHealthy(id)).length > members.length) {
      this.away.add(name);
      this.returns.delete(name);
    } else {
      // It is this node that is cut off.
      this.away.clear();
      this.returns.clear();
    }
    this.publish();
  }

  /** Answers RETURNED. */
  answer(from: NodeName, owes: boolean): boolean {
    this.reports.set(from, { owes, atMs: this.nowMs() });
    this.publish();
    return this.isBehind;
  }

  close(): void {
    this.life.end();
  }

  /** After a broken link, each end has seen the other go. The one that hears of it first stands back. */
  private owes({ member }: Return): boolean {
    return !this.isBehind && this.deps.owes(member);
  }

  private ask(name: NodeName, returned: Return): void {
    const owes = this.owes(returned);
    returned.isBehind ||= owes;
    this.deps.peers.call(name, RETURNED, owes, {}, (isBehind) => {
      returned.isBehind = isBehind ?? returned.isBehind;
      this.publish();
    });
  }

  private poll(): void {
    const nowMs = this.nowMs();
    this.timer = undefined;
    for (const [name, { atMs }] of this.reports) if (nowMs - atMs >= REPORT_MS) this.reports.delete(name);
    for (const [name, returned] of this.returns) {
      if (nowMs - returned.sinceMs >= (returned.isBehind ? MAX_RETURN_MS : REPORT_MS)) this.returns.delete(name);
      else this.ask(name, returned);
    }
    this.publish();
  }

  private publish(): void {
    const { deps, returns, reports } = this;
    if (this.life.isOver) return;
    const names = [...returns].filter(([, { isBehind }]) => isBehind).map(([name]) => name);
    deps.setBehind(this.isBehind ? [deps.peers.self, ...names] : names);
    if (returns.size + reports.size > 0) this.timer ??= this.life.after(deps.env.timers, POLL_MS, () => this.poll());
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}
