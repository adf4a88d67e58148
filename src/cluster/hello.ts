/**
 * The handshake of the bus. Two nodes exchange their identities and capabilities, agree on a protocol version, and
 * prove that they know the cluster secret. The caller is the side that dialled.
 *
 * ```
 * caller → called   HELLO          the proofs cover both HELLOs
 * called → caller   HELLO
 * caller → called   PROOF
 * called → caller   PROOF          from here on both may send anything
 * either, instead   REFUSAL        and closes
 * ```
 * Each is the payload of a message of type HELLO, whose method is the number below; big-endian, texts are UTF-8 after
 * a length of one byte. Frames of the handshake always have version 1, whatever is spoken afterwards.
 * ```
 * HELLO (1)    u16 lowest version | u16 highest version | 32 bytes nonce | 8 bytes instance
 *              | text identity | text address | text cluster id, empty: none
 *              | u8 count | text capability, for each           absent in releases 967697f and f7e18b6
 *              | 16 bytes machine tag                           absent or zero unless the node has a machine secret
 * PROOF (2)    32 bytes HMAC-SHA256(secret, text "kvorum caller" or "kvorum called"
 *              | u32 length | HELLO of the caller | u32 length | HELLO of the called)
 * REFUSAL (3)  u8 code | text reason, for an operator
 *              | if sent in place of a PROOF: 32 bytes, a PROOF that also covers u32 length | code and reason
 * RESUME (4)   text identity | u64 turn | u64 bytes received | 32 bytes, a PROOF that also covers u32 length | 0 and these
 * ```
 * RESUME takes the place of the first HELLO if the socket is to continue an existing connection (bus-stream.ts). Its
 * proof covers the HELLOs of that connection, and its turn prevents replay.
 *
 * A HELLO is valid if it has these fields and a non-empty identity. Trailing bytes belong to a later release; they are
 * ignored, but covered by the proofs. Both sides then use the highest version that both know.
 *
 * The shards of a machine may share a *machine secret*, of which the machine tag is a hash. Two nodes with the same tag
 * prove that secret instead of the cluster's, so a shard can tell its own machine from other processes.
 *
 * While the cluster secret is being changed, a node has two. The caller chooses one (bus-meeting.ts). The called side
 * accepts either, and both then keep to that one for the life of the connection.
 *
 * The caller proves first, so that connecting to a node yields nothing against which to guess the secret. The nonces
 * prevent replay, and the roles keep a proof from being reflected to its sender. Later traffic is neither encrypted nor
 * signed unless TLS is used. A refusal that makes a node exit (OLDER_LIFE, LOST) counts only if it has a valid proof.
 */

import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { copyOf, EMPTY } from '../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { CapabilitySet } from '../schema/capabilities.ts';
import type { NodeName } from './swim-message.ts';

/** Versions that this node speaks after the handshake. */
const BUS_VERSION = { lowest: 1, highest: 1 } as const;

export const NONCE_BYTES = 32;
export const INSTANCE_BYTES = 8;
const PROOF_BYTES = 32;
const MACHINE_TAG_BYTES = 16;

/** Larger than any HELLO. It limits the memory that an unauthenticated connection can use. */
export const MAX_HELLO_FRAME_BYTES = 4_096;

export const helloStep = { HELLO: 1, PROOF: 2, REFUSAL: 3, RESUME: 4 } as const;

export const refusal = {
  /** There is no version that both speak, or the refused node lacks a feature that the cluster uses. */
  VERSION: 1,
  SECRET: 2,
  /** The pair already has a connection, or is about to. */
  DUPLICATE: 3,
  /** The node has connected to itself. */
  SELF: 4,
  /** The node has too many peers, or is stopping. */
  BUSY: 5,
  /** Another running process has the refused node's identity, and started earlier. */
  OLDER_LIFE: 6,
  /** Another running process has the refused node's identity, and started later. */
  YOUNGER_LIFE: 7,
  /** The refused node's data centre was declared lost. */
  LOST: 8,
  /** The cluster has lost a data centre, and the refused node is not known to be a member. */
  NO_MEMBER: 9,
} as const;

export interface Refusal {
  readonly code: number;
  readonly reason: string;
}

/** How a handshake was refused. */
export interface Refused extends Refusal {
  /** Whether the other side refused. */
  readonly byPeer: boolean;
  /** Whether the refusing side has proven that it knows the secret. */
  readonly isProven: boolean;
}

/** A refusal, or undefined to accept the peer. `later` postpones the decision until `decide` is called. */
export type Judgement = Refusal | undefined | 'later';

export type Secrets = readonly [string, ...string[]];

/** What a node says about itself. */
export interface HelloSelf {
  readonly identity: NodeName;
  readonly address: string;
  readonly clusterId: string | undefined;
  /**
   * Identifies this run of the process. It begins with the start time, so the older of two processes has the lower
   * value (see `newInstance`).
   */
  readonly instance: Uint8Array;
  /** The valid cluster secrets, the present one first. */
  readonly secrets: Secrets;
  /** A random text that only the shards of this node's machine know. */
  readonly machineSecret?: string | undefined;
  /** If absent or empty, the HELLO has no such field. */
  readonly capabilities?: CapabilitySet;
  readonly versions?: { readonly lowest: number; readonly highest: number };
}

/** What is known about the other side. */
export interface HelloPeer {
  readonly identity: NodeName;
  readonly address: string;
  readonly clusterId: string | undefined;
  /** The peer's instance, in hexadecimal. */
  readonly instance: string;
  /** The version that both will speak. */
  readonly version: number;
  /** Absent if the peer announced none. */
  readonly capabilities?: CapabilitySet;
}

export interface HelloMessage {
  readonly method: number;
  readonly payload: Uint8Array;
}

export interface HandshakeStep {
  readonly send?: HelloMessage;
  /** Set when the handshake has succeeded. If `refused` is unset too, it is still in progress. */
  readonly met?: HelloPeer;
  readonly refused?: Refused;
}

interface Hello extends HelloPeer {
  readonly lowest: number;
  readonly highest: number;
  readonly machineTag: Uint8Array;
}

export interface ResumeOffer {
  readonly turn: number;
  readonly received: number;
}

/** A RESUME that has not been authenticated yet. */
export interface Resume extends ResumeOffer {
  readonly identity: NodeName;
  readonly proof: Uint8Array;
}

export type HandshakeRole = 'caller' | 'called';

/** One side of a handshake. It takes messages, and returns what to send and the result. */
export class Handshake {
  private readonly role: HandshakeRole;
  private readonly self: HelloSelf;
  private readonly own: Uint8Array;
  private readonly judge: (peer: HelloPeer) => Judgement;
  /** Set while a decision that `judge` postponed is pending. */
  private isUndecided = false;
  /** The other side's HELLO, encoded and decoded. */
  private others: Uint8Array | undefined = undefined;
  private peer: HelloPeer | undefined = undefined;
  /** Set if both sides have the same machine tag. */
  private machineSecret: string | undefined = undefined;
  private readonly choose: (peer: HelloPeer) => string;
  /** The secret of this connection's proofs. */
  secret: string;

  /**
   * `judge` is called when the peer is known, right before this node's proof is sent (on the called side, after the
   * peer's proof was checked). `choose` returns the cluster secret that a caller proves, by default the present one.
   */
  constructor(options: {
    role: HandshakeRole;
    self: HelloSelf;
    nonce: Uint8Array;
    judge(peer: HelloPeer): Judgement;
    choose?(peer: HelloPeer): string;
  }) {
    [this.secret] = options.self.secrets;
    this.choose = (peer) => options.choose?.(peer) ?? this.secret;
    this.role = options.role;
    this.self = options.self;
    this.own = encodeHello(options.self, options.nonce);
    this.judge = (peer) => options.judge(peer);
  }

  /** What the other side sent in its HELLO, whether or not it has been authenticated yet. */
  get claimed(): HelloPeer | undefined {
    return this.peer;
  }

  /** Whether the other side claims to be a shard of this machine. If so, the handshake succeeds only if it is one. */
  get isSameMachine(): boolean {
    return this.machineSecret !== undefined;
  }

  /** The caller's first message. */
  begin(): HelloMessage {
    return { method: helloStep.HELLO, payload: this.own };
  }

  /** Handles a message. Throws `DamagedError` unless it is the one that the handshake expects next. */
  take(message: HelloMessage): HandshakeStep {
    if (message.method === helloStep.REFUSAL) {
      return { refused: this.refusedBy(message.payload) };
    }
    if (this.isUndecided) throw new DamagedError('a handshake message arrived before the previous one was answered');
    if (message.method === helloStep.HELLO && this.others === undefined) return this.takeHello(message.payload);
    if (message.method === helloStep.PROOF && this.peer !== undefined) {
      return this.takeProof(message.payload, this.peer);
    }
    throw new DamagedError('unexpected handshake message');
  }

  /** Requires: the handshake has succeeded. */
  resume(offer: ResumeOffer): HelloMessage {
    const covered = encodeResume(this.self.identity, offer);
    return {
      method: helloStep.RESUME,
      payload: Buffer.concat([covered.subarray(1), this.proofOf(this.role, covered)]),
    };
  }

  /** Whether the other side of this handshake has sent the RESUME. */
  isAuthentic(resume: Resume): boolean {
    return timingSafeEqual(resume.proof, this.proofOf(this.othersRole, encodeResume(resume.identity, resume)));
  }

  private get othersRole(): HandshakeRole {
    return this.role === 'caller' ? 'called' : 'caller';
  }

  private takeHello(payload: Uint8Array): HandshakeStep {
    this.others = copyOf(payload);
    const hello = decodeHello(this.others);
    const { lowest, highest } = this.self.versions ?? BUS_VERSION;
    const version = Math.min(highest, hello.highest);
    if (version < Math.max(lowest, hello.lowest)) {
      const reason = `no version of the bus in common: ${hello.lowest} to ${hello.highest} and ${lowest} to ${highest}`;
      return refuse({ code: refusal.VERSION, reason });
    }
    const { machineSecret } = this.self;
    if (machineSecret !== undefined && machineTagOf(machineSecret).equals(hello.machineTag)) {
      this.machineSecret = machineSecret;
    }
    const { identity, address, clusterId, instance, capabilities } = hello;
    this.peer = { identity, address, clusterId, instance, version, ...(capabilities && { capabilities }) };
    this.secret = this.machineSecret ?? this.choose(this.peer);
    if (this.role === 'called') return { send: this.begin() };
    return this.decide(this.judge(this.peer));
  }

  /** Takes the decision of `judge`, which may come later. */
  decide(judged: Judgement): HandshakeStep {
    this.isUndecided = judged === 'later';
    if (judged === 'later') return {};
    if (judged !== undefined) return refuse(judged, this.proofOf(this.role, encodeRefusal(judged)));
    return this.role === 'called' && this.peer !== undefined
      ? { send: this.proof(), met: this.peer }
      : { send: this.proof() };
  }

  private takeProof(payload: Uint8Array, peer: HelloPeer): HandshakeStep {
    const secret = this.secretIn(payload);
    if (secret === undefined) {
      return refuse({ code: refusal.SECRET, reason: 'the two nodes have different cluster secrets' });
    }
    this.secret = secret;
    if (this.role === 'caller') return { met: peer };
    return this.decide(this.judge(peer));
  }

  private refusedBy(payload: Uint8Array): Refused {
    const reader = new ByteReader(payload);
    const refused = { code: reader.u8(), reason: reader.text() };
    const proof = reader.raw(reader.left);
    const isProven = this.others !== undefined && this.secretIn(proof, encodeRefusal(refused)) !== undefined;
    return { ...refused, byPeer: true, isProven };
  }

  /** Returns the secret with which the other side has made this proof, or undefined if it is not a valid one. */
  private secretIn(proof: Uint8Array, covered?: Uint8Array): string | undefined {
    if (proof.length !== PROOF_BYTES) return undefined;
    const valid = this.role === 'caller' || this.isSameMachine ? [this.secret] : this.self.secrets;
    return valid.find((secret) => timingSafeEqual(proof, this.proofOf(this.othersRole, covered, secret)));
  }

  private proof(): HelloMessage {
    return { method: helloStep.PROOF, payload: this.proofOf(this.role) };
  }

  private proofOf(role: HandshakeRole, covered?: Uint8Array, secret = this.secret): Uint8Array {
    const others = this.others ?? this.own;
    const [caller, called] = this.role === 'caller' ? [this.own, others] : [others, this.own];
    const said = new ByteWriter().text(`kvorum ${role}`).block(caller).block(called);
    if (covered !== undefined) said.block(covered);
    return createHmac('sha256', secret).update(said.written()).digest();
  }
}

/** Returns an instance id: the start time (u48, in ms), and two random bytes to break ties. */
export function newInstance(startMs: number, random: Uint8Array): Uint8Array {
  const time = new ByteWriter().u64(Math.floor(startMs)).finish();
  return Uint8Array.from([...time.subarray(2), ...random.subarray(0, 2)]);
}

function refuse(refused: Refusal, proof: Uint8Array = EMPTY): HandshakeStep {
  return {
    send: { method: helloStep.REFUSAL, payload: Buffer.concat([encodeRefusal(refused), proof]) },
    refused: { ...refused, byPeer: false, isProven: true },
  };
}

function machineTagOf(machineSecret: string): Buffer {
  return createHash('sha256').update(machineSecret).digest().subarray(0, MACHINE_TAG_BYTES);
}

function encodeHello(self: HelloSelf, nonce: Uint8Array): Uint8Array {
  const { lowest, highest } = self.versions ?? BUS_VERSION;
  const writer = new ByteWriter().u16(lowest).u16(highest).raw(nonce).raw(self.instance);
  writer
    .text(self.identity)
    .text(self.address)
    .text(self.clusterId ?? '');
  const { capabilities = new Set<string>(), machineSecret } = self;
  if (capabilities.size > 0 || machineSecret !== undefined) {
    writer.u8(capabilities.size);
    for (const name of capabilities) writer.text(name);
  }
  if (machineSecret !== undefined) writer.raw(machineTagOf(machineSecret));
  return writer.finish();
}

function decodeHello(payload: Uint8Array): Hello {
  const reader = new ByteReader(payload);
  const lowest = reader.u16();
  const highest = reader.u16();
  reader.raw(NONCE_BYTES);
  const instance = Buffer.from(reader.raw(INSTANCE_BYTES)).toString('hex');
  const identity = reader.text();
  if (identity === '') throw new DamagedError('a HELLO without an identity');
  const address = reader.text();
  const clusterId = reader.text();
  const capabilities = reader.left > 0 ? new Set(Array.from({ length: reader.u8() }, () => reader.text())) : undefined;
  return {
    lowest,
    highest,
    identity,
    address,
    clusterId: clusterId === '' ? undefined : clusterId,
    instance,
    version: highest,
    machineTag: reader.raw(Math.min(reader.left, MACHINE_TAG_BYTES)),
    ...(capabilities && { capabilities }),
  };
}

/** No refusal has the code 0, so the proof of one is never that of a RESUME. */
function encodeResume(identity: NodeName, { turn, received }: ResumeOffer): Uint8Array {
  return new ByteWriter().u8(0).text(identity).u64(turn).u64(received).finish();
}

/** Throws `DamagedError`. */
export function decodeResume(payload: Uint8Array): Resume {
  const reader = new ByteReader(payload);
  return { identity: reader.text(), turn: reader.u64(), received: reader.u64(), proof: reader.raw(PROOF_BYTES) };
}

function encodeRefusal(refused: Refusal): Uint8Array {
  return new ByteWriter().u8(refused.code).text(refused.reason).finish();
}
