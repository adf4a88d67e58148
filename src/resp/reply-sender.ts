/**
 * The sending half of a session: it buffers replies, sends them once they are durable and the connection takes them, and
 * enforces the limits on unsent output.
 *
 * Invariants
 * - No reply is sent before its sequence is durable.
 * - Every streamed reply that the sender is given is sent to its end or closed. If its source fails, the connection
 *   is closed, because the reply's length has already been sent.
 */

import { QUEUED, type Reply } from '../commands/reply.ts';
import type { StreamedBulk } from '../commands/streamed-bulk.ts';
import { type Connection, messageOf } from '../env/env.ts';
import { STREAMED_PART_BYTES, type OutputClass } from './limits.ts';
import { Output } from './output.ts';
import { writeReply, type Protocol } from './reply-writer.ts';
import type { AnySession, SessionHost } from './session-host.ts';

const OK_BYTES = '+OK\r\n'.length;
const QUEUED_BYTES = '+QUEUED\r\n'.length;

interface SendingSession extends AnySession {
  readonly outputClass: OutputClass;
  /** Starts no more commands until most of the output has been sent. */
  throttle(): void;
  closeByLimit(reason: string): void;
}

export class ReplySender {
  private readonly session: SendingSession;
  private readonly connection: Connection;
  private readonly host: SessionHost;
  readonly output: Output;
  /** How many of the last replies were QUEUED. */
  private queued = 0;
  /** The buffer that the connection keeps until it has drained. */
  private draining: Buffer | undefined = undefined;
  /** Whether the streamed reply that is being sent waits for its next bytes. */
  private isLoading = false;
  bytesOut = 0;
  /** When output was last sent or received, when none was last found waiting, or when closing began. */
  private lastProgressSeconds: number;
  /** When the soft output limit was exceeded; -1 below it. */
  private overSoftSinceSeconds = -1;
  private isEnded = false;

  constructor(session: SendingSession, connection: Connection, host: SessionHost) {
    this.session = session;
    this.connection = connection;
    this.host = host;
    this.output = new Output(host.pool);
    this.lastProgressSeconds = host.nowSeconds;
  }

  private get isDraining(): boolean {
    return this.draining !== undefined;
  }

  get isAllSent(): boolean {
    return this.output.isEmpty && !this.isDraining;
  }

  /** Whether the output is only the OK of MULTI and its QUEUEDs. */
  get hasOnlyQueued(): boolean {
    const { queued, output } = this;
    return queued > 0 && output.sealedBytes === 0 && output.length === OK_BYTES + queued * QUEUED_BYTES;
  }

  stalledSeconds(nowSeconds: number): number {
    return nowSeconds - this.lastProgressSeconds;
  }

  noteProgress(nowSeconds = this.host.nowSeconds): void {
    this.lastProgressSeconds = nowSeconds;
  }

  /** Adds a reply that may be sent once `sequence` is durable. */
  put(reply: Reply, protocol: Protocol, sequence: number): void {
    const { output } = this;
    if (sequence > output.sequence) {
      // Output added to the sequence of a waiting chunk in earlier ticks is sent with it.
      if (output.length > 0 && output.sequence === output.lastSealedSequence) this.seal();
      output.sequence = sequence;
    }
    this.queued = reply === QUEUED ? this.queued + 1 : 0;
    const before = output.sealedBytes;
    writeReply(output, reply, protocol);
    if (!this.session.isListed) this.host.hasOutput(this.session);
    if (output.sealedBytes !== before) this.sealedMore(output.sealedBytes - before);
  }

  /** Sends what is durable. Returns false if some output waits for durability. */
  flush(durableSequence: number): boolean {
    const isAllDurable = this.isDraining || this.sendUpTo(durableSequence);
    if (this.isDraining || !isAllDurable) this.checkOutputLimit();
    return isAllDurable;
  }

  sweep(): void {
    this.queued = 0;
    if (this.isDraining) this.output.idleStreams();
  }

  onDrain(): void {
    if (this.draining !== undefined) this.host.pool.give(this.draining);
    this.draining = undefined;
    this.lastProgressSeconds = this.host.nowSeconds;
    if (!this.isEnded) this.host.hasOutput(this.session);
  }

  onClose(): void {
    this.isEnded = true;
    this.host.outputGrew(-this.output.sealedBytes);
    this.output.letGo();
  }

  /** Enforces `client-output-buffer-limit`: at once above the hard limit, after its seconds above the soft one. */
  checkOutputLimit(): void {
    const { hardBytes, softBytes, softSeconds } = this.host.limits.output[this.session.outputClass];
    if (hardBytes === 0 && softBytes === 0) return;
    const waiting = this.output.sealedBytes + this.output.length + this.connection.unsentBytes;
    const { nowSeconds } = this.host;
    if (softBytes === 0 || waiting < softBytes) this.overSoftSinceSeconds = -1;
    else if (this.overSoftSinceSeconds < 0) this.overSoftSinceSeconds = nowSeconds;
    const isOverSoft = this.overSoftSinceSeconds >= 0 && nowSeconds - this.overSoftSinceSeconds > softSeconds;
    if (isOverSoft || (hardBytes > 0 && waiting >= hardBytes)) this.session.closeByLimit('client-output-buffer-limit');
  }

  private sealedMore(bytes: number): void {
    this.host.outputGrew(bytes);
    if (this.output.sealedBytes > this.host.highWaterBytes()) this.session.throttle();
    this.checkOutputLimit();
  }

  private sendUpTo(durableSequence: number): boolean {
    const { output } = this;
    for (let chunk = output.first(); chunk !== undefined; chunk = output.first()) {
      if (chunk.sequence > durableSequence) {
        this.sealLater();
        return false;
      }
      if (chunk.stream !== undefined) {
        if (!this.sendStreamed(chunk.stream)) return true;
        output.shift(false);
        if (this.isDraining) return true;
        continue;
      }
      this.host.outputGrew(-chunk.length);
      const isTaken = this.sendBytes(chunk.buffer, chunk.length);
      output.shift(isTaken);
      if (!isTaken) return true;
    }
    if (output.length === 0) return true;
    if (output.sequence > durableSequence) {
      this.sealLater();
      return false;
    }
    output.currentSent(this.sendBytes(output.bytes, output.length));
    return true;
  }

  /**
   * Sends one part of a streamed reply, and returns true if it was the last. The next part follows in a later tick, once
   * the connection has taken this one.
   */
  private sendStreamed(stream: StreamedBulk): boolean {
    if (this.isLoading) return false;
    const { host } = this;
    const buffer = host.pool.take(STREAMED_PART_BYTES);
    let filled: number | Promise<void>;
    try {
      filled = stream.fill(buffer);
    } catch (thrown) {
      filled = Promise.reject(thrown);
    }
    if (filled instanceof Promise) {
      host.pool.give(buffer);
      void this.awaitStream(filled);
      return false;
    }
    this.output.streamSent(filled);
    host.outputGrew(-filled);
    if (this.sendBytes(buffer, filled)) {
      host.pool.give(buffer);
      if (stream.left > 0) host.hasOutput(this.session);
    }
    return stream.left === 0;
  }

  private async awaitStream(loaded: Promise<void>): Promise<void> {
    this.isLoading = true;
    try {
      await loaded;
      this.isLoading = false;
      if (!this.isEnded) this.host.hasOutput(this.session);
    } catch (thrown) {
      if (this.isEnded) return;
      this.host.brokenStream(this.session, messageOf(thrown));
      this.session.close();
    }
  }

  /**
   * Output waits for durability. What is added later waits for a higher sequence, so it becomes a chunk of its own:
   * otherwise a client that never stops sending would raise the sequence forever and see no reply.
   */
  private sealLater(): void {
    if (this.output.sequence !== this.output.lastSealedSequence) this.seal();
  }

  private seal(): void {
    const { length } = this.output;
    this.output.seal();
    if (length > 0) this.sealedMore(length);
  }

  /** Returns true if the buffer may be reused. */
  private sendBytes(buffer: Buffer, length: number): boolean {
    this.bytesOut += length;
    this.lastProgressSeconds = this.host.nowSeconds;
    this.host.stats.bytesOut += length;
    this.host.stats.writes++;
    const isTaken = this.connection.write(buffer, length);
    if (!isTaken) this.draining = buffer;
    return isTaken;
  }
}
