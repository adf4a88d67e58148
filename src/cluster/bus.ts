/**
 * The cluster bus of one node: one TCP port, and at most one connection to each other node, which carries requests,
 * answers and notices (one-way messages) in both directions. Connections to neighbours are permanent, and the others are
 * opened on demand. The output of two consecutive ticks of the event loop is sent as one frame, which saves a busy node
 * system calls.
 *
 * ```
 * bus ─┬─ bus-meeting ─ bus-link ─ hello      connecting, the handshake, and which of two connections stays
 *      ├─ bus-contacts                        the members, and which of them need a permanent connection
 *      ├─ bus-detours ─ bus-relay             the way through a third node, if a link is cut
 *      ├─ peer-delays ─ peer-timing           which peers are late, and how long to wait for each
 *      └─ bus-peer ─ bus-core                 the outcomes of requests, and the health of the peer
 * ```
 *
 * Invariants:
 * - A request ends exactly once: answered, unsent (it never left) or unknown (it left, and no answer came).
 * - A peer receives a request at most once. An answer is matched to its request or dropped.
 * - Nodes of different clusters exchange nothing but JOIN, and do not count each other as healthy.
 * - Until it has proven that it knows the secret, a connection can occupy only one small frame, for two seconds.
 */

import { Lifetime } from '../background/lifetime.ts';
import { assert } from '../util/assert.ts';
import { textOf, utf8 } from '../util/bytes.ts';
import type { Env, Listener, Timer, TlsIdentity } from '../env/env.ts';
import { type ArrivedBatch, type Asker, type Bundle, CALLBACK, type Ended } from './bus-batch.ts';
import { UNSENT, type Inbound, type Outgoing } from './bus-core.ts';
import { type Contact, Contacts, type Rumour } from './bus-contacts.ts';
import { BusCounters } from './bus-counters.ts';
import { Detours } from './bus-detours.ts';
import type { BusConnection } from './bus-connection.ts';
import {
  type Admission,
  type Applicant,
  BusMeeting,
  type EndedAt,
  type AddressedMessage,
  type MeetingHost,
  type DuplicateNode,
} from './bus-meeting.ts';
import { busMethod, METHOD_ANSWERED, METHOD_FAILED } from './bus-method.ts';
import { BusPeer, type PeerHost } from './bus-peer.ts';
import type { Preface } from './bus-prefaces.ts';
import { BusQueue } from './bus-queue.ts';
import { ListeningClock, ROUND_MS } from './bus-silence.ts';
import { type CapabilitySet, type Feature, OWN_CAPABILITIES } from '../schema/capabilities.ts';
import { FrameWriter, messageType, type Message } from './frame.ts';
import { INSTANCE_BYTES, newInstance, type HelloPeer, type HelloSelf, type Refusal, type Secrets } from './hello.ts';
import type { DiskProgress } from './disk-timing.ts';
import { PeerDelays } from './peer-delays.ts';
import type { NodeName } from './swim-message.ts';
import { Emitter } from '../util/emitter.ts';

/** The length of the operating system's accept queue. */
const BACKLOG = 511;

/** How long the node with the larger identity waits for the other one to connect before it dials itself. */
const CALL_GRACE_MS = 200;

/** Highest method number. */
const MAX_METHOD = 255;

/** The maximum number of entries in `aliases`. */
const MAX_ALIASES = 4_096;

export interface BusOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'random' | 'network' | 'log'>;
  readonly identity: NodeName;
  /** The `host:busPort` at which other nodes reach this one. It is sent in HELLO. */
  readonly address: string;
  /** Returns the cluster secret, which is empty if there is none, and while it is being changed also the previous one. */
  secrets(): Secrets;
  /** What the shards of this node's machine prove to each other instead (hello.ts). */
  readonly machineSecret?: string | undefined;
  /** If set, connections use mutual TLS. Otherwise they are not encrypted. */
  readonly tls?: TlsIdentity;
  /** What this node announces in the handshake. The default is every capability of this release. */
  readonly capabilities?: CapabilitySet;
  /** Undefined until the node belongs to a cluster. Nodes of different clusters exchange nothing but JOIN. */
  clusterId(): string | undefined;
  /** Returns the features that the cluster has switched on. A node that lacks one is refused in the handshake. */
  features?(): readonly Feature[];
  /** Returns the refusal for a node that the cluster secret alone does not make trustworthy. */
  checkCredentials?(applicant: Applicant): Refusal | undefined;
  /** Decides whether a node may connect. By default every node may. */
  admission?(name: NodeName, clusterId: string | undefined): Admission;
  /** Called when a member refuses this node because its data centre was declared lost. */
  onLost?(): void;
  /** Returns the topology epoch that answers carry. The default is 0. */
  epoch?(): number;
  /** Whether each key has enough replicas for a majority without one of them. The default is false. */
  hasSpareReplica?(): boolean;
  /** This node's disk. If it is much slower than those of the peers, this node is late. */
  readonly disk?: DiskProgress;
  /** Called when another running process has this node's identity, because a data directory was copied. */
  onDuplicate?(duplicate: DuplicateNode): void;
  /** Called right before a tick's frames are written. Answers given during the call are sent in those frames. */
  beforeFlush(): void;
}

/**
 * Answers a request, now or later. Late and repeated answers are dropped. The bus takes ownership of the payload.
 * `method` is METHOD_ANSWERED by default.
 */
export type Answer = (payload: Uint8Array, method?: number) => void;

export interface Arrival {
  readonly from: NodeName;
  /** The sender's `address`, as in its HELLO. */
  readonly address: string;
  /** Its payload is valid only during the call. */
  readonly message: Message;
  /**
   * The message may have been delayed by a pause of this process or of the network, so its sender may have given up on
   * it and moved on.
   */
  readonly isDelayed: boolean;
}

export type RequestHandler = (arrival: Arrival, answer: Answer) => void;
/**
 * `arrival.message` is the whole batch; its payload is valid only during the call, `batch` until all requests are
 * answered.
 */
export type BatchHandler = (arrival: Arrival, batch: ArrivedBatch) => void;
export type NoticeHandler = (arrival: Arrival) => void;
export type HealthListener = (name: NodeName, healthy: boolean) => void;

/** The writable view of the state that all peers share. */
type SharedByPeers = { -readonly [Name in keyof PeerHost]: PeerHost[Name] };

export class Bus {
  /** Called with the topology epoch of each notice. */
  readonly onEpoch = new Emitter<[from: NodeName, epoch: number]>();
  /** Called with the address of each call that has found a node of another cluster. */
  readonly onForeign = new Emitter<[address: string]>();
  /** Emitted when a connection has changed its carrier, before which its messages may have been held up. */
  readonly onDetour = new Emitter();
  readonly delays: PeerDelays;
  readonly detours: Detours;
  private readonly options: BusOptions;
  private readonly counters = new BusCounters();
  private readonly writer = new FrameWriter();
  private readonly contacts: Contacts;
  /** The nodes that are connected, or that this node is trying to reach. */
  private readonly peers = new Map<NodeName, BusPeer>();
  private tls: { readonly tls?: TlsIdentity };
  private readonly meeting: BusMeeting;
  private readonly shared: SharedByPeers;
  private readonly listening: ListeningClock;
  private readonly instance: Uint8Array;
  private readonly requestHandlers: (RequestHandler | undefined)[] = [];
  private readonly batchHandlers: (BatchHandler | undefined)[] = [];
  private readonly noticeHandlers: (NoticeHandler | undefined)[] = [];
  private readonly healthListeners = new Set<HealthListener>();
  private readonly flushListeners: (() => void)[] = [];
  /** The node that was last found at each address. */
  private readonly aliases = new Map<string, NodeName>();
  /** Peers with something to write at the end of the tick. */
  private readonly listed = new BusQueue<BusPeer>();
  private isFlushPlanned = false;
  private readonly listeners: Listener[] = [];
  private wakeTimer: Timer | undefined = undefined;
  /** The cluster id that was last sent to the peers. */
  private clusterId: string | undefined;
  private readonly life = new Lifetime();
  private readonly flush = (): void => this.flushAll();
  /** Delays the flush by one tick, so that the output for input that has arrived meanwhile joins the same frames. */
  private readonly flushNextTick = (): void => this.options.env.timers.atTickEnd(this.flush);
  private readonly wake = (): void => this.wakePeers();

  constructor(options: BusOptions) {
    this.options = options;
    const { env, identity } = options;
    this.listening = new ListeningClock(this.clockMs());
    this.contacts = new Contacts(options.capabilities ?? OWN_CAPABILITIES);
    this.instance = newInstance(env.clock.wallMs(), env.random.bytes(INSTANCE_BYTES));
    this.clusterId = options.clusterId();
    this.delays = new PeerDelays({
      self: identity,
      timers: env.timers,
      peers: this.peers,
      disk: options.disk,
      nowMs: () => this.clockMs(),
      spareNodes: () => this.spareNodes(),
    });
    this.shared = this.newShared();
    this.tls = options.tls === undefined ? {} : { tls: options.tls };
    this.meeting = new BusMeeting({ host: this.newMeetingHost(), identity, env, tls: () => this.tls.tls });
    const isMember = (name: NodeName): boolean => this.contacts.all.has(name);
    this.detours = new Detours({ env, bus: this, meeting: this.meeting, peers: this.peers, isMember });
    this.onRequest(busMethod.RELAY, (arrival, answer) => this.detours.relay.passOn(arrival, answer));
    this.onRequest(busMethod.RELAYED, (arrival, answer) => this.detours.relay.receive(arrival, answer));
    // Check for silence at the end of the tick, when all input has been read.
    const judge = (): void => this.round();
    this.life.own(env.jobs.every({ name: 'heartbeat', intervalMs: ROUND_MS }, () => env.timers.atTickEnd(judge)));
  }

  // --- API ---------------------------------------------------------------------------------------------------------

  /** The port of the first listener, or 0 before `listen`. */
  get port(): number {
    return this.listeners[0]?.port ?? 0;
  }

  /**
   * Listens on one address; call it once for each. Port 0 means any free port. Rejects with a message for the operator
   * if the address cannot be bound.
   */
  async listen(at: { readonly host: string; readonly port: number }): Promise<void> {
    const listener = await this.options.env.network.listen({
      host: at.host,
      port: at.port,
      backlog: BACKLOG,
      ...this.tls,
      onConnection: (socket) => this.meeting.accept(socket),
    });
    this.listeners.push(listener);
    if (this.life.isOver) await listener.close();
  }

  /**
   * Uses new certificates for future connections. Throws and keeps the old ones if they are invalid. Requires: the bus
   * uses TLS.
   */
  renewTls(tls: TlsIdentity): void {
    for (const listener of this.listeners) listener.renewTls?.(tls);
    this.tls = { tls };
  }

  /** Requires: called before `listen`; one handler per method. */
  onRequest(method: number, handler: RequestHandler): void {
    assert(method > 0 && method <= MAX_METHOD, 'the method number is in range');
    assert(this.requestHandlers[method] === undefined, 'a method has only one handler');
    this.requestHandlers[method] = handler;
  }

  /** Adds a handler for whole batches to a method that has a request handler. Requires: called before `listen`. */
  onBatch(method: number, handler: BatchHandler): void {
    this.batchHandlers[method] = handler;
  }

  /** Requires: called before `listen`; one handler per method. */
  onNotice(method: number, handler: NoticeHandler): void {
    assert(method > 0 && method <= MAX_METHOD, 'the method number is in range');
    assert(this.noticeHandlers[method] === undefined, 'a method has only one handler');
    this.noticeHandlers[method] = handler;
  }

  /** Adds a member, or changes its address (`host:busPort`). */
  know(name: NodeName, address: string): void {
    if (this.life.isOver || name === this.options.identity) return;
    const contact = this.contacts.add(name, address);
    const peer = this.peers.get(name);
    if (peer !== undefined) peer.contact = contact;
    this.alias(address, name);
    this.connectIfKept(name, contact);
  }

  /** Sets the members to which the bus stays connected. Until this is called, it stays connected to all. */
  setNeighbours(neighbours: ReadonlySet<NodeName>): void {
    this.contacts.setNeighbours(neighbours);
    for (const [name, contact] of this.contacts.all) this.connectIfKept(name, contact);
  }

  get neighbours(): ReadonlySet<NodeName> {
    return this.contacts.neighbours ?? new Set(this.contacts.all.keys());
  }

  /** Tells the bus what gossip says about a member. That decides its health while it is not connected. */
  setRumour(name: NodeName, rumour: Rumour): void {
    const contact = this.contacts.all.get(name);
    if (contact === undefined) return;
    const wasHealthy = this.isHealthy(name);
    this.contacts.setRumour(contact, rumour);
    if (this.isHealthy(name) !== wasHealthy) this.healthChanged(name, !wasHealthy);
    this.connectIfKept(name, contact);
  }

  /** Closes the connection and does not reconnect. Sent requests end as `unknown`, and queued ones as `unsent`. */
  forget(name: NodeName): void {
    const peer = this.peers.get(name);
    this.contacts.all.delete(name);
    if (peer === undefined) return;
    peer.contact = undefined;
    this.peers.delete(name);
    if (peer.isUp) peer.lost(peer.connection, 'forgotten');
    else peer.missed();
  }

  /** Closes the connections of all nodes that `admission` no longer admits. */
  expel(): void {
    this.meeting.expel();
    for (const name of new Set([...this.peers.keys(), ...this.contacts.all.keys()])) {
      const peer = this.peers.get(name);
      const clusterId = peer === undefined ? this.clusterId : peer.clusterId;
      if (this.meeting.refusalOf(name, clusterId) !== undefined) this.forget(name);
    }
  }

  /** Sends a request, and takes ownership of its payload. Calls `ended` exactly once, possibly before returning. */
  request(to: NodeName, outgoing: Outgoing, ended: Ended): void {
    this.ask(to, outgoing, CALLBACK, ended);
  }

  /** Sends a request like `request`, but without a closure, for hot paths. `asker` gets the outcome and `about`. */
  ask<T>(to: NodeName, outgoing: Outgoing, asker: Asker<T>, about: T): void {
    const peer = this.peers.get(to) ?? this.peerOnDemand(to);
    if (peer !== undefined && this.mayTell(peer, outgoing.method)) peer.ask(outgoing, asker, about);
    else asker.ended(UNSENT, about);
  }

  /** Sends a batch that the caller has built, at the end of this tick. Returns false if the node is not connected. */
  sendTogether(to: NodeName, bundle: Bundle): boolean {
    const peer = this.peers.get(to);
    if (peer === undefined || !peer.isUp || !this.mayTell(peer, bundle.method)) return false;
    peer.queueBundle(bundle);
    return true;
  }

  /** Sends a message without an answer; it is lost if the peer is unreachable. */
  notice(to: NodeName, outgoing: Outgoing): void {
    const peer = this.peers.get(to) ?? this.peerOnDemand(to);
    if (peer !== undefined && this.mayTell(peer, outgoing.method)) peer.notice(outgoing);
  }

  /** Sends a request to an address (`host:busPort`). `ended` also gets the name of the node that was found there. */
  requestAt(address: string, outgoing: Outgoing, ended: EndedAt): void {
    this.send(address, { outgoing, ended });
  }

  /** Returns why the last attempt to reach this address failed, or undefined if it succeeded. */
  whyMissed(address: string): string | undefined {
    return this.meeting.whyMissed(address);
  }

  /** Sends a notice to the node `name` if that is connected, and otherwise to whichever node is at the address. */
  noticeAt(address: string, outgoing: Outgoing, name?: NodeName): void {
    if (name !== undefined && this.peers.get(name)?.isUp === true) this.notice(name, outgoing);
    else this.send(address, { outgoing, ended: undefined });
  }

  /** Dials the address that this node announces, and resolves to whether this very process answers there. */
  ownsAddress(): Promise<boolean> {
    return this.meeting.leadsHere(this.options.address);
  }

  /** Whether the node is connected, of the same cluster and answering, or is a live member that needs no connection. */
  isHealthy(name: NodeName): boolean {
    return this.peers.get(name)?.isHealthy ?? this.contacts.all.get(name)?.presumed !== undefined;
  }

  /** The capabilities of the process that a message would reach now. Undefined if they are not known. */
  capabilitiesOf(name: NodeName): CapabilitySet | undefined {
    const peer = this.peers.get(name);
    return peer === undefined ? this.contacts.all.get(name)?.presumed : peer.capabilities;
  }

  /** Like `capabilitiesOf`, but for a node that is down it returns what the node announced last. */
  lastCapabilitiesOf(name: NodeName): CapabilitySet | undefined {
    const peer = this.peers.get(name);
    if (peer?.isUp === true) return peer.capabilities;
    const contact = this.contacts.all.get(name);
    return this.capabilitiesOf(name) ?? peer?.formerCapabilities ?? contact?.last?.capabilities ?? contact?.gossiped;
  }

  /** Returns the cluster that a peer has named last, or undefined if it has none. */
  clusterIdOf(name: NodeName): string | undefined {
    return this.peers.get(name)?.clusterId;
  }

  /** Whether this process has ever been connected to the member. */
  hasMet(name: NodeName): boolean {
    return this.peers.get(name)?.wasUp === true || this.contacts.all.get(name)?.last?.instance !== undefined;
  }

  /** How often this process has stood still for so long that other nodes may have given up on it. */
  get pauses(): number {
    return this.listening.pausesAt(this.clockMs());
  }

  /** Whether the node's last connection ended while it was healthy, as when its process ends. */
  hasJustClosed(name: NodeName): boolean {
    return this.peers.get(name)?.hasClosed ?? false;
  }

  /** Calls the listener on every change of `isHealthy`; returns a function that stops it. */
  onHealth(listener: HealthListener): () => void {
    this.healthListeners.add(listener);
    return () => this.healthListeners.delete(listener);
  }

  /** Calls `run` right before each tick's frames are written. Notices that it sends precede that tick's batches. */
  beforeEachFlush(run: () => void): void {
    this.flushListeners.push(run);
  }

  /** Sets the notice that precedes everything that is written from now on. It causes no frame of its own. */
  setPreface(preface: Preface | undefined): void {
    this.shared.preface = preface;
  }

  /** Has a notice precede whatever is next written to this node. Its payload may be joined to others of its method. */
  addPreface(to: NodeName, preface: Preface): void {
    this.peers.get(to)?.prefaces.add(preface);
  }

  /** Reads nothing from the node until the returned function is called, once. To all protocols that is a slow network. */
  suspendInput(from: NodeName): () => void {
    return this.peers.get(from)?.suspendInput() ?? (() => undefined);
  }

  /** Smoothed round trip in milliseconds; Infinity before the first measurement. */
  rttMs(name: NodeName): number {
    return this.peers.get(name)?.rttMs ?? this.contacts.all.get(name)?.last?.rttMs ?? Number.POSITIVE_INFINITY;
  }

  metrics(): Readonly<Record<string, number>> {
    const { counters } = this;
    const peers = [...this.peers.values()];
    const names = [...new Set([...this.peers.keys(), ...this.contacts.all.keys()])];
    return {
      peers: names.length,
      peers_connected: peers.filter((peer) => peer.isUp).length,
      peers_healthy: names.filter((name) => this.isHealthy(name)).length,
      peers_relayed: peers.filter((peer) => peer.relay !== undefined).length,
      nodes_late: this.delays.lateNodes,
      late_alarms: this.delays.alarms,
      requests_in_flight: peers.reduce((sum, peer) => sum + peer.inFlight, 0),
      waiting_bytes: peers.reduce((sum, peer) => sum + peer.waitingBytes, 0),
      frames_in: counters.framesIn,
      frames_out: counters.framesOut,
      messages_in: counters.messagesIn,
      messages_out: counters.messagesOut,
      parts_in: counters.partsIn,
      bytes_in: counters.bytesIn,
      bytes_out: counters.bytesOut,
      reconnections: counters.reconnections,
      frames_damaged: counters.framesDamaged,
      handshakes_failed: counters.handshakesFailed,
      requests_unsent: counters.requestsUnsent,
      requests_unknown: counters.requestsUnknown,
    };
  }

  /** Sends what is queued and closes everything; unanswered requests are `unknown`. */
  async close(): Promise<void> {
    if (this.life.isOver) return;
    this.flushAll();
    this.life.end();
    this.delays.close();
    this.meeting.close();
    this.contacts.all.clear();
    for (const name of this.peers.keys()) this.forget(name);
    await Promise.all(this.listeners.map((listener) => listener.close()));
  }

  // --- sending -----------------------------------------------------------------------------------------------------

  private clockMs(): number {
    return this.options.env.clock.monotonicUs() / 1_000;
  }

  private tick(): void {
    this.shared.nowMs = this.clockMs();
  }

  private mayTell(peer: BusPeer, method: number): boolean {
    return !this.life.isOver && (!peer.isForeign || method === busMethod.JOIN);
  }

  private send(address: string, message: AddressedMessage): void {
    const name = this.aliases.get(address);
    if (name !== undefined && this.isFoundAt(name, address)) this.run(message, name);
    else this.meeting.send(address, message);
  }

  /** Whether the node is connected, or is presumed to be at this address. */
  private isFoundAt(name: NodeName, address: string): boolean {
    if (this.peers.get(name)?.isUp === true) return true;
    return this.isHealthy(name) && this.contacts.all.get(name)?.address === address;
  }

  private run(message: AddressedMessage, name: NodeName): void {
    const { outgoing, ended } = message;
    if (ended === undefined) this.notice(name, outgoing);
    else this.request(name, outgoing, (outcome) => ended(outcome, name));
  }

  private listPeer(peer: BusPeer): void {
    if (peer.isListed) return;
    peer.isListed = true;
    this.listed.push(peer);
    if (this.isFlushPlanned) return;
    this.isFlushPlanned = true;
    this.options.env.timers.atTickEnd(this.flushNextTick);
  }

  private flushAll(): void {
    if (this.life.isOver) return;
    this.options.beforeFlush();
    if (this.delays.isDiskAwaited && this.options.hasSpareReplica?.() === true) this.delays.watch();
    for (const run of this.flushListeners) run();
    this.updateCluster();
    this.tick();
    // Peers that get new output meanwhile join the end of the queue.
    for (let peer = this.listed.shift(); peer !== undefined; peer = this.listed.shift()) {
      peer.isListed = false;
      peer.flushTick();
    }
    this.isFlushPlanned = false;
  }

  // --- peers -------------------------------------------------------------------------------------------------------

  private newPeer(name: NodeName, address: string): BusPeer {
    const peer = new BusPeer({ name, address, contact: this.contacts.all.get(name), host: this.shared });
    this.peers.set(name, peer);
    return peer;
  }

  /** Creates the peer of a member that is not connected. A member that is gone dials this node when it comes back. */
  private peerOnDemand(name: NodeName): BusPeer | undefined {
    const contact = this.contacts.all.get(name);
    return contact === undefined || contact.rumour?.isGone === true ? undefined : this.newPeer(name, contact.address);
  }

  private connectIfKept(name: NodeName, contact: Contact): void {
    if (!contact.isKept) return;
    const peer = this.peers.get(name) ?? this.newPeer(name, contact.address);
    if (!peer.isUp && !peer.wasCalled && this.options.identity < name) peer.beat();
  }

  /** Drops a peer without a link. From now on gossip decides the member's health. */
  private release(peer: BusPeer): void {
    const { name, contact, isHealthy } = peer;
    if (contact !== undefined) contact.last = peer.lastMeeting;
    this.peers.delete(name);
    if (this.isHealthy(name) !== isHealthy) this.healthChanged(name, !isHealthy);
  }

  private healthChanged(name: NodeName, isHealthy: boolean): void {
    if (!this.life.isOver) this.delays.choose();
    for (const listener of this.healthListeners) listener(name, isHealthy);
  }

  private spareNodes(): number {
    if (this.options.hasSpareReplica?.() !== true) return 0;
    const others = [...this.contacts.all.keys()];
    return Math.floor(others.length / 2) - others.filter((name) => !this.isHealthy(name)).length;
  }

  private canSpare(slow: BusPeer): boolean {
    const others = [...this.contacts.all.keys()].filter((name) => name !== slow.name);
    const keepsUp = (name: NodeName): boolean => this.isHealthy(name) && this.peers.get(name)?.isSlow !== true;
    const keepUp = others.length > 0 && others.every(keepsUp);
    return keepUp && this.options.hasSpareReplica?.() === true;
  }

  private newShared(): SharedByPeers {
    return {
      identity: this.options.identity,
      counters: this.counters,
      writer: this.writer,
      preface: undefined,
      delays: this.delays,
      hasSpareReplica: () => this.options.hasSpareReplica?.() === true,
      nowMs: this.clockMs(),
      wakeAtMs: Number.POSITIVE_INFINITY,
      clockMs: () => this.clockMs(),
      tick: () => this.tick(),
      random: () => this.options.env.random.next(),
      epoch: () => this.options.epoch?.() ?? 0,
      listeningMs: () => this.listening.nowMs,
      call: (peer) => this.meeting.call(peer),
      retire: (connection) => this.meeting.retire(connection),
      listPeer: (peer) => this.listPeer(peer),
      wakes: (atMs) => this.wakeAt(atMs),
      atTickEnd: (run) => this.options.env.timers.atTickEnd(run),
      arrived: (peer, inbound, message) => this.arrived(peer, inbound, message),
      seekDetour: (peer) => this.detours.seek(peer),
      moved: (peer) => {
        this.detours.moved(peer);
        this.onDetour.emit();
      },
      canSpare: (peer) => this.canSpare(peer),
      healthChanged: (peer) => this.healthChanged(peer.name, peer.isHealthy),
    };
  }

  private newMeetingHost(): MeetingHost {
    return {
      peers: this.peers,
      counters: this.counters,
      writer: this.writer,
      hello: () => this.hello(),
      features: () => this.options.features?.() ?? [],
      admission: (name, clusterId) => this.options.admission?.(name, clusterId) ?? 'guest',
      checkCredentials: (applicant) => this.options.checkCredentials?.(applicant),
      seekDetour: (peer) => this.detours.seek(peer),
      foundForeign: (address) => this.onForeign.emit(address),
      foundLost: () => this.options.onLost?.(),
      nowMs: () => this.clockMs(),
      listeningMs: () => this.listening.nowMs,
      met: (connection, hello) => this.met(connection, hello),
      lost: (connection, hello, reason) => this.lost(connection, hello, reason),
      foundDuplicate: (duplicate) => this.options.onDuplicate?.(duplicate),
      run: (message, peer, address) => {
        this.alias(address, peer.name);
        this.run(message, peer.name);
      },
    };
  }

  private hello(): HelloSelf {
    const { identity, address, machineSecret, capabilities = OWN_CAPABILITIES } = this.options;
    const [clusterId, secrets] = [this.options.clusterId(), this.options.secrets()];
    return { identity, address, secrets, machineSecret, capabilities, clusterId, instance: this.instance };
  }

  private alias(address: string, name: NodeName): void {
    if (this.aliases.size >= MAX_ALIASES) this.aliases.clear();
    this.aliases.set(address, name);
  }

  private met(connection: BusConnection, hello: HelloPeer): BusPeer {
    const { identity, address } = hello;
    const peer = this.peers.get(identity) ?? this.newPeer(identity, address);
    const isRoutine = peer.isPresumed || peer.isOffering;
    if (peer.wasUp && !isRoutine) this.counters.reconnections++;
    peer.toldAddress = address;
    peer.clusterId = hello.clusterId;
    peer.met(connection, this.clusterId);
    // Closing the earlier connection in `met` removes a peer that has no known address, so add it again.
    this.peers.set(identity, peer);
    this.alias(address, identity);
    if (hello.capabilities !== undefined) this.contacts.learn(hello.capabilities);
    if (connection.told.clusterId !== this.clusterId) peer.tellCluster(this.clusterId);
    this.options.env.log[isRoutine ? 'debug' : 'info']('connected to a node', {
      node: identity,
      address,
      role: connection.role,
    });
    this.detours.moved(peer);
    return peer;
  }

  private lost(connection: BusConnection, hello: HelloPeer, reason: string): void {
    const peer = this.peers.get(hello.identity);
    if (!this.life.isOver)
      this.options.env.log.info('the connection to a node has ended', { node: hello.identity, reason });
    if (peer === undefined) return;
    peer.lost(connection, reason);
    if (peer.contact === undefined && !peer.isUp) this.peers.delete(hello.identity);
  }

  /** Tells all peers when this node has joined another cluster. */
  private updateCluster(): void {
    const clusterId = this.options.clusterId();
    if (clusterId === this.clusterId) return;
    this.clusterId = clusterId;
    for (const peer of this.peers.values()) {
      if (peer.isUp) peer.tellCluster(clusterId);
      peer.updateForeign(clusterId);
    }
  }

  // --- receiving ---------------------------------------------------------------------------------------------------

  private arrived(peer: BusPeer, inbound: Inbound | undefined, message: Message): void {
    const { method } = message;
    if (inbound === undefined) {
      if (method === busMethod.CLUSTER) {
        const told = textOf(message.payload);
        peer.clusterId = told === '' ? undefined : told;
        peer.updateForeign(this.clusterId);
      } else if (this.mayTell(peer, method)) {
        this.onEpoch.emit(peer.name, message.epoch);
        this.noticeHandlers[method]?.(arrivalOf(peer, message));
      }
      return;
    }
    const answer: Answer = (payload, answered = METHOD_ANSWERED) => {
      peer.answerRequest(inbound, { method: answered, epoch: this.options.epoch?.() ?? 0, payload });
    };
    const handler = this.requestHandlers[method];
    if (message.type === messageType.BATCH && handler !== undefined && this.mayTell(peer, method)) {
      const batch = peer.takeBatch(inbound, message);
      if (batch !== undefined) this.arrivedBatch(peer, batch, handler);
      return;
    }
    if (method === busMethod.PING) answer(peer.newsPayload());
    else if (!this.mayTell(peer, method)) answer(utf8('this node belongs to another cluster'), METHOD_FAILED);
    else if (handler === undefined) answer(utf8(`this node knows no method ${method}`), METHOD_FAILED);
    else handler(arrivalOf(peer, message), answer);
  }

  private arrivedBatch(peer: BusPeer, batch: ArrivedBatch, handler: RequestHandler): void {
    const { message, count } = batch;
    const together = this.batchHandlers[message.method];
    if (together !== undefined) {
      together(arrivalOf(peer, message), batch);
      return;
    }
    for (let place = 0; place < count; place++) {
      handler(arrivalOf(peer, batch.part(place)), (payload, method) => batch.answer(place, payload, method));
    }
  }

  // --- time --------------------------------------------------------------------------------------------------------

  private round(): void {
    if (this.life.isOver) return;
    this.tick();
    this.listening.round(this.shared.nowMs);
    const { nowMs } = this.listening;
    this.updateCluster();
    this.meeting.round();
    for (const peer of this.peers.values()) {
      if (peer.relay !== undefined) this.detours.round(peer);
      if (peer.isUp) peer.round(nowMs);
      else if (!peer.roundWithoutConnection(nowMs)) this.release(peer);
      else if (!peer.wasCalled && nowMs - peer.sinceMs >= CALL_GRACE_MS) peer.beat();
    }
  }

  private wakeAt(atMs: number): void {
    if (atMs >= this.shared.wakeAtMs || this.life.isOver) return;
    this.wakeTimer?.cancel();
    this.shared.wakeAtMs = atMs;
    this.wakeTimer = this.life.after(this.options.env.timers, Math.max(0, Math.ceil(atMs - this.clockMs())), this.wake);
  }

  private wakePeers(): void {
    this.tick();
    const { nowMs } = this.shared;
    this.shared.wakeAtMs = Number.POSITIVE_INFINITY;
    let next = Number.POSITIVE_INFINITY;
    for (const peer of this.peers.values()) {
      if (peer.wakeAtMs <= nowMs) peer.wake();
      next = Math.min(next, peer.wakeAtMs);
    }
    this.wakeAt(next);
  }
}

function arrivalOf({ name: from, toldAddress: address, isDelayed }: BusPeer, message: Message): Arrival {
  return { from, address, message, isDelayed };
}
