/**
 * One connection of the bus: first the handshake, then frames in both directions.
 *
 * Invariants:
 * - Until the handshake is done, only handshake messages are accepted, in frames of at most MAX_HELLO_FRAME_BYTES.
 * - After a close or a refusal no input is accepted, and the owner has been notified once.
 * - Corrupt data closes the connection, because the start of the next frame is then unknown.
 */

import { activity } from '../util/activity.ts';
import { causeOf } from './message-causes.ts';
import type { Connection, ConnectionEvents } from '../env/env.ts';
import type { BusCounters } from './bus-counters.ts';
import { BusStream, type StreamEvents } from './bus-stream.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { encodeFrame, FrameReader, MAX_FRAME_BYTES, messageType, type FrameWriter, type Message } from './frame.ts';
import {
  decodeResume,
  Handshake,
  helloStep,
  MAX_HELLO_FRAME_BYTES,
  NONCE_BYTES,
  type HandshakeRole,
  type HandshakeStep,
  type HelloMessage,
  type HelloPeer,
  type HelloSelf,
  type Judgement,
  type Refused,
  type Secrets,
} from './hello.ts';
import { endLoan } from '../util/loans.ts';

/** A node that only answers would otherwise keep its output until it next measures the round trip. */
const UNCONFIRMED_BYTES = 1024 * 1024;

/** The object that manages the connections: bus-meeting.ts. */
export interface ConnectionHost {
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  hello(): HelloSelf;
  randomBytes(length: number): Uint8Array;
  /** Returns the one of `secrets` that is to be proven to this peer. */
  secretFor(peer: HelloPeer, secrets: Secrets): string;
  /** Decides whether to connect to this peer. If it returns `later`, the owner must call the link's `decide`. */
  judge(connection: BusConnection, peer: HelloPeer): Judgement;
  /** Called when the handshake is done. The owner must `give` the link to its peer. */
  met(connection: BusConnection, peer: HelloPeer): void;
  /** Called instead of `met` and `ended`. If the other side does not close the connection, the owner destroys it. */
  refused(connection: BusConnection, refused: Refused): void;
  ended(connection: BusConnection, reason: string): void;
  /** Returns the established connection to a node. */
  connectionTo(name: string): BusConnection | undefined;
}

/** Receives what arrives after the handshake. */
export interface ConnectionPeer {
  /** Called whenever bytes arrive. */
  heard(): void;
  onMessage(message: Message): void;
  drained(): void;
  /** Called when the connection has changed its carrier. */
  moved(): void;
}

export class BusConnection implements StreamEvents {
  readonly role: HandshakeRole;
  /** When the connection was opened or `finish` was called, in listening time. */
  sinceMs: number;
  /** What this node sent in its HELLO. */
  readonly told: HelloSelf;
  peer: HelloPeer | undefined = undefined;
  isClosed = false;
  readonly stream: BusStream;
  private readonly host: ConnectionHost;
  private readonly handshake: Handshake;
  private readonly reader = new FrameReader(MAX_HELLO_FRAME_BYTES);
  /** A request whose answer, like that of any later one, confirms the bytes up to `confirmable`. It is 0 if none is open. */
  private confirmingId = 0;
  private confirmable = 0;
  private taker: ConnectionPeer | undefined = undefined;
  private readonly take = (message: Message): void => this.passMessage(message);

  constructor(options: { socket: Connection; role: HandshakeRole; host: ConnectionHost; openedMs: number }) {
    const { socket, role, host } = options;
    this.stream = new BusStream(socket, role, this);
    this.role = role;
    this.host = host;
    this.sinceMs = options.openedMs;
    const nonce = host.randomBytes(NONCE_BYTES);
    this.told = host.hello();
    this.handshake = new Handshake({
      role,
      self: this.told,
      nonce,
      judge: (peer) => host.judge(this, peer),
      choose: (peer) => host.secretFor(peer, this.told.secrets),
    });
    if (role === 'caller') this.say(this.handshake.begin());
  }

  private get socket(): Connection {
    return this.stream.carrier.socket;
  }

  /** `address:port` of the other end, for the log. */
  get remote(): string {
    return this.socket.peer;
  }

  /** Bytes of frames that the operating system has not taken yet. */
  get unsentBytes(): number {
    return this.socket.unsentBytes;
  }

  /** How long the other side had been quiet before the frame that is being read (frame.ts). */
  get quietMs(): number {
    return this.reader.quietMs;
  }

  /** What the other side sent in its HELLO, whether or not it has been authenticated yet. */
  get claimed(): HelloPeer | undefined {
    return this.handshake.claimed;
  }

  /** The secret that this node proves on this connection. */
  get secret(): string {
    return this.handshake.secret;
  }

  get isSameMachine(): boolean {
    return this.handshake.isSameMachine;
  }

  /** Whether the other side has shown a certificate that is not valid for a server. */
  get hasClientCertificate(): boolean {
    return this.socket.certificate?.isClientOnly === true;
  }

  /** Continues the handshake after `judge` has returned `later`. */
  decide(judged: Judgement): void {
    if (!this.isClosed) this.follow(this.handshake.decide(judged));
  }

  /** Passes all further messages to this peer. */
  give(taker: ConnectionPeer): void {
    this.taker = taker;
  }

  /** Takes the id of a request in the next frame. */
  asks(requestId: number): void {
    if (this.confirmingId !== 0) return;
    this.confirmingId = requestId;
    this.confirmable = 0;
  }

  /** Whether so much output is kept that the peer should be asked something. */
  get wantsConfirmation(): boolean {
    return this.stream.sent.length >= UNCONFIRMED_BYTES;
  }

  /** Sends the writer's frame. Returns true if the connection's buffer is full, in which case `drained` follows. */
  writeFrame(quietMs: number): boolean {
    const { counters, writer } = this.host;
    const frame = writer.closeFrame(quietMs);
    if (this.isClosed) return false;
    counters.framesOut++;
    counters.bytesOut += frame.length;
    this.confirmable ||= this.stream.sent.end + frame.length;
    const isTaken = this.stream.write(frame);
    if (isTaken) endLoan(frame);
    else writer.give();
    return !isTaken;
  }

  /** Asks the peer to continue the connection on this socket, and returns the receiver of the socket's events. */
  moveTo(socket: Connection): ConnectionEvents {
    return this.stream.offer(socket, (offer) => frameOf(this.handshake.resume(offer)));
  }

  /** Leaves further input to the operating system until `resume`. */
  pause(): void {
    this.stream.pause();
  }

  resume(): void {
    this.stream.resume();
  }

  /** Closes the connection at once, discarding unsent data. */
  close(reason: string): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.stream.destroy();
    this.host.ended(this, reason);
  }

  /** Closes the connection once all data is sent, without notifying the owner. `nowMs` is in listening time. */
  finish(nowMs: number): void {
    this.isClosed = true;
    this.sinceMs = nowMs;
    this.stream.end();
  }

  /** Closes the connection of a peer that does not close it after a refusal or `finish`. */
  destroy(): void {
    this.stream.destroy();
  }

  onData(bytes: Uint8Array, end: number): void {
    if (this.isClosed) return;
    this.host.counters.bytesIn += end;
    this.taker?.heard();
    try {
      this.host.counters.framesIn += this.reader.push(bytes, 0, end, this.take);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.host.counters.framesDamaged++;
      this.close(`damaged: ${error.message}`);
    }
  }

  onDrain(): void {
    if (!this.isClosed) this.taker?.drained();
  }

  onMoved(): void {
    this.taker?.moved();
  }

  onEnd(): void {
    if (this.isClosed) this.stream.destroy();
    else this.close('closed by the peer');
  }

  onClose(): void {
    this.close('closed');
  }

  private passMessage(message: Message): void {
    if (this.isClosed) return;
    if (this.taker !== undefined) {
      this.host.counters.messagesIn++;
      if (activity.isOn) activity.begin(causeOf(message));
      if (message.type === messageType.ANSWER) this.confirm(message.requestId);
      this.taker.onMessage(message);
    } else if (message.type === messageType.HELLO && this.peer === undefined) {
      const isFirst = this.role === 'called' && this.claimed === undefined;
      if (isFirst && message.method === helloStep.RESUME) this.handOver(message.payload);
      else this.follow(this.handshake.take(message));
    } else throw new DamagedError('a message before the end of the handshake');
  }

  private confirm(answeredId: number): void {
    if (this.confirmingId === 0 || answeredId < this.confirmingId) return;
    this.confirmingId = 0;
    this.stream.sent.confirm(this.confirmable);
  }

  /** Gives this socket to the connection that the peer wants to continue on it. */
  private handOver(payload: Uint8Array): void {
    const resume = decodeResume(payload);
    const existing = this.host.connectionTo(resume.identity);
    if (existing?.handshake.isAuthentic(resume) === true && existing.stream.accept(this.stream.carrier, resume)) {
      this.isClosed = true;
      this.host.ended(this, 'its socket continues another connection');
    } else this.close('the connection cannot be resumed');
  }

  private follow(step: HandshakeStep): void {
    const { send, met, refused } = step;
    if (send !== undefined) this.say(send);
    if (met !== undefined) {
      this.peer = met;
      this.reader.setMaxFrameBytes(MAX_FRAME_BYTES);
      this.host.met(this, met);
    } else if (refused !== undefined) {
      this.isClosed = true;
      this.stream.end();
      this.host.refused(this, refused);
    }
  }

  private say(hello: HelloMessage): void {
    this.stream.write(frameOf(hello));
  }
}

function frameOf({ method, payload }: HelloMessage): Uint8Array {
  return encodeFrame([
    { type: messageType.HELLO, priority: 0, method, requestId: 0, timeLeftMs: 0, epoch: 0, payload },
  ]);
}
