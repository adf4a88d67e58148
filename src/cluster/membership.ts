/**
 * Runs SWIM (swim-core.ts) over the bus. It sends the core's messages as notices of the method SWIM, runs its timer,
 * and reports delays of the event loop to it.
 *
 * Each member gossips a description of itself (`about`): `epoch=<topology epoch> version=<Kvorum version> since=<start
 * of the process, wall clock in ms>`, then `recovering=1` while it recovers, `full=1` while its disk is full,
 * `clock=1` while a wrong clock keeps it from voting, `caps=<digest of its capabilities>`, `hold=1` with `preserve-downgrade`, `acl=allkeys` if that is its default of `acl-keyspace-commands`,
 * `claimed=<cluster id>` if another cluster claims it, and its ports (member-ports.ts). Unknown fields are ignored.
 *
 * The durable value `swim-lives` counts the starts of this node, in decimal. A process begins with incarnation starts ×
 * 65,536, which is above all earlier ones unless an earlier process used more than 65,536. In that case the first
 * member that remembers the higher incarnation makes this process raise its own.
 *
 * If other members remember such an incarnation from an earlier process that this data directory has not counted, the
 * directory is an older copy that was restored.
 */

import { monotonicMs, type Env, type Timer } from '../env/env.ts';
import type { Arrival, Bus } from './bus.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import type { DurableValues } from '../schema/durable-values.ts';
import { priority } from './frame.ts';
import { type MemberPorts, portsOf, portWords } from './member-ports.ts';
import { decodeSwim, encodeSwim, SWIM } from './swim-codec.ts';
import type { SwimConfig } from './swim-config.ts';
import { SwimCore } from './swim-core.ts';
import type { Known, News, NodeName, SwimEffect } from './swim-message.ts';
import { WakeTimer } from './wake-timer.ts';

const LIVES = 'swim-lives';
const INCARNATIONS_A_LIFE = 65_536;

/** How often the delay of the event loop is measured. This must not exceed `loopDelayMs`. */
const LOOP_CHECK_MS = 100;

/** Changes of `about` are gossiped at most this often, because the epoch changes rapidly while slots move. */
const ABOUT_INTERVAL_MS = 500;

/**
 * A new epoch alone is gossiped at most once in this time for each member. Every member announces each epoch, so this
 * limits the whole cluster to 20 such updates a second.
 */
const EPOCH_MS_PER_MEMBER = 50;

export interface About {
  readonly epoch: number;
  readonly version: string;
  /** The member does not vote on some of its slots until it has recovered writes that it may have lost. */
  readonly isRecovering?: boolean;
  /** The member's disk has no room for more data. */
  readonly isFull?: boolean;
  /** The member does not know the time, or its stamps are so far in the future that it refuses all ballots. */
  readonly hasWrongClock?: boolean;
  /** The digest of the member's capabilities. Undefined if its release does not gossip one. */
  readonly digest?: string;
  /** The member has `preserve-downgrade yes`. */
  readonly isHolding?: boolean;
  /** The member's data makes `allkeys` the default of `acl-keyspace-commands`. */
  readonly keepsRedisRule?: boolean;
  /** The cluster that the member has founded, if another one claims its address (repl/topology/founding-core.ts). */
  readonly claimedCluster?: string | undefined;
  /** Undefined if the member's release does not gossip its ports, or it has no client ports. */
  readonly ports?: MemberPorts | undefined;
}

export type MemberListener = (member: Readonly<Known>) => void;

export interface MembershipOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'random' | 'log'>;
  readonly bus: Pick<Bus, 'noticeAt'>;
  readonly values: DurableValues;
  readonly identity: NodeName;
  /** `host:busPort` at which others reach this node. */
  readonly address: string;
  /** Returns this node's current description. Called periodically. */
  about(): About;
  /** Called, possibly repeatedly, when a peer remembers a run of this node that its data directory does not. */
  outdated?(): void;
  readonly config?: Partial<SwimConfig>;
}

export class Membership {
  private readonly env: MembershipOptions['env'];
  private readonly bus: MembershipOptions['bus'];
  private readonly identity: NodeName;
  private readonly address: string;
  private readonly about: () => About;
  private readonly outdated: () => void;
  /** The first incarnation of this process. `sinceMs` is its start time. */
  private readonly firstIncarnation: number;
  private readonly sinceMs: number;
  private readonly core: SwimCore;
  private readonly listeners = new Set<MemberListener>();
  /** The description that this node gossips, and since when. */
  private told: About;
  private toldMs = Number.NEGATIVE_INFINITY;
  private readonly timer: WakeTimer;
  private loopTimer: Timer | undefined = undefined;
  private aboutTimer: Timer | undefined = undefined;
  private state: 'new' | 'running' | 'closed' = 'new';

  /** Counts this start durably and creates the membership. Rejects if the count cannot be stored. */
  static async open(options: MembershipOptions): Promise<Membership> {
    const before = options.values.getValue(LIVES);
    const lives = (before === undefined ? 0 : Number(Buffer.from(before).toString('latin1'))) + 1;
    await options.values.setValue(LIVES, Buffer.from(String(lives), 'latin1'));
    return new Membership(options, lives * INCARNATIONS_A_LIFE);
  }

  private constructor(options: MembershipOptions, incarnation: number) {
    const { env, identity, address, config } = options;
    this.env = env;
    this.bus = options.bus;
    this.identity = identity;
    this.address = address;
    this.firstIncarnation = incarnation;
    this.sinceMs = Math.floor(env.clock.wallMs());
    this.about = () => options.about();
    this.outdated = () => options.outdated?.();
    this.told = this.about();
    this.core = new SwimCore({
      name: identity,
      address,
      about: aboutText(this.told, this.sinceMs),
      incarnation,
      random: () => env.random.next(),
      ...(config === undefined ? {} : { config }),
    });
    this.timer = new WakeTimer(env, () => this.carryOut(this.core.step({ kind: 'wake' }, this.nowMs())));
  }

  /** Starts gossiping. `seeds` are addresses of members, and may be empty. Later calls do nothing. */
  start(seeds: readonly string[]): void {
    if (this.state !== 'new') return;
    this.state = 'running';
    const others = seeds.filter((seed) => seed !== this.address);
    this.carryOut(this.core.step({ kind: 'start', seeds: others }, this.nowMs()));
    let expectedMs = this.nowMs() + LOOP_CHECK_MS;
    this.loopTimer = this.env.jobs.every({ name: 'loop-delay', intervalMs: LOOP_CHECK_MS }, () => {
      const delayMs = this.nowMs() - expectedMs;
      expectedMs = this.nowMs() + LOOP_CHECK_MS;
      if (delayMs > 0) this.carryOut(this.core.step({ kind: 'loop-delay', delayMs }, this.nowMs()));
    });
    this.aboutTimer = this.env.jobs.every({ name: 'gossip', intervalMs: ABOUT_INTERVAL_MS }, () => this.tellAbout());
  }

  /** Sets the members' addresses from the topology, and contacts those that SWIM does not know yet. */
  meet(addresses: readonly string[]): void {
    if (this.state !== 'running') return;
    const seeds = addresses.filter((address) => address !== this.address);
    this.carryOut(this.core.step({ kind: 'seeds', seeds }, this.nowMs()));
  }

  /** Called when the bus reaches a member again. If it is suspect or dead, it is told so now and can refute that. */
  reached(name: NodeName): void {
    if (this.state === 'running') this.carryOut(this.core.step({ kind: 'reached', name }, this.nowMs()));
  }

  /** Called when the bus finds a member unhealthy. */
  missed(name: NodeName): void {
    if (this.state === 'running') this.carryOut(this.core.step({ kind: 'missed', name }, this.nowMs()));
  }

  setNeighbours(names: ReadonlySet<NodeName>): void {
    this.carryOut(this.core.step({ kind: 'neighbours', names }, this.nowMs()));
  }

  /** Handles the bus method SWIM. */
  readonly onNotice = (arrival: Arrival): void => {
    if (this.state !== 'running') return;
    try {
      const { from, address, message } = decodeSwim(arrival.message.payload);
      if (message.news.some((news) => this.isOfUnknownLife(news))) this.outdated();
      this.carryOut(this.core.step({ kind: 'message', from, address, message }, this.nowMs()));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.env.log.error('malformed gossip message from peer', {
        from: arrival.from,
        reason: thrown.message,
      });
    }
  };

  /** Whether the update is about an uncounted earlier run of this node. For later ones see node/duplicate-node.ts. */
  private isOfUnknownLife({ name, incarnation, about }: News): boolean {
    if (name !== this.identity || incarnation < this.firstIncarnation) return false;
    const since = Number(wordsOf(about).get('since'));
    return since < this.sinceMs;
  }

  /** All members ever heard of, this node included. */
  all(): readonly Readonly<Known>[] {
    return this.core.all();
  }

  get(name: NodeName): Readonly<Known> | undefined {
    return this.core.get(name);
  }

  /** Whether the member is dead or has left; false if it was never heard of. */
  isGone(name: NodeName): boolean {
    const status = this.core.get(name)?.status;
    return status === 'dead' || status === 'left';
  }

  /** Calls the listener whenever the record of another member changes. Returns a function that unsubscribes. */
  onChange(listener: MemberListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Announces a clean shutdown. The bus must stay open until it has sent the messages that this queues. */
  leave(): void {
    if (this.state === 'running') this.carryOut(this.core.step({ kind: 'leave' }, this.nowMs()));
  }

  close(): void {
    this.state = 'closed';
    this.timer.cancel();
    this.loopTimer?.cancel();
    this.aboutTimer?.cancel();
  }

  /** Begins to gossip this node's description if it has changed. */
  tellAbout(): void {
    if (this.state !== 'running') return;
    const next = this.about();
    const about = aboutText(next, this.sinceMs);
    const isEpochDue = this.nowMs() - this.toldMs >= EPOCH_MS_PER_MEMBER * this.core.size;
    if (about === aboutText(isEpochDue ? this.told : { ...this.told, epoch: next.epoch }, this.sinceMs)) return;
    this.told = next;
    this.toldMs = this.nowMs();
    this.carryOut(this.core.step({ kind: 'about', about }, this.nowMs()));
  }

  private carryOut(effects: readonly SwimEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'changed') for (const listener of this.listeners) listener(effect.member);
      else {
        const payload = encodeSwim({ from: this.identity, address: this.address, message: effect.message });
        const { epoch } = this.about();
        const outgoing = { method: SWIM.number, priority: priority.CONTROL, deadlineMs: Infinity, epoch, payload };
        this.bus.noticeAt(effect.to, outgoing, effect.name);
      }
    }
    if (this.state === 'running') this.timer.wakeAt(this.core.wakeAtMs);
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }
}

function aboutText(about: About, sinceMs: number): string {
  const { epoch, version, ports, isRecovering, isFull, digest, isHolding, keepsRedisRule, claimedCluster } = about;
  const words = [`epoch=${epoch} version=${version} since=${sinceMs}`];
  if (isRecovering === true) words.push('recovering=1');
  if (isFull === true) words.push('full=1');
  if (about.hasWrongClock === true) words.push('clock=1');
  if (digest !== undefined) words.push(`caps=${digest}`);
  if (isHolding === true) words.push('hold=1');
  if (keepsRedisRule === true) words.push('acl=allkeys');
  if (claimedCluster !== undefined) words.push(`claimed=${claimedCluster}`);
  if (ports !== undefined) words.push(portWords(ports));
  return words.join(' ');
}

function wordsOf(about: string): ReadonlyMap<string, string | undefined> {
  return new Map(about.split(' ').map((word) => word.split('=', 2) as [string, string | undefined]));
}

/** Parses a member's `about` text. Missing fields are 0 or empty. */
export function aboutOf(text: string): About {
  const words = wordsOf(text);
  const epoch = Number(words.get('epoch'));
  const digest = words.get('caps');
  const about = {
    epoch: Number.isSafeInteger(epoch) && epoch > 0 ? epoch : 0,
    version: words.get('version') ?? '',
    ...(words.get('recovering') === '1' ? { isRecovering: true } : {}),
    ...(words.get('full') === '1' ? { isFull: true } : {}),
    ...(words.get('clock') === '1' ? { hasWrongClock: true } : {}),
    ...(words.get('hold') === '1' ? { isHolding: true } : {}),
    ...(words.get('acl') === 'allkeys' ? { keepsRedisRule: true } : {}),
    ...(words.has('claimed') ? { claimedCluster: words.get('claimed') } : {}),
    ...(digest === undefined ? {} : { digest }),
  };
  const ports = portsOf(words);
  return ports === undefined ? about : { ...about, ports };
}
