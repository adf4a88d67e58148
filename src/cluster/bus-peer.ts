/**
 * One other node: its bus core, the connection to it if there is one, and its health. Carries out what the core asks
 * for.
 *
 * Invariants:
 * - The core is up exactly while there is a link.
 * - `isHealthy` only with a link to a node of the same cluster that was heard within UNHEALTHY_MS of listening.
 * - `capabilities` is set only while there is a link, and describes the process at the other end of that link.
 */

import { must } from '../util/assert.ts';
import { EMPTY, utf8 } from '../util/bytes.ts';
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
} from './bus-core.ts';
import type { BusCounters } from './bus-counters.ts';
import type { BusLink, LinkPeer } from './bus-link.ts';
import { busMethod, METHOD_ANSWERED, METHOD_BUSY } from './bus-method.ts';
import { HEARTBEAT_MS, LATE_MS, RTT_MS, SILENCE_MS, smoothed, UNHEALTHY_MS } from './bus-silence.ts';
import { type CapabilitySet, inferCapabilities, RELEASE_PROBE } from './capabilities.ts';
import { messageType, priority, type FrameWriter, type Message } from './frame.ts';
import type { NodeName } from './swim-message.ts';

/** What a peer needs of the bus. */
export interface PeerOwner {
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  /** Monotonic milliseconds, read in this turn. */
  readonly nowMs: number;
  /** Monotonic milliseconds, read now. */
  clockMs(): number;
  /** Reads the clock: a turn, or a piece of input, begins. */
  tick(): void;
  random(): number;
  /** The epoch that answers carry. */
  epoch(): number;
  /** Milliseconds of listening. */
  listeningMs(): number;
  /** Connects to the peer, and calls its `met` or `missed`. */
  call(peer: BusPeer): void;
  /** The peer has something to write at the end of the turn. */
  listPeer(peer: BusPeer): void;
  /** When peers are woken next. */
  readonly wakeAtMs: number;
  /** The core wants to be woken at this time. */
  wakes(atMs: number): void;
  /** Calls `run` at the end of this turn of the event loop. */
  atTurnEnd(run: () => void): void;
  arrived(peer: BusPeer, inbound: Inbound | undefined, message: Message): void;
  healthChanged(peer: BusPeer): void;
}

/** An answer: its method and its bytes. */
export interface Said {
  readonly method: number;
  readonly epoch: number;
  readonly payload: Uint8Array;
}

/** A question whether the process at the other end is alive. */
interface Probe {
  /** In listening time. */
  readonly sinceMs: number;
  readonly ended: (isAlive: boolean) => void;
}

/** Batched requests of one connection that are not answered yet. */
interface OpenParts {
  count: number;
}

export class BusPeer implements LinkPeer, BusPort<Ended | Bundle> {
  readonly name: NodeName;
  /** The address at which it is called. */
  address: string;
  /** The address that it claims. */
  toldAddress: string;
  /** It is called whenever there is no connection; other nodes are talked to only while they stay connected. */
  isKnown = false;
  /** It is listed for writing at the end of the turn. */
  isListed = false;
  /** It was to be called at least once. */
  wasCalled = false;
  /** It was connected at least once. */
  wasUp = false;
  isHealthy = false;
  /** Its last connection ended while it was healthy and this node was listening: it did not fall silent first. */
  hasClosed = false;
  /** It belongs to another cluster. */
  isForeign = false;
  clusterId: string | undefined = undefined;
  rttMs = Number.POSITIVE_INFINITY;
  link: BusLink | undefined = undefined;
  /** Undefined without a connection, and until the release of a peer that announced nothing has been identified. */
  capabilities: CapabilitySet | undefined = undefined;
  /** Since when it is known here, in listening time. */
  readonly sinceMs: number;
  private readonly core: BusCore<Ended | Bundle>;
  /** The requests of this turn, by method and deadline. */
  private batches: Bundle[] = [];
  /** The peer's batches with answers to be sent. */
  private answered: { readonly batch: ArrivedBatch; readonly inbound: Inbound }[] = [];
  /** Answers to single requests. */
  private said: { readonly to: Inbound; readonly answer: Answered }[] = [];
  private open: OpenParts = { count: 0 };
  private readonly owner: PeerOwner;
  private heardMs = 0;
  /** When something was read from its connection last, by the clock. */
  private readMs = 0;
  /** Since when what comes may have waited at this end; undefined: it has not. */
  private lateMs: number | undefined = undefined;
  private sentMs = 0;
  /** When the round trip was last measured; Infinity while it is being measured. */
  private pingedMs = Number.NEGATIVE_INFINITY;
  /** Since when the other side may have lost this connection. */
  private doubtedMs = Number.POSITIVE_INFINITY;
  private readonly probes = new Set<Probe>();
  private isIdentifying = false;

  constructor(options: { name: NodeName; address: string; owner: PeerOwner }) {
    this.name = options.name;
    this.address = options.address;
    this.toldAddress = options.address;
    this.owner = options.owner;
    this.core = new BusCore<Ended | Bundle>({ port: this, random: () => this.owner.random() });
    this.sinceMs = options.owner.listeningMs();
  }

  get isUp(): boolean {
    return this.link !== undefined;
  }

  /** Whether something arrived on its connection recently. */
  get isHeard(): boolean {
    return this.link !== undefined && this.owner.listeningMs() - this.heardMs < UNHEALTHY_MS;
  }

  /** As `Arrival.isLate`. */
  get isLate(): boolean {
    return this.lateMs !== undefined;
  }

  get inFlight(): number {
    return this.core.inFlight;
  }

  /** Bytes to be sent, in the queues and in the connection. */
  get waitingBytes(): number {
    return this.core.waitingBytes + (this.link?.unsentBytes ?? 0);
  }

  get wakeAtMs(): number {
    return this.core.wakeAtMs;
  }

  // --- asked by the bus --------------------------------------------------------------------------------------------

  request(outgoing: Outgoing, ended: Ended): void {
    this.ask(outgoing, CALLBACK, ended);
  }

  ask<T>(outgoing: Outgoing, asker: Asker<T>, about: T): void {
    if (this.core.isUp && isBatched(outgoing)) {
      this.batchFor(outgoing).add(outgoing, asker, about);
      if (!this.isListed) this.owner.listPeer(this);
      return;
    }
    this.core.request(endedOf(asker, about), outgoing, this.owner.nowMs);
    this.updateOutput();
  }

  /** Sends requests that their maker has put together, with what is added to them until the turn ends. Requires: it is up. */
  queueBundle(bundle: Bundle): void {
    this.batches.push(bundle);
    if (!this.isListed) this.owner.listPeer(this);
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
    this.core.notice(outgoing, this.owner.nowMs);
    this.updateOutput();
  }

  answerRequest(to: Inbound, said: Said): void {
    const { method, epoch, payload } = said;
    this.said.push({ to, answer: { method, epoch, payload, isLast: true } });
    if (!this.isListed) this.owner.listPeer(this);
  }

  /**
   * A batch from the peer; undefined: too many of its requests are waiting here, and it was told so. Throws
   * `DamagedError`.
   */
  takeBatch(inbound: Inbound, message: Message): ArrivedBatch | undefined {
    const { open } = this;
    const batch = new ArrivedBatch(message, (count, isFirst) => {
      open.count -= count;
      if (isFirst) this.answered.push({ batch, inbound });
      if (!this.isListed) this.owner.listPeer(this);
    });
    if (open.count + batch.count > MAX_UNANSWERED) {
      this.answerRequest(inbound, { method: METHOD_BUSY, epoch: message.epoch, payload: EMPTY });
      return undefined;
    }
    open.count += batch.count;
    this.owner.counters.partsIn += batch.count;
    return batch;
  }

  /** Sends requests before answers: some answers refer to requests of the same turn (repl/coordinator/learner-reply.ts). */
  flushTurn(): void {
    const { core } = this;
    const { nowMs } = this.owner;
    const { answered, said } = this;
    if (this.batches.length > 0) this.sendBatches(nowMs);
    if (said.length > 0) {
      this.said = [];
      for (const { to, answer } of said) core.queueAnswer(to, answer, nowMs);
    }
    if (answered.length > 0) {
      this.answered = [];
      const epoch = this.owner.epoch();
      for (const { batch, inbound } of answered) {
        batch.tell((payload, isLast) => {
          core.queueAnswer(inbound, { method: METHOD_ANSWERED, epoch, payload, isLast }, nowMs);
        });
      }
    }
    core.sendOutput(nowMs);
  }

  private sendBatches(nowMs: number): void {
    const { core, batches, owner } = this;
    this.batches = [];
    for (const batch of batches) {
      batch.seal();
      if (batch.count === 0) continue;
      const { lone } = batch;
      if (lone === undefined) core.batch(batch, batch, nowMs);
      else core.request(lone.ended, lone.outgoing, nowMs);
    }
    if (core.wakeAtMs < owner.wakeAtMs) owner.wakes(core.wakeAtMs);
  }

  wake(): void {
    this.core.wake(this.owner.nowMs);
  }

  private updateOutput(): void {
    const { core, owner } = this;
    if (!this.isListed && core.isUp) owner.listPeer(this);
    if (core.wakeAtMs < owner.wakeAtMs) owner.wakes(core.wakeAtMs);
  }

  // --- the connection ----------------------------------------------------------------------------------------------

  /** The handshake of `link` is done; closes an earlier connection. `own`: this node's cluster. */
  met(link: BusLink, own: string | undefined): void {
    this.lost(this.link, 'another connection took its place');
    this.link = link;
    this.capabilities = link.peer?.capabilities;
    this.hasClosed = false;
    this.wasUp = true;
    const nowMs = this.owner.listeningMs();
    this.heardMs = nowMs;
    this.readMs = this.owner.clockMs();
    this.lateMs = undefined;
    this.sentMs = nowMs;
    this.pingedMs = Number.NEGATIVE_INFINITY;
    this.doubtedMs = Number.POSITIVE_INFINITY;
    this.open = { count: 0 };
    link.give(this);
    this.core.connected();
    this.owner.listPeer(this);
    this.ping();
    this.updateForeign(own);
  }

  /** The connection is gone, or about to be; ignored if the peer has a newer one. */
  lost(link: BusLink | undefined, reason: string): void {
    if (link === undefined || this.link !== link) return;
    this.hasClosed = this.isHealthy && !this.isLate && this.owner.clockMs() - this.readMs < LATE_MS;
    this.link = undefined;
    this.capabilities = undefined;
    link.close(reason);
    this.updateHealth();
    this.core.disconnected(this.owner.nowMs);
    this.sendBatches(this.owner.nowMs);
    this.owner.wakes(this.core.wakeAtMs);
    for (const probe of this.probes) this.endProbe(probe, false);
  }

  /** A call to the peer has failed. */
  missed(): void {
    if (this.link !== undefined) return;
    this.core.disconnected(this.owner.nowMs);
    this.owner.wakes(this.core.wakeAtMs);
  }

  /** The other side wants a new connection although this one seems well: it must show a sign of life. */
  doubt(): void {
    if (this.link === undefined || this.doubtedMs !== Number.POSITIVE_INFINITY) return;
    this.doubtedMs = this.owner.listeningMs();
    this.ping();
  }

  /**
   * Asks whether the process at the other end is alive now: bytes may still arrive after it has ended. It is not if
   * the connection ends, or gives no answer within UNHEALTHY_MS of listening. `ended` is called in a later turn.
   */
  probe(ended: (isAlive: boolean) => void): void {
    const probe = { sinceMs: this.owner.listeningMs(), ended };
    this.probes.add(probe);
    this.request(control(busMethod.PING, EMPTY), (outcome) => {
      if (outcome.kind === 'answered') this.endProbe(probe, true);
    });
  }

  private endProbe(probe: Probe, isAlive: boolean): void {
    if (this.probes.delete(probe)) this.owner.atTurnEnd(() => probe.ended(isAlive));
  }

  updateForeign(own: string | undefined): void {
    this.isForeign = own !== undefined && this.clusterId !== undefined && own !== this.clusterId;
    this.identifyRelease();
    this.updateHealth();
  }

  /** Finds out the capabilities of a peer that announced none. `round` calls this again until they are known. */
  private identifyRelease(): void {
    if (this.capabilities !== undefined || this.link === undefined || this.isForeign || this.isIdentifying) return;
    this.isIdentifying = true;
    this.request(control(RELEASE_PROBE, EMPTY), (outcome) => {
      this.isIdentifying = false;
      this.capabilities = inferCapabilities(outcome);
    });
  }

  heard(): void {
    const { owner } = this;
    owner.tick();
    const { nowMs } = owner;
    if (nowMs - this.readMs >= LATE_MS) this.catchUp(nowMs);
    this.readMs = nowMs;
    this.heardMs = owner.listeningMs();
    if (!this.isHealthy) this.updateHealth();
  }

  /** What has waited here comes before the answer to a question that is asked now. */
  private catchUp(nowMs: number): void {
    this.lateMs = nowMs;
    this.request(control(busMethod.PING, EMPTY), () => {
      if (this.lateMs === nowMs) this.lateMs = undefined;
    });
  }

  onMessage(message: Message): void {
    this.core.takeMessage(message, this.owner.nowMs);
    // The core itself answers if too many requests are waiting.
    if (message.type === messageType.REQUEST || message.type === messageType.BATCH) this.updateOutput();
  }

  drained(): void {
    this.owner.tick();
    this.core.drained(this.owner.nowMs);
  }

  // --- health ------------------------------------------------------------------------------------------------------

  /** Judges the peer's silence and sends a heartbeat if needed; to be called after a turn that has read all input. */
  round(nowMs: number): void {
    const { link } = this;
    if (link === undefined) return;
    for (const probe of this.probes) if (nowMs - probe.sinceMs >= UNHEALTHY_MS) this.endProbe(probe, false);
    const silentMs = nowMs - this.heardMs;
    const isDoubtful = this.heardMs <= this.doubtedMs && nowMs - this.doubtedMs >= UNHEALTHY_MS;
    if (silentMs >= SILENCE_MS || isDoubtful) {
      this.lost(link, `silent for ${Math.round(silentMs)} ms`);
      return;
    }
    if (this.heardMs > this.doubtedMs) this.doubtedMs = Number.POSITIVE_INFINITY;
    if (silentMs >= UNHEALTHY_MS) this.updateHealth();
    this.identifyRelease();
    if (nowMs - this.pingedMs >= RTT_MS) this.ping();
    else if (nowMs - this.sentMs >= HEARTBEAT_MS) this.beat();
  }

  /** Sends a sign of life; without a connection it calls the peer. */
  beat(): void {
    this.notice(control(busMethod.PING, EMPTY));
  }

  tellCluster(clusterId: string | undefined): void {
    this.notice(control(busMethod.CLUSTER, utf8(clusterId ?? '')));
  }

  private ping(): void {
    const startMs = this.owner.clockMs();
    this.pingedMs = Number.POSITIVE_INFINITY;
    this.request(control(busMethod.PING, EMPTY), (outcome) => {
      this.pingedMs = this.owner.listeningMs();
      if (outcome.kind === 'answered') this.rttMs = smoothed(this.rttMs, this.owner.clockMs() - startMs);
    });
  }

  private updateHealth(): void {
    const isHealthy = this.isHeard && !this.isForeign;
    if (isHealthy === this.isHealthy) return;
    this.isHealthy = isHealthy;
    this.owner.healthChanged(this);
  }

  // --- what the core wants -----------------------------------------------------------------------------------------

  connect(): void {
    this.wasCalled = true;
    this.owner.call(this);
  }

  addToFrame(out: Outbound<Ended | Bundle>, timeLeftMs: number): void {
    this.owner.counters.messagesOut++;
    this.owner.writer.add(out, timeLeftMs);
  }

  sendFrame(): boolean {
    this.sentMs = this.owner.listeningMs();
    return must(this.link, 'a core that is up has a link').writeFrame();
  }

  requestEnded(token: Ended | Bundle, outcome: BusOutcome): void {
    if (outcome.kind === 'unsent') this.owner.counters.requestsUnsent++;
    else if (outcome.kind === 'unknown') this.owner.counters.requestsUnknown++;
    if (token instanceof Bundle) token.ended(outcome);
    else token(outcome);
  }

  parts(token: Ended | Bundle, message: Message): void {
    if (token instanceof Bundle) token.parts(message);
  }

  deliver(inbound: Inbound | undefined, message: Message): void {
    if (message.type !== messageType.HELLO) this.owner.arrived(this, inbound, message);
  }

  close(reason: string): void {
    this.lost(this.link, reason);
  }
}

function control(method: number, payload: Uint8Array): Outgoing {
  return { method, priority: priority.CONTROL, deadlineMs: Number.POSITIVE_INFINITY, epoch: 0, payload };
}
