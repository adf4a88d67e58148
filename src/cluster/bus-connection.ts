/**
 * One TCP connection of the bus: first the handshake, then frames in both directions.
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
import { DamagedError } from '../util/byte-cursor.ts';
import { encodeFrame, FrameReader, MAX_FRAME_BYTES, messageType, type FrameWriter, type Message } from './frame.ts';
import {
  Handshake,
  MAX_HELLO_FRAME_BYTES,
  NONCE_BYTES,
  type HandshakeRole,
  type HandshakeStep,
  type HelloMessage,
  type HelloPeer,
  type HelloSelf,
  type Judgement,
  type Refused,
} from './hello.ts';
import { endLoan } from '../util/loans.ts';

/** The object that manages the connections: bus-meeting.ts. */
export interface ConnectionHost {
  readonly counters: BusCounters;
  readonly writer: FrameWriter;
  hello(): HelloSelf;
  randomBytes(length: number): Uint8Array;
  /** Decides whether to connect to this peer. If it returns `later`, the owner must call the link's `decide`. */
  judge(connection: BusConnection, peer: HelloPeer): Judgement;
  /** Called when the handshake is done. The owner must `give` the link to its peer. */
  met(connection: BusConnection, peer: HelloPeer): void;
  /** Called instead of `met` and `ended`. If the other side does not close the connection, the owner destroys it. */
  refused(connection: BusConnection, refused: Refused): void;
  ended(connection: BusConnection, reason: string): void;
}

/** Receives what arrives after the handshake. */
export interface ConnectionPeer {
  /** Called whenever bytes arrive. */
  heard(): void;
  onMessage(message: Message): void;
  drained(): void;
}

export class BusConnection implements ConnectionEvents {
  readonly role: HandshakeRole;
  /** When the connection was opened or `finish` was called, in listening time. */
  sinceMs: number;
  /** What this node sent in its HELLO. */
  readonly told: HelloSelf;
  peer: HelloPeer | undefined = undefined;
  isClosed = false;
  private readonly socket: Connection;
  private readonly host: ConnectionHost;
  private readonly handshake: Handshake;
  private readonly reader = new FrameReader(MAX_HELLO_FRAME_BYTES);
  private taker: ConnectionPeer | undefined = undefined;
  private readonly take = (message: Message): void => this.passMessage(message);

  constructor(options: { socket: Connection; role: HandshakeRole; host: ConnectionHost; openedMs: number }) {
    const { socket, role, host } = options;
    this.socket = socket;
    this.role = role;
    this.host = host;
    this.sinceMs = options.openedMs;
    const nonce = host.randomBytes(NONCE_BYTES);
    this.told = host.hello();
    this.handshake = new Handshake({ role, self: this.told, nonce, judge: (peer) => host.judge(this, peer) });
    if (role === 'caller') this.say(this.handshake.begin());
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

  /** Sends the writer's frame. Returns true if the connection's buffer is full, in which case `drained` follows. */
  writeFrame(quietMs: number): boolean {
    const { counters, writer } = this.host;
    const frame = writer.closeFrame(quietMs);
    if (this.isClosed) return false;
    counters.framesOut++;
    counters.bytesOut += frame.length;
    const isTaken = this.socket.write(frame);
    if (isTaken) endLoan(frame);
    else writer.give();
    return !isTaken;
  }

  /** Leaves further input to the operating system until `resume`. */
  pause(): void {
    this.socket.pause();
  }

  resume(): void {
    this.socket.resume();
  }

  /** Closes the connection at once, discarding unsent data. */
  close(reason: string): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.socket.destroy();
    this.host.ended(this, reason);
  }

  /** Closes the connection once all data is sent, without notifying the owner. `nowMs` is in listening time. */
  finish(nowMs: number): void {
    this.isClosed = true;
    this.sinceMs = nowMs;
    this.socket.end();
  }

  /** Closes the connection of a peer that does not close it after a refusal or `finish`. */
  destroy(): void {
    this.socket.destroy();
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

  onEnd(): void {
    if (this.isClosed) this.socket.destroy();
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
      this.taker.onMessage(message);
    } else if (message.type === messageType.HELLO && this.peer === undefined) {
      this.follow(this.handshake.take(message));
    } else throw new DamagedError('a message before the end of the handshake');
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
      this.socket.end();
      this.host.refused(this, refused);
    }
  }

  private say(hello: HelloMessage): void {
    const { method, payload } = hello;
    const message: Message = {
      type: messageType.HELLO,
      priority: 0,
      method,
      requestId: 0,
      timeLeftMs: 0,
      epoch: 0,
      payload,
    };
    this.socket.write(encodeFrame([message]));
  }
}
