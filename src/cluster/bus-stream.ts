/**
 * The bytes of one bus connection, which can move to another *carrier*: a TCP socket, or a tunnel through a third node
 * (bus-tunnel.ts). Each side counts what it has received, and keeps what the other may lack (docs/design/detours.md).
 *
 * ```
 * the side that has opened the new carrier   RESUME (hello.ts): its turn, and how much it has received
 * the other side                             u64 received | u64 position | u32 CRC32C | its bytes from that position on
 * the first side                             its bytes from `received` on
 * ```
 *
 * Invariants:
 * - The owner gets each byte of the peer once and in order, or the stream ends.
 * - An offer is accepted only if its turn is above all that this side has made or accepted. The two sides use different
 *   turns, so they end up on the same carrier.
 * - A former carrier stays open until the peer is known to have left it, since the peer would end the stream otherwise.
 */

import { crc32c } from '@node-rs/crc32';
import type { Connection, ConnectionEvents } from '../env/env.ts';
import { wire } from '../util/wire.ts';
import { Tunnel } from './bus-tunnel.ts';
import type { HandshakeRole, ResumeOffer } from './hello.ts';
import { SentBytes } from './sent-bytes.ts';
import type { NodeName } from './swim-message.ts';

const POSITIONS = wire.struct({ received: wire.u64, position: wire.u64 });
const POSITIONS_BYTES = 16;
const ACCEPTANCE_BYTES = POSITIONS_BYTES + 4;

const MAX_FORMER_CARRIERS = 8;

export interface StreamEvents extends Required<ConnectionEvents> {
  /** Called when this side has changed its carrier. */
  onMoved(): void;
}

/** Passes the events of a socket to the stream that uses it now. */
export class Carrier implements ConnectionEvents {
  readonly socket: Connection;
  stream: BusStream | undefined;

  constructor(socket: Connection, stream: BusStream) {
    this.socket = socket;
    this.stream = stream;
  }

  /** The node through which it leads, or undefined if it is direct. */
  get relay(): NodeName | undefined {
    return this.socket instanceof Tunnel ? this.socket.relay : undefined;
  }

  onData(bytes: Uint8Array, end: number): void {
    this.stream?.read(this, bytes, end);
  }

  onDrain(): void {
    this.events?.onDrain();
  }

  onEnd(): void {
    if (this.events === undefined) this.socket.destroy();
    else this.events.onEnd();
  }

  onClose(): void {
    this.stream?.lose(this);
  }

  private get events(): StreamEvents | undefined {
    return this.stream?.carrier === this ? this.stream.events : undefined;
  }
}

export class BusStream {
  readonly events: StreamEvents;
  readonly sent = new SentBytes();
  received = 0;
  carrier: Carrier;
  /** The carrier of this side's unanswered offer. */
  offered: Carrier | undefined = undefined;
  isPaused = false;
  private readonly parity: number;
  private turn = 0;
  /** What has arrived of the answer to the offer. */
  private acceptance: number[] = [];
  /** How many of the carrier's next bytes have already arrived on a former one. */
  private repeated = 0;
  private readonly former: Carrier[] = [];

  constructor(socket: Connection, role: HandshakeRole, events: StreamEvents) {
    this.carrier = new Carrier(socket, this);
    this.parity = role === 'caller' ? 1 : 0;
    this.events = events;
  }

  /** Like `Connection.write`. */
  write(bytes: Uint8Array): boolean {
    this.sent.add(bytes);
    return this.carrier.socket.write(bytes);
  }

  pause(): void {
    this.isPaused = true;
    this.carrier.socket.pause();
  }

  resume(): void {
    this.isPaused = false;
    this.carrier.socket.resume();
  }

  end(): void {
    this.withdraw();
    this.closeFormer();
    this.carrier.socket.end();
  }

  destroy(): void {
    this.withdraw();
    this.closeFormer();
    this.carrier.socket.destroy();
  }

  /** Asks the peer to continue on a new socket. Until it agrees, the stream uses its present carrier. */
  offer(socket: Connection, encode: (offer: ResumeOffer) => Uint8Array): Carrier {
    this.withdraw();
    this.turn += this.turn % 2 === this.parity ? 2 : 1;
    const carrier = new Carrier(socket, this);
    this.offered = carrier;
    socket.write(encode({ turn: this.turn, received: this.received }));
    return carrier;
  }

  /** Takes over the carrier on which an offer has arrived. Returns false if the offer is outdated. */
  accept(carrier: Carrier, { turn, received }: ResumeOffer): boolean {
    if (turn <= this.turn) return false;
    this.turn = turn;
    this.withdraw();
    carrier.stream = this;
    // The peer may have confirmed more since its offer.
    const position = Math.max(received, this.sent.start);
    const positions = POSITIONS.encode({ received: this.received, position });
    carrier.socket.write(Buffer.concat([positions, wire.u32.encode(crc32c(positions))]));
    this.move(carrier, position, 0);
    return true;
  }

  read(carrier: Carrier, bytes: Uint8Array, end: number): void {
    let start = carrier === this.offered ? this.readAcceptance(carrier, bytes, end) : 0;
    if (carrier !== this.carrier) return;
    if (this.former.length > 0 && this.offered === undefined) this.closeFormer();
    const skipped = Math.min(this.repeated, end - start);
    this.repeated -= skipped;
    start += skipped;
    if (start === end) return;
    this.received += end - start;
    this.events.onData(start === 0 ? bytes : bytes.subarray(start), end - start);
  }

  lose(carrier: Carrier): void {
    if (carrier === this.offered) this.withdraw();
    else if (carrier === this.carrier) this.events.onClose();
  }

  /** Returns the number of bytes that belong to the acceptance. */
  private readAcceptance(carrier: Carrier, bytes: Uint8Array, end: number): number {
    const taken = Math.min(end, ACCEPTANCE_BYTES - this.acceptance.length);
    for (const byte of bytes.subarray(0, taken)) this.acceptance.push(byte);
    if (this.acceptance.length < ACCEPTANCE_BYTES) return taken;
    const answer = Buffer.from(this.acceptance);
    if (crc32c(answer.subarray(0, POSITIONS_BYTES)) === answer.readUInt32BE(POSITIONS_BYTES)) {
      const { received, position } = POSITIONS.decode(answer);
      this.move(carrier, received, this.received - position);
    } else this.events.onClose();
    return taken;
  }

  private move(carrier: Carrier, resentFrom: number, repeated: number): void {
    const missing = this.sent.from(resentFrom);
    if (missing === undefined || repeated < 0) {
      this.retire(carrier);
      this.events.onClose();
      return;
    }
    this.retire(this.carrier);
    this.carrier = carrier;
    this.offered = undefined;
    this.repeated = repeated;
    if (this.isPaused) carrier.socket.pause();
    const isDrained = missing.length === 0 || carrier.socket.write(missing);
    this.events.onMoved();
    if (isDrained) this.events.onDrain();
  }

  private withdraw(): void {
    if (this.offered !== undefined) this.retire(this.offered);
    this.offered = undefined;
    this.acceptance = [];
  }

  private retire(carrier: Carrier): void {
    carrier.stream = undefined;
    if (this.former.push(carrier) > MAX_FORMER_CARRIERS) this.former.shift()?.socket.destroy();
  }

  private closeFormer(): void {
    for (const { socket } of this.former.splice(0)) socket.destroy();
  }
}
