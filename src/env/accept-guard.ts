/**
 * The limits that all listeners share, so that connections cannot take the descriptors that the data needs.
 *
 * - The last descriptors of the process are kept for files. The system always hands out the lowest free number, so a
 *   connection with a number in that range shows that all others are taken. It is closed at once.
 * - A connection must finish its handshake in time: that of TLS, or the first request of HTTP. Only so many may be in
 *   their handshake. Beyond that the oldest is closed, so that idle connections cannot keep real clients out.
 */

import type { Server, Socket } from 'node:net';
import { readFileLimit } from './boot.ts';

/** Enough for the WAL, the manifest, a flush and a compaction, and for a thread that loads its modules. */
const KEPT_DESCRIPTORS = 96;

/** When all clients reconnect at once, each handshake waits for those before it. */
export const HANDSHAKE_MS = 10_000;

/** The share of the descriptors that the handshakes of one listener may take. */
const HANDSHAKE_SHARE = 1 / 8;

/** The limit on descriptors counts as at most this. */
const MAX_FILE_LIMIT = 131_072;

let knownFileLimit: number | undefined;

function fileLimit(): number {
  return (knownFileLimit ??= readFileLimit());
}

/** Reads node:net's private handle. The result is negative if the socket is closed or has no descriptor, as on Windows. */
export function descriptorOf(socket: Socket): number {
  const { _handle: handle } = socket as unknown as { readonly _handle?: { readonly fd?: number } | null };
  return handle?.fd ?? -1;
}

/** Whether an accepted connection must be closed because its descriptor is one of the last. */
export function isKeptDescriptor(descriptor: number): boolean {
  return descriptor >= fileLimit() - Math.min(KEPT_DESCRIPTORS, fileLimit() / 8);
}

export const NO_DESCRIPTORS = 'the process has almost no file descriptors left: raise ulimit -n';

export interface HandshakeOptions {
  readonly most?: number;
  /** The number of threads that divide the listener's connections, and so its share of the descriptors. */
  readonly threads?: number;
  readonly onRefused?: (reason: string) => void;
}

/** The connections of one listener that are in their handshake. */
export class Handshakes {
  /** By the addresses of the connection, which its TLS socket shares. The oldest comes first. */
  readonly #pending = new Map<string, { readonly socket: Socket; readonly deadline: NodeJS.Timeout }>();
  readonly #most: number;
  readonly #onRefused: (reason: string) => void;

  constructor(server: Server, { most = Infinity, threads = 1, onRefused = () => {} }: HandshakeOptions = {}) {
    this.#most = Math.min(most, Math.ceil((Math.min(fileLimit(), MAX_FILE_LIMIT) * HANDSHAKE_SHARE) / threads));
    this.#onRefused = onRefused;
    server.on('connection', (socket) => this.#begin(socket));
  }

  /** To be called when a connection has finished its handshake. */
  done(socket: Socket): void {
    this.#forget(nameOf(socket));
  }

  #begin(socket: Socket): void {
    const isRefused = isKeptDescriptor(descriptorOf(socket));
    if (isRefused || this.#pending.size >= this.#most) {
      this.#onRefused(isRefused ? NO_DESCRIPTORS : 'too many connections are in their handshake; closed the oldest');
      const [oldest] = this.#pending;
      if (oldest !== undefined) {
        this.#forget(oldest[0]);
        oldest[1].socket.destroy();
      }
    }
    // A peer that has gone already has no address.
    if (isRefused || socket.remotePort === undefined) {
      socket.destroy();
      return;
    }
    const name = nameOf(socket);
    this.#forget(name);
    this.#pending.set(name, { socket, deadline: setTimeout(() => socket.destroy(), HANDSHAKE_MS).unref() });
    socket.once('close', () => {
      if (this.#pending.get(name)?.socket === socket) this.#forget(name);
    });
  }

  #forget(name: string): void {
    clearTimeout(this.#pending.get(name)?.deadline);
    this.#pending.delete(name);
  }
}

function nameOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
