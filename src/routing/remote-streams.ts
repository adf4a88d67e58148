/**
 * Transfers the long strings in the reply to a forwarded read as streams (commands/streamed-bulk.ts). The node that ran
 * the read keeps the streams open. The client's node pulls them part by part, as fast as its client receives them.
 * Numbers are big-endian.
 *
 * ```
 * reply            array: the reply with null for each stream | the keeping member | for each stream an array of
 *                  its index in the reply, or -1 if it is the reply | its number | its length
 * STREAM request   u8 1 next part, 2 keep, 3 close | u64 number of the stream
 *        answer    the next part, or empty; METHOD_FAILED if the stream is unknown or cannot be read
 * ```
 *
 * Invariants:
 * - A node keeps a bounded number of streams open, and closes a stream that gets no requests.
 * - A part is requested at most once. If its answer is lost, the stream fails.
 */

import { EMPTY } from '../util/bytes.ts';
import type { MemberId } from '../cluster/member.ts';
import { OVERLOADED } from '../commands/errors-cluster.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import { type ByteSource, discardStreams, StreamedBulk } from '../commands/streamed-bulk.ts';
import { messageOf, type Timer } from '../env/env.ts';
import type { Peers } from '../cluster/peers.ts';
import { method, Failed } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';
import type { Jobs } from '../util/jobs.ts';

const PART_BYTES = 256 * 1024;

/** The most streams of long strings that this node keeps open for other nodes to pull. */
const MAX_KEPT = 10_000;

const SWEEP_MS = 1_000;

/** A stream is closed after this many periods of `SWEEP_MS` without a request from the client's node. */
const IDLE_SWEEPS = 30;

/**
 * How often the client's node sends a keep-alive for a stream. Without it, the other node would close a stream that
 * waits behind earlier replies, or for a slow client.
 */
const KEEP_MS = 10_000;

const request = { NEXT: 1, KEEP: 2, CLOSE: 3 } as const;

interface StreamRequest {
  readonly kind: number;
  readonly number: number;
}

export const STREAM = method({
  name: 'STREAM',
  number: 71,
  since: '9acbb08',
  needs: 'string-pieces',
  route: "client's node → replica",
  purpose: 'fetch a part of a long string in a reply',
  timeoutMs: 10_000,
  request: wire.struct<StreamRequest>({
    kind: wire.checked(wire.u8, 'kind', (kind) => kind >= request.NEXT && kind <= request.CLOSE),
    number: wire.u64,
  }),
  answer: wire.rest,
});

export interface RemoteStreamsOptions {
  readonly jobs: Pick<Jobs, 'every'>;
  self(): MemberId;
  /**
   * Where the numbering of streams starts. It must be above all stream numbers that this node used before it restarted.
   */
  readonly firstNumber: number;
  readonly peers: Pick<Peers, 'call'>;
}

interface Kept {
  readonly stream: StreamedBulk;
  idleSweeps: number;
}

export class RemoteStreams {
  private readonly options: RemoteStreamsOptions;
  private readonly kept = new Map<number, Kept>();
  private last: number;
  private timer: Timer | undefined = undefined;

  constructor(options: RemoteStreamsOptions) {
    this.options = options;
    this.last = options.firstNumber;
  }

  /**
   * Keeps the streamed strings of a reply open at this node, for the client's node to pull. Returns the reply to send
   * instead, in which each stream is replaced by a reference.
   */
  keep(reply: Reply): Reply {
    const isArray = Array.isArray(reply);
    const items = isArray ? (reply as readonly Reply[]) : [reply];
    if (this.kept.size + items.filter((item) => item instanceof StreamedBulk).length > MAX_KEPT) {
      discardStreams(reply);
      return new ErrorReply(OVERLOADED);
    }
    const streams: Reply[] = [];
    const rest = items.map((item, i) => {
      if (!(item instanceof StreamedBulk)) return item;
      this.kept.set(++this.last, { stream: item, idleSweeps: 0 });
      this.timer ??= this.options.jobs.every({ name: 'stream-sweep', intervalMs: SWEEP_MS }, () => this.sweep());
      streams.push([isArray ? i : -1, this.last, item.length]);
      return null;
    });
    return [isArray ? rest : (rest[0] as Reply), this.options.self(), streams];
  }

  /**
   * Rebuilds a reply that another node has prepared with `keep`. Each reference becomes a stream that pulls its string
   * from that node.
   */
  restore(sent: Reply): Reply {
    if (!Array.isArray(sent)) return sent;
    const [reply, member, streams] = sent as [Reply, MemberId, (readonly [number, number, number])[]];
    for (const [index, number, length] of streams) {
      const stream = new StreamedBulk(length, new RemoteSource(this.options, member, number, length));
      if (index < 0) return stream;
      (reply as Reply[])[index] = stream;
    }
    return reply;
  }

  /** Answers a STREAM request. */
  answer({ kind, number }: StreamRequest): Promise<Uint8Array | Failed> {
    const kept = this.kept.get(number);
    if (kept === undefined) return Promise.resolve(new Failed('unknown stream'));
    kept.idleSweeps = 0;
    if (kind === request.NEXT) return this.nextPart(number, kept.stream);
    if (kind === request.CLOSE) this.drop(number);
    return Promise.resolve(EMPTY);
  }

  close(): void {
    for (const number of this.kept.keys()) this.drop(number);
  }

  private async nextPart(number: number, stream: StreamedBulk): Promise<Uint8Array | Failed> {
    const part = Buffer.allocUnsafe(Math.min(PART_BYTES, stream.left));
    try {
      while (this.kept.has(number)) {
        const filled = stream.fill(part);
        if (typeof filled === 'number') {
          if (stream.left === 0) this.drop(number);
          return part.subarray(0, filled);
        }
        await filled;
      }
      return new Failed('the stream was closed');
    } catch (thrown) {
      this.drop(number);
      return new Failed(messageOf(thrown));
    }
  }

  private sweep(): void {
    for (const [number, kept] of this.kept) {
      if (kept.idleSweeps > 0) kept.stream.idle();
      if (++kept.idleSweeps > IDLE_SWEEPS) this.drop(number);
    }
  }

  private drop(number: number): void {
    this.kept.get(number)?.stream.close();
    this.kept.delete(number);
    if (this.kept.size > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }
}

/**
 * Pulls a long string, part by part, from the node that ran the read. After the first part, it prefetches one part
 * ahead.
 */
class RemoteSource implements ByteSource {
  private readonly options: RemoteStreamsOptions;
  private readonly member: MemberId;
  private readonly number: number;
  private readonly renewal: Timer;
  /** The bytes that have not arrived yet. */
  private left: number;
  private arrived: Uint8Array | undefined = undefined;
  private asked: Promise<void> | undefined = undefined;

  constructor(options: RemoteStreamsOptions, member: MemberId, number: number, length: number) {
    this.options = options;
    this.member = member;
    this.number = number;
    this.left = length;
    this.renewal = options.jobs.every({ name: 'stream-renewal', intervalMs: KEEP_MS }, () => this.send(request.KEEP));
  }

  next(): Uint8Array | Promise<void> {
    const { arrived } = this;
    if (arrived === undefined) return (this.asked ??= this.askForPart());
    this.arrived = undefined;
    this.asked = this.left > 0 ? this.askForPart() : undefined;
    // Avoid an unhandled rejection. If the prefetch fails, the next call returns the rejected promise.
    this.asked?.catch(() => undefined);
    return arrived;
  }

  close(): void {
    this.renewal.cancel();
    this.send(request.CLOSE);
  }

  private askForPart(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.send(request.NEXT, (part) => {
        if (part === undefined || part.length === 0) {
          reject(new Error('the node that has the value did not send its next part'));
          return;
        }
        this.arrived = part;
        this.left -= part.length;
        resolve();
      });
    });
  }

  private send(kind: number, answered: (part: Uint8Array | undefined) => void = () => {}): void {
    if (this.left > 0) this.options.peers.call(this.member, STREAM, { kind, number: this.number }, {}, answered);
  }
}
