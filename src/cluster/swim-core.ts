/**
 * Gossip membership and failure detection: SWIM (Das et al. 2002) with the Lifeguard extensions (Dadgar et al. 2018).
 * It decides only which members are reachable. The topology document decides which members store a slot.
 *
 * In each interval this node probes one member, in a random order that is shuffled again after each full round. A
 * member that answers neither directly nor through other members becomes suspect, and is declared dead unless it
 * refutes the suspicion. Updates about members (`News`) are piggybacked on probes and also gossiped separately.
 * Periodically two members exchange their full state (push-pull, the `compare` message).
 *
 * A neighbour (neighbours.ts) that the bus misses is probed at once, so several members suspect a failed one within two
 * seconds in a cluster of any size. Gossip and indirect probes go to neighbours, because that needs no new connection.
 *
 * This is a pure state machine: `step(event, nowMs)` returns effects, and time and randomness are passed in.
 *
 * Invariants:
 * - A member's record changes only to a higher incarnation or, within one, from alive to suspect to dead.
 * - Only a member itself raises its incarnation. It does so whenever it hears that it is suspect or dead.
 * - This node declares a member dead only after `suspecters` members, including itself, have suspected that incarnation
 *   (or all members, if there are fewer), or when another node has declared it dead by the same rule.
 * - Stale news does not bring back a member that has left.
 */

import { DueHeap } from './due-heap.ts';
import { NewsQueue } from './news-queue.ts';
import type { Known, MemberStatus, News, NodeName, SwimEffect, SwimEvent, SwimMessage } from './swim-message.ts';
import {
  LAN,
  MAX_CALLED,
  MAX_KNOWN,
  MAX_NEWS,
  pushPullMs,
  suspicionMs,
  retransmissions,
  type SwimConfig,
} from './swim-config.ts';

interface Suspicion {
  readonly suspectedBy: Set<NodeName>;
  readonly startedMs: number;
  readonly expected: number;
}

interface Probe {
  readonly target: NodeName;
  /** For an indirect probe: the address of the member that asked for it, and that member's probe number. */
  readonly onBehalf: (Receiver & { readonly probe: number }) | undefined;
  /** Whether the bus has prompted it. Such probes fail in bursts, so they do not count for the local health. */
  readonly isPrompted?: boolean;
  /** How many members were asked to probe indirectly, or undefined if none was. */
  asked: number | undefined;
  /** How many of them replied that they got no answer. */
  nacks: number;
}

type Alarm =
  | { readonly kind: 'probe' | 'gossip' | 'compare' | 'reconnect' | 'ask-again' }
  | { readonly kind: 'no-answer' | 'give-up'; readonly probe: number }
  | { readonly kind: 'suspicion'; readonly name: NodeName; readonly incarnation: number };

/** The name is unknown only for a seed. */
interface Receiver {
  readonly address: string;
  readonly name?: NodeName;
}

export class SwimCore {
  private readonly config: SwimConfig;
  private readonly name: NodeName;
  private readonly random: () => number;
  private readonly self: Known;
  private readonly members = new Map<NodeName, Known>();
  private readonly suspicions = new Map<NodeName, Suspicion>();
  private readonly probes = new Map<number, Probe>();
  private readonly news = new NewsQueue<News>();
  private readonly alarms = new DueHeap<Alarm>();
  /** The members still to be probed in this round. */
  private round: NodeName[] = [];
  /** Undefined until the topology is known. Until then every member counts as a neighbour. */
  private neighbours: ReadonlySet<NodeName> | undefined = undefined;
  /** The number of members that are alive or suspect, which scales timeouts and retransmissions. */
  private reachable = 1;
  private lastProbe = 0;
  /** Lifeguard's local health score. 0 is healthy, and higher scores lengthen the timeouts. */
  private awareness = 0;
  private leaving = false;
  /** Addresses to contact, at which there may be members that are unknown so far or that have moved. */
  private seeds: readonly string[] = [];
  private effects: SwimEffect[] = [];

  /** `incarnation` must be higher than that of every earlier process of this node. */
  constructor(options: {
    name: NodeName;
    address: string;
    about: string;
    incarnation: number;
    random(): number;
    config?: Partial<SwimConfig>;
  }) {
    this.config = { ...LAN, ...options.config };
    this.name = options.name;
    this.random = () => options.random();
    const { name, address, about, incarnation } = options;
    this.self = { name, status: 'alive', incarnation, address, about, sinceMs: 0 };
    this.members.set(name, this.self);
  }

  get wakeAtMs(): number {
    return this.alarms.nextMs;
  }

  /** Lifeguard's local health score; 0 is healthy. */
  get health(): number {
    return this.awareness;
  }

  /** The number of known members, including this one. */
  get size(): number {
    return this.members.size;
  }

  /** All known members, including this one. */
  all(): readonly Readonly<Known>[] {
    return [...this.members.values()];
  }

  get(name: NodeName): Readonly<Known> | undefined {
    return this.members.get(name);
  }

  /** `nowMs` is a time on the monotonic clock. */
  step(event: SwimEvent, nowMs: number): SwimEffect[] {
    switch (event.kind) {
      case 'start':
        this.start(event.seeds, nowMs);
        break;
      case 'seeds':
        this.seeds = event.seeds;
        this.contactUnknownSeeds();
        break;
      case 'message':
        this.receive(event, nowMs);
        break;
      case 'wake':
        this.wake(nowMs);
        break;
      case 'reached': {
        // The member's refutation may have been lost with the old connection.
        const member = this.members.get(event.name);
        if (member?.status === 'suspect' || member?.status === 'dead') this.compareWith(member, true);
        break;
      }
      case 'missed':
        this.probeMissed(event.name, nowMs);
        break;
      case 'neighbours':
        this.neighbours = event.names;
        break;
      case 'loop-delay':
        if (event.delayMs >= this.config.loopDelayMs) this.adjustHealth(1);
        break;
      case 'about':
        this.self.about = event.about;
        this.raiseIncarnation(this.self.incarnation);
        break;
      case 'leave':
        this.leaving = true;
        this.setStatus(this.self, 'left');
        this.tell(this.self, this.name);
        this.sayGoodbye();
        break;
    }
    const effects = this.effects;
    this.effects = [];
    return effects;
  }

  private start(seeds: readonly string[], nowMs: number): void {
    const { probeIntervalMs, gossipIntervalMs, pushPullIntervalMs, reconnectIntervalMs } = this.config;
    // Random start times keep nodes that were started together from probing in lockstep.
    this.alarms.add(nowMs + this.random() * probeIntervalMs, { kind: 'probe' });
    this.alarms.add(nowMs + this.random() * gossipIntervalMs, { kind: 'gossip' });
    this.alarms.add(nowMs + this.random() * pushPullIntervalMs, { kind: 'compare' });
    this.alarms.add(nowMs + this.random() * reconnectIntervalMs, { kind: 'reconnect' });
    this.alarms.add(nowMs + gossipIntervalMs, { kind: 'ask-again' });
    this.tell(this.self, this.name);
    this.seeds = seeds;
    this.contactFirstSeeds();
  }

  private contactFirstSeeds(): void {
    for (const seed of this.seeds.slice(0, MAX_CALLED)) this.compareWith({ address: seed }, true);
  }

  /** Contacts the seeds that are not the address of any known member. */
  private contactUnknownSeeds(): void {
    const known = new Set([...this.members.values()].map((member) => member.address));
    const strangers = this.seeds.filter((seed) => !known.has(seed));
    for (const seed of strangers.slice(0, MAX_CALLED)) this.compareWith({ address: seed }, true);
  }

  // --- time --------------------------------------------------------------------------------------------------------

  private wake(nowMs: number): void {
    for (;;) {
      const alarm = this.alarms.take(nowMs);
      if (alarm === undefined) return;
      switch (alarm.kind) {
        case 'probe':
          this.probeNext(nowMs);
          break;
        case 'gossip':
          this.gossip(nowMs);
          this.alarms.add(nowMs + this.config.gossipIntervalMs, alarm);
          break;
        case 'compare': {
          const [other] = this.pick(1, (member) => member.status === 'alive');
          if (other !== undefined) this.compareWith(other, true);
          this.alarms.add(nowMs + pushPullMs(this.config, this.members.size), alarm);
          break;
        }
        case 'reconnect': {
          const [other] = this.pick(1, (member) => member.status === 'dead');
          if (other !== undefined) this.compareWith(other, true);
          this.contactUnknownSeeds();
          this.alarms.add(nowMs + this.config.reconnectIntervalMs, alarm);
          break;
        }
        case 'ask-again': {
          // If many nodes have started together, the seeds' first answers lacked most of them.
          const first = this.seeds.slice(0, MAX_CALLED);
          const [seed] = this.pick(1, ({ address }) => first.includes(address));
          if (seed !== undefined) this.compareWith(seed, true);
          break;
        }
        case 'no-answer':
          this.askOthers(alarm.probe);
          break;
        case 'give-up':
          this.giveUp(alarm.probe, nowMs);
          break;
        case 'suspicion':
          this.judgeSuspicion(alarm.name, alarm.incarnation, nowMs);
          break;
      }
    }
  }

  private probeNext(nowMs: number): void {
    this.alarms.add(nowMs + this.config.probeIntervalMs * (this.awareness + 1), { kind: 'probe' });
    const target = this.nextTarget();
    if (target === undefined) {
      // No live member is known: the seeds missed the first message, or are down.
      this.contactFirstSeeds();
      return;
    }
    this.probe(target, false, nowMs);
  }

  /** Only neighbours react, because a member that many nodes are connected to would get a probe from each. */
  private probeMissed(name: NodeName, nowMs: number): void {
    const member = this.members.get(name);
    if (member === undefined || !isReachable(member) || !this.isNeighbour(name)) return;
    if (![...this.probes.values()].some((each) => each.isPrompted === true && each.target === name)) {
      this.probe(member, true, nowMs);
    }
  }

  private probe(target: Known, isPrompted: boolean, nowMs: number): void {
    const { probeIntervalMs, probeTimeoutMs } = this.config;
    const timeoutFactor = (this.awareness + 1) * (this.isNeighbour(target.name) ? 1 : DIAL_FACTOR);
    const probe = ++this.lastProbe;
    this.probes.set(probe, { target: target.name, isPrompted, onBehalf: undefined, asked: undefined, nacks: 0 });
    // A suspect learns of the suspicion from the probe itself, and refutes it in its answer.
    const news = this.takeNews();
    if (target.status === 'suspect') news.unshift(this.newsOf(target, this.name));
    this.send(target, { kind: 'probe', probe, news });
    this.alarms.add(nowMs + probeTimeoutMs * timeoutFactor, { kind: 'no-answer', probe });
    this.alarms.add(nowMs + probeIntervalMs * timeoutFactor, { kind: 'give-up', probe });
  }

  private nextTarget(): Known | undefined {
    for (let tries = 0; tries < 2; tries++) {
      for (let name = this.round.pop(); name !== undefined; name = this.round.pop()) {
        const member = this.members.get(name);
        if (member !== undefined && isReachable(member)) return member;
      }
      this.round = this.pick(this.members.size, () => true).map((member) => member.name);
    }
    return undefined;
  }

  private askOthers(number: number): void {
    const probe = this.probes.get(number);
    const target = probe === undefined ? undefined : this.members.get(probe.target);
    if (probe === undefined || target === undefined) return;
    if (probe.onBehalf !== undefined) {
      this.send(probe.onBehalf, { kind: 'nack', probe: probe.onBehalf.probe, news: [] });
      return;
    }
    const others = this.pickNear(
      this.config.indirectProbes,
      (member) => member.status === 'alive' && member.name !== target.name,
    );
    if (others.length > 0) probe.asked = others.length;
    for (const other of others) {
      const { name, address } = target;
      this.send(other, { kind: 'probe-for', probe: number, target: name, address, news: this.takeNews() });
    }
  }

  /** Ends a probe that got no answer. If the indirect probers were silent too, this node may be the faulty one. */
  private giveUp(number: number, nowMs: number): void {
    const probe = this.probes.get(number);
    this.probes.delete(number);
    if (probe === undefined || probe.onBehalf !== undefined) return;
    if (probe.isPrompted !== true)
      this.adjustHealth(probe.asked === undefined ? 1 : Math.max(0, probe.asked - probe.nacks));
    const target = this.members.get(probe.target);
    if (target === undefined || target.status === 'dead' || target.status === 'left') return;
    this.suspect(target, target.incarnation, this.name, nowMs);
  }

  // --- messages ----------------------------------------------------------------------------------------------------

  private receive({ from, address, message }: Extract<SwimEvent, { kind: 'message' }>, nowMs: number): void {
    const sender = { name: from, address };
    for (const news of message.news) {
      // A member that is new only to this node is no news. A starting node would otherwise gossip the whole cluster.
      const isCatchingUp = message.kind === 'compare' && news.name !== from && !this.members.has(news.name);
      this.learn(news, message.kind === 'compare', nowMs);
      if (isCatchingUp) this.news.drop(news.name);
    }
    switch (message.kind) {
      case 'probe':
        this.send(sender, { kind: 'ack', probe: message.probe, news: this.takeNews() });
        break;
      case 'ack':
        this.answered(message.probe, sender);
        break;
      case 'probe-for': {
        const probe = ++this.lastProbe;
        const onBehalf = { ...sender, probe: message.probe };
        this.probes.set(probe, { target: message.target, onBehalf, asked: undefined, nacks: 0 });
        const target = { name: message.target, address: message.address };
        this.send(target, { kind: 'probe', probe, news: this.takeNews() });
        this.alarms.add(nowMs + this.config.probeTimeoutMs * NACK_SHARE, { kind: 'no-answer', probe });
        this.alarms.add(nowMs + this.config.probeIntervalMs, { kind: 'give-up', probe });
        break;
      }
      case 'nack': {
        const probe = this.probes.get(message.probe);
        if (probe !== undefined) probe.nacks++;
        break;
      }
      case 'gossip':
        break;
      case 'compare':
        if (message.reply) this.compareWith(sender, false);
        break;
    }
  }

  private answered(number: number, sender: Required<Receiver>): void {
    const probe = this.probes.get(number);
    if (probe === undefined) return;
    // A node that has taken over the target's address gets its probes, but cannot vouch for it.
    if (sender.name !== probe.target && sender.address === this.members.get(probe.target)?.address) return;
    this.probes.delete(number);
    if (probe.onBehalf === undefined) this.adjustHealth(-1);
    else this.send(probe.onBehalf, { kind: 'ack', probe: probe.onBehalf.probe, news: [] });
  }

  /**
   * Applies one update. `compared` says that it comes from a push-pull exchange. A member reported dead there may have
   * come back, so it is only suspected.
   */
  private learn(news: News, compared: boolean, nowMs: number): void {
    if (news.name === this.name) {
      this.learnOfSelf(news);
      return;
    }
    const known = this.members.get(news.name);
    if (known === undefined || news.incarnation > known.incarnation) {
      if (known === undefined && (this.members.size >= MAX_KNOWN || news.status === 'dead')) return;
      this.welcome(news, nowMs);
    }
    const member = this.members.get(news.name) as Known;
    if (news.incarnation < member.incarnation || member.status === 'left') return;
    if (news.status === 'left') this.become(member, 'left', news.from, nowMs);
    else if (news.status === 'suspect') this.suspect(member, news.incarnation, news.from, nowMs);
    else if (news.status === 'dead') {
      if (compared) this.suspect(member, news.incarnation, news.from, nowMs);
      else if (member.status !== 'dead') this.become(member, 'dead', news.from, nowMs);
    }
  }

  private learnOfSelf(news: News): void {
    if (this.leaving || news.incarnation < this.self.incarnation) return;
    if (news.status === 'alive' && news.incarnation === this.self.incarnation) return;
    this.raiseIncarnation(news.incarnation);
    // Another member suspected this node, so this node may be slow.
    if (news.status !== 'alive') this.adjustHealth(1);
  }

  private raiseIncarnation(above: number): void {
    this.self.incarnation = Math.max(above, this.self.incarnation) + 1;
    this.tell(this.self, this.name);
  }

  /** Records a new member, or a higher incarnation of a known one. */
  private welcome(news: News, nowMs: number): void {
    const { name, incarnation, address, about } = news;
    const known = this.members.get(name);
    this.endSuspicion(name);
    const status = news.status === 'left' ? 'left' : 'alive';
    if (known === undefined) {
      const member: Known = { name, status, incarnation, address, about, sinceMs: nowMs };
      this.members.set(name, member);
      if (isReachable(member)) this.reachable++;
      // A new member is probed at a random place in this round.
      this.round.splice(Math.floor(this.random() * (this.round.length + 1)), 0, name);
      this.changed(member);
    } else {
      Object.assign(known, { incarnation, address, about });
      if (known.status !== status) this.become(known, status, name, nowMs);
      else this.changed(known);
    }
    this.tell(this.members.get(name) as Known, name);
  }

  // --- suspicion ---------------------------------------------------------------------------------------------------

  /** Records that `from` suspects this incarnation of the member. */
  private suspect(member: Known, incarnation: number, from: NodeName, nowMs: number): void {
    if (incarnation < member.incarnation || member.status === 'dead' || member.status === 'left') return;
    let suspicion = this.suspicions.get(member.name);
    if (suspicion === undefined || member.status === 'alive') {
      const others = this.pick(this.members.size, (each) => each.status === 'alive' && each !== member).length;
      const expected = Math.min(this.config.suspicionMult - 2, others);
      suspicion = { suspectedBy: new Set(), startedMs: nowMs, expected };
      this.suspicions.set(member.name, suspicion);
      this.become(member, 'suspect', from, nowMs);
    } else if (suspicion.suspectedBy.has(from)) return;
    suspicion.suspectedBy.add(from);
    // Gossip the first few suspicions with the suspecting member's name, so that others can count them.
    if (suspicion.suspectedBy.size <= suspicion.expected + 1) this.tell(member, from);
    this.awaitRefutation(member, suspicion, nowMs);
  }

  private awaitRefutation(member: Known, suspicion: Suspicion, nowMs: number): void {
    const lasts = suspicionMs(this.config, this.reachable, suspicion.suspectedBy.size - 1, suspicion.expected);
    const { name, incarnation } = member;
    this.alarms.add(Math.max(nowMs, suspicion.startedMs + lasts), { kind: 'suspicion', name, incarnation });
  }

  private judgeSuspicion(name: NodeName, incarnation: number, nowMs: number): void {
    const member = this.members.get(name);
    const suspicion = this.suspicions.get(name);
    if (member === undefined || suspicion === undefined || member.status !== 'suspect') return;
    if (member.incarnation !== incarnation) return;
    const lasts = suspicionMs(this.config, this.reachable, suspicion.suspectedBy.size - 1, suspicion.expected);
    if (nowMs < suspicion.startedMs + lasts || !this.isConfirmed(suspicion)) return;
    this.become(member, 'dead', this.name, nowMs);
  }

  /** Whether enough members share the suspicion. A single one may be cut off itself. */
  private isConfirmed(suspicion: Suspicion): boolean {
    // Every reachable member except the suspect can confirm the suspicion.
    return suspicion.suspectedBy.size >= Math.min(this.config.suspecters, this.reachable - 1);
  }

  private become(member: Known, status: MemberStatus, from: NodeName, nowMs: number): void {
    this.setStatus(member, status);
    member.sinceMs = nowMs;
    if (status !== 'suspect') {
      this.endSuspicion(member.name);
      this.tell(member, from);
    }
    this.changed(member);
  }

  private setStatus(member: Known, status: MemberStatus): void {
    this.reachable -= Number(isReachable(member));
    member.status = status;
    this.reachable += Number(isReachable(member));
  }

  private endSuspicion(name: NodeName): void {
    for (const from of this.suspicions.get(name)?.suspectedBy ?? []) this.news.drop(`${name} ${from}`);
    this.suspicions.delete(name);
  }

  // --- news --------------------------------------------------------------------------------------------------------

  private newsOf(member: Known, from: NodeName): News {
    const { name, status, incarnation, address, about } = member;
    return { name, status, incarnation, address, from, about };
  }

  private tell(member: Known, from: NodeName): void {
    // A suspect has one update for each member that suspects it. These are dropped when the suspicion ends.
    if (member.status === 'suspect') {
      this.news.drop(member.name);
      this.news.add(`${member.name} ${from}`, this.newsOf(member, from));
      return;
    }
    this.news.add(member.name, this.newsOf(member, from));
  }

  private takeNews(): News[] {
    return this.news.take(MAX_NEWS, retransmissions(this.config, this.reachable));
  }

  /**
   * Tells every member directly that this node leaves. With gossip, some would keep sending it requests for a while.
   */
  private sayGoodbye(): void {
    const news = [this.newsOf(this.self, this.name)];
    const listens = ({ status }: Known): boolean => status !== 'left';
    for (const member of this.pick(this.members.size, listens)) this.send(member, { kind: 'gossip', news });
  }

  private gossip(nowMs: number): void {
    if (this.news.size === 0) return;
    const { gossipNodes, gossipToDeadMs } = this.config;
    const listens = (member: Known): boolean =>
      isReachable(member) || (member.status === 'dead' && nowMs - member.sinceMs < gossipToDeadMs);
    for (const member of this.pickNear(gossipNodes, listens)) {
      const news = this.takeNews();
      if (news.length > 0) this.send(member, { kind: 'gossip', news });
    }
  }

  private compareWith(to: Receiver, reply: boolean): void {
    const news: News[] = [];
    for (const member of this.members.values()) {
      // Report a suspect once for each member that suspects it, and a dead member in this node's name.
      const suspectedBy = this.suspicions.get(member.name)?.suspectedBy;
      if (suspectedBy !== undefined) for (const from of suspectedBy) news.push(this.newsOf(member, from));
      else news.push(this.newsOf(member, member.status === 'dead' ? this.name : member.name));
    }
    this.send(to, { kind: 'compare', reply, news });
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  private isNeighbour(name: NodeName): boolean {
    return this.neighbours?.has(name) ?? true;
  }

  /** Like `pick`, but chooses among the neighbours if enough of them qualify. */
  private pickNear(count: number, wanted: (member: Known) => boolean): Known[] {
    const neighbours = [...(this.neighbours ?? [])].flatMap((name) => this.members.get(name) ?? []);
    const areEnough = neighbours.filter((member) => isReachable(member) && wanted(member)).length >= count;
    return areEnough ? this.pick(count, wanted, neighbours) : this.pick(count, wanted);
  }

  /** Returns up to `count` other members, chosen at random. */
  private pick(
    count: number,
    wanted: (member: Known) => boolean,
    among: Iterable<Known> = this.members.values(),
  ): Known[] {
    const pool = [...among].filter((member) => member !== this.self && wanted(member));
    for (let i = 0; i < Math.min(count, pool.length); i++) {
      const j = i + Math.floor(this.random() * (pool.length - i));
      const kept = pool[i] as Known;
      pool[i] = pool[j] as Known;
      pool[j] = kept;
    }
    return pool.slice(0, count);
  }

  private adjustHealth(worse: number): void {
    this.awareness = Math.max(0, Math.min(this.config.maxAwareness - 1, this.awareness + worse));
  }

  private changed(member: Known): void {
    this.effects.push({ kind: 'changed', member: { ...member } });
  }

  private send({ address, name }: Receiver, message: SwimMessage): void {
    this.effects.push({ kind: 'send', to: address, name, message });
  }
}

/** An indirect prober sends its nack after this fraction of the timeout, so that it arrives in time (Lifeguard). */
const NACK_SHARE = 0.8;

/** The probe of a member that is not a neighbour gets this many times longer, because the bus has to dial first. */
const DIAL_FACTOR = 2;

function isReachable({ status }: Known): boolean {
  return status === 'alive' || status === 'suspect';
}
