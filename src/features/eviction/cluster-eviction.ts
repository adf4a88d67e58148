/**
 * Eviction in a cluster. A node that is above its limit chooses victims among the rows that it stores, and hands each
 * to the coordinator of its slot in the request EVICT. The coordinator deletes the key by an ordinary replicated write,
 * on the condition that it is unchanged and still evictable, and publishes the `evicted` event.
 *
 * ```
 * EVICT    for each victim: row name | modification version. The answer is empty, and comes when all writes have ended
 * ```
 *
 * The members also exchange their status (member-statuses.ts), and the uses of keys (use-feed.ts).
 */

import { Lifetime } from '../../background/lifetime.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { type Env, monotonicMs, sleep, type Timer } from '../../env/env.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { slotOfRow, wireRowName } from '../../keyspace/rows/row-name.ts';
import { decodeRowState, deletedRowState } from '../../keyspace/state/row-state.ts';
import { equalVersions } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import type { RowChange } from '../../repl/coordinator/row-tasks.ts';
import { type Scope, scope } from './evictable.ts';
import type { RemovalHost } from './local-removal.ts';
import { LEASE_MS, MemberStatuses, type Status, type Verdict, EVICTION_STATUS } from './member-statuses.ts';
import type { Room } from './pressure.ts';
import type { Victim } from './victims.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { assert } from '../../util/assert.ts';

/** The interval of EVICTION_STATUS. A node also sends it at once when its status changes. */
const POLL_MS = 250;

/** For how long after a request to evict keys a node of a large cluster goes on renewing its lease. */
const RENEW_MS = 5_000;

/** The deadline of the write that deletes a victim. */
const DELETE_TIMEOUT_MS = 1_000;

/** How often `untilObeyed` asks the members, and how long it waits for a majority of them. */
const FENCE_POLL_MS = 20;
const FENCE_TIMEOUT_MS = 5_000;

/** The name of the durable value that holds `MemberStatuses.scopes`, as a JSON list of pairs. */
const STORED_SCOPES = 'eviction-scopes';

/** What this class needs from the node's `Eviction`. */
export interface ClusterEvictionHost extends RemovalHost {
  readonly isOn: boolean;
  /** What this node's own configuration and data say. */
  readonly ownScope: Scope;
  readonly roomForOthers: Room;
  /** Whether this node stores so much that it wants to evict. */
  readonly isAboveTarget: boolean;
  /** Called when the verdict may have changed. */
  review(): void;
}

export const EVICT = method({
  name: 'EVICT',
  number: 117,
  since: '9acbb08',
  needs: 'eviction',
  route: 'replica above its limit → coordinator',
  purpose: 'delete these keys if they are unchanged',
  request: wire.repeated(wire.struct<Victim>({ row: wireRowName, modified: wireVersion })),
  answer: wire.nothing,
});

export interface ClusterEvictionDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs'>;
  readonly view: ClusterView;
  readonly host: ClusterEvictionHost;
  readonly values: DurableValues;
  readonly coordinator: Pick<Coordinator, 'changeHead'>;
  coordinatorOf(slot: number): MemberId;
  isNeighbour(member: NodeName): boolean;
  /** Whether the member, when it was last connected, ran a release without eviction. */
  isEarlierRelease(member: NodeName): boolean;
  readonly peers: Pick<Peers, 'call'>;
}

export class ClusterEviction {
  readonly view: ClusterView;
  verdict: Verdict;
  private readonly deps: ClusterEvictionDeps;
  private readonly statuses: MemberStatuses;
  /** The text of STORED_SCOPES. */
  private storedScopes: string;
  private isStoring = false;
  /** The batches of evictions that this node coordinates, oldest first, each with the epoch at its start. */
  private readonly inFlight = new Set<{ readonly epoch: number }>();
  private announced: Status;
  /** The members that have answered since their health or this node's status last changed. */
  private readonly informed = new Set<NodeName>();
  private renewUntilMs = Number.NEGATIVE_INFINITY;
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(deps: ClusterEvictionDeps) {
    this.deps = deps;
    this.view = deps.view;
    this.storedScopes = textOf(deps.values.getValue(STORED_SCOPES) ?? utf8('[]'));
    this.statuses = new MemberStatuses(JSON.parse(this.storedScopes) as [NodeName, Scope][]);
    this.verdict = this.judge();
    this.announced = this.status();
  }

  close(): void {
    this.life.end();
    this.timer?.cancel();
  }

  get hasLease(): boolean {
    return this.nowMs() < this.verdict.leaseEndsAtMs;
  }

  /** Whether this node is a replica of the slot, or is becoming one. */
  owns(slot: number): boolean {
    const { current, incoming } = this.view.replicas(slot);
    return current.includes(this.view.self) || incoming.includes(this.view.self);
  }

  // --- the status of the members -----------------------------------------------------------------------------------

  /** Tells the members if this node's status has changed, and keeps asking for theirs while eviction is on. */
  announce(): void {
    if (this.life.isOver) return;
    const { host, env } = this.deps;
    const mustStart = host.isOn && this.timer === undefined;
    if (mustStart) this.timer = env.jobs.every({ name: 'cluster-eviction', intervalMs: POLL_MS }, () => this.poll());
    else if (!host.isOn) {
      this.timer?.cancel();
      this.timer = undefined;
    }
    if (!mustStart && isSame(this.status(), this.announced)) return;
    this.informed.clear();
    this.poll();
  }

  /** Called when a member's health changes. It may have been restarted with another configuration. */
  doubt(member: NodeName): void {
    this.informed.delete(member);
  }

  /** Answers EVICTION_STATUS. */
  onStatus(from: NodeName, status: Status): Status {
    this.statuses.note(from, status, this.nowMs());
    this.update();
    return this.status();
  }

  /** Renews the verdict, after a status or a topology has arrived or time has passed. */
  update(): void {
    this.verdict = this.judge();
    this.deps.host.review();
  }

  /**
   * Waits until no member evicts under the policies of an earlier topology. Resolves to false if too few members can
   * be reached to be sure of that.
   */
  async untilObeyed(): Promise<boolean> {
    const { statuses } = this;
    const { epoch } = this;
    let endsAtMs = this.nowMs() + FENCE_TIMEOUT_MS;
    let isKnown = false;
    while (this.nowMs() < endsAtMs && !this.life.isOver) {
      const others = this.others();
      if (this.status().evictingEpoch >= epoch && statuses.isObeyedByAll(others, epoch)) return true;
      if (!isKnown && statuses.isKnownToMajority(others, epoch)) {
        isKnown = true;
        // A member that does not answer can no longer renew its lease.
        endsAtMs = this.nowMs() + LEASE_MS + DELETE_TIMEOUT_MS;
      }
      this.ask(() => true);
      await sleep(this.deps.env.timers, FENCE_POLL_MS);
    }
    return isKnown && !this.life.isOver;
  }

  /** A lease needs a majority of all members. While this node needs none, it asks only a few of a large cluster. */
  private poll(): void {
    const { deps, informed } = this;
    const needsAll = deps.host.isAboveTarget || this.nowMs() < this.renewUntilMs;
    this.ask((member) => needsAll || !informed.has(member) || deps.isNeighbour(member));
    this.update();
    if (deps.host.isOn && !this.isStoring) void this.storeScopes();
  }

  private async storeScopes(): Promise<void> {
    const text = JSON.stringify([...this.statuses.scopes]);
    if (text === this.storedScopes) return;
    this.isStoring = true;
    try {
      await this.deps.values.setValue(STORED_SCOPES, utf8(text));
      this.storedScopes = text;
    } catch {
      // The disk is full, which the engine reports. The next poll tries again.
    } finally {
      this.isStoring = false;
    }
  }

  private ask(isAsked: (member: NodeName) => boolean): void {
    const { view } = this;
    const announced = (this.announced = this.status());
    const askedAtMs = this.nowMs();
    for (const { id, identity } of view.topology?.members ?? []) {
      if (id === view.self || !isAsked(identity) || !view.supports(id, 'eviction')) continue;
      const answered = (status: Status | undefined): void => {
        if (status === undefined || this.life.isOver) return;
        this.statuses.note(identity, status, this.nowMs(), askedAtMs);
        if (isSame(announced, this.announced)) this.informed.add(identity);
        view.learn(id, status.epoch);
        this.update();
      };
      this.deps.peers.call(identity, EVICTION_STATUS, announced, { timeoutMs: LEASE_MS }, answered);
    }
  }

  private judge(): Verdict {
    const others = this.others();
    const verdict = this.statuses.verdict(others, this.epoch, this.nowMs());
    return others.some((member) => this.deps.isEarlierRelease(member)) ? { ...verdict, scope: scope.NONE } : verdict;
  }

  private status(): Status {
    const { host } = this.deps;
    const { epoch } = this;
    const [oldest] = this.inFlight;
    const { heardScope } = this.statuses;
    return { scope: host.ownScope, room: host.roomForOthers, epoch, evictingEpoch: oldest?.epoch ?? epoch, heardScope };
  }

  private others(): NodeName[] {
    const { topology, self } = this.view;
    return (topology?.members ?? []).flatMap(({ id, identity }) => (id === self ? [] : [identity]));
  }

  private get epoch(): number {
    return this.view.topology?.epoch ?? 0;
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }

  // --- deleting victims --------------------------------------------------------------------------------------------

  /** Hands the victims to their coordinators. Calls `done` with those of each coordinator when it has answered. */
  remove<V extends Victim>(victims: readonly V[], done: (victims: readonly V[]) => void): void {
    const { deps, view } = this;
    const byCoordinator = new Map<MemberId, V[]>();
    for (const victim of victims) {
      const member = deps.coordinatorOf(slotOfRow(victim.row));
      const group = byCoordinator.get(member);
      if (group === undefined) byCoordinator.set(member, [victim]);
      else group.push(victim);
    }
    for (const [member, group] of byCoordinator) {
      if (member === view.self || !view.supports(member, 'eviction')) this.deleteAll(group, () => done(group));
      else {
        const timeoutMs = DELETE_TIMEOUT_MS + view.remoteRttMs();
        deps.peers.call(member, EVICT, group, { timeoutMs }, () => done(group));
      }
    }
  }

  /** Answers EVICT. */
  onEvict(victims: readonly Victim[]): Promise<null> | null {
    this.renewUntilMs = this.nowMs() + RENEW_MS;
    if (victims.length === 0 || this.view.topology === undefined) return null;
    return new Promise((resolve) => this.deleteAll(victims, () => resolve(null)));
  }

  private deleteAll(victims: readonly Victim[], done: () => void): void {
    const { coordinator, host } = this.deps;
    assert(victims.length > 0, 'a batch of evictions has a victim, or it would never end');
    const batch = { epoch: this.epoch };
    this.inFlight.add(batch);
    const deadlineMs = this.nowMs() + DELETE_TIMEOUT_MS + 4 * this.view.remoteRttMs();
    let left = victims.length;
    for (const victim of victims) {
      const head = Buffer.from(victim.row, 'latin1');
      coordinator.changeHead(victim.row, deletionOf(victim, head, host), deadlineMs, (outcome) => {
        if (outcome.kind === 'done' && outcome.reply) host.evicted(head);
        if (--left > 0) return;
        this.inFlight.delete(batch);
        done();
      });
    }
  }
}

/**
 * Returns the write that deletes a victim. Its tombstone has a new modification version, so WATCH and client-side
 * caches see it. If the victim came from an outdated copy, the write changes nothing, and repairs that copy.
 */
function deletionOf(victim: Victim, head: Uint8Array, host: RemovalHost): RowChange<boolean> {
  return (state, ballot) => {
    const row = state === undefined ? undefined : decodeRowState(state);
    const isUnchanged =
      row !== undefined && row.type !== rowType.DELETED && equalVersions(row.modified, victim.modified);
    const isEvicted = isUnchanged && host.mayEvict(head, row);
    return { state: isEvicted ? deletedRowState(ballot) : state, reply: isEvicted };
  };
}

/** Whether both statuses say the same about their node's configuration and data. */
function isSame(a: Status, b: Status): boolean {
  return a.scope === b.scope && a.room === b.room && a.heardScope === b.heardScope;
}
