/**
 * Sets up the connections of the bus: it dials and accepts them, runs their handshakes, and decides which one stays if
 * a pair of nodes has two.
 *
 * Either side may dial, because a restarted node is the first to know that a connection is missing. The node with the
 * smaller identity decides. While it has a connection to a process, it refuses a second one; the other side always
 * takes the newest. A second attempt may mean that the other side knows the first connection to be dead, so the
 * deciding node then checks whether anything still arrives on it (`BusPeer.doubt`).
 *
 * A connection to an earlier process of a node (one with another instance in its HELLO) is replaced, unless that
 * process is still alive. Two live processes with one identity, as after copying a data directory, would vote as one
 * member and could break each other's promises. So before it accepts the new connection, a node pings the old one. A
 * process that has ended cannot answer: its connection closes or is silent for UNHEALTHY_MS. An answer proves that
 * there are two processes. The newcomer is then refused and told whether it is the younger one, which must exit
 * (`foundDuplicate`). So the older process survives even if some nodes have connected to each.
 *
 * While the cluster secret is being changed, a node may know only one of this node's two. If it refuses the first, it
 * is dialled again at once with the other, so that the waiting messages do not fail.
 *
 * Invariants:
 * - An address is dialled once at a time. The attempt succeeds or is reported as failed within CALL_MS of listening
 *   time (bus-silence.ts).
 * - A message to an address is either passed to a peer or ends as `unsent`.
 * - While a process answers, this node accepts no other process with the same identity.
 * - At most MAX_MEETINGS connections are in their handshake. At that limit the oldest accepted one is closed.
 */

import { Lifetime } from '../background/lifetime.ts';
import { parseHostPort } from '../config/cluster-options.ts';
import type { Connection, ConnectionEvents, Log, Network, Random, TlsIdentity } from '../env/env.ts';
import { EMPTY } from '../util/bytes.ts';
import type { Outgoing, BusOutcome } from './bus-core.ts';
import type { BusCounters } from './bus-counters.ts';
import { BusConnection, type ConnectionHost } from './bus-connection.ts';
import type { BusPeer } from './bus-peer.ts';
import { type Feature, missingFeature } from '../schema/capabilities.ts';
import { busMethod } from './bus-method.ts';
import { type FrameWriter, priority } from './frame.ts';
import {
  refusal,
  type HelloPeer,
  type HelloSelf,
  type Judgement,
  type Refusal,
  type Refused,
  type Secrets,
} from './hello.ts';
import type { NodeName } from './swim-message.ts';

/** The timeout for dialling and the handshake. It allows three round trips around the world and a lost packet. */
const CALL_MS = 2_000;

/** After this time a call is also tried through other nodes. */
const SLOW_CALL_MS = 100;

/** The timeout for the handshake of an accepted connection. */
const MEETING_MS = 2_000;

/** The maximum number of connections that are in their handshake. */
export const MAX_MEETINGS = 256;

/** The maximum number of addresses that are being dialled. */
const MAX_CALLS = 1_024;

/** The maximum number of messages that wait for the connection to one address. */
const MAX_WAITING = 64;

/** The maximum number of peers, whether they are members or not. */
const MAX_PEERS = 2_048;

export type EndedAt = (outcome: BusOutcome, from: NodeName | undefined) => void;

/** A message to an address. It is a notice if `ended` is undefined, and a request otherwise. */
export interface AddressedMessage {
  readonly outgoing: Outgoing;
  readonly ended: EndedAt | undefined;
}

interface Call {
  readonly address: string;
  readonly startedMs: number;
  /** The peers that wait for this connection. */
  readonly peers: Set<BusPeer>;
  waiting: AddressedMessage[];
  connection: BusConnection | undefined;
  /** The node at the address, if it refused because the pair has, or is about to have, another connection. */
  found: NodeName | undefined;
  /** Whether the address was dialled again, in order to prove the other secret. */
  isRepeated: boolean;
}

/** Another running process with this node's identity. */
export interface DuplicateNode {
  /** A message for the operator, with the address of the other process. */
  readonly reason: string;
  /** Whether the other process started first. If so, this one must exit. */
  readonly isOlder: boolean;
}

/**
 * What another node is to this one (repl/topology/lost-members.ts). A `guest` is not a member but may connect, for
 * example in order to join. Nodes that are `lost` or `unknown` are refused.
 */
export type Admission = 'member' | 'guest' | 'lost' | 'unknown';

/** The credentials of a node that wants to connect, apart from the cluster secret. */
export type Applicant = Pick<BusConnection, 'isSameMachine' | 'hasClientCertificate'>;

const ADMISSION_REFUSALS: Readonly<Partial<Record<Admission, Refusal>>> = {
  lost: { code: refusal.LOST, reason: 'the data centre of the refused node was declared lost with KV.FORGETCENTRE' },
  unknown: { code: refusal.NO_MEMBER, reason: 'the refused node is not known as a member of this cluster' },
};

const TO_ITSELF: Refusal = { code: refusal.SELF, reason: 'the node has connected to itself' };

/** The maximum length of an address in a refusal, whose whole text must fit into 255 bytes. */
const MAX_TOLD_ADDRESS = 64;

export interface MeetingHost {
  readonly peers: ReadonlyMap<NodeName, BusPeer>;
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  hello(): HelloSelf;
  /** The features that every peer must support. */
  features(): readonly Feature[];
  admission(name: NodeName, clusterId: string | undefined): Admission;
  checkCredentials(applicant: Applicant): Refusal | undefined;
  /** Called when a member refuses this node because its data centre was declared lost. */
  foundLost(): void;
  nowMs(): number;
  listeningMs(): number;
  /** Hands a connection to its peer after the handshake. */
  met(connection: BusConnection, hello: HelloPeer): BusPeer;
  /** Called when a connection ends after its handshake. */
  lost(connection: BusConnection, hello: HelloPeer, reason: string): void;
  /** Called when an authenticated node refuses this one because another process has its identity. */
  foundDuplicate(duplicate: DuplicateNode): void;
  /** Called whenever a call finds a node of another cluster. */
  foundForeign(address: string): void;
  /** Looks for a third node through which the peer can be reached. */
  seekDetour(peer: BusPeer): void;
  /** Sends a waiting message to the peer that was found at its address. */
  run(message: AddressedMessage, peer: BusPeer, address: string): void;
}

const NO_EVENTS: ConnectionEvents = { onData: () => undefined, onDrain: () => undefined, onClose: () => undefined };

export class BusMeeting implements ConnectionHost {
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  private readonly host: MeetingHost;
  private readonly identity: NodeName;
  private readonly network: Network;
  private readonly tls: () => TlsIdentity | undefined;
  private readonly random: Random;
  private readonly log: Log;
  /** The connection attempts in progress, by address. */
  private readonly calls = new Map<string, Call>();
  private readonly callOf = new Map<BusConnection, Call>();
  /** Connections that are in their handshake, or were refused or retired and are not closed yet. */
  private readonly meetings = new Set<BusConnection>();
  /** On the deciding side, by peer: the connection that will be the pair's only one when its handshake ends. */
  private readonly chosen = new Map<NodeName, BusConnection>();
  /** Why each address could not be reached. A reason is logged only when it changes. */
  private readonly reasons = new Map<string, string>();
  /** Why each node was refused. A reason is logged only when it changes, since some dial several times a second. */
  private readonly refusals = new Map<NodeName, string>();
  /** The secret that each node has refused last. */
  private readonly refusedSecrets = new Map<NodeName, string>();
  private readonly life = new Lifetime();

  constructor(options: {
    host: MeetingHost;
    identity: NodeName;
    env: { readonly network: Network; readonly random: Random; readonly log: Log };
    /** Called for each connection, because certificates can be renewed. */
    tls: () => TlsIdentity | undefined;
  }) {
    const { host, identity, env } = options;
    this.host = host;
    this.counters = host.counters;
    this.writer = host.writer;
    this.identity = identity;
    this.network = env.network;
    this.tls = options.tls;
    this.random = env.random;
    this.log = env.log;
  }

  /** Returns why the last attempt to reach this address failed, or undefined if it succeeded. */
  whyMissed(address: string): string | undefined {
    return this.reasons.get(address);
  }

  /** Dials the address, and resolves to whether this process is found there. */
  leadsHere(address: string): Promise<boolean> {
    const outgoing = {
      method: busMethod.PING,
      priority: priority.CONTROL,
      deadlineMs: this.host.nowMs() + 2 * CALL_MS,
      epoch: 0,
      payload: EMPTY,
    };
    return new Promise((resolve) => {
      this.send(address, { outgoing, ended: () => resolve(this.whyMissed(address) === TO_ITSELF.reason) });
    });
  }

  /** Returns the refusal for a node that must be kept out of the cluster, or undefined for any other node. */
  refusalOf(name: NodeName, clusterId: string | undefined): Refusal | undefined {
    return ADMISSION_REFUSALS[this.host.admission(name, clusterId)];
  }

  /** Ends the handshakes with nodes that must be kept out, since they may have been judged before that was so. */
  expel(): void {
    for (const connection of this.meetings) {
      const refused = connection.claimed && this.refusalOf(connection.claimed.identity, connection.claimed.clusterId);
      if (refused !== undefined) connection.close(refused.reason);
    }
  }

  // --- calls and accepted connections ------------------------------------------------------------------------------

  accept(socket: Connection): ConnectionEvents {
    if (this.life.isOver) return discard(socket);
    if (this.meetings.size >= MAX_MEETINGS) this.closeOldest();
    return this.begin(socket, 'called').stream.carrier;
  }

  /** Dials the peer. Calls its `missed` if no node, or a different node, is at its address. */
  call(peer: BusPeer): void {
    const call = this.callTo(peer.address);
    if (call === undefined) peer.missed();
    else call.peers.add(peer);
  }

  /** Queues the message for the address, and dials it unless an attempt is already in progress. */
  send(address: string, message: AddressedMessage): void {
    const call = this.callTo(address);
    if (call === undefined || call.waiting.length >= MAX_WAITING) unsent(message);
    else call.waiting.push(message);
  }

  private callTo(address: string): Call | undefined {
    const running = this.calls.get(address);
    if (running !== undefined) return running;
    if (parseHostPort(address) === undefined || this.life.isOver || this.calls.size >= MAX_CALLS) return undefined;
    const startedMs = this.host.listeningMs();
    const call: Call = {
      address,
      startedMs,
      peers: new Set(),
      waiting: [],
      connection: undefined,
      found: undefined,
      isRepeated: false,
    };
    this.calls.set(address, call);
    this.connect(call);
    return call;
  }

  private connect(call: Call): void {
    this.dial(call.address, {
      onOpen: (socket) => {
        if (this.calls.get(call.address) !== call) return undefined;
        call.connection = this.begin(socket, 'caller');
        this.callOf.set(call.connection, call);
        return call.connection.stream.carrier;
      },
      onFail: (error) => this.failed(call, error.message),
    });
  }

  /** Opens a socket to a node's address. It is closed again if `onOpen` returns undefined. */
  dial(
    address: string,
    events: { onOpen(socket: Connection): ConnectionEvents | undefined; onFail(error: Error): void },
  ): void {
    const at = parseHostPort(address);
    const tls = this.tls();
    if (at === undefined) {
      events.onFail(new Error(`${address} is not an address`));
      return;
    }
    this.network.connect({
      ...at,
      timeoutMs: CALL_MS,
      ...(tls === undefined ? {} : { tls }),
      onOpen: (socket) => events.onOpen(socket) ?? discard(socket),
      onFail: (error) => events.onFail(error),
    });
  }

  /** Begins the handshake on a tunnel that this node has opened. */
  greet(tunnel: Connection): ConnectionEvents {
    return this.life.isOver ? discard(tunnel) : this.begin(tunnel, 'caller').stream.carrier;
  }

  /** Whether a handshake with the peer is in progress. */
  isGreeting({ name }: BusPeer): boolean {
    return [...this.meetings].some(({ claimed, isClosed }) => !isClosed && claimed?.identity === name);
  }

  /** Closes a connection that both sides have agreed to give up (bus-idle.ts). */
  retire(connection: BusConnection): void {
    connection.finish(this.host.listeningMs());
    this.meetings.add(connection);
  }

  private begin(socket: Connection, role: 'caller' | 'called'): BusConnection {
    const connection = new BusConnection({ socket, role, host: this, openedMs: this.host.listeningMs() });
    this.meetings.add(connection);
    return connection;
  }

  private closeOldest(): void {
    for (const connection of this.meetings) {
      if (connection.role !== 'called') continue;
      this.meetings.delete(connection);
      if (connection.isClosed) connection.destroy();
      else connection.close('too many handshakes at once');
      return;
    }
  }

  // --- how calls end -----------------------------------------------------------------------------------------------

  private missed(call: Call, reason: string): void {
    if (this.calls.get(call.address) !== call) return;
    this.calls.delete(call.address);
    if (call.connection !== undefined) {
      this.callOf.delete(call.connection);
      call.connection.close(reason);
    }
    if (this.reasons.get(call.address) !== reason && !this.life.isOver) {
      if (this.reasons.size >= MAX_CALLS) this.reasons.clear();
      this.reasons.set(call.address, reason);
      this.log.info('failed to connect to a node', { address: call.address, reason });
    }
    for (const message of call.waiting) unsent(message);
    for (const peer of call.peers) peer.missed();
  }

  /** Ends a call that the network has failed, unlike one that the node has refused. */
  private failed(call: Call, reason: string): void {
    this.missed(call, reason);
    this.seekDetours(call);
  }

  private seekDetours({ peers }: Call): void {
    for (const peer of peers) if (!peer.isUp && !this.life.isOver) this.host.seekDetour(peer);
  }

  private reached(call: Call, peer: BusPeer): void {
    this.calls.delete(call.address);
    this.reasons.delete(call.address);
    if (call.connection !== undefined) this.callOf.delete(call.connection);
    for (const message of call.waiting) this.host.run(message, peer, call.address);
    for (const wanted of call.peers) if (wanted !== peer) wanted.missed();
    if (peer.isForeign) this.host.foundForeign(call.address);
  }

  // --- events of links ---------------------------------------------------------------------------------------------

  hello(): HelloSelf {
    return this.host.hello();
  }

  randomBytes(length: number): Uint8Array {
    return this.random.bytes(length);
  }

  secretFor({ identity }: HelloPeer, secrets: Secrets): string {
    return secrets.find((secret) => secret !== this.refusedSecrets.get(identity)) ?? secrets[0];
  }

  judge(connection: BusConnection, hello: HelloPeer): Judgement {
    const untrusted = this.host.checkCredentials(connection);
    if (untrusted !== undefined) return untrusted;
    const { identity } = hello;
    if (identity === this.identity) return judgeOwn(connection, hello);
    const keptOut = this.refusalOf(identity, hello.clusterId);
    if (keptOut !== undefined) return keptOut;
    const missing = missingFeature(this.host.features(), hello.capabilities);
    if (missing !== undefined) {
      return { code: refusal.VERSION, reason: `the cluster uses the feature ${missing}, which needs a later release` };
    }
    const peer = this.host.peers.get(identity);
    if (this.life.isOver || (peer === undefined && this.host.peers.size >= MAX_PEERS)) {
      return { code: refusal.BUSY, reason: 'the node is stopping or has too many peers' };
    }
    const held = peer?.connection?.peer;
    if (peer?.isHeard === true && held !== undefined && held.instance !== hello.instance) {
      // Without an answer, the old connection has ended or was replaced, so the new one is judged again.
      peer.probe((isAlive) => {
        // Skip a link that has closed meanwhile. If it were chosen, it would block all later connections.
        if (this.meetings.has(connection))
          connection.decide(isAlive ? refusalOfDuplicate(held, hello) : this.judge(connection, hello));
      });
      return 'later';
    }
    if (this.identity > identity) return undefined;
    // A peer that has agreed to close an idle connection may dial again before its agreement has arrived.
    const other = this.chosen.get(identity) ?? (peer?.isOffering === true ? undefined : peer?.connection);
    if (other !== undefined && other !== connection && other.claimed?.instance === hello.instance) {
      peer?.doubt();
      return { code: refusal.DUPLICATE, reason: 'the two nodes have another connection' };
    }
    this.chosen.set(identity, connection);
    return undefined;
  }

  met(connection: BusConnection, hello: HelloPeer): void {
    this.endHandshake(connection);
    this.refusals.delete(hello.identity);
    const call = this.callOf.get(connection);
    const peer = this.host.met(connection, hello);
    if (call !== undefined) this.reached(call, peer);
    for (const each of this.calls.values()) if (each.found === hello.identity) this.reached(each, peer);
  }

  refused(connection: BusConnection, refused: Refused): void {
    const { code, reason, byPeer } = refused;
    const call = this.callOf.get(connection);
    const found = connection.claimed?.identity;
    this.unchoose(connection);
    if (code === refusal.DUPLICATE) {
      if (call === undefined || found === undefined) return;
      const peer = this.host.peers.get(found);
      call.found = found;
      if (peer?.isUp === true) this.reached(call, peer);
      return;
    }
    if (code === refusal.SECRET && byPeer && this.triesOtherSecret(connection, call)) return;
    this.counters.handshakesFailed++;
    const isRivalled = code === refusal.OLDER_LIFE || code === refusal.YOUNGER_LIFE;
    if (isRivalled && byPeer && refused.isProven) {
      this.host.foundDuplicate({ reason, isOlder: code === refusal.OLDER_LIFE });
    }
    // If each side has declared the other lost, neither is a member to the other, and both keep running.
    const isByMember = byPeer && refused.isProven && this.host.admission(found ?? '', undefined) === 'member';
    if (code === refusal.LOST && isByMember) this.host.foundLost();
    if (call !== undefined) {
      this.missed(call, reason);
      return;
    }
    const caller = found ?? '';
    if (this.refusals.get(caller) === reason) return;
    if (this.refusals.size >= MAX_CALLS) this.refusals.clear();
    this.refusals.set(caller, reason);
    this.log.warn('refused a bus connection in the handshake', {
      peer: connection.remote,
      node: found,
      reason,
      byPeer,
    });
  }

  /** Notes that the peer has refused the connection's secret. Returns whether the call goes on with another. */
  private triesOtherSecret(connection: BusConnection, call: Call | undefined): boolean {
    const { claimed, role, secret, told } = connection;
    if (claimed === undefined || role !== 'caller' || told.secrets.length === 1) return false;
    if (this.refusedSecrets.size >= MAX_PEERS) this.refusedSecrets.clear();
    this.refusedSecrets.set(claimed.identity, secret);
    if (call === undefined || call.isRepeated) return false;
    this.callOf.delete(connection);
    call.connection = undefined;
    call.isRepeated = true;
    this.connect(call);
    return true;
  }

  ended(connection: BusConnection, reason: string): void {
    if (connection.peer !== undefined) {
      this.host.lost(connection, connection.peer, reason);
      return;
    }
    this.endHandshake(connection);
    const call = this.callOf.get(connection);
    if (call !== undefined) this.failed(call, reason);
  }

  connectionTo(name: NodeName): BusConnection | undefined {
    return this.host.peers.get(name)?.connection;
  }

  private endHandshake(connection: BusConnection): void {
    this.meetings.delete(connection);
    this.unchoose(connection);
  }

  private unchoose(connection: BusConnection): void {
    const identity = connection.claimed?.identity;
    if (identity !== undefined && this.chosen.get(identity) === connection) this.chosen.delete(identity);
  }

  // --- time --------------------------------------------------------------------------------------------------------

  /** Ends connection attempts and handshakes that have timed out. */
  round(): void {
    const listeningMs = this.host.listeningMs();
    for (const connection of this.meetings) {
      if (listeningMs - connection.sinceMs < MEETING_MS) continue;
      this.endHandshake(connection);
      if (connection.isClosed) {
        connection.destroy();
        continue;
      }
      this.counters.handshakesFailed++;
      connection.close('the handshake timed out');
    }
    const nowMs = this.host.nowMs();
    for (const call of this.calls.values()) {
      if (listeningMs - call.startedMs >= SLOW_CALL_MS) this.seekDetours(call);
      if (listeningMs - call.startedMs >= CALL_MS) this.missed(call, 'no answer');
      else this.dropOverdue(call, nowMs);
    }
  }

  private dropOverdue(call: Call, nowMs: number): void {
    const overdue = call.waiting.filter((message) => message.outgoing.deadlineMs <= nowMs);
    if (overdue.length === 0) return;
    call.waiting = call.waiting.filter((message) => message.outgoing.deadlineMs > nowMs);
    for (const message of overdue) unsent(message);
  }

  close(): void {
    this.life.end();
    for (const call of this.calls.values()) this.missed(call, 'closed');
    for (const connection of this.meetings) {
      if (connection.isClosed) connection.destroy();
      else connection.close('closed');
    }
    this.meetings.clear();
  }
}

/** Judges a HELLO with this node's own identity. It comes from this very process or from a duplicate. */
function judgeOwn(connection: BusConnection, hello: HelloPeer): Refusal | undefined {
  const { address, instance } = connection.told;
  const own = { address, instance: Buffer.from(instance).toString('hex') };
  if (own.instance === hello.instance) return TO_ITSELF;
  // Only the accepting side refuses, after the dialling side has authenticated itself.
  return connection.role === 'caller' ? undefined : refusalOfDuplicate(own, hello);
}

/** Returns the refusal for a process whose identity is in use by the running process `held`. */
function refusalOfDuplicate(held: Pick<HelloPeer, 'address' | 'instance'>, hello: HelloPeer): Refusal {
  return {
    code: held.instance < hello.instance ? refusal.OLDER_LIFE : refusal.YOUNGER_LIFE,
    reason: `another process with the same identity is alive, at ${held.address.slice(0, MAX_TOLD_ADDRESS)}`,
  };
}

function discard(socket: Connection): ConnectionEvents {
  socket.destroy();
  return NO_EVENTS;
}

function unsent(message: AddressedMessage): void {
  message.ended?.({ kind: 'unsent' }, undefined);
}
