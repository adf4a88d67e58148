/**
 * One other node: its `BusCore`, the connection to it if there is one, its health and its capabilities. This class is
 * the core's port.
 *
 * A connection is *watched* with heartbeats, unless it is an on-demand one (bus-contacts.ts). On such a connection the
 * peer's silence counts only while it owes an answer. An on-demand member has this object only while it is connected,
 * dialled or unreachable.
 *
 * Invariants:
 * - The core is up exactly while there is a link.
 * - `isHealthy` requires a link to a node of the same cluster that was not silent for `maxSilenceMs` of listening time,
 *   or that the peer was presumed healthy and has not been dialled for much longer than that.
 * - `capabilities` describes the process at the other end of the link. Without a link it is set only while the peer is
 *   presumed healthy, and what is queued then is never sent to a process that lacks one of these capabilities.
 */

import { must } from '../util/assert.ts';
import { EMPTY, utf8 } from '../util/bytes.ts';
import { Backlog } from './bus-backlog.ts';
import { ArrivedBatch, type Asker, Batch, Bundle, CALLBACK, type Ended, endedOf, isBatched } from './bus-batch.ts';
import {
  BusCore,
  MAX_UNANSWERED,
  type BusOutcome,
  type BusPort,
  type Inbound,
  type Outbound,
  type Answered,
  type Outgoing,
  UNSENT,
} from './bus-core.ts';
import type { Contact, LastMeeting } from './bus-contacts.ts';
import type { BusCounters } from './bus-counters.ts';
import { type IdleStep, idleStep, Linger } from './bus-idle.ts';
import type { BusConnection, ConnectionPeer } from './bus-connection.ts';
import { busMethod, METHOD_ANSWERED, METHOD_BUSY } from './bus-method.ts';
import {
  allowanceMs,
  DIAL_ROUND_TRIPS,
  HEARTBEAT_MS,
  DELAYED_MS,
  PROMPT_MS,
  RTT_FRAMES,
  RTT_MS,
  SILENCE_MS,
  smoothed,
  UNHEALTHY_MS,
} from './bus-silence.ts';
import type { CapabilitySet } from '../schema/capabilities.ts';
import { MESSAGE_HEADER_BYTES, messageType, priority, type FrameWriter, type Message } from './frame.ts';
import type { PeerDelays, TimedPeer } from './peer-delays.ts';
import { PeerTiming } from './peer-timing.ts';
import { decodePingNews, encodePingNews, NO_NEWS } from './ping-news.ts';
import { inferCapabilities, RELEASE_PROBE } from './release-probe.ts';
import type { NodeName } from './swim-message.ts';
import { type Preface, Prefaces } from './bus-prefaces.ts';

/** The part of the bus that a peer uses. */
export interface PeerHost {
  readonly identity: NodeName;
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  readonly preface: Preface | undefined;
  readonly delays: Pick<PeerDelays, 'watch' | 'newsFor'>;
  /** Whether each key has enough replicas for a majority without one of them. Otherwise no peer is timed. */
  hasSpareReplica(): boolean;
  /** The monotonic clock in milliseconds, as of the last `tick`. */
  readonly nowMs: number;
  /** Reads the monotonic clock, in milliseconds. */
  clockMs(): number;
  /** Updates `nowMs`. Called when a tick of the event loop begins or input arrives. */
  tick(): void;
  random(): number;
  /** The epoch that answers carry. */
  epoch(): number;
  /** Returns the listening time (bus-silence.ts), in milliseconds. */
  listeningMs(): number;
  /** Connects to the peer, and calls its `met` or `missed`. */
  call(peer: BusPeer): void;
  /** Closes a connection once what was written to it has been sent. */
  retire(connection: BusConnection): void;
  /** Registers the peer as having output to write at the end of the tick. */
  listPeer(peer: BusPeer): void;
  /** When the bus will next wake the peers. */
  readonly wakeAtMs: number;
  /** Asks the bus to wake the peers at this time. */
  wakes(atMs: number): void;
  /** Calls `run` at the end of this tick of the event loop. */
  atTickEnd(run: () => void): void;
  arrived(peer: BusPeer, inbound: Inbound | undefined, message: Message): void;
  healthChanged(peer: BusPeer): void;
  seekDetour(peer: BusPeer): void;
  /** Called when the peer's connection has changed its carrier. */
  moved(peer: BusPeer): void;
  /** Whether every key has a majority of healthy replicas that keep up, even without this peer. */
  canSpare(peer: BusPeer): boolean;
}

/** An answer: its method and its bytes. */
export interface Said {
  readonly method: number;
  readonly epoch: number;
  readonly payload: Uint8Array;
}

/** A pending check whether the process at the other end is alive. */
interface Probe {
  /** When the check began, in listening time. */
  readonly sinceMs: number;
  readonly ended: (isAlive: boolean) => void;
}

/** Batched requests of one connection that are not answered yet. */
interface OpenParts {
  count: number;
}

export class BusPeer implements ConnectionPeer, TimedPeer, BusPort<Ended | Bundle> {
  readonly name: NodeName;
  /** The address that the peer gave in its HELLO. */
  toldAddress: string;
  /** Undefined unless the peer is a member. Other peers are dropped when their connection ends. */
  contact: Contact | undefined;
  /** Whether the peer is registered as having output to write at the end of the tick. */
  isListed = false;
  /** Whether this node has ever dialled the peer. */
  wasCalled = false;
  /** Whether the peer has ever been connected. */
  wasUp = false;
  isHealthy = false;
  /** Whether the last connection was closed while the peer was healthy and this node was not paused. */
  hasClosed = false;
  /** Whether the peer belongs to another cluster. */
  isForeign = false;
  clusterId: string | undefined = undefined;
  rttMs = Number.POSITIVE_INFINITY;
  readonly timing = new PeerTiming();
  connection: BusConnection | undefined = undefined;
  /** Undefined while the peer is down, and until the release of a peer that announced nothing has been identified. */
  capabilities: CapabilitySet | undefined = undefined;
  /** The capabilities of the process at the other end of the previous link. */
  formerCapabilities: CapabilitySet | undefined = undefined;
  /** When this object was created, in listening time. */
  readonly sinceMs: number;
  private readonly core: BusCore<Ended | Bundle>;
  /** The batches of this tick, one for each method and range of deadlines. */
  private batches: Bundle[] = [];
  /** The peer's batches with answers to be sent. */
  private answered: { readonly batch: ArrivedBatch; readonly inbound: Inbound }[] = [];
  /** Answers to single requests. */
  private said: { readonly to: Inbound; readonly answer: Answered }[] = [];
  private open: OpenParts = { count: 0 };
  private readonly host: PeerHost;
  /** The instance of the process at the other end of the link, or of the previous one. */
  private instance: string | undefined;
  /** Since when the peer has been presumed healthy without a link, in listening time. Otherwise undefined. */
  private presumedMs: number | undefined = undefined;
  private readonly linger: Linger;
  /** Whether a request was written since the peer was last heard. */
  private isAsked = false;
  private framesSincePing = 0;
  /** When the last frame was written, on the monotonic clock. */
  private wroteMs = 0;
  /** The longest time without input since the last message, if it was at least DELAYED_MS. */
  private gapMs = Number.NEGATIVE_INFINITY;
  private heardMs = 0;
  /** When something was last read from the connection, on the monotonic clock. */
  private readMs = 0;
  private movedMs = 0;
  /** When a pause was noticed, after which arriving messages may be stale. Undefined once they are fresh again. */
  private delayedMs: number | undefined = undefined;
  private sentMs = 0;
  /** When the round trip was last measured, or Infinity during a measurement. */
  private pingedMs = Number.NEGATIVE_INFINITY;
  /** When `doubt` was called, or Infinity if the connection is not in doubt. */
  private doubtedMs = Number.POSITIVE_INFINITY;
  private readonly probes = new Set<Probe>();
  private isIdentifying = false;
  private backlog = new Backlog();
  readonly prefaces = new Prefaces();
  /** How many callers of `suspendInput` have not resumed it. */
  private suspensions = 0;

  constructor(options: { name: NodeName; address: string; contact: Contact | undefined; host: PeerHost }) {
    const { contact } = options;
    this.name = options.name;
    this.contact = contact;
    this.toldAddress = options.address;
    this.host = options.host;
    this.core = new BusCore<Ended | Bundle>({ port: this, random: () => this.host.random() });
    this.sinceMs = options.host.listeningMs();
    this.linger = new Linger(this.sinceMs);
    this.instance = contact?.last?.instance;
    this.formerCapabilities = contact?.last?.capabilities;
    this.rttMs = contact?.last?.rttMs ?? this.rttMs;
    if (contact?.presumed === undefined) return;
    this.presumedMs = this.sinceMs;
    this.capabilities = contact.presumed;
    this.isHealthy = true;
  }

  /** The address that this node dials. */
  get address(): string {
    return this.contact?.address ?? this.toldAddress;
  }

  /** What the bus must remember when it drops this object. */
  get lastMeeting(): LastMeeting {
    return { instance: this.instance, capabilities: this.formerCapabilities, rttMs: this.rttMs };
  }

  /** Whether the peer is presumed healthy, although it has no link. */
  get isPresumed(): boolean {
    return this.presumedMs !== undefined;
  }

  get isWatched(): boolean {
    return this.contact?.isOnDemand !== true || this.capabilities?.has('on-demand') !== true;
  }

  /** Whether this node has offered to close the connection, and waits for the answer. */
  get isOffering(): boolean {
    return this.core.isHeld;
  }

  get isUp(): boolean {
    return this.connection !== undefined;
  }

  /** The node through which the connection leads, if it is not direct. */
  get relay(): NodeName | undefined {
    return this.connection?.stream.carrier.relay;
  }

  /** How long nothing has been read from the connection, on the monotonic clock. */
  get silentMs(): number {
    return this.host.clockMs() - Math.max(this.readMs, this.movedMs);
  }

  /** Whether something arrived on its connection recently. */
  get isHeard(): boolean {
    return this.connection !== undefined && this.host.listeningMs() - this.heardMs < this.maxSilenceMs;
  }

  /** How long the peer may be silent. TCP needs a round trip longer to resend a lost packet to a distant one. */
  private get maxSilenceMs(): number {
    return UNHEALTHY_MS + allowanceMs(this.rttMs);
  }

  /** Whether messages that arrive now may have been delayed by a pause, so that their sender has given up. */
  get isDelayed(): boolean {
    return this.delayedMs !== undefined;
  }

  /** Whether the peer has lately read more slowly than this node sends (bus-backlog.ts). */
  get isSlow(): boolean {
    return this.backlog.isSlow;
  }

  get inFlight(): number {
    return this.core.inFlight;
  }

  /** Bytes to be sent, in the queues and in the connection. */
  get waitingBytes(): number {
    return this.core.waitingBytes + (this.connection?.unsentBytes ?? 0);
  }

  get wakeAtMs(): number {
    return this.core.wakeAtMs;
  }

  // --- called by the bus -------------------------------------------------------------------------------------------

  request(outgoing: Outgoing, ended: Ended): void {
    this.ask(outgoing, CALLBACK, ended);
  }

  ask<T>(outgoing: Outgoing, asker: Asker<T>, about: T): void {
    if (this.core.isUp && isBatched(outgoing)) {
      this.batchFor(outgoing).add(outgoing, asker, about);
      if (!this.isListed) this.host.listPeer(this);
      return;
    }
    const ended = endedOf(asker, about);
    if (!this.core.isUp) this.linger.extend(this.host.listeningMs());
    if (this.takes(outgoing.method, outgoing.payload.length)) this.core.request(ended, outgoing, this.host.nowMs);
    else this.requestEnded(ended, UNSENT);
    this.updateOutput();
  }

  /**
   * Whether a request may be sent, in which case it is counted. Requests to the peer's replica are dropped while it is too
   * far behind and the other replicas can do without it. Hints and anti-entropy later bring it up to date.
   */
  private takes(method: number, bytes: number): boolean {
    const mayDrop = method === busMethod.REPLICA || method === busMethod.CLAIM;
    // A COMMIT carries a batch's values, but must arrive to release its claims.
    if (!mayDrop && method !== busMethod.COMMIT) return true;
    if (mayDrop && this.backlog.isFull && this.host.canSpare(this)) return false;
    this.backlog.sent(MESSAGE_HEADER_BYTES + bytes);
    return true;
  }

  /** Queues a batch that the caller has built, and may extend until the tick ends. Requires: the peer is up. */
  queueBundle(bundle: Bundle): void {
    this.batches.push(bundle);
    if (!this.isListed) this.host.listPeer(this);
  }

  private batchFor(outgoing: Outgoing): Batch {
    const { batches } = this;
    for (let i = batches.length - 1; i >= 0; i--) {
      const batch = batches[i];
      if (batch instanceof Batch && batch.takes(outgoing)) return batch;
    }
    const batch = new Batch(outgoing);
    batches.push(batch);
    return batch;
  }

  notice(outgoing: Outgoing): void {
    this.core.notice(outgoing, this.host.nowMs);
    this.updateOutput();
  }

  answerRequest(to: Inbound, said: Said): void {
    const { method, epoch, payload } = said;
    this.said.push({ to, answer: { method, epoch, payload, isLast: true } });
    if (!this.isListed) this.host.listPeer(this);
  }

  /**
   * Accepts a batch from the peer. Answers METHOD_BUSY and returns undefined if too many of its requests are waiting.
   * Throws `DamagedError`.
   */
  takeBatch(inbound: Inbound, message: Message): ArrivedBatch | undefined {
    const { open } = this;
    const batch = new ArrivedBatch(message, (count, isFirst) => {
      open.count -= count;
      if (isFirst) this.answered.push({ batch, inbound });
      if (!this.isListed) this.host.listPeer(this);
    });
    if (open.count + batch.count > MAX_UNANSWERED) {
      this.answerRequest(inbound, { method: METHOD_BUSY, epoch: message.epoch, payload: EMPTY });
      return undefined;
    }
    open.count += batch.count;
    this.host.counters.partsIn += batch.count;
    return batch;
  }

  /**
   * Sends the output. Requests go first, because some answers refer to requests of the same tick (learner-reply.ts).
   */
  flushTick(): void {
    const { core } = this;
    const { nowMs } = this.host;
    const { answered, said } = this;
    if (this.batches.length > 0) this.sendBatches(nowMs);
    if (said.length > 0) {
      this.said = [];
      for (const { to, answer } of said) core.queueAnswer(to, answer, nowMs);
    }
    if (answered.length > 0) {
      this.answered = [];
      const epoch = this.host.epoch();
      for (const { batch, inbound } of answered) {
        batch.tell((payload, isLast) => {
          core.queueAnswer(inbound, { method: METHOD_ANSWERED, epoch, payload, isLast }, nowMs);
        });
      }
    }
    core.sendOutput(nowMs);
  }

  private sendBatches(nowMs: number): void {
    const { core, batches, host } = this;
    this.batches = [];
    for (const batch of batches) {
      batch.seal();
      if (batch.count === 0) continue;
      const { lone } = batch;
      if (!this.takes(batch.method, batch.length)) this.requestEnded(lone?.ended ?? batch, UNSENT);
      else if (lone === undefined) core.batch(batch, batch, nowMs);
      else core.request(lone.ended, lone.outgoing, nowMs);
    }
    if (core.wakeAtMs < host.wakeAtMs) host.wakes(core.wakeAtMs);
  }

  wake(): void {
    this.core.wake(this.host.nowMs);
  }

  private updateOutput(): void {
    const { core, host } = this;
    if (!this.isListed && core.isUp) host.listPeer(this);
    if (core.wakeAtMs < host.wakeAtMs) host.wakes(core.wakeAtMs);
  }

  // --- the connection ----------------------------------------------------------------------------------------------

  /** Takes over a link whose handshake is done, and closes any earlier one. `own` is this node's cluster id. */
  met(connection: BusConnection, own: string | undefined): void {
    if (this.isOffering) this.retire();
    else this.lost(this.connection, 'another connection took its place');
    if (this.isPresumed && !this.isAsPresumed(connection)) this.missed();
    this.presumedMs = undefined;
    this.connection = connection;
    this.instance = connection.peer?.instance;
    this.capabilities = connection.peer?.capabilities;
    this.hasClosed = false;
    this.wasUp = true;
    this.timing.reset();
    this.timing.news = NO_NEWS;
    const nowMs = this.host.listeningMs();
    this.heardMs = nowMs;
    this.readMs = this.host.clockMs();
    this.wroteMs = this.readMs;
    this.gapMs = Number.NEGATIVE_INFINITY;
    this.delayedMs = undefined;
    this.sentMs = nowMs;
    this.linger.extend(nowMs);
    this.pingedMs = Number.NEGATIVE_INFINITY;
    this.doubtedMs = Number.POSITIVE_INFINITY;
    this.open = { count: 0 };
    this.prefaces.repeatStanding();
    connection.give(this);
    if (this.suspensions > 0) connection.pause();
    this.core.connected();
    this.host.listPeer(this);
    if (this.isWatched || this.rttMs === Number.POSITIVE_INFINITY) this.ping();
    this.updateForeign(own);
  }

  suspendInput(): () => void {
    if (this.suspensions++ === 0) this.connection?.pause();
    return () => {
      if (--this.suspensions === 0) this.connection?.resume();
    };
  }

  /** Whether the link leads to the process that this node has presumed to be there, and not to a restarted one. */
  private isAsPresumed({ peer }: BusConnection): boolean {
    const hasAll = [...(this.capabilities ?? [])].every((name) => peer?.capabilities?.has(name) === true);
    return hasAll && (this.instance === undefined || this.instance === peer?.instance);
  }

  /** Closes a link that has failed. Does nothing if the peer has a newer one. */
  lost(connection: BusConnection | undefined, reason: string): void {
    if (connection === undefined || this.connection !== connection) return;
    this.hasClosed = this.isHealthy && !this.isDelayed && this.host.clockMs() - this.readMs < DELAYED_MS;
    this.connection = undefined;
    this.backlog = new Backlog();
    this.formerCapabilities = this.capabilities;
    this.capabilities = undefined;
    connection.close(reason);
    this.updateHealth();
    this.core.disconnected(this.host.nowMs);
    this.sendBatches(this.host.nowMs);
    this.host.wakes(this.core.wakeAtMs);
    for (const probe of this.probes) this.endProbe(probe, false);
  }

  /** Called when an attempt to connect to the peer has failed. */
  missed(): void {
    if (this.connection !== undefined) return;
    this.presumedMs = undefined;
    this.capabilities = undefined;
    this.updateHealth();
    this.core.disconnected(this.host.nowMs);
    this.host.wakes(this.core.wakeAtMs);
  }

  /**
   * The round of a peer without a link. Returns false if the bus can drop this object, because nothing is queued and
   * this node has no reason to dial.
   */
  roundWithoutConnection(nowMs: number): boolean {
    const { contact } = this;
    this.updateHealth();
    if (this.core.isConnecting || contact?.isKept === true) return true;
    // A live member that cannot be reached is dialled until it answers, since it would otherwise be presumed healthy.
    return !this.isPresumed && (contact?.isAlive === true || !this.linger.isOver(nowMs));
  }

  // --- closing an idle connection (bus-idle.ts) ---------------------------------------------------------------------

  private get isIdle(): boolean {
    return !this.isWatched && this.core.isIdle && this.batches.length === 0 && this.probes.size === 0;
  }

  private sayIdle(step: IdleStep): void {
    this.notice(control(busMethod.IDLE, Uint8Array.of(step)));
    this.core.sendOutput(this.host.nowMs);
  }

  private takeIdle(step: number | undefined): void {
    if (this.isOffering && step === idleStep.AGREE) this.retire();
    else if (this.isOffering) {
      this.core.isHeld = false;
      this.linger.extend(this.host.listeningMs());
      this.updateOutput();
    } else if (step === idleStep.OFFER) {
      const agrees = this.isIdle;
      this.sayIdle(agrees ? idleStep.AGREE : idleStep.DECLINE);
      if (agrees && this.isUp) this.retire();
    }
  }

  /** Gives up the link. The peer stays healthy, and is dialled again when there is something to send. */
  private retire(): void {
    this.sendBatches(this.host.nowMs);
    this.host.retire(must(this.connection, 'only a link can be retired'));
    this.connection = undefined;
    this.backlog = new Backlog();
    this.formerCapabilities = this.capabilities;
    this.presumedMs = this.host.listeningMs();
    this.wasCalled = false;
    this.core.retired();
  }

  /** The peer dialled again although this link looks healthy. Closes the link unless something arrives on it soon. */
  doubt(): void {
    if (this.connection === undefined || this.doubtedMs !== Number.POSITIVE_INFINITY) return;
    this.doubtedMs = this.host.listeningMs();
    this.ping();
  }

  /**
   * Checks whether the process at the other end is alive now; bytes can still arrive after it has ended. It counts as
   * dead if the connection ends or a ping is unanswered for `maxSilenceMs`. `ended` is called in a later tick.
   */
  probe(ended: (isAlive: boolean) => void): void {
    const probe = { sinceMs: this.host.listeningMs(), ended };
    this.probes.add(probe);
    this.request(this.newPing(), (outcome) => {
      if (outcome.kind === 'answered') this.endProbe(probe, true);
    });
  }

  private endProbe(probe: Probe, isAlive: boolean): void {
    if (this.probes.delete(probe)) this.host.atTickEnd(() => probe.ended(isAlive));
  }

  updateForeign(own: string | undefined): void {
    this.isForeign = own !== undefined && this.clusterId !== undefined && own !== this.clusterId;
    // The peer has ignored the preface if it was foreign.
    this.prefaces.repeatStanding();
    this.identifyRelease();
    this.updateHealth();
  }

  /** Finds out the capabilities of a peer that announced none. `round` calls this again until they are known. */
  private identifyRelease(): void {
    if (this.capabilities !== undefined || this.connection === undefined || this.isForeign || this.isIdentifying)
      return;
    this.isIdentifying = true;
    this.request(control(RELEASE_PROBE, EMPTY), (outcome) => {
      this.isIdentifying = false;
      this.capabilities = inferCapabilities(outcome);
    });
  }

  heard(): void {
    const { host } = this;
    host.tick();
    const { nowMs } = host;
    if (nowMs - this.readMs >= DELAYED_MS) this.gapMs = Math.max(this.gapMs, nowMs - this.readMs);
    this.isAsked = false;
    this.readMs = nowMs;
    this.heardMs = host.listeningMs();
    if (!this.isHealthy) this.updateHealth();
  }

  /**
   * Pings the peer after a gap in its input, unless it had nothing to send for that long. All delayed messages arrive
   * before the answer, so later ones are fresh.
   */
  private catchUp(): void {
    const { nowMs } = this.host;
    const delayMs = this.gapMs - (this.connection?.quietMs ?? 0);
    this.gapMs = Number.NEGATIVE_INFINITY;
    if (delayMs < DELAYED_MS) return;
    this.delayedMs = nowMs;
    this.request(this.newPing(), () => {
      if (this.delayedMs === nowMs) this.delayedMs = undefined;
    });
  }

  onMessage(message: Message): void {
    if (this.gapMs > 0) this.catchUp();
    this.linger.use(message.priority);
    if (message.type === messageType.ANSWER || message.type === messageType.PARTS)
      this.timing.answered(message.requestId);
    else if (message.method === busMethod.PING && message.type !== messageType.HELLO) this.takeNews(message.payload);
    this.core.takeMessage(message, this.host.nowMs);
    // The core itself answers if too many requests are waiting.
    if (message.type === messageType.REQUEST || message.type === messageType.BATCH) this.updateOutput();
  }

  moved(): void {
    this.movedMs = this.host.clockMs();
    this.timing.pardon(this.movedMs);
    this.host.moved(this);
    this.beat();
  }

  seekDetour(): void {
    this.host.seekDetour(this);
  }

  drained(): void {
    this.host.tick();
    this.core.drained(this.host.nowMs);
  }

  // --- health ------------------------------------------------------------------------------------------------------

  /** Checks the peer's silence and sends a heartbeat if needed. Call it after a tick that has read all input. */
  round(nowMs: number): void {
    const { connection } = this;
    if (connection === undefined) return;
    for (const probe of this.probes) if (nowMs - probe.sinceMs >= this.maxSilenceMs) this.endProbe(probe, false);
    const { isWatched, core } = this;
    if (!isWatched && !this.isAsked && core.inFlight === 0 && !this.isOffering) this.heardMs = nowMs;
    const silentMs = nowMs - this.heardMs;
    const isDoubtful = this.heardMs <= this.doubtedMs && nowMs - this.doubtedMs >= this.maxSilenceMs;
    if (silentMs >= SILENCE_MS || isDoubtful) {
      this.lost(connection, `silent for ${Math.round(silentMs)} ms`);
      return;
    }
    if (this.heardMs > this.doubtedMs) this.doubtedMs = Number.POSITIVE_INFINITY;
    if (silentMs >= PROMPT_MS) this.seekDetour();
    // A peer that became unhealthy without having been late would keep the requests that were sent just before.
    if (silentMs >= PROMPT_MS && this.isHealthy && this.host.hasSpareReplica()) this.pingTimed();
    if (silentMs >= UNHEALTHY_MS) this.updateHealth();
    this.identifyRelease();
    if (this.backlog.round(nowMs)) this.probeBacklog();
    const isRttDue = nowMs - this.pingedMs >= RTT_MS && (isWatched || this.framesSincePing >= RTT_FRAMES);
    const wantsAnswer = silentMs >= PROMPT_MS || connection.wantsConfirmation;
    if (isRttDue || (wantsAnswer && nowMs - this.pingedMs >= HEARTBEAT_MS)) this.ping();
    else if (isWatched && nowMs - this.sentMs >= HEARTBEAT_MS) this.beat();
    if (this.linger.isOver(nowMs) && this.host.identity < this.name && !this.isOffering && this.isIdle) {
      this.sayIdle(idleStep.OFFER);
      core.isHeld = this.isUp;
    }
  }

  /** Sends a heartbeat, or dials the peer if there is no connection. */
  beat(): void {
    this.notice({ ...this.newPing(), epoch: this.host.epoch() });
  }

  tellCluster(clusterId: string | undefined): void {
    this.notice(control(busMethod.CLUSTER, utf8(clusterId ?? '')));
  }

  private ping(): void {
    const startMs = this.host.clockMs();
    this.pingedMs = Number.POSITIVE_INFINITY;
    this.framesSincePing = 0;
    this.request(this.newPing(), (outcome) => {
      this.pingedMs = this.host.listeningMs();
      if (outcome.kind !== 'answered') return;
      const sampleMs = this.host.clockMs() - startMs;
      this.rttMs = smoothed(this.rttMs, sampleMs);
      this.backlog.measured(sampleMs);
      this.timing.measured(sampleMs, startMs + sampleMs);
    });
  }

  pingTimed(): void {
    const { timing, host } = this;
    if (!this.isUp || timing.isPinged) return;
    timing.pinged(host.clockMs());
    host.delays.watch();
    this.request(this.newPing(), (outcome) => {
      if (outcome.kind !== 'answered') timing.reset();
      else {
        timing.ponged(host.clockMs());
        if (outcome.message.method === METHOD_ANSWERED) this.takeNews(outcome.message.payload);
      }
    });
  }

  /** Returns the payload of a PING to this peer, or of the answer to one. */
  newsPayload(): Uint8Array {
    return this.host.hasSpareReplica() ? encodePingNews(this.host.delays.newsFor(this)) : EMPTY;
  }

  private newPing(): Outgoing {
    return control(busMethod.PING, this.newsPayload());
  }

  private takeNews(payload: Uint8Array): void {
    const news = decodePingNews(payload);
    this.timing.news = news;
    this.timing.newsAtMs = this.host.nowMs;
    if (news.findsUsLate || news.isDiskLagging || news.standsBack) this.host.delays.watch();
  }

  /** The probe has the priority of clients' requests, so it does not overtake those that are still queued here. */
  private probeBacklog(): void {
    const { backlog } = this;
    const probe = { ...this.newPing(), priority: priority.CLIENT };
    this.request(probe, () => backlog.answered(this.host.listeningMs()));
  }

  private updateHealth(): void {
    const { presumedMs } = this;
    const dialMs = UNHEALTHY_MS + DIAL_ROUND_TRIPS * allowanceMs(this.rttMs);
    const isExpected = presumedMs !== undefined && this.host.listeningMs() - presumedMs < dialMs;
    const isHealthy = (this.isHeard || isExpected) && !this.isForeign;
    if (isHealthy === this.isHealthy) return;
    this.isHealthy = isHealthy;
    this.host.healthChanged(this);
  }

  // --- the core's port ---------------------------------------------------------------------------------------------

  connect(): void {
    this.wasCalled = true;
    this.host.call(this);
  }

  addToFrame(out: Outbound<Ended | Bundle>, timeLeftMs: number): void {
    if (this.prefaces.isDue(this.host.preface)) this.addPrefaces();
    this.host.counters.messagesOut++;
    this.linger.use(out.priority);
    this.host.writer.add(out, timeLeftMs);
    if (out.token !== undefined) this.connection?.asks(out.requestId);
    // Without heartbeats, only a ping shows that a client's notice is held up by a cut link.
    else if (out.type === messageType.NOTICE && out.priority === priority.CLIENT) this.framesSincePing = RTT_FRAMES;
    if (out.token === undefined || out.priority === priority.CONTROL || !this.host.hasSpareReplica()) return;
    this.timing.asked(out.requestId, this.host.nowMs);
    this.host.delays.watch();
  }

  private addPrefaces(): void {
    const { preface, counters, writer } = this.host;
    for (const { method, needs, payload } of this.prefaces.take(preface)) {
      if (this.capabilities?.has(needs) !== true) continue;
      counters.messagesOut++;
      writer.add({ ...control(method, payload), type: messageType.NOTICE, requestId: 0 }, 0);
    }
  }

  sendFrame(): boolean {
    const { host } = this;
    const quietMs = host.nowMs - this.wroteMs;
    this.sentMs = host.listeningMs();
    this.wroteMs = host.nowMs;
    this.framesSincePing++;
    this.isAsked ||= this.core.inFlight > 0;
    const connection = must(this.connection, 'a core that is up has a link');
    return connection.writeFrame(quietMs < HEARTBEAT_MS || this.isWatched ? 0 : quietMs);
  }

  requestEnded(token: Ended | Bundle, outcome: BusOutcome): void {
    if (outcome.kind === 'unsent') this.host.counters.requestsUnsent++;
    else if (outcome.kind === 'unknown') this.host.counters.requestsUnknown++;
    if (token instanceof Bundle) token.ended(outcome);
    else token(outcome);
  }

  parts(token: Ended | Bundle, message: Message): void {
    if (token instanceof Bundle) token.parts(message);
  }

  deliver(inbound: Inbound | undefined, message: Message): void {
    if (message.type === messageType.NOTICE && message.method === busMethod.IDLE) this.takeIdle(message.payload[0]);
    else if (message.type !== messageType.HELLO) this.host.arrived(this, inbound, message);
  }

  close(reason: string): void {
    this.lost(this.connection, reason);
  }
}

function control(method: number, payload: Uint8Array): Outgoing {
  return { method, priority: priority.CONTROL, deadlineMs: Number.POSITIVE_INFINITY, epoch: 0, payload };
}
