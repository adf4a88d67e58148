/**
 * A socket whose bytes travel as bus requests through a third node, the *relay* (bus-relay.ts). The far end answers a
 * request when it has read the bytes, so a slow reader holds up the writer, as with TCP.
 *
 * Invariants: the tunnel closes if a part is lost. A relay holds little more than `WINDOW_BYTES` for each direction.
 */

import type { Connection, ConnectionEvents } from '../env/env.ts';
import { copyOf } from '../util/bytes.ts';
import { BusQueue } from './bus-queue.ts';
import type { NodeName } from './swim-message.ts';

const PART_BYTES = 64 * 1024;

/** The limits on the parts that are sent but not answered. */
const WINDOW_BYTES = 1024 * 1024;
const WINDOW_PARTS = 1_024;

export interface TunnelPort {
  /** Copies a part and sends it. `ended` is never called before this function has returned. */
  send(position: number, bytes: Uint8Array, ended: (isRead: boolean) => void): void;
  /** Forgets the tunnel, and tells the far end. */
  close(): void;
  atTickEnd(run: () => void): void;
}

export class Tunnel implements Connection {
  readonly relay: NodeName;
  readonly peer: string;
  readonly local = '';
  unsentBytes = 0;
  private readonly events: ConnectionEvents;
  private readonly port: TunnelPort;
  private readonly unsent = new BusQueue<Uint8Array>();
  private readonly unread = new BusQueue<{ readonly bytes: Uint8Array; readonly confirm: () => void }>();
  private sent = 0;
  private received = 0;
  private flyingBytes = 0;
  private flyingParts = 0;
  private isPaused = false;
  private state: 'open' | 'ending' | 'closed' = 'open';

  constructor(to: NodeName, relay: NodeName, port: TunnelPort, onOpen: (tunnel: Tunnel) => ConnectionEvents) {
    this.relay = relay;
    this.peer = `${to} through ${relay}`;
    this.port = port;
    this.events = onOpen(this);
  }

  write(bytes: Uint8Array, length = bytes.length): boolean {
    if (this.state !== 'open') return true;
    for (let at = 0; at < length; at += PART_BYTES)
      this.unsent.push(bytes.subarray(at, Math.min(length, at + PART_BYTES)));
    this.unsentBytes += length;
    this.sendParts();
    return this.unsentBytes === 0;
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
    this.port.atTickEnd(() => this.readParts());
  }

  end(): void {
    if (this.unsentBytes === 0) this.destroy();
    else if (this.state === 'open') this.state = 'ending';
  }

  destroy(): void {
    if (this.state === 'closed') return;
    this.state = 'closed';
    for (const { confirm } of this.unread.take(() => true)) confirm();
    this.port.close();
    this.port.atTickEnd(() => this.events.onClose());
  }

  /** Takes a part from the far end, and calls `confirm` once it is read. Returns false if an earlier one is missing. */
  take(position: number, bytes: Uint8Array, confirm: () => void): boolean {
    if (position !== this.received) return false;
    this.received += bytes.length;
    this.unread.push({ bytes: copyOf(bytes), confirm });
    this.readParts();
    return true;
  }

  private readParts(): void {
    while (!this.isPaused) {
      const part = this.unread.shift();
      if (part === undefined) return;
      part.confirm();
      this.events.onData(part.bytes, part.bytes.length);
    }
  }

  private sendParts(): void {
    while (this.flyingBytes < WINDOW_BYTES && this.flyingParts < WINDOW_PARTS) {
      const part = this.unsent.shift();
      if (part === undefined) return;
      const { length } = part;
      this.port.send(this.sent, part, (isRead) => (isRead ? this.confirmed(length) : this.destroy()));
      this.sent += length;
      this.unsentBytes -= length;
      this.flyingBytes += length;
      this.flyingParts++;
    }
  }

  private confirmed(length: number): void {
    this.flyingBytes -= length;
    this.flyingParts--;
    if (this.unsentBytes === 0 || this.state === 'closed') return;
    this.sendParts();
    if (this.unsentBytes > 0) return;
    if (this.state === 'ending') this.destroy();
    else this.events.onDrain();
  }
}
