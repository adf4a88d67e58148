/**
 * Keeps the newest topology document that is known to be chosen, and offers it to the rest of the node as the
 * `ClusterView`. A document is *in force* once it is durable on this node; only then does the node use it.
 *
 * ```
 * a peer mentions a newer epoch ─▶ TOPOLOGY_GET ─┐
 * this node's own change was chosen ─────────────┼─▶ adopt ─▶ durable ─▶ in force ─▶ listeners
 * this node founds or joins a cluster ───────────┘
 * ```
 *
 * Invariants:
 * - The document in force is stored as the durable value `topology-known`, so a crash never takes the node back to an
 *   epoch that it has left.
 * - The epoch in force only grows, except when the only member of a cluster joins another cluster.
 * - A slot's `Replicas` object, and that of the voters, keep their identity as long as they do not change.
 * - This node mentions only epochs that are in force, so a peer that hears of one can fetch its document here.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { assert, must } from '../../util/assert.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import type { Bus } from '../../cluster/bus.ts';
import { allowanceMs } from '../../cluster/bus-silence.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { type Capability, type CapabilitySet, OWN_CAPABILITIES } from '../../schema/capabilities.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { type Replicas, ReplicasBySlot } from '../../cluster/replicas.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import { adoptTopology, isReplicated, type Topology } from '../../cluster/topology.ts';
import { decodeTopology, encodeTopology } from '../../cluster/topology-codec.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { LOCAL_PREFIX } from '../../keyspace/rows/row-key.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { PeerDelays } from '../../cluster/peer-delays.ts';

/** The name of the durable value that holds the topology document that this node uses, encoded by topology-codec.ts. */
export const TOPOLOGY_KNOWN = 'topology-known';

/** The durable value with the bytes of this node's identity. */
export const NODE_ID_VALUE = 'node-id';

/** The timeout for fetching a topology document, which is about 100 KB. */
const FETCH_TIMEOUT_MS = 2_000;

/**
 * After this many failed attempts to fetch a newer topology document, this node gives up until a peer mentions that
 * epoch again.
 */
const MAX_FETCHES = 20;

/**
 * The most peers that are remembered as having the topology epoch that this node is fetching. They are asked in turn.
 */
const MAX_SOURCES = 8;

/** The most peers that are asked for the document at the same time. */
const MAX_ASKED = 2;

/** The most requests that may wait for this node to catch up with a newer topology epoch. */
const MAX_AWAITING = 100_000;

/** A name that no node has. */
const NOBODY: NodeName = '';

export const TOPOLOGY_GET = method({
  name: 'TOPOLOGY_GET',
  number: 3,
  since: '967697f',
  route: 'member → member with a newer epoch',
  purpose: 'fetch the topology document',
  priority: priority.CONTROL,
  request: wire.u64,
  answer: wire.rest,
});

export interface KeeperOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly identity: NodeName;
  readonly values: DurableValues;
  readonly bus: Pick<Bus, 'request' | 'know' | 'forget' | 'isHealthy' | 'rttMs' | 'capabilitiesOf'> & {
    readonly delays: Pick<
      PeerDelays,
      | 'lateNodes'
      | 'isLate'
      | 'isOnlyBehind'
      | 'hasLaggingDisk'
      | 'isAnyStandingBack'
      | 'standsBack'
      | 'patienceMs'
      | 'silentMs'
      | 'probe'
      | 'onChange'
    >;
  };
  /** Whether SWIM reports the node as dead or as having left. */
  isGone(name: NodeName): boolean;
}

export type TopologyListener = (next: Topology, previous: Topology | undefined) => void;

export class TopologyKeeper implements ClusterView {
  /** The topology document in force, which is the newest chosen one that is durable on this node. */
  topology: Topology | undefined = undefined;
  self: MemberId = 0;
  isShared = false;
  private readonly env: KeeperOptions['env'];
  private readonly identity: NodeName;
  private readonly values: DurableValues;
  private readonly bus: KeeperOptions['bus'];
  private readonly isGone: (name: NodeName) => boolean;
  private members: ReadonlyMap<MemberId, Member> = new Map();
  /** The members in other data centres than this node's. */
  private remote: readonly Member[] = [];
  /**
   * The topology of the single-node cluster that this node is leaving in order to join another. It is set by
   * `withdraw`, and cleared when the next topology takes effect.
   */
  private former: Topology | undefined = undefined;
  /**
   * An index from each slot to its replicas in the current topology (or else in `former`). It is built on first use.
   */
  private bySlot: ReplicasBySlot | undefined = undefined;
  /** The newest topology document known to be chosen. This node starts to use it as soon as it is durable. */
  private newest: Topology | undefined = undefined;
  private persisting = false;
  /** The highest topology epoch that a peer has mentioned. `sources` lists the peers from which it can be fetched. */
  private wanted = 0;
  private sources: NodeName[] = [];
  /** The peers that are being asked for the document, and since when. */
  private readonly asked = new Map<NodeName, number>();
  private fetches = 0;
  private readonly listeners = new Set<TopologyListener>();
  private awaiting: { readonly epoch: number; readonly run: () => void }[] = [];
  private readonly encoded = new WeakMap<Topology, Uint8Array>();
  private readonly life = new Lifetime();

  constructor(options: KeeperOptions) {
    this.env = options.env;
    this.identity = options.identity;
    this.values = options.values;
    this.bus = options.bus;
    this.isGone = (name) => options.isGone(name);
  }

  /**
   * Loads the stored topology document. Throws `DamagedError` if it is corrupt. Call it once, before the bus listens.
   */
  load(): void {
    const bytes = this.values.getValue(TOPOLOGY_KNOWN);
    if (bytes === undefined) return;
    this.newest = decodeTopology(bytes);
    this.enforce(this.newest);
  }

  // --- the view ----------------------------------------------------------------------------------------------------

  /** The epoch of the topology document that this node uses, or 0 before this node belongs to a cluster. */
  get epoch(): number {
    return this.topology === undefined ? 0 : this.topology.epoch;
  }

  /** The epoch of the newest document that is known to be chosen, even if it is not durable yet. */
  get newestEpoch(): number {
    return this.newest?.epoch ?? 0;
  }

  get clusterId(): string | undefined {
    return this.topology?.clusterId;
  }

  replicas(slot: number): Replicas {
    // While this node is leaving its single-node cluster, it has no topology, but requests that began earlier may still
    // ask for a slot's replicas. They get the old topology (`former`), in which this node is the only replica, and this
    // node then refuses them.
    const topology = must(this.topology ?? this.former, 'replicas are known once there is a document');
    return slot === LOCAL_PREFIX
      ? topology.voters
      : (this.bySlot ??= new ReplicasBySlot(stretchesOf(topology.slots))).of(slot);
  }

  nameOf(id: MemberId): NodeName {
    return this.members.get(id)?.identity ?? NOBODY;
  }

  memberOf(id: MemberId): Member {
    return must(this.members.get(id), 'the id is that of a member');
  }

  isHealthy(id: MemberId): boolean {
    if (id === this.self) return true;
    const member = this.members.get(id);
    return member !== undefined && this.bus.isHealthy(member.identity) && !this.isGone(member.identity);
  }

  /**
   * Returns the features that a member supports, or undefined if it is not connected or its release is not yet known.
   */
  capabilitiesOf(id: MemberId): CapabilitySet | undefined {
    return id === this.self ? OWN_CAPABILITIES : this.bus.capabilitiesOf(this.nameOf(id));
  }

  supports(id: MemberId, capability: Capability): boolean {
    return this.capabilitiesOf(id)?.has(capability) === true;
  }

  rttMs(id: MemberId): number {
    return id === this.self ? 0 : this.bus.rttMs(this.nameOf(id));
  }

  remoteRttMs(): number {
    let longest = 0;
    for (const { identity } of this.remote) {
      if (this.bus.isHealthy(identity)) longest = Math.max(longest, allowanceMs(this.bus.rttMs(identity)));
    }
    return longest;
  }

  isLate(id: MemberId): boolean {
    const { delays } = this.bus;
    return delays.lateNodes > 0 && delays.isLate(this.nameOf(id));
  }

  standsBack(id: MemberId): boolean {
    const { delays } = this.bus;
    return delays.isAnyStandingBack && delays.standsBack(this.nameOf(id));
  }

  isOnlyBehind(id: MemberId): boolean {
    return this.bus.delays.isOnlyBehind(this.nameOf(id));
  }

  hasLaggingDisk(id: MemberId): boolean {
    return this.bus.delays.hasLaggingDisk(this.nameOf(id));
  }

  silentMs(id: MemberId): number {
    return this.bus.delays.silentMs(this.nameOf(id));
  }

  patienceMs(id: MemberId): number {
    return id === this.self ? 0 : this.bus.delays.patienceMs(this.nameOf(id));
  }

  probe(id: MemberId): void {
    this.bus.delays.probe(this.nameOf(id));
  }

  onLateness(listener: () => void): void {
    this.bus.delays.onChange.listen(listener);
  }

  learn(from: MemberId, epoch: number): void {
    const member = this.members.get(from);
    if (member !== undefined) this.heard(member.identity, epoch);
  }

  onTopology(listener: TopologyListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  // --- newer documents ---------------------------------------------------------------------------------------------

  /**
   * Notes that a member has mentioned `epoch`, and fetches the topology document if the epoch is new to this node. The
   * method is cheap enough to be called for every message.
   */
  heard(name: NodeName, epoch: number): void {
    if (this.newest === undefined || epoch <= this.newest.epoch || name === this.identity) return;
    if (epoch > this.wanted) {
      this.wanted = epoch;
      this.sources = [];
      this.fetches = 0;
    }
    if (epoch === this.wanted && !this.sources.includes(name) && this.sources.length < MAX_SOURCES) {
      this.sources.push(name);
    }
    this.fetch();
  }

  /**
   * Calls `run` once this node uses a topology document of `epoch` or later, possibly at once. Returns false if too
   * many callers are waiting. This method only waits; the caller must also call `heard`, which fetches the document.
   */
  reach(epoch: number, run: () => void): boolean {
    if (epoch <= this.epoch) run();
    else if (this.awaiting.length >= MAX_AWAITING) return false;
    else this.awaiting.push({ epoch, run });
    return true;
  }

  /**
   * Adopts a chosen topology document. Resolves once that document or a later one is durable and in use on this node,
   * and never rejects. If this node has a cluster, the document must belong to that cluster.
   */
  adopt(next: Topology): Promise<void> {
    const { newest } = this;
    assert(
      newest === undefined || newest.clusterId === next.clusterId,
      'an adopted document belongs to the same cluster',
    );
    if (newest === undefined || next.epoch > newest.epoch) this.take(next);
    return this.reached(next.epoch);
  }

  /**
   * Makes this node a member of another cluster. The node must be the only member of its old cluster, and have no keys.
   */
  changeCluster(next: Topology): Promise<void> {
    const { newest } = this;
    assert(newest === undefined || newest.members.length === 1, 'only the sole member of a cluster may join another');
    this.wanted = 0;
    this.take(next);
    return new Promise((resolve) => {
      const stop = this.onTopology(() => {
        stop();
        resolve();
      });
    });
  }

  /** Whether this node already uses the newest topology document that it knows, so that no document is being stored. */
  get isSettled(): boolean {
    return !this.persisting;
  }

  /**
   * Leaves the current cluster in memory only, in order to join another one. Clients and peers then see a node without
   * a cluster. Returns the topology document to pass to `restore` if joining fails. Call it only while `isSettled` is
   * true.
   */
  withdraw(): Topology | undefined {
    const { topology } = this;
    assert(!this.persisting, 'no document is being stored when a node withdraws');
    this.former = topology;
    this.topology = undefined;
    this.newest = undefined;
    this.self = 0;
    this.isShared = false;
    return topology;
  }

  /**
   * Returns this node to its former single-node cluster after it has failed to join another. This undoes `withdraw`.
   */
  restore(topology: Topology): void {
    this.newest = topology;
    this.enforce(topology);
  }

  /** Returns the topology document in encoded form. The encoding is cached. */
  bytesOf(topology: Topology): Uint8Array {
    let bytes = this.encoded.get(topology);
    if (bytes === undefined) {
      bytes = encodeTopology(topology);
      this.encoded.set(topology, bytes);
    }
    return bytes;
  }

  /**
   * Handles TOPOLOGY_GET. The request is the sender's epoch (u64). The answer is this node's topology document, or is
   * empty if that document is not newer than the sender's.
   */
  readonly onGet = (known: number): Uint8Array =>
    this.topology !== undefined && this.topology.epoch > known ? this.bytesOf(this.topology) : EMPTY;

  close(): void {
    this.life.end();
    this.awaiting = [];
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  private reached(epoch: number): Promise<void> {
    return new Promise((resolve) => {
      if (!this.reach(epoch, resolve)) this.retry(() => void this.reached(epoch).then(resolve));
    });
  }

  private take(next: Topology): void {
    const isSame = this.newest?.clusterId === next.clusterId;
    this.newest = isSame ? adoptTopology(this.newest, next) : next;
    const bytes = this.encoded.get(next);
    if (bytes !== undefined) this.encoded.set(this.newest, bytes);
    if (this.persisting) return;
    this.persisting = true;
    void this.persist();
  }

  private async persist(isRetry = false): Promise<void> {
    while (!this.life.isOver && this.newest !== undefined && this.newest !== this.topology) {
      const { newest } = this;
      try {
        await this.values.setValue(TOPOLOGY_KNOWN, this.bytesOf(newest));
      } catch (error) {
        if (!isRetry) this.env.log.error('failed to store the topology document; retrying', { reason: String(error) });
        this.retry(() => void this.persist(true));
        return;
      }
      if (!this.life.isOver) this.enforce(newest);
    }
    this.persisting = false;
  }

  private enforce(next: Topology): void {
    const previous = this.topology;
    this.former = undefined;
    this.topology = next;
    if (next.slots !== previous?.slots) this.bySlot = undefined;
    this.members = new Map(next.members.map((member) => [member.id, member]));
    this.self = next.members.find((member) => member.identity === this.identity)?.id ?? 0;
    const centre = this.members.get(this.self)?.dataCentre;
    this.remote = next.members.filter(({ dataCentre }) => dataCentre !== centre);
    this.isShared = isReplicated(next);
    const wasMember = previous?.members.some((member) => member.identity === this.identity) === true;
    if (wasMember && this.self === 0) {
      this.env.log.warn('this node was removed from its cluster by CLUSTER FORGET', {
        event: 'member',
        epoch: next.epoch,
      });
    }
    for (const member of next.members) if (member.id !== this.self) this.bus.know(member.identity, busAddress(member));
    for (const member of previous?.members ?? []) {
      if (member.identity !== this.identity && !this.members.has(member.id)) this.bus.forget(member.identity);
    }
    for (const listener of this.listeners) listener(next, previous);
    const { awaiting } = this;
    this.awaiting = awaiting.filter((each) => each.epoch > next.epoch);
    for (const each of awaiting) if (each.epoch <= next.epoch) each.run();
  }

  private fetch(): void {
    const known = this.newest?.epoch ?? 0;
    if (this.life.isOver || this.wanted <= known || !this.mayAskAnother()) return;
    const others = this.sources.filter((source) => !this.asked.has(source));
    const name = others[this.fetches % Math.max(1, others.length)];
    if (name === undefined) return;
    if (this.fetches++ >= MAX_FETCHES) {
      this.wanted = 0;
      return;
    }
    this.asked.set(name, monotonicMs(this.env.clock));
    const payload = TOPOLOGY_GET.request.encode(known);
    const deadlineMs = monotonicMs(this.env.clock) + FETCH_TIMEOUT_MS;
    const outgoing = {
      method: TOPOLOGY_GET.number,
      priority: priority.CONTROL,
      deadlineMs,
      epoch: this.epoch,
      payload,
    };
    this.bus.request(name, outgoing, (outcome) => {
      this.asked.delete(name);
      const isAnswer = outcome.kind === 'answered' && outcome.message.method === 0;
      if (isAnswer && outcome.message.payload.length > 0) this.takeFetched(name, outcome.message.payload);
      // Try again if the epoch is still missing. The peer that was asked may be down, or may not have stored it yet.
      if ((this.newest?.epoch ?? 0) < this.wanted) this.retry(() => this.fetch());
    });
  }

  /** Until the document is here, this node refuses requests of its epoch. So one peer's pause must not hold it up. */
  private mayAskAnother(): boolean {
    if (this.asked.size >= MAX_ASKED) return false;
    const nowMs = monotonicMs(this.env.clock);
    return [...this.asked].every(([name, sinceMs]) => nowMs - sinceMs > this.bus.delays.patienceMs(name));
  }

  private takeFetched(from: NodeName, payload: Uint8Array): void {
    try {
      const next = decodeTopology(payload);
      this.encoded.set(next, copyOf(payload));
      if (next.clusterId === this.newest?.clusterId && knowsLosses(next, this.newest)) void this.adopt(next);
      // A node that has just founded a cluster still hears the members that called it before.
      else this.env.log.warn('ignored a topology document of another cluster', { from, cluster: next.clusterId });
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.env.log.error('malformed topology document from peer', { from, reason: thrown.message });
    }
  }

  private retry(run: () => void): void {
    this.life.after(this.env.timers, retryMs.CATCH_UP, run);
  }
}

/**
 * Returns false if the topology `next` is newer than `known` but omits a member that `known` lists as lost. Such a
 * topology was produced by a data centre that was declared lost and kept running, so it must be ignored.
 */
function knowsLosses(next: Topology, known: Topology): boolean {
  const listed = new Set(next.lost.map(({ identity }) => identity));
  return next.epoch <= known.epoch || known.lost.every(({ identity }) => listed.has(identity));
}

/** Returns the member's `host:busPort`. */
export function busAddress(member: Pick<Member, 'host' | 'busPort'>): string {
  const host = member.host.includes(':') ? `[${member.host}]` : member.host;
  return `${host}:${member.busPort}`;
}
