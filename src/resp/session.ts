/**
 * One client's connection: input → commands → replies, which reply-sender.ts sends.
 *
 * Invariants
 * - Commands start one after another and are answered in order: none starts while `halted` is not 0, and a command
 *   whose reply is a promise halts the session until it has settled. Commands after a `PendingReply` start before it
 *   has settled; one that must not returns `AfterPending`, and is run again when all before it are answered.
 * - A command starts only when admission control allows it (admission.ts). One that has waited too long is refused
 *   instead, and has had no effect.
 * - Nothing is sent within a tick: the server flushes the output at its end.
 * - Memory is bounded: input is kept only up to `heldInputBytes`, or as much as one command takes within the
 *   query buffer's limit; no command starts while there is more unsent output than the high-water mark.
 * - A session that is not halted reads from its connection.
 * - A command never waits for other clients once the input has ended: its client may be gone, and would lose what it gets.
 * - `closed` of the port is called once, after the last use of the client, without waiting for the client's own close.
 */

import { Args } from '../commands/args.ts';
import { AfterPending, PendingReply } from '../dispatch/pending-reply.ts';
import { ErrorReply, ownBytes, PushReply, Replies, type Reply } from '../commands/reply.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import { assert } from '../util/assert.ts';
import { activity, COMMANDS } from '../util/activity.ts';
import type { Connection, ConnectionEvents } from '../env/env.ts';
import type { Flow, FlowEvents } from './admission.ts';
import type { ClientConnection, ConnectionCounters, PortKind, ReplyMode } from '../dispatch/client-connection.ts';
import type { CommandPort } from './command-port.ts';
import { InputAges } from './input-ages.ts';
import {
  CLOSE_GRACE_SECONDS,
  EXEMPT_COMMANDS,
  HELD_INPUT_MAX_BYTES,
  LIGHT_INPUT_BYTES,
  OUTPUT_STALL_SECONDS,
  QUERY_BUFFER_CEILING_BYTES,
  READ_AHEAD_KEYS,
  SCOUTED_MIN_BYTES,
  type OutputClass,
} from './limits.ts';
import { encodeReplies, writeErrorBytes, type Protocol } from './reply-writer.ts';
import { ReplyQueue } from './reply-queue.ts';
import { parsed, RequestParser } from './request-parser.ts';
import { ReplySender } from './reply-sender.ts';
import type { AnySession, SessionHost } from './session-host.ts';

/** Why a session starts no command; bits. */
const halt = {
  /** Waits for the reply of a command, or for those of all commands before the next one. */
  AWAITING: 1,
  /** Too much unsent output. */
  THROTTLED: 2,
  /** Paused by the layer above. */
  PAUSED: 4,
  /** Closes when its output has been sent. */
  CLOSING: 8,
  /** Closed, or about to be; nothing more is sent. */
  CLOSED: 16,
  /** The maximum number of replies is pending, or the session's share of the admission window. */
  FULL: 32,
  /** Waits in the queue of admission control. */
  NOT_ADMITTED: 64,
  /** Is closing, and takes no further output. */
  HUNG_UP: 128,
} as const;

/** The keys of the commands that a session is about to run; used only within a call. */
const expectedKeys = new Args();

export class Session<Client> implements AnySession, ConnectionEvents, ClientConnection, FlowEvents {
  readonly portKind: PortKind;
  readonly peer: string;
  readonly local: string;
  readonly certificate: Connection['certificate'];
  readonly takesStreams = true;
  readonly encode = encodeReplies;
  protocol: Protocol = 2;
  replyMode: ReplyMode = 'on';
  outputClass: OutputClass = 'normal';
  idleExempt = false;
  isListed = false;
  isWaiting = false;
  isInputOver = false;
  queuedUs = 0;
  /** How many of the next commands have had their keys read ahead. */
  private keysAhead = 0;
  private readonly connection: Connection;
  private readonly port: CommandPort<Client>;
  private readonly host: SessionHost;
  private readonly parser: RequestParser;
  private readonly sender: ReplySender;
  private client: Client | undefined = undefined;
  private halted = 0;
  private isReadingStopped = false;
  private isRunning = false;
  private isEndSent = false;
  private isEnded = false;
  /** Whether the running command was CLIENT REPLY. */
  private isModeNew = false;
  private modeBefore: ReplyMode = 'on';
  private bytesIn = 0;
  private lastActiveSeconds: number;
  /** Replies in progress, and finished ones after them. */
  private readonly underWay = new ReplyQueue();
  /** In `CommandPort.onRequest`: what is pushed now may belong to the command, and comes after its reply. */
  private isExecuting = false;
  /** What is to be sent behind the one reply that is awaited. */
  private readonly behind: Reply[] = [];
  /** A command that waits for the replies in progress. */
  private deferred: Args | undefined = undefined;
  private readonly flow: Flow;
  /** A command that waits for admission. It comes before the parser's input. */
  private unstarted: Args | undefined = undefined;
  private unstartedSinceMs = 0;
  /** Kept only while `max-queue-wait` is set. */
  private ages: InputAges | undefined = undefined;
  /** Commands that end within this many bytes of the connection's input have waited too long. */
  private lateBytes = 0;
  private blocked = false;
  /**
   * The command whose reply the session awaits: `in-flight` if admission control counts it, and `parked` if it waits for
   * other clients or for time.
   */
  private awaited: 'none' | 'in-flight' | 'parked' = 'none';
  private readonly onReply = (reply: Reply): void => this.answerAwaited(reply);
  private readonly onPendingSettled = (): void => {
    this.host.admission.ended(this.flow);
    this.answerSettled();
  };
  private readonly writeReady = (reply: Reply, sequence: number): void => this.putReply(reply, sequence);

  constructor(connection: Connection, portKind: PortKind, port: CommandPort<Client>, host: SessionHost) {
    this.connection = connection;
    this.portKind = portKind;
    this.peer = connection.peer;
    this.local = connection.local;
    this.certificate = connection.certificate;
    this.port = port;
    this.host = host;
    this.parser = new RequestParser(host.limits, host.pool);
    this.sender = new ReplySender(this, connection, host);
    this.flow = host.admission.open(this);
    this.lastActiveSeconds = host.nowSeconds;
  }

  /** The port has accepted this connection. */
  opened(client: Client): void {
    this.client = client;
  }

  get authenticated(): boolean {
    return this.parser.authenticated;
  }

  set authenticated(value: boolean) {
    this.parser.authenticated = value;
  }

  get isBlocked(): boolean {
    return this.blocked;
  }

  set isBlocked(value: boolean) {
    this.blocked = value;
    if (!value) return;
    this.park();
    // Further messages are sent at once, and must not overtake these.
    this.sendBehind();
    if (this.isInputOver) this.hangUp();
  }

  park(): void {
    if (this.awaited === 'in-flight') this.host.admission.ended(this.flow);
    this.awaited = 'parked';
  }

  get hasMoreInput(): boolean {
    return this.parser.heldBytes > 0;
  }

  get isOpen(): boolean {
    return !this.isClosing();
  }

  setProtocol(protocol: Protocol): void {
    this.protocol = protocol;
  }

  setReplyMode(mode: ReplyMode): void {
    this.replyMode = mode;
    this.isModeNew = true;
  }

  push(reply: Reply, sequence = 0): void {
    if (this.isClosing()) return;
    if (this.isExecuting) this.behind.push(ownBytes(reply));
    else this.putReply(reply, sequence);
  }

  pushBehind(reply: Reply): void {
    if (this.isClosing()) return;
    if (this.underWay.length > 0) this.underWay.addReady(reply, 0);
    else if (this.isExecuting || ((this.halted & halt.AWAITING) !== 0 && !this.isBlocked))
      this.behind.push(ownBytes(reply));
    else this.putReply(reply, 0);
  }

  closeAfterReply(): void {
    if (this.isClosing()) return;
    this.halted |= halt.CLOSING;
    this.sender.noteProgress();
    this.host.hasOutput(this);
    if (this.client !== undefined) this.port.leaving?.(this.client);
    // Further input is read and dropped: closing with unread input would reset the connection, and lose our last
    // reply.
    this.startReading();
  }

  hangUp(): void {
    this.closeAfterReply();
    this.halted |= halt.HUNG_UP;
    this.host.hasOutput(this);
  }

  close(): void {
    if ((this.halted & halt.CLOSED) !== 0) return;
    this.halted |= halt.CLOSED;
    this.connection.destroy();
  }

  pauseReading(): void {
    this.halted |= halt.PAUSED;
  }

  resumeReading(): void {
    this.unhalt(halt.PAUSED);
  }

  counters(): ConnectionCounters {
    const { parser } = this;
    const { output } = this.sender;
    return {
      queryBuffer: parser.heldBytes,
      queryBufferFree: parser.freeBytes,
      outputBuffer: output.length,
      outputMemory: output.sealedBytes + this.connection.unsentBytes,
      outputChunks: output.sealedChunks,
      bytesIn: this.bytesIn,
      bytesOut: this.sender.bytesOut,
      pending: (this.halted & halt.AWAITING) + this.underWay.length,
      idleSeconds: this.host.nowSeconds - this.lastActiveSeconds,
    };
  }

  onData(bytes: Uint8Array, end: number): void {
    if (this.isClosing()) return;
    this.bytesIn += end;
    this.host.stats.bytesIn += end;
    this.host.stats.reads++;
    this.lastActiveSeconds = this.host.nowSeconds;
    this.parser.feed(bytes, end);
    if (this.host.limits.maxQueueWaitMs > 0) (this.ages ??= new InputAges()).received(this.bytesIn, this.host.nowMs());
    if (end >= SCOUTED_MIN_BYTES && this.halted === 0) this.expectKeys();
    this.advance();
  }

  private expectKeys(): void {
    this.parser.scout(expectedKeys);
    if (expectedKeys.count > 1) this.port.expect(this.client as Client, expectedKeys);
  }

  /**
   * The client sends no more but may still read: `printf 'PING\r
   * ' | nc` expects a reply.
   */
  onEnd(): void {
    this.isInputOver = true;
    this.sender.noteProgress();
    if (this.isBlocked) this.hangUp();
    else if (this.halted === 0) this.closeAfterReply();
  }

  onDrain(): void {
    this.sender.onDrain();
  }

  onClose(): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.halted |= halt.CLOSED;
    this.sender.onClose();
    this.underWay.discardReady();
    this.parser.letGo();
    this.host.admission.close(this.flow);
    this.dismiss();
    this.host.ended(this);
  }

  private dismiss(): void {
    const { client } = this;
    this.client = undefined;
    if (client !== undefined) this.port.closed(client);
  }

  onTurn(): void {
    this.unhalt(halt.NOT_ADMITTED);
  }

  onTimeout(): void {
    this.lateBytes = this.bytesIn;
    this.unhalt(halt.NOT_ADMITTED);
  }

  /** The layer above has refused the connection. */
  refuse(reply: Reply): void {
    this.putReply(reply, 0);
    this.closeAfterReply();
  }

  /** Sends what is durable. Returns false if some output waits for durability. */
  flush(durableSequence: number): boolean {
    if ((this.halted & halt.CLOSED) !== 0 || this.holdsQueued()) return true;
    const isAllDurable = this.sender.flush(durableSequence);
    if (this.halted !== 0) this.flushedWhileHalted();
    return isAllDurable;
  }

  /**
   * Whether the output is only the OK of MULTI and its QUEUEDs, while the EXEC that came with them is in progress: they
   * leave with its reply, or with the next sweep, which saves both sides a system call.
   */
  private holdsQueued(): boolean {
    return (
      this.sender.hasOnlyQueued && (this.halted === halt.AWAITING || (this.halted === 0 && this.underWay.length > 0))
    );
  }

  /** Closes the session if it was idle for too long, or its client reads too slowly. */
  sweep(nowSeconds: number): void {
    if ((this.halted & halt.CLOSED) !== 0) return;
    if (this.holdsQueued()) this.host.hasOutput(this);
    this.sender.sweep();
    if (this.isInputOver || (this.halted & halt.CLOSING) !== 0) {
      if (this.sender.stalledSeconds(nowSeconds) > CLOSE_GRACE_SECONDS) this.close();
      return;
    }
    // A long reply may wait for the disk before its first byte is sent. The idle time before it must not count as a stall.
    if (this.sender.isAllSent) this.sender.noteProgress(nowSeconds);
    const isHeldUp = (this.halted & halt.THROTTLED) !== 0 || this.sender.output.hasStream;
    if (isHeldUp && this.sender.stalledSeconds(nowSeconds) > OUTPUT_STALL_SECONDS) {
      this.closeByLimit('the client does not read its pending output');
      return;
    }
    const timeout = this.host.limits.idleTimeoutSeconds;
    const isWaiting =
      (this.halted & (halt.AWAITING | halt.NOT_ADMITTED)) !== 0 ||
      this.underWay.length > 0 ||
      this.sender.output.hasStream;
    if (timeout > 0 && !isWaiting && !this.idleExempt && nowSeconds - this.lastActiveSeconds > timeout)
      this.closeByLimit('idle for longer than timeout');
    else this.sender.checkOutputLimit();
  }

  private advance(): void {
    // A command that pauses and resumes its own session must not run the next one recursively.
    if (this.isRunning) return;
    this.isRunning = true;
    activity.begin(COMMANDS);
    const { parser } = this;
    if (this.ages !== undefined) this.findLateInput(this.ages);
    for (let started = 0; this.halted === 0;) {
      const args = this.nextCommand();
      if (args === undefined) break;
      const isLate = this.lateBytes > 0 && this.bytesIn - parser.heldBytes <= this.lateBytes;
      // A client that has switched its replies off would never learn of a refusal.
      if (isLate && this.replyMode === 'on') this.shed(args);
      else if (this.host.admission.admits(this.flow, started)) this.dispatchRequest(args, started++ > 0);
      else if (!this.isExempt(args, started)) this.awaitAdmission(args);
      else if (started > 0 || this.host.admission.exempt.admits()) this.dispatchRequest(args, started++ > 0);
      else {
        this.holdBack(args);
        this.host.admission.exempt.wait(() => this.onTurn());
      }
    }
    this.isRunning = false;
    if (this.isEnded) return;
    if (this.isInputOver && this.halted === 0) this.closeAfterReply();
    parser.keep();
    if (parser.heldBytes >= HELD_INPUT_MAX_BYTES) this.boundInput();
  }

  private nextCommand(): Args | undefined {
    const { unstarted, parser } = this;
    if (unstarted !== undefined) {
      this.unstarted = undefined;
      this.queuedUs += Math.round(1000 * (this.host.nowMs() - this.unstartedSinceMs));
      return unstarted;
    }
    const state = parser.next();
    if (state === parsed.COMMAND) {
      this.queuedUs = 0;
      return parser.args;
    }
    if (state === parsed.BROKEN) this.breakOff();
    return undefined;
  }

  private findLateInput(ages: InputAges): void {
    const { maxQueueWaitMs } = this.host.limits;
    if (maxQueueWaitMs === 0) this.ages = undefined;
    else this.lateBytes = Math.max(this.lateBytes, ages.takeBefore(this.host.nowMs() - maxQueueWaitMs));
  }

  private isExempt(args: Args, started: number): boolean {
    return started < EXEMPT_COMMANDS && !this.port.isLoad(this.client as Client, args);
  }

  private holdBack(args: Args): void {
    this.unstarted = args === this.parser.args ? args.copy() : args;
    this.unstartedSinceMs = this.host.nowMs();
    this.halted |= halt.NOT_ADMITTED;
  }

  private awaitAdmission(args: Args): void {
    this.holdBack(args);
    this.host.stats.admissionWaits++;
    this.host.admission.enqueue(this.flow, this.parser.heldBytes > LIGHT_INPUT_BYTES);
  }

  /** Refuses a command that has waited too long, unless it is one that is never refused. */
  private shed(args: Args): void {
    const client = this.client as Client;
    if (this.port.isLoad(client, args)) {
      this.host.stats.commandsShed++;
      this.answer(this.port.refuse(client, args));
      if (this.underWay.isFull) this.halted |= halt.FULL;
    } else this.dispatchRequest(args, false);
  }

  private dispatchRequest(args: Args, follows: boolean): void {
    if (this.keysAhead > 0) this.keysAhead--;
    this.awaited = 'none';
    this.modeBefore = this.replyMode;
    this.isModeNew = false;
    this.isExecuting = true;
    const reply = this.port.onRequest(this.client as Client, args, follows);
    this.isExecuting = false;
    if (reply instanceof Promise) {
      this.awaitReply(args);
      void reply.then(this.onReply);
      this.readAhead();
    } else if (reply instanceof PendingReply) this.awaitPending(reply, args);
    else if (reply instanceof AfterPending) this.defer(args);
    else this.answer(reply);
    if (this.behind.length > 0) this.sendBehind();
    if (args === this.parser.args) args.endLoan();
  }

  /** Without this, a pipeline of commands that miss the cache would read from the disk one key after another. */
  private readAhead(): void {
    if (this.keysAhead > 0 || this.isEnded) return;
    this.parser.scout(expectedKeys, READ_AHEAD_KEYS);
    this.keysAhead = expectedKeys.count;
    if (expectedKeys.count > 0) this.port.readAhead?.(this.client as Client, expectedKeys);
  }

  private sendBehind(): void {
    for (const push of this.behind.splice(0)) this.pushBehind(push);
  }

  private awaitReply(args: Args): void {
    this.halted |= halt.AWAITING;
    if (this.awaited === 'parked') return;
    this.awaited = 'in-flight';
    this.host.admission.started(this.flow, args.byteLength);
  }

  private answerAwaited(reply: Reply): void {
    if (this.awaited === 'in-flight') this.host.admission.ended(this.flow);
    // The commands behind a parked one have waited because the client asked for it.
    else this.ages?.clear();
    this.awaited = 'none';
    this.blocked = false;
    if (this.isEnded) {
      discardStreams(reply);
      return;
    }
    this.answer(reply);
    for (const push of this.behind.splice(0)) this.putReply(push, 0);
    this.unhalt(halt.AWAITING);
  }

  private answer(reply: Reply): void {
    if (this.replyMode !== 'on' && !this.isReplyWanted() && !isPush(reply)) discardStreams(reply);
    else if (this.underWay.length > 0) this.underWay.addReady(reply, this.port.sequenceToAwait());
    else this.putReply(reply, this.port.sequenceToAwait());
  }

  /** The next commands may run meanwhile, unless the order matters for the reply mode. */
  private awaitPending(pending: PendingReply, args: Args): void {
    if (this.replyMode !== 'on') {
      if (pending.reply !== undefined) {
        this.answer(pending.reply);
        return;
      }
      this.awaitReply(args);
      pending.onSettled = (): void => this.answerAwaited(pending.reply as Reply);
      return;
    }
    this.underWay.addPending(pending);
    if (pending.reply === undefined) {
      pending.onSettled = this.onPendingSettled;
      this.host.admission.started(this.flow, args.byteLength);
    } else this.underWay.sendReady(this.writeReady);
    if (this.isFull) this.halted |= halt.FULL;
  }

  private get isFull(): boolean {
    return this.underWay.isFull || this.host.admission.isFull(this.flow);
  }

  private defer(args: Args): void {
    assert(this.underWay.length > 0, 'a command may be deferred only while replies are pending');
    this.deferred = args.copy();
    this.halted |= halt.AWAITING;
  }

  private answerSettled(): void {
    if (this.isEnded) {
      this.underWay.discardReady();
      return;
    }
    this.underWay.sendReady(this.writeReady);
    const { deferred } = this;
    if (deferred !== undefined && this.underWay.length === 0) {
      this.deferred = undefined;
      this.halted &= ~halt.AWAITING;
      this.isRunning = true;
      if (!this.isClosing()) this.dispatchRequest(deferred, false);
      this.isRunning = false;
      this.unhalt(halt.FULL);
    } else if ((this.halted & halt.FULL) !== 0 && !this.isFull) this.unhalt(halt.FULL);
    else if ((this.halted & halt.CLOSING) !== 0) this.host.hasOutput(this);
  }

  /** Called after a command in a mode other than `on`, or one that set such a mode; ends `skip`. */
  private isReplyWanted(): boolean {
    if (this.replyMode === 'off') return false;
    if (this.modeBefore !== 'skip') return true;
    if (!this.isModeNew) this.replyMode = 'on';
    return false;
  }

  private putReply(reply: Reply, sequence: number): void {
    if ((this.halted & (halt.CLOSED | halt.HUNG_UP)) !== 0) {
      discardStreams(reply);
      return;
    }
    const { port, client } = this;
    const shown =
      reply instanceof ErrorReply && client !== undefined && port.shownError ? port.shownError(client, reply) : reply;
    if (shown === undefined) this.hangUp();
    else this.sender.put(shown, this.protocol, sequence);
  }

  /** The rest of the stream cannot be parsed. */
  private breakOff(): void {
    this.host.brokenProtocol(this, this.parser.error);
    const text = `ERR Protocol error: ${this.parser.error}`;
    if (this.replyMode === 'on') {
      if (this.underWay.length > 0) this.underWay.addReady(new ErrorReply(text), 0);
      else writeErrorBytes(this.sender.output, text);
    }
    this.closeAfterReply();
  }

  private flushedWhileHalted(): void {
    if ((this.halted & halt.CLOSING) !== 0) {
      const isAnswered = this.underWay.length === 0 && (this.halted & halt.AWAITING) === 0;
      const isDone = (isAnswered || (this.halted & halt.HUNG_UP) !== 0) && this.sender.isAllSent;
      if (isDone && !this.isEndSent) {
        this.isEndSent = true;
        this.connection.end();
        if (this.client !== undefined) this.host.lingers(this);
        this.dismiss();
      }
      return;
    }
    const isThrottled = (this.halted & halt.THROTTLED) !== 0;
    if (isThrottled && this.sender.output.sealedBytes <= this.host.highWaterBytes() / 2) this.unhalt(halt.THROTTLED);
  }

  private unhalt(bit: number): void {
    this.halted &= ~bit;
    if (this.halted === 0) {
      this.advance();
      // Unless the kept input has halted the session again, what is left is an incomplete command, however long.
      // With `max-queue-wait`, input is read as early as possible, because its waiting time counts from then.
      const readsAhead = this.ages !== undefined && this.parser.heldBytes < this.host.heldInputBytes() / 2;
      if (this.halted === 0 || readsAhead) this.startReading();
    } else if ((this.halted & halt.CLOSING) !== 0) this.host.hasOutput(this);
  }

  private boundInput(): void {
    const limit = Math.min(this.host.limits.queryBufferBytes, QUERY_BUFFER_CEILING_BYTES);
    if (this.parser.heldBytes > limit) this.closeByLimit('query buffer limit');
    else if (this.halted !== 0 && !this.isClosing()) {
      if (this.parser.heldBytes >= this.host.heldInputBytes()) this.stopReading();
    }
  }

  private stopReading(): void {
    if (this.isReadingStopped) return;
    this.isReadingStopped = true;
    this.connection.pause();
  }

  private startReading(): void {
    if (!this.isReadingStopped) return;
    this.isReadingStopped = false;
    this.connection.resume();
  }

  throttle(): void {
    this.halted |= halt.THROTTLED;
  }

  closeByLimit(reason: string): void {
    this.host.closedByLimit(this, reason);
    this.close();
  }

  private isClosing(): boolean {
    return (this.halted & (halt.CLOSING | halt.CLOSED)) !== 0;
  }
}

/** Replies sent whatever the reply mode: those of SUBSCRIBE and similar commands. */
function isPush(reply: Reply): boolean {
  return reply instanceof PushReply || reply instanceof Replies;
}
