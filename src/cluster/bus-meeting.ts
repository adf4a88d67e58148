/**
 * How connections are made: accepted connections, calls to addresses, handshakes, and which of two connections
 * between a pair of nodes stays.
 *
 * Both sides may call, since a restarted node is the first to know that its connection is missing. The node with the
 * smaller identity decides: while it has a connection to a process it never accepts a second one, and the other side
 * always takes the newest one. When the decider refuses a second connection, the other side may know that the first
 * is dead, so the decider checks whether anything still arrives on it (`doubt`).
 *
 * A connection to an earlier process of a node (its HELLO has another instance) gives way to the new one, unless that
 * process is alive. Then two processes have one identity, as after a copy of a data directory, and by voting as one
 * member they could break each other's promises. So a node with a connection that seems well sends a request on it
 * before it accepts the new one. A process that was replaced cannot answer: it ended before its successor could say
 * HELLO, so its connection ends or is silent for UNHEALTHY_MS. An answer proves that there are two: the newcomer is
 * refused, and told whether it is the younger one, which has to end (`foundDuplicate`). So the older one stays even if
 * some nodes have met the one and some the other.
 *
 * Invariants:
 * - One call to an address at a time; it ends in a peer, or is reported as missed, within CALL_MS of listening.
 * - A message to an address is passed to a peer's core, or ends `unsent`.
 * - While a process answers, no other one with its identity is accepted here.
 * - At most MAX_MEETINGS connections are in their handshake; the oldest accepted one gives way.
 */

import { parseHostPort } from '../config/cluster-options.ts';
import type { Connection, ConnectionEvents, Log, Network, Random, TlsIdentity } from '../env/env.ts';
import type { Outgoing, BusOutcome } from './bus-core.ts';
import type { BusCounters } from './bus-counters.ts';
import { BusLink, type LinkOwner } from './bus-link.ts';
import type { BusPeer } from './bus-peer.ts';
import type { FrameWriter } from './frame.ts';
import { refusal, type HelloPeer, type HelloSelf, type Judgement, type Refusal, type Refused } from './hello.ts';
import type { NodeName } from './swim-message.ts';

/** Time for connecting and the handshake: three round trips around the world and a lost packet. */
const CALL_MS = 2_000;

/** Time for the handshake of an accepted connection. */
const MEETING_MS = 2_000;

/** Connections in their handshake. */
export const MAX_MEETINGS = 256;

/** Addresses that are being called. */
const MAX_CALLS = 1_024;

/** Messages that wait until it is known who is at an address. */
const MAX_WAITING = 64;

/** Nodes that one bus talks to, members or not. */
const MAX_PEERS = 2_048;

export type EndedAt = (outcome: BusOutcome, from: NodeName | undefined) => void;

/** A message to an address; without `ended` it is a notice. */
export interface AddressedMessage {
  readonly outgoing: Outgoing;
  readonly ended: EndedAt | undefined;
}

interface Call {
  readonly address: string;
  readonly startedMs: number;
  /** Peers that want the connection. */
  readonly peers: Set<BusPeer>;
  waiting: AddressedMessage[];
  link: BusLink | undefined;
  /** The node there, if the other side says that a connection exists or is about to. */
  found: NodeName | undefined;
}

/** Another living process with this node's identity. */
export interface DuplicateNode {
  /** Says where it is. */
  readonly reason: string;
  /** It was started before this one, which therefore has to end. */
  readonly isOlder: boolean;
}

/** Length of an address in the reason of a refusal, which has at most 255 bytes. */
const MAX_TOLD_ADDRESS = 64;

export interface MeetingHost {
  readonly peers: ReadonlyMap<NodeName, BusPeer>;
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  hello(): HelloSelf;
  nowMs(): number;
  listeningMs(): number;
  /** The connection is this peer's from now on. */
  met(link: BusLink, hello: HelloPeer): BusPeer;
  /** A connection after its handshake has ended. */
  lost(link: BusLink, hello: HelloPeer, reason: string): void;
  /** A node that knows the secret has refused this one, because another process with its identity is alive. */
  foundDuplicate(duplicate: DuplicateNode): void;
  /** The message's address turned out to be this peer's. */
  run(message: AddressedMessage, peer: BusPeer, address: string): void;
}

const NO_EVENTS: ConnectionEvents = { onData: () => undefined, onDrain: () => undefined, onClose: () => undefined };

export class BusMeeting implements LinkOwner {
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  private readonly host: MeetingHost;
  private readonly identity: NodeName;
  private readonly network: Network;
  private readonly tls: () => TlsIdentity | undefined;
  private readonly random: Random;
  private readonly log: Log;
  /** By address. */
  private readonly calls = new Map<string, Call>();
  private readonly callOf = new Map<BusLink, Call>();
  /** In their handshake, or refused but not closed yet. */
  private readonly meetings = new Set<BusLink>();
  /** At the deciding side: the connection that is about to be the pair's only one. */
  private readonly chosen = new Map<NodeName, BusLink>();
  /** Why each address could not be reached; logged when it changes. */
  private readonly reasons = new Map<string, string>();
  /** Why each caller was refused, by identity; logged when it changes, since some call several times a second. */
  private readonly refusals = new Map<NodeName, string>();
  private isClosed = false;

  constructor(options: {
    host: MeetingHost;
    identity: NodeName;
    env: { readonly network: Network; readonly random: Random; readonly log: Log };
    /** Asked for each call, since certificates are renewed. */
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

  /** Why this address could not be reached the last time; undefined: it was reached. */
  whyMissed(address: string): string | undefined {
    return this.reasons.get(address);
  }

  // --- calls and accepted connections ------------------------------------------------------------------------------

  accept(connection: Connection): ConnectionEvents {
    if (this.isClosed) {
      connection.destroy();
      return NO_EVENTS;
    }
    if (this.meetings.size >= MAX_MEETINGS) this.closeOldest();
    return this.begin(connection, 'called');
  }

  /** Calls the peer; it is told `missed` if nobody is there, or somebody else. */
  call(peer: BusPeer): void {
    const call = this.callTo(peer.address);
    if (call === undefined) peer.missed();
    else call.peers.add(peer);
  }

  /** Calls the address for this message, or adds the message to those that wait for the present call. */
  send(address: string, message: AddressedMessage): void {
    const call = this.callTo(address);
    if (call === undefined || call.waiting.length >= MAX_WAITING) unsent(message);
    else call.waiting.push(message);
  }

  private callTo(address: string): Call | undefined {
    const running = this.calls.get(address);
    if (running !== undefined) return running;
    const at = parseHostPort(address);
    if (at === undefined || this.isClosed || this.calls.size >= MAX_CALLS) return undefined;
    const startedMs = this.host.listeningMs();
    const call: Call = { address, startedMs, peers: new Set(), waiting: [], link: undefined, found: undefined };
    this.calls.set(address, call);
    const tls = this.tls();
    this.network.connect({
      ...at,
      timeoutMs: CALL_MS,
      ...(tls === undefined ? {} : { tls }),
      onOpen: (connection) => {
        if (this.calls.get(address) !== call) {
          connection.destroy();
          return NO_EVENTS;
        }
        call.link = this.begin(connection, 'caller');
        this.callOf.set(call.link, call);
        return call.link;
      },
      onFail: (error) => this.missed(call, error.message),
    });
    return call;
  }

  private begin(connection: Connection, role: 'caller' | 'called'): BusLink {
    const link = new BusLink({ connection, role, owner: this, openedMs: this.host.listeningMs() });
    this.meetings.add(link);
    return link;
  }

  private closeOldest(): void {
    for (const link of this.meetings) {
      if (link.role !== 'called') continue;
      this.meetings.delete(link);
      if (link.isClosed) link.destroy();
      else link.close('too many handshakes at once');
      return;
    }
  }

  // --- how calls end -----------------------------------------------------------------------------------------------

  private missed(call: Call, reason: string): void {
    if (this.calls.get(call.address) !== call) return;
    this.calls.delete(call.address);
    if (call.link !== undefined) {
      this.callOf.delete(call.link);
      call.link.close(reason);
    }
    if (this.reasons.get(call.address) !== reason && !this.isClosed) {
      if (this.reasons.size >= MAX_CALLS) this.reasons.clear();
      this.reasons.set(call.address, reason);
      this.log.info('a node cannot be reached', { address: call.address, reason });
    }
    for (const message of call.waiting) unsent(message);
    for (const peer of call.peers) peer.missed();
  }

  private reached(call: Call, peer: BusPeer): void {
    this.calls.delete(call.address);
    this.reasons.delete(call.address);
    if (call.link !== undefined) this.callOf.delete(call.link);
    for (const message of call.waiting) this.host.run(message, peer, call.address);
    for (const wanted of call.peers) if (wanted !== peer) wanted.missed();
  }

  // --- what links say ----------------------------------------------------------------------------------------------

  hello(): HelloSelf {
    return this.host.hello();
  }

  randomBytes(length: number): Uint8Array {
    return this.random.bytes(length);
  }

  judge(link: BusLink, hello: HelloPeer): Judgement {
    const { identity } = hello;
    if (identity === this.identity) return judgeOwn(link, hello);
    const peer = this.host.peers.get(identity);
    if (this.isClosed || (peer === undefined && this.host.peers.size >= MAX_PEERS)) {
      return { code: refusal.BUSY, reason: 'the node is stopping, or talks to too many others' };
    }
    const held = peer?.link?.peer;
    if (peer?.isHeard === true && held !== undefined && held.instance !== hello.instance) {
      // No answer: the connection has ended, or another one has replaced it.
      peer.probe((isAlive) => {
        // Chosen after its end, it would keep every other connection out for good.
        if (this.meetings.has(link)) link.decide(isAlive ? refusalOfDuplicate(held, hello) : this.judge(link, hello));
      });
      return 'later';
    }
    if (this.identity > identity) return undefined;
    const other = this.chosen.get(identity) ?? peer?.link;
    if (other !== undefined && other !== link && other.claimed?.instance === hello.instance) {
      peer?.doubt();
      return { code: refusal.DUPLICATE, reason: 'the two nodes have another connection' };
    }
    this.chosen.set(identity, link);
    return undefined;
  }

  met(link: BusLink, hello: HelloPeer): void {
    this.endHandshake(link);
    this.refusals.delete(hello.identity);
    const call = this.callOf.get(link);
    const peer = this.host.met(link, hello);
    if (call !== undefined) this.reached(call, peer);
    for (const each of this.calls.values()) if (each.found === hello.identity) this.reached(each, peer);
  }

  refused(link: BusLink, refused: Refused): void {
    const { code, reason, byPeer } = refused;
    const call = this.callOf.get(link);
    const found = link.claimed?.identity;
    this.unchoose(link);
    if (code === refusal.DUPLICATE) {
      if (call === undefined || found === undefined) return;
      const peer = this.host.peers.get(found);
      call.found = found;
      if (peer?.isUp === true) this.reached(call, peer);
      return;
    }
    this.counters.handshakesFailed++;
    const isRivalled = code === refusal.OLDER_LIFE || code === refusal.YOUNGER_LIFE;
    if (isRivalled && byPeer && refused.isProven) {
      this.host.foundDuplicate({ reason, isOlder: code === refusal.OLDER_LIFE });
    }
    if (call !== undefined) {
      this.missed(call, reason);
      return;
    }
    const caller = found ?? '';
    if (this.refusals.get(caller) === reason) return;
    if (this.refusals.size >= MAX_CALLS) this.refusals.clear();
    this.refusals.set(caller, reason);
    this.log.warn('a connection was refused', { peer: link.remote, node: found, reason, byPeer });
  }

  ended(link: BusLink, reason: string): void {
    if (link.peer !== undefined) {
      this.host.lost(link, link.peer, reason);
      return;
    }
    this.endHandshake(link);
    const call = this.callOf.get(link);
    if (call !== undefined) this.missed(call, reason);
  }

  private endHandshake(link: BusLink): void {
    this.meetings.delete(link);
    this.unchoose(link);
  }

  private unchoose(link: BusLink): void {
    const identity = link.claimed?.identity;
    if (identity !== undefined && this.chosen.get(identity) === link) this.chosen.delete(identity);
  }

  // --- time --------------------------------------------------------------------------------------------------------

  /** Ends calls and handshakes that take too long. */
  round(): void {
    const listeningMs = this.host.listeningMs();
    for (const link of this.meetings) {
      if (listeningMs - link.openedMs < MEETING_MS) continue;
      this.endHandshake(link);
      if (link.isClosed) {
        link.destroy();
        continue;
      }
      this.counters.handshakesFailed++;
      link.close('no end of the handshake');
    }
    const nowMs = this.host.nowMs();
    for (const call of this.calls.values()) {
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
    this.isClosed = true;
    for (const call of this.calls.values()) this.missed(call, 'closed');
    for (const link of this.meetings) {
      if (link.isClosed) link.destroy();
      else link.close('closed');
    }
    this.meetings.clear();
  }
}

/** The other end is another process of this node, or this process itself. */
function judgeOwn(link: BusLink, hello: HelloPeer): Refusal | undefined {
  const { address, instance } = link.told;
  const own = { address, instance: Buffer.from(instance).toString('hex') };
  if (own.instance === hello.instance) return { code: refusal.SELF, reason: 'a node has called itself' };
  // The called side reports it, once the caller has proven who it is.
  return link.role === 'caller' ? undefined : refusalOfDuplicate(own, hello);
}

/** Refuses a process because another one with its identity, `held`, is alive. */
function refusalOfDuplicate(held: Pick<HelloPeer, 'address' | 'instance'>, hello: HelloPeer): Refusal {
  return {
    code: held.instance < hello.instance ? refusal.OLDER_LIFE : refusal.YOUNGER_LIFE,
    reason: `another process with the same identity is alive, at ${held.address.slice(0, MAX_TOLD_ADDRESS)}`,
  };
}

function unsent(message: AddressedMessage): void {
  message.ended?.({ kind: 'unsent' }, undefined);
}
