/**
 * A TCP proxy that stands for the network between data centres: it delays all bytes, and can hold back those of one
 * direction. It needs no support from the kernel, unlike netem. Bytes that were held back arrive after the healing, as
 * TCP would retransmit them.
 */

import { connect, createServer, type Server, type Socket } from 'node:net';

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A sender is no longer read while this many chunks are on their way. */
const MAX_CHUNKS = 1_000;

/** One direction of one connection. */
class Pipe {
  /** A chunk without bytes is the end of the connection. */
  private readonly chunks: { readonly dueMs: number; readonly bytes: Buffer | undefined }[] = [];
  private timer: NodeJS.Timeout | undefined = undefined;
  private readonly from: Socket;
  private readonly to: Socket;
  private readonly isCut: () => boolean;

  constructor(from: Socket, to: Socket, link: { delayMs(): number; isCut(): boolean }) {
    this.from = from;
    this.to = to;
    this.isCut = () => link.isCut();
    const take = (bytes?: Buffer): void => {
      if (this.chunks.push({ dueMs: performance.now() + link.delayMs(), bytes }) >= MAX_CHUNKS) from.pause();
      if (this.timer === undefined) this.flush();
    };
    from.on('data', take).on('close', () => take());
    from.on('error', () => undefined);
  }

  /** Passes on the chunks that are due. */
  flush(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.isCut()) return;
    for (let next = this.chunks[0]; next !== undefined; next = this.chunks[0]) {
      const leftMs = next.dueMs - performance.now();
      if (leftMs > 0) {
        this.timer = setTimeout(() => this.flush(), leftMs);
        break;
      }
      this.chunks.shift();
      if (next.bytes === undefined) this.to.destroySoon();
      else if (this.to.writable) this.to.write(next.bytes);
    }
    if (this.chunks.length < MAX_CHUNKS) this.from.resume();
  }
}

export class SlowLinks {
  roundTripMs: number;
  /** The bytes sent so far, in all directions. */
  bytes = 0;
  private readonly cuts = new Set<string>();
  private readonly servers: Server[] = [];
  /** Each open socket, with the pipe that writes to it. */
  private readonly pipes = new Map<Socket, Pipe>();

  constructor(roundTripMs: number) {
    this.roundTripMs = roundTripMs;
  }

  /**
   * Forwards connections from the address `at` to `target`, which is in the centre `to`. `centreOf` returns the centre of
   * a caller's host.
   */
  async forward(route: { at: Address; target: Address; to: number; centreOf(host: string): number }): Promise<void> {
    const server = createServer({ noDelay: true }, (caller) => {
      const from = route.centreOf(caller.remoteAddress ?? '');
      const called = connect({ ...route.target, noDelay: true });
      this.join(caller, called, `${from}>${route.to}`);
      this.join(called, caller, `${route.to}>${from}`);
    });
    this.servers.push(server);
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(route.at, resolve));
  }

  /** Nothing that the centre `from` sends reaches the centre `to`. */
  cut(from: number, to: number): void {
    this.cuts.add(`${from}>${to}`);
  }

  heal(): void {
    this.cuts.clear();
    for (const pipe of this.pipes.values()) pipe.flush();
  }

  close(): void {
    for (const server of this.servers) server.close();
    for (const socket of this.pipes.keys()) socket.destroy();
  }

  private join(from: Socket, to: Socket, direction: string): void {
    const link = { delayMs: () => this.roundTripMs / 2, isCut: () => this.cuts.has(direction) };
    this.pipes.set(to, new Pipe(from, to, link));
    from.on('data', ({ length }) => (this.bytes += length));
    to.on('close', () => this.pipes.delete(to));
  }
}
