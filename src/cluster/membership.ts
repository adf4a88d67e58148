/**
 * Membership on the bus: the shell of swim-core.ts. Its messages are notices of method SWIM; it runs one timer, and
 * tells the core when the event loop was late.
 *
 * A member describes itself (`about`) as `epoch=<epoch of the topology in force> version=<version of Kvorum>
 * since=<start of this process, wall clock in ms>`, then `recovering=1` while it is, then its ports
 * (member-ports.ts); unknown words are ignored.
 *
 * Stored as the durable value `swim-lives`: the number of starts of this node, in decimal. The incarnation of a
 * process begins at this number × 65,536, so it is above all earlier ones, unless one of them refuted more often than
 * that; then the first member that remembers it makes this one go higher.
 *
 * If others remember such an incarnation of a process that started before this one, the data directory does not know
 * that process: it is an older copy that was put back.
 */

import { monotonicMs, type Env, type Timer } from '../env/env.ts';
import type { Arrival, Bus } from './bus.ts';
import { busMethod } from './bus-method.ts';
import { DamagedError } from './byte-cursor.ts';
import type { DurableValues } from './durable-values.ts';
import { priority } from './frame.ts';
import { type MemberPorts, portsOf, portWords } from './member-ports.ts';
import { decodeSwim, encodeSwim } from './swim-codec.ts';
import { MAX_CALLED, type SwimConfig } from './swim-config.ts';
import { SwimCore } from './swim-core.ts';
import type { Known, News, NodeName, SwimEffect } from './swim-message.ts';
import { WakeTimer } from './wake-timer.ts';

const LIVES = 'swim-lives';
const INCARNATIONS_A_LIFE = 65_536;

/** How often the delay of the event loop is checked: a fraction of what counts as late. */
const LOOP_CHECK_MS = 100;

/** Changes of `about` are sent at most this often: while slots move, there are many epochs a second. */
const ABOUT_INTERVAL_MS = 500;

export interface About {
  readonly epoch: number;
  readonly version: string;
  /** It does not vote on some of its slots until it has recovered writes that it may have lost. */
  readonly isRecovering?: boolean;
  /** Undefined: a member of a release that does not tell them, or one without ports for clients. */
  readonly ports?: MemberPorts | undefined;
}

export type MemberListener = (member: Readonly<Known>) => void;

export interface MembershipOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly bus: Pick<Bus, 'noticeAt'>;
  readonly values: DurableValues;
  readonly identity: NodeName;
  /** `host:busPort` at which others reach this node. */
  readonly address: string;
  /** Called when it may have changed, and at intervals. */
  about(): About;
  /** Others know of an earlier life of this node that its directory does not. May be called again. */
  outdated?(): void;
  readonly config?: Partial<SwimConfig>;
}

export class Membership {
  private readonly env: MembershipOptions['env'];
  private readonly bus: MembershipOptions['bus'];
  private readonly identity: NodeName;
  private readonly address: string;
  private readonly about: () => string;
  private readonly epoch: () => number;
  private readonly outdated: () => void;
  /** Of this life: its first incarnation, and when it began. */
  private readonly firstIncarnation: number;
  private readonly sinceMs: number;
  private readonly core: SwimCore;
  private readonly listeners = new Set<MemberListener>();
  private told: string;
  private readonly timer: WakeTimer;
  private loopTimer: Timer | undefined = undefined;
  private aboutTimer: Timer | undefined = undefined;
  private state: 'new' | 'running' | 'closed' = 'new';

  /** Counts this start. Rejects if that cannot be made durable. */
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
    this.about = () => aboutText(options.about(), this.sinceMs);
    this.outdated = () => options.outdated?.();
    this.epoch = () => options.about().epoch;
    this.told = this.about();
    this.core = new SwimCore({
      name: identity,
      address,
      about: this.told,
      incarnation,
      random: () => env.random.next(),
      ...(config === undefined ? {} : { config }),
    });
    this.timer = new WakeTimer(env, () => this.carryOut(this.core.step({ kind: 'wake' }, this.nowMs())));
  }

  /** Starts to take part. `seeds`: addresses of members; none for a node that is alone. Later calls do nothing. */
  start(seeds: readonly string[]): void {
    if (this.state !== 'new') return;
    this.state = 'running';
    const others = seeds.filter((seed) => seed !== this.address).slice(0, MAX_CALLED);
    this.carryOut(this.core.step({ kind: 'start', seeds: others }, this.nowMs()));
    let expectedMs = this.nowMs() + LOOP_CHECK_MS;
    this.loopTimer = this.env.timers.every(LOOP_CHECK_MS, () => {
      const delayMs = this.nowMs() - expectedMs;
      expectedMs = this.nowMs() + LOOP_CHECK_MS;
      if (delayMs > 0) this.carryOut(this.core.step({ kind: 'loop-delay', delayMs }, this.nowMs()));
    });
    this.aboutTimer = this.env.timers.every(ABOUT_INTERVAL_MS, () => this.tellAbout());
  }

  /** The addresses of members by the topology in force: those not known yet are called. */
  meet(addresses: readonly string[]): void {
    if (this.state !== 'running') return;
    const seeds = addresses.filter((address) => address !== this.address);
    this.carryOut(this.core.step({ kind: 'seeds', seeds }, this.nowMs()));
  }

  /** The bus has reached a member again: if it is a suspect, it is told now and can refute. */
  reached(name: NodeName): void {
    if (this.state === 'running') this.carryOut(this.core.step({ kind: 'reached', name }, this.nowMs()));
  }

  /** Method SWIM of the bus. */
  readonly onNotice = (arrival: Arrival): void => {
    if (this.state !== 'running') return;
    try {
      const { from, address, message } = decodeSwim(arrival.message.payload);
      if (message.news.some((news) => this.isOfUnknownLife(news))) this.outdated();
      this.carryOut(this.core.step({ kind: 'message', from, address, message }, this.nowMs()));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.env.log.error('a message of membership that is not to be read', {
        from: arrival.from,
        reason: thrown.message,
      });
    }
  };

  /** A process that started later is a copy, which is not let in: see node/duplicate-node.ts. */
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

  /** Local health; 0 is well. */
  get health(): number {
    return this.core.health;
  }

  /** Calls the listener on every change of what is known of another member; returns a function that stops it. */
  onChange(listener: MemberListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Announces a clean shutdown. The bus must still send what this queues. */
  leave(): void {
    if (this.state === 'running') this.carryOut(this.core.step({ kind: 'leave' }, this.nowMs()));
  }

  close(): void {
    this.state = 'closed';
    this.timer.cancel();
    this.loopTimer?.cancel();
    this.aboutTimer?.cancel();
  }

  private tellAbout(): void {
    const about = this.about();
    if (about === this.told) return;
    this.told = about;
    this.carryOut(this.core.step({ kind: 'about', about }, this.nowMs()));
  }

  private carryOut(effects: readonly SwimEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'changed') for (const listener of this.listeners) listener(effect.member);
      else {
        const payload = encodeSwim({ from: this.identity, address: this.address, message: effect.message });
        const epoch = this.epoch();
        const outgoing = { method: busMethod.SWIM, priority: priority.CONTROL, deadlineMs: Infinity, epoch, payload };
        this.bus.noticeAt(effect.to, outgoing);
      }
    }
    if (this.state === 'running') this.timer.wakeAt(this.core.wakeAtMs);
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }
}

function aboutText({ epoch, version, ports, isRecovering }: About, sinceMs: number): string {
  const text = `epoch=${epoch} version=${version} since=${sinceMs}${isRecovering === true ? ' recovering=1' : ''}`;
  return ports === undefined ? text : `${text} ${portWords(ports)}`;
}

function wordsOf(about: string): ReadonlyMap<string, string | undefined> {
  return new Map(about.split(' ').map((word) => word.split('=', 2) as [string, string | undefined]));
}

/** Parses a member's `about`; what is missing is 0 or empty. */
export function aboutOf(text: string): About {
  const words = wordsOf(text);
  const epoch = Number(words.get('epoch'));
  const about = {
    epoch: Number.isSafeInteger(epoch) && epoch > 0 ? epoch : 0,
    version: words.get('version') ?? '',
    ...(words.get('recovering') === '1' ? { isRecovering: true } : {}),
  };
  const ports = portsOf(words);
  return ports === undefined ? about : { ...about, ports };
}
