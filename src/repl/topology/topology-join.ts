/**
 * How a node becomes a member of a cluster: it founds one, asks a seed to admit it, or is introduced by CLUSTER MEET.
 * This file also updates a member's entry in the topology document when the member restarts with another address.
 *
 * Only a node without keys may join another cluster, because there is no way to tell which of two values of a key is
 * the right one. So when two clusters meet, at least one of them must be a single node without keys. A single node with
 * keys admits others, unless its data cannot be replicated, for example because a string is too large.
 *
 * The shards of a machine (cluster/machines.ts) join through its first shard, which adds them to its own machine.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import type { Policy } from '../../schema/policy.ts';
import { must } from '../../util/assert.ts';
import { copyOf, EMPTY, textOf, utf8 } from '../../util/bytes.ts';
import { Emitter } from '../../util/emitter.ts';
import type { Answer, Arrival, Bus } from '../../cluster/bus.ts';
import { CLUSTER_ID_RANDOM_BYTES, newClusterId } from '../../cluster/cluster-id.ts';
import { busMethod, METHOD_ANSWERED, METHOD_FAILED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { Feature } from '../../schema/capabilities.ts';
import { priority } from '../../cluster/frame.ts';
import { byMachine } from '../../cluster/machines.ts';
import { foundTopology, type Topology } from '../../cluster/topology.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { monotonicMs, type Env, messageOf } from '../../env/env.ts';
import { busAddress, type TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyRegister } from './topology-register.ts';
import type { TopologyVoter } from './topology-voter.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { encodeJoin, decodeJoin, type Claim, type Entry, type JoinRequest } from './join-message.ts';
import { entering, NOT_A_MEMBER, updating } from './join-plans.ts';

/** How long a member may take to admit a node. Admission changes the topology document, whose voters may be busy. */
const JOIN_TIMEOUT_MS = 10_000;

/** What a shard needs in order to join a cluster together with the other shards of its machine. */
export interface JoiningShard {
  readonly isFirst: boolean;
  /** Switches the feature `machines` on. Resolves to the reason if that is not possible. */
  enableMachines(): Promise<string | undefined>;
  /**
   * Takes the whole machine into the cluster of the member at `address`, by having its first shard call `moveAlone`.
   * Rejects with the reason if that is not possible.
   */
  moveMachine(address: string): Promise<void>;
}

export const JOIN = method({
  name: 'JOIN',
  number: busMethod.JOIN,
  since: '967697f',
  route: 'new node → member, or the reverse',
  purpose: 'join a cluster, invite a node, or claim its address',
  priority: priority.CONTROL,
  request: { encode: encodeJoin, decode: decodeJoin },
  answer: wire.rest,
});

export interface TopologyJoinOptions {
  /** Set if this node is a shard. */
  readonly shard?: JoiningShard | undefined;
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly keeper: TopologyKeeper;
  /** The initial key policies (schema/policy.ts) if this node founds a cluster. By default there are none. */
  readonly policies?: readonly Policy[];
  /** The features that this node's data uses, which a cluster that it founds must have. By default there are none. */
  features?(): readonly Feature[];
  readonly register: TopologyRegister;
  readonly voter: TopologyVoter;
  readonly bus: Pick<Bus, 'requestAt' | 'whyMissed' | 'capabilitiesOf'>;
  readonly entry: Entry;
  /** The replication factor if this node founds a cluster. */
  readonly replicas: number;
  /** Whether this node has any key in any database, expired or not. */
  holdsKeys(): boolean;
  /**
   * Durably removes tombstones and flush markers, whose versions would be meaningless in another cluster. The node must
   * have no keys.
   */
  clear(): Promise<void>;
  /** Scans this node's data. Resolves to the reason why the data cannot be replicated, or to undefined if it can. */
  whyAlone(): Promise<string | undefined>;
  /**
   * Returns why this node's data cannot be replicated because a client has run SWAPDB, or undefined if that is no
   * obstacle. Unlike `whyAlone`, this check needs no scan of the data.
   */
  whySwapped(): string | undefined;
}

/** The name of the durable value with the policies of a cluster that was restored from a backup, as JSON. */
export const RESTORED_POLICIES = 'restored-policies';

/**
 * Before a single node admits another, it scans its data for values that cannot be replicated (`whyAlone`). A clean
 * result is reused for this long, because the joining node may time out during the scan and ask again.
 */
const SCAN_VALID_MS = 60_000;

/** Whether the error says that the engine refuses writes for now. */
function isRefusal(error: unknown): error is EngineError {
  return error instanceof EngineError && error.code === 'refused';
}

export type Attempt = { readonly kind: 'joined' } | { readonly kind: 'failed'; readonly reason: string };

export class TopologyJoin {
  readonly onClaim = new Emitter<[claim: Claim]>();
  /** While this is set, no other machine is admitted. */
  whyClosed: string | undefined = undefined;
  private readonly options: TopologyJoinOptions;
  private readonly env: TopologyJoinOptions['env'];
  private readonly keeper: TopologyKeeper;
  private isJoining = false;
  private readonly life = new Lifetime();
  private lastReason = '';
  /** The last failure of each seed, so that it is logged once and not at every retry. */
  private readonly seedFailures = new Map<string, string>();
  /** The running or cached scan for data that cannot be replicated; undefined if there is none or it has expired. */
  private scan: Promise<string | undefined> | undefined = undefined;

  constructor(options: TopologyJoinOptions) {
    this.options = options;
    this.env = options.env;
    this.keeper = options.keeper;
  }

  /** Why the attempts to join at the start have failed. It is empty before the first has. */
  get failure(): string {
    return this.seedFailures.size > 0 ? [...new Set(this.seedFailures.values())].join('; ') : this.lastReason;
  }

  /** Tells the node at the member's address, which belongs to another cluster, whose place it has taken. */
  claim(member: Entry): void {
    void this.ask(busAddress(member), { kind: 'claim', member, caller: this.options.entry });
  }

  /**
   * Makes this node a member of a cluster. A node that already belongs to a cluster stays in it. Any other node asks
   * the seeds (`host:busPort`) until one admits it, or founds a cluster if there are no seeds. Resolves once the node
   * is a member. Rejects, with a message for the operator, if the node can never become one.
   *
   * With `bootstrap`, the first of the seeds founds a cluster once all the others have answered that they belong to
   * none. Silence is not enough: after the loss of its disk, that node must not found a second, empty cluster.
   */
  async enter(seeds: readonly string[], bootstrap = false): Promise<void> {
    if (this.keeper.topology !== undefined) {
      if (this.keeper.topology.members.length === 1 && seeds.length > 0 && !bootstrap) {
        this.env.log.warn('ignoring the join option because this node has founded its own cluster; use CLUSTER MEET');
      }
      this.warnOfNoWeight(this.keeper.topology);
      void this.keepEntry();
      return;
    }
    if (seeds.length === 0) {
      await this.found();
      return;
    }
    if (this.options.holdsKeys()) {
      throw new Error(
        'this node has keys of its own and cannot join another cluster: start it with cluster-enabled and let the others ' +
          'join it, or give it an empty dir',
      );
    }
    const mayFound = bootstrap && seeds[0] === busAddress(this.options.entry);
    if (!mayFound && seeds.every((seed) => seed === busAddress(this.options.entry))) {
      this.lastReason = 'join names only this node itself; name a member, or remove join to found a cluster';
      this.env.log.warn('cannot join a cluster', { reason: this.lastReason });
    }
    let isClear = false;
    while (!this.life.isOver && this.keeper.topology === undefined) {
      isClear ||= await this.tryToClear();
      const outcome = isClear ? await this.tryAll(seeds) : 'failed';
      if (outcome === 'no-cluster' && mayFound) await this.foundUnlessInvited();
      else if (outcome !== 'joined') await this.pause();
    }
  }

  /**
   * Warns the operator if the topology gives this node weight 0 although its configuration has a positive weight. A
   * member that has been drained of its slots keeps weight 0, whatever its configuration says.
   */
  private warnOfNoWeight({ members }: Topology): void {
    const own = members.find(({ id }) => id === this.keeper.self);
    if (own?.weight !== 0 || this.options.entry.weight === 0) return;
    // The supervisor has drained this shard, and either retires it or gives it its weight back.
    if (members.some(({ identity, weight }) => identity === own.machine && weight > 0)) return;
    this.env.log.warn(
      'this node was drained and keeps weight 0; to use it again, give it a weight with kvorum cluster add',
    );
  }

  /**
   * Removes this node's tombstones and flush markers before it joins a cluster. Resolves to false if the disk is full,
   * and rejects on any other error of the engine.
   */
  private async tryToClear(): Promise<boolean> {
    try {
      await this.options.clear();
      return true;
    } catch (error) {
      if (!isRefusal(error)) throw error;
      const reason = `failed to remove the tombstones of deleted keys: ${error.message}`;
      if (reason !== this.lastReason) this.env.log.warn('cannot join the cluster yet; retrying', { reason });
      this.lastReason = reason;
      return false;
    }
  }

  /**
   * CLUSTER MEET: puts this node and the one at `address` (`host:busPort`) into one cluster. Rejects with the reasons
   * if neither can join the other.
   */
  async meet(address: string): Promise<void> {
    if (this.isMet(address)) return;
    const invited = await this.ask(address, { kind: 'invite', address: busAddress(this.options.entry) });
    if (invited.kind === 'answered') return;
    const attempt = await this.leaveFor(address);
    if (attempt.kind === 'joined') return;
    const [other, own] = [invited.reason, attempt.reason];
    throw new TopologyError('refused', `the other node cannot join this one: ${other}; nor this one the other: ${own}`);
  }

  /** Leaves the cluster of which this node is the only member, and joins that of the member at `address`. */
  async moveAlone(address: string): Promise<Attempt> {
    const refusal = this.cannotLeave();
    return refusal === undefined ? await this.moveTo(address) : { kind: 'failed', reason: refusal };
  }

  /**
   * Returns why this node cannot admit further shards of its machine yet, or undefined if it can. Every member computes
   * placement, so this switches the feature `machines` on.
   */
  async whyNoShards(): Promise<string | undefined> {
    const { shard } = this.options;
    if (shard?.isFirst !== true) return 'the node is not the first shard of a machine';
    if (this.keeper.self === 0) return 'the first shard is not a member of a cluster';
    return (await this.whyNoneJoins()) ?? (await shard.enableMachines());
  }

  /** Handles the bus method JOIN. */
  readonly onJoin = (arrival: Arrival, answer: Answer): void => {
    let request: JoinRequest;
    try {
      request = decodeJoin(copyOf(arrival.message.payload));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      answer(utf8(thrown.message), METHOD_FAILED);
      return;
    }
    if (request.kind === 'claim') {
      answer(EMPTY, METHOD_ANSWERED);
      this.onClaim.emit(request);
      return;
    }
    const answered = request.kind === 'invite' ? this.follow(request.address) : this.admit(request);
    answered.then(
      (payload) => answer(payload, METHOD_ANSWERED),
      (error: unknown) => answer(utf8(messageOf(error)), METHOD_FAILED),
    );
  };

  close(): void {
    this.life.end();
  }

  // --- requests of other nodes -------------------------------------------------------------------------------------

  private async admit(request: Exclude<JoinRequest, { kind: 'invite' | 'claim' }>): Promise<Uint8Array> {
    const { keeper } = this;
    if (keeper.self === 0) throw new TopologyError('refused', NOT_A_MEMBER);
    const { entry, holdsKeys } = request;
    const isMember = keeper.topology?.members.some((member) => member.identity === entry.identity) === true;
    if (holdsKeys && !isMember) throw new TopologyError('refused', 'a node that has keys of its own cannot join');
    const reason = isMember
      ? undefined
      : ((await this.whyNoneJoins()) ?? (request.kind === 'join' ? this.whyClosed : undefined));
    if (reason !== undefined) throw new TopologyError('refused', `no node can join: ${reason}`);
    const machine = request.kind === 'shard' ? await this.machineForShard() : undefined;
    const plan = entering(entry, this.options.bus.capabilitiesOf(entry.identity), machine, (id) =>
      keeper.isHealthy(id),
    );
    // If the node is already a member and its entry is unchanged, answer without changing the topology. The node may
    // have crashed while it joined, and a topology change might need the vote of that very node.
    let topology = must(keeper.topology, 'a member has a document');
    if (plan(topology).length > 0) {
      topology = await this.options.register.change(plan, this.deadlineMs());
      this.env.log.info('admitted a node to the cluster', {
        event: 'member',
        identity: entry.identity,
        address: busAddress(entry),
      });
    }
    return copyOf(keeper.bytesOf(topology));
  }

  /** Returns the name of this node's machine, to which a shard asks to be added. */
  private async machineForShard(): Promise<string> {
    const obstacle = await this.whyNoShards();
    if (obstacle !== undefined) throw new TopologyError('refused', obstacle);
    return this.options.entry.identity;
  }

  /** Returns why no other node can join this one, if it is the only member. */
  private async whyNoneJoins(): Promise<string | undefined> {
    if (this.keeper.topology?.members.length !== 1) return undefined;
    // `whyAlone` caches its result, and a client may have run SWAPDB since, so SWAPDB is checked separately.
    return (await this.whyAlone()) ?? this.options.whySwapped();
  }

  private whyAlone(): Promise<string | undefined> {
    this.scan ??= this.options.whyAlone().then(
      (reason) => {
        if (reason !== undefined) {
          this.env.log.warn('refused a node that asked to join', { reason });
          this.scan = undefined;
        } else this.life.after(this.env.timers, SCAN_VALID_MS, () => (this.scan = undefined));
        return reason;
      },
      (error: unknown) => {
        this.scan = undefined;
        throw error;
      },
    );
    return this.scan;
  }

  /** Accepts an invitation to the cluster of the member at `address`. */
  private async follow(address: string): Promise<Uint8Array> {
    const attempt = await this.leaveFor(address);
    if (attempt.kind === 'failed') throw new TopologyError('refused', attempt.reason);
    return EMPTY;
  }

  // --- joining a cluster -------------------------------------------------------------------------------------------

  private async found(): Promise<void> {
    const { entry, replicas, policies = [] } = this.options;
    const emptyFounder = this.options.holdsKeys() ? undefined : entry.identity;
    const clusterId = newClusterId(this.env.random.bytes(CLUSTER_ID_RANDOM_BYTES), emptyFounder);
    const features = this.options.features?.() ?? [];
    await this.keeper.adopt({ ...foundTopology(clusterId, entry, replicas), policies, features });
    this.env.log.info('founded a cluster', { event: 'member', cluster: clusterId });
  }

  /** CLUSTER MEET may have invited this node into a cluster while it was asking the seeds. */
  private async foundUnlessInvited(): Promise<void> {
    if (this.isJoining) await this.pause();
    else if (this.keeper.topology === undefined) await this.found();
  }

  /** Joins the cluster of the member at `address`. A machine that is a cluster of its own does so as a whole. */
  async leaveFor(address: string): Promise<Attempt> {
    const { shard } = this.options;
    const machines = byMachine(this.keeper.topology?.members ?? []).size;
    if (shard === undefined || machines > 1 || (machines === 0 && shard.isFirst)) return await this.moveAlone(address);
    try {
      await shard.moveMachine(address);
      return { kind: 'joined' };
    } catch (error) {
      return { kind: 'failed', reason: messageOf(error) };
    }
  }

  /** Returns the reason why this node cannot leave its cluster, or undefined if it can. */
  private cannotLeave(): string | undefined {
    const { topology } = this.keeper;
    if (this.isJoining) return 'it is joining a cluster already';
    if (!this.keeper.isSettled) return 'its topology is being changed; try again';
    if (topology !== undefined && topology.members.length > 1) return 'it is a member of a cluster of several nodes';
    return this.options.holdsKeys() ? 'it has keys of its own' : undefined;
  }

  /** Requires: `cannotLeave` knows of no obstacle. */
  private async moveTo(address: string): Promise<Attempt> {
    this.isJoining = true;
    // From here on clients get an error, so that this node accepts no write that would be lost when it joins.
    const former = this.keeper.withdraw();
    try {
      if (this.options.holdsKeys()) return { kind: 'failed', reason: 'it has keys of its own' };
      await this.options.clear();
      return await this.joinAt(address);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return { kind: 'failed', reason: `its disk takes no writes: ${error.message}` };
    } finally {
      this.isJoining = false;
      if (this.keeper.topology === undefined && former !== undefined) this.keeper.restore(former);
    }
  }

  /** Asks the seeds in turn. Resolves to `no-cluster` if each of them answered that it belongs to no cluster. */
  private async tryAll(seeds: readonly string[]): Promise<'joined' | 'no-cluster' | 'failed'> {
    let mayHaveCluster = false;
    for (const seed of seeds) {
      if (this.life.isOver || seed === busAddress(this.options.entry)) continue;
      const attempt = await this.joinAt(seed);
      if (attempt.kind === 'joined') return 'joined';
      mayHaveCluster ||= attempt.reason !== NOT_A_MEMBER;
      if (attempt.reason !== this.seedFailures.get(seed))
        this.env.log.warn('failed to join the cluster through a seed; retrying', { at: seed, reason: attempt.reason });
      this.seedFailures.set(seed, attempt.reason);
    }
    return mayHaveCluster || this.life.isOver ? 'failed' : 'no-cluster';
  }

  private async joinAt(address: string): Promise<Attempt> {
    const { entry, voter } = this.options;
    const kind = this.options.shard?.isFirst === false ? 'shard' : 'join';
    const outcome = await this.ask(address, { kind, holdsKeys: this.options.holdsKeys(), entry });
    if (outcome.kind === 'failed') return outcome;
    try {
      const topology = decodeTopology(outcome.payload);
      const isMember = topology.members.some((member) => member.identity === entry.identity);
      if (!isMember) return { kind: 'failed', reason: 'the returned topology does not list this node' };
      if (this.life.isOver) return { kind: 'failed', reason: 'this node is closing' };
      voter.forget();
      await this.keeper.changeCluster(topology);
      this.env.log.info('joined a cluster', {
        event: 'member',
        cluster: topology.clusterId,
        members: topology.members.length,
      });
      return { kind: 'joined' };
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      return { kind: 'failed', reason: thrown.message };
    }
  }

  /** Updates this node's entry in the topology document, and retries until that succeeds. */
  private async keepEntry(): Promise<void> {
    while (!this.life.isOver) {
      const { topology, self } = this.keeper;
      const plan = updating(this.options.entry);
      if (topology === undefined || self === 0 || plan(topology).length === 0) return;
      try {
        await this.options.register.change(plan, this.deadlineMs());
        return;
      } catch (error) {
        this.env.log.warn('failed to update the address of this node in the topology; retrying', {
          reason: String(error),
        });
        await this.pause();
      }
    }
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  /**
   * Whether the address belongs to a healthy member. An unreachable member does not count, because a new node may have
   * taken over its address.
   */
  private isMet(address: string): boolean {
    const { keeper } = this;
    const member = keeper.topology?.members.find((known) => busAddress(known) === address);
    return member !== undefined && keeper.self !== 0 && keeper.isHealthy(member.id);
  }

  private ask(
    address: string,
    request: JoinRequest,
  ): Promise<
    { readonly kind: 'answered'; readonly payload: Uint8Array } | { readonly kind: 'failed'; readonly reason: string }
  > {
    const outgoing = {
      method: JOIN.number,
      priority: priority.CONTROL,
      deadlineMs: this.deadlineMs(),
      epoch: 0,
      payload: encodeJoin(request),
    };
    return new Promise((resolve) => {
      this.options.bus.requestAt(address, outgoing, (outcome) => {
        if (outcome.kind !== 'answered') resolve({ kind: 'failed', reason: this.noAnswer(address) });
        else {
          const { method, payload } = outcome.message;
          if (method === METHOD_ANSWERED) resolve({ kind: 'answered', payload: copyOf(payload) });
          else resolve({ kind: 'failed', reason: method === METHOD_FAILED ? textOf(payload) : 'it is busy' });
        }
      });
    });
  }

  private noAnswer(address: string): string {
    const why = this.options.bus.whyMissed(address);
    return `no answer from ${address}, which is the node's bus port (its cluster-port, or else its port plus 10000)${why === undefined ? '' : `: ${why}`}`;
  }

  private deadlineMs(): number {
    return monotonicMs(this.env.clock) + JOIN_TIMEOUT_MS;
  }

  private pause(): Promise<void> {
    return new Promise((resolve) => this.life.after(this.env.timers, retryMs.DELIVERY, resolve));
  }
}
