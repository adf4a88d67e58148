/**
 * The requests and answers between this node and one peer: deadlines, priority queues, backpressure and reconnection.
 *
 * This is a state machine without I/O. Unlike the other cores it has methods and a port instead of event and effect
 * objects, because allocating those is too slow for every request. It calls its port only after its own state is
 * consistent, so the port may call back.
 *
 * The outcomes of a request:
 * ```
 * answered   the peer's answer has arrived
 * unsent     the request never left this node and never will, so it had no effect
 * unknown    the request was written, but no answer came before the deadline or the end of the connection
 * ```
 *
 * Invariants:
 * - A request is written once, to at most one connection. Request ids increase on the wire, and a peer that violates
 *   this is disconnected. So a peer receives a request at most once, which the register core relies on.
 * - A request id is an increasing number × MAX_IN_FLIGHT + a slot (an array index, not a hash slot) that no other
 *   request in flight has. Both sides look a request up by its slot. When an id reuses a slot, the sender no longer
 *   waits for the answer to the earlier request.
 * - A batch counts as one request here. Partial answers may precede the last one, which ends it (bus-batch.ts).
 * - A request ends exactly once. A late answer, or one to a request of an earlier connection, is dropped.
 * - Each priority has a queue of bounded size, and nothing is written while the connection's buffer is full. A new
 *   request is `unsent` at once if its queue is full, or if the peer is known to be unreachable, so the caller can try
 *   another replica without waiting.
 * - Higher priorities are written first. Within a priority, requests keep their order; a batch is queued at the end of
 *   its tick.
 */

import { assert } from '../util/assert.ts';
import { EMPTY } from '../util/bytes.ts';
import { BusQueue } from './bus-queue.ts';
import {
  MAX_FRAME_BYTES,
  MESSAGE_HEADER_BYTES,
  messageType,
  PRIORITIES,
  type Message,
  type PayloadWriter,
  type Priority,
} from './frame.ts';

/** The size limit of each priority's queue for one peer, which is about a second of a fast link. */
export const MAX_QUEUED_BYTES = 32 * 1024 * 1024;

/** A frame is closed at this size, so that an urgent message waits for no more than this. */
const FRAME_TARGET_BYTES = 256 * 1024;

/** The maximum number of a peer's requests that await an answer here. Further ones are answered METHOD_BUSY. */
export const MAX_UNANSWERED = 16_384;

/** The maximum number of unfinished requests to a peer; further ones are `unsent`. Must be a power of two. */
export const MAX_IN_FLIGHT = 65_536;

/**
 * A connection is replaced after this many requests, which takes a month at 50,000 a second, because their ids must ascend and
 * stay below 2^53. The margin is for the requests until the next answer.
 */
const MAX_SEQUENCE = 2 ** 53 / MAX_IN_FLIGHT - 2 ** 30;

/** Deadlines are checked when the earliest is due, but not more often than this, since a check looks at all requests. */
const BUS_TICK_MS = 10;

/** A deadline may be further away than a timer can wait. */
const MAX_TICK_MS = 60_000;

/** The delay before the first reconnection. It doubles with each failure, up to MAX_RECONNECT_MS. */
const RECONNECT_MS = 50;
const MAX_RECONNECT_MS = 2_000;

/** The method of the answer to a request that was not handled because too many of the sender's requests wait. */
export const METHOD_BUSY = 0xffff;

export interface Outgoing {
  readonly method: number;
  readonly priority: Priority;
  /** On the monotonic clock; Infinity if there is no deadline. */
  readonly deadlineMs: number;
  readonly epoch: number;
  readonly payload: Uint8Array;
}

/** An `Outgoing` whose payload is assembled when it is written. */
export interface Batched extends Omit<Outgoing, 'payload'> {
  readonly payload: Uint8Array | PayloadWriter;
}

/** A request received from the peer. */
export interface Inbound {
  readonly connection: number;
  readonly requestId: number;
  readonly priority: Priority;
  /** On the monotonic clock; Infinity if there is no deadline. */
  readonly deadlineMs: number;
}

export type BusOutcome =
  | { readonly kind: 'answered'; readonly message: Message }
  | { readonly kind: 'unsent' }
  | { readonly kind: 'unknown' };

export const UNSENT: BusOutcome = { kind: 'unsent' };
export const UNKNOWN: BusOutcome = { kind: 'unknown' };

/** The interface through which the core acts on the connection and reports to its user. */
export interface BusPort<T> {
  connect(): void;
  /** Adds a message to the next frame. The message's memory may be reused once `sendFrame` has returned. */
  addToFrame(out: Outbound<T>, timeLeftMs: number): void;
  /** Sends the frame. Returns true if the connection's buffer is full; `drained` is called when it has emptied. */
  sendFrame(): boolean;
  requestEnded(token: T, outcome: BusOutcome): void;
  /** Delivers partial answers of a batch that has not ended. Throws `DamagedError`. */
  parts(token: T, message: Message): void;
  deliver(inbound: Inbound | undefined, message: Message): void;
  /** Closes the connection because the peer has violated the protocol. */
  close(reason: string): void;
}

/** An outgoing message. A request is kept until it ends, but its payload is released once it is written. */
export interface Outbound<T> {
  readonly type: Message['type'];
  readonly token: T | undefined;
  /** For an answer: the id of its request. For a request: its own id, once it is written. */
  requestId: number;
  readonly method: number;
  readonly priority: Priority;
  readonly deadlineMs: number;
  readonly epoch: number;
  payload: Uint8Array | PayloadWriter;
}

/** An answer to a request. `isLast` is false if more answers follow, which is allowed only for a batch. */
export interface Answered {
  readonly method: number;
  readonly epoch: number;
  readonly payload: Uint8Array | PayloadWriter;
  readonly isLast: boolean;
}

export interface BusLimits {
  readonly maxQueuedBytes: number;
  readonly frameTargetBytes: number;
  readonly maxUnanswered: number;
}

const DEFAULT_LIMITS: BusLimits = {
  maxQueuedBytes: MAX_QUEUED_BYTES,
  frameTargetBytes: FRAME_TARGET_BYTES,
  maxUnanswered: MAX_UNANSWERED,
};

export class BusCore<T> {
  private readonly port: BusPort<T>;
  private readonly limits: BusLimits;
  private readonly random: () => number;
  private state: 'down' | 'connecting' | 'up' = 'down';
  private connection = 0;
  /** The connection cannot send more at the moment. */
  private blocked = false;
  /** While this is set nothing is written, because the connection may be about to close. */
  isHeld = false;
  private readonly queues = Array.from({ length: PRIORITIES }, () => new BusQueue<Outbound<T>>());
  private readonly queuedBytes: number[] = Array.from({ length: PRIORITIES }, () => 0);
  /** Requests in flight by slot, and the slots that are free. */
  private sent: (Outbound<T> | undefined)[] = [];
  private freeSlots: number[] = [];
  private sentCount = 0;
  /** Number of requests in flight and in the queues. */
  private openCount = 0;
  private lastSequence = 0;
  private lastInboundId = 0;
  /** The ids (0: none) and deadlines of the peer's unanswered requests, by slot. */
  private unanswered: number[] = [];
  private unansweredMs: number[] = [];
  private unansweredCount = 0;
  /** When deadlines are checked next, or Infinity if there are none. */
  private nextTickMs = Number.POSITIVE_INFINITY;
  private reconnectAtMs = Number.POSITIVE_INFINITY;
  private failures = 0;

  constructor(options: { port: BusPort<T>; random(): number; limits?: Partial<BusLimits> }) {
    this.port = options.port;
    this.random = () => options.random();
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
  }

  get isUp(): boolean {
    return this.state === 'up';
  }

  get isConnecting(): boolean {
    return this.state === 'connecting';
  }

  /** Requests written but not ended. */
  get inFlight(): number {
    return this.sentCount;
  }

  /** Whether no message is queued, and no request of either side is unanswered. */
  get isIdle(): boolean {
    return this.openCount + this.unansweredCount === 0 && !this.blocked && !this.hasQueued;
  }

  private get hasQueued(): boolean {
    return this.queues.some((queue) => queue.length > 0);
  }

  /** Bytes of payloads that wait to be written. */
  get waitingBytes(): number {
    return this.queuedBytes.reduce((sum, bytes) => sum + bytes, 0);
  }

  /** When `wake` must be called next. All times in this class are monotonic milliseconds. */
  get wakeAtMs(): number {
    return this.nextTickMs < this.reconnectAtMs ? this.nextTickMs : this.reconnectAtMs;
  }

  // --- asked by this node ------------------------------------------------------------------------------------------

  /** Queues a request. `token` is passed back with its outcome. */
  request(token: T, outgoing: Outgoing, nowMs: number): void {
    this.enqueue(outbound(messageType.REQUEST, token, 0, outgoing), nowMs);
  }

  /** Queues a batch, whose requests may be answered separately. */
  batch(token: T, batch: Batched, nowMs: number): void {
    this.enqueue(outbound(messageType.BATCH, token, 0, batch), nowMs);
  }

  notice(outgoing: Outgoing, nowMs: number): void {
    this.enqueue(outbound<T>(messageType.NOTICE, undefined, 0, outgoing), nowMs);
  }

  /**
   * Answers a request that was delivered; dropped if its connection is gone, it was answered already, or it is
   * overdue.
   */
  queueAnswer(to: Inbound, answered: Answered, nowMs: number): void {
    const { requestId, priority, deadlineMs } = to;
    const { method, epoch, payload, isLast } = answered;
    if (to.connection !== this.connection) return;
    if (isLast ? !this.takeUnanswered(requestId) : !this.isUnanswered(requestId)) return;
    const type = isLast ? messageType.ANSWER : messageType.PARTS;
    this.enqueue({ type, token: undefined, requestId, method, priority, deadlineMs, epoch, payload }, nowMs);
  }

  private enqueue(out: Outbound<T>, nowMs: number): void {
    const level = out.priority;
    const size = out.payload.length;
    const queued = (this.queuedBytes[level] as number) + size;
    const fits = queued <= this.limits.maxQueuedBytes && size < MAX_FRAME_BYTES / 2;
    const reachable = this.state === 'up' || this.failures === 0;
    const isRequest = out.token !== undefined;
    if (!fits || out.deadlineMs <= nowMs || !reachable || (isRequest && this.openCount >= MAX_IN_FLIGHT)) {
      if (out.token !== undefined) this.port.requestEnded(out.token, UNSENT);
      return;
    }
    if (isRequest) this.openCount++;
    (this.queues[level] as BusQueue<Outbound<T>>).push(out);
    this.queuedBytes[level] = queued;
    this.tickAt(out.deadlineMs, nowMs);
    if (this.state === 'down') this.connect();
  }

  // --- the connection ----------------------------------------------------------------------------------------------

  private connect(): void {
    this.state = 'connecting';
    this.port.connect();
  }

  connected(): void {
    this.state = 'up';
    this.connection++;
    this.failures = 0;
    this.blocked = false;
    this.lastSequence = 0;
    this.lastInboundId = 0;
  }

  /** A connection ended, or could not be made: queued requests are `unsent`, written ones `unknown`. */
  disconnected(nowMs: number): void {
    this.goDown();
    const { sent } = this;
    this.sent = [];
    this.freeSlots = [];
    this.sentCount = 0;
    this.openCount = 0;
    const queued = this.queues.flatMap((queue) => queue.take(() => true));
    this.queuedBytes.fill(0);
    this.reconnectAtMs = nowMs + reconnectMs(this.failures++, this.random());
    for (const each of sent) if (each !== undefined) this.endOutbound(each, UNKNOWN);
    for (const each of queued) this.endOutbound(each, UNSENT);
  }

  /**
   * A connection was closed by agreement. Queued requests and notices wait for the next one, which is dialled if there
   * are any. Requires: no request is in flight.
   */
  retired(): void {
    assert(this.sentCount === 0, 'no request is in flight on a connection that is retired');
    this.goDown();
    for (const queue of this.queues) {
      const answers = queue.take(({ type }) => type === messageType.ANSWER || type === messageType.PARTS);
      for (const each of answers) this.leaves(each);
    }
    if (this.hasQueued) this.connect();
  }

  private goDown(): void {
    this.state = 'down';
    this.isHeld = false;
    this.unanswered = [];
    this.unansweredMs = [];
    this.unansweredCount = 0;
  }

  private tickAt(deadlineMs: number, nowMs: number): void {
    if (deadlineMs >= this.nextTickMs) return;
    this.nextTickMs = Math.min(this.nextTickMs, nowMs + MAX_TICK_MS, Math.max(deadlineMs, nowMs + BUS_TICK_MS));
  }

  /** Ends overdue requests, and reconnects when it is time. */
  wake(nowMs: number): void {
    const reconnects = this.reconnectAtMs <= nowMs;
    if (reconnects) this.reconnectAtMs = Number.POSITIVE_INFINITY;
    if (this.nextTickMs <= nowMs) this.tick(nowMs);
    if (reconnects && this.state === 'down') this.connect();
  }

  private tick(nowMs: number): void {
    const unsent: Outbound<T>[] = [];
    this.nextTickMs = Number.POSITIVE_INFINITY;
    const isOverdue = (deadlineMs: number): boolean => {
      if (deadlineMs > nowMs) this.tickAt(deadlineMs, nowMs);
      return deadlineMs <= nowMs;
    };
    for (const queue of this.queues) {
      for (const each of queue.take((out) => isOverdue(out.deadlineMs))) {
        this.leaves(each);
        if (each.token !== undefined) this.openCount--;
        unsent.push(each);
      }
    }
    const unknown = this.sent.filter((each) => each !== undefined && isOverdue(each.deadlineMs)) as Outbound<T>[];
    for (const each of unknown) this.takeSent(each.requestId);
    for (let slot = 0; slot < this.unanswered.length; slot++) {
      const requestId = this.unanswered[slot] as number;
      if (requestId !== 0 && isOverdue(this.unansweredMs[slot] as number)) this.takeUnanswered(requestId);
    }
    for (const each of unsent) this.endOutbound(each, UNSENT);
    for (const each of unknown) this.endOutbound(each, UNKNOWN);
  }

  // --- out ---------------------------------------------------------------------------------------------------------

  /** Sends the queued output at the end of a tick, in frames of about FRAME_TARGET_BYTES. */
  sendOutput(nowMs: number): void {
    if (this.isHeld) return;
    while (this.state === 'up' && !this.blocked && this.fill(nowMs)) this.blocked = this.port.sendFrame();
  }

  /** Resumes sending after the connection's buffer has emptied. */
  drained(nowMs: number): void {
    this.blocked = false;
    this.sendOutput(nowMs);
  }

  /** Adds the messages for one frame. Returns false if there are none. */
  private fill(nowMs: number): boolean {
    const { frameTargetBytes } = this.limits;
    let bytes = 0;
    for (let level = 0; level < PRIORITIES && bytes < frameTargetBytes; level++) {
      const queue = this.queues[level] as BusQueue<Outbound<T>>;
      for (let out = queue.shift(); out !== undefined; out = bytes < frameTargetBytes ? queue.shift() : undefined) {
        if (out.token !== undefined) this.number(out);
        bytes += MESSAGE_HEADER_BYTES + out.payload.length;
        this.leaves(out);
        const leftMs = out.deadlineMs === Number.POSITIVE_INFINITY ? 0 : Math.max(1, Math.ceil(out.deadlineMs - nowMs));
        this.port.addToFrame(out, leftMs);
        out.payload = EMPTY;
      }
    }
    return bytes > 0;
  }

  /** Gives a request its id and its slot. */
  private number(out: Outbound<T>): void {
    const slot = this.freeSlots.pop() ?? this.sent.length;
    assert(slot < MAX_IN_FLIGHT, 'each request has a free slot');
    out.requestId = ++this.lastSequence * MAX_IN_FLIGHT + slot;
    this.sent[slot] = out;
    this.sentCount++;
  }

  /** Removes and returns the request in flight with this id, or returns undefined if there is none. */
  private takeSent(requestId: number): Outbound<T> | undefined {
    const slot = slotOf(requestId);
    const out = this.sent[slot];
    if (out === undefined || out.requestId !== requestId) return undefined;
    this.sent[slot] = undefined;
    this.freeSlots.push(slot);
    this.sentCount--;
    this.openCount--;
    return out;
  }

  private leaves(out: Outbound<T>): void {
    const left = (this.queuedBytes[out.priority] as number) - out.payload.length;
    assert(left >= 0, 'a message leaves its queue once');
    this.queuedBytes[out.priority] = left;
  }

  private endOutbound(out: Outbound<T>, outcome: BusOutcome): void {
    if (out.token !== undefined) this.port.requestEnded(out.token, outcome);
  }

  // --- in ----------------------------------------------------------------------------------------------------------

  takeMessage(message: Message, nowMs: number): void {
    if (this.state !== 'up') return;
    switch (message.type) {
      case messageType.ANSWER: {
        const out = this.takeSent(message.requestId);
        if (out !== undefined) this.endOutbound(out, { kind: 'answered', message });
        if (this.lastSequence > MAX_SEQUENCE) this.port.close('the connection has used up its request ids');
        return;
      }
      case messageType.PARTS: {
        const out = this.sent[slotOf(message.requestId)];
        if (out?.token === undefined || out.requestId !== message.requestId) return;
        if (out.type === messageType.BATCH) this.port.parts(out.token, message);
        else this.port.close('partial answers to a request that is not a batch');
        return;
      }
      case messageType.REQUEST:
      case messageType.BATCH:
        this.receivedRequest(message, nowMs);
        return;
      case messageType.NOTICE:
      case messageType.HELLO:
        this.port.deliver(undefined, message);
        return;
    }
  }

  private receivedRequest(message: Message, nowMs: number): void {
    const { requestId, priority } = message;
    if (requestId <= this.lastInboundId) {
      this.port.close('the peer sent a request id that does not increase');
      return;
    }
    this.lastInboundId = requestId;
    const deadlineMs = message.timeLeftMs === 0 ? Number.POSITIVE_INFINITY : nowMs + message.timeLeftMs;
    const inbound = { connection: this.connection, requestId, priority, deadlineMs };
    if (!this.addUnanswered(requestId, deadlineMs)) {
      const busy = { method: METHOD_BUSY, priority, deadlineMs, epoch: message.epoch, payload: EMPTY };
      this.enqueue(outbound<T>(messageType.ANSWER, undefined, requestId, busy), nowMs);
      return;
    }
    this.tickAt(deadlineMs, nowMs);
    this.port.deliver(inbound, message);
  }

  /** Records a request of the peer as unanswered. Returns false if there are too many already. */
  private addUnanswered(requestId: number, deadlineMs: number): boolean {
    const slot = slotOf(requestId);
    while (this.unanswered.length <= slot) {
      this.unanswered.push(0);
      this.unansweredMs.push(0);
    }
    this.takeUnanswered(this.unanswered[slot] as number);
    if (this.unansweredCount >= this.limits.maxUnanswered) return false;
    this.unanswered[slot] = requestId;
    this.unansweredMs[slot] = deadlineMs;
    this.unansweredCount++;
    return true;
  }

  /** Removes a request of the peer from the unanswered ones. Returns false if it was not among them. */
  private takeUnanswered(requestId: number): boolean {
    if (!this.isUnanswered(requestId)) return false;
    this.unanswered[slotOf(requestId)] = 0;
    this.unansweredCount--;
    return true;
  }

  private isUnanswered(requestId: number): boolean {
    return requestId !== 0 && this.unanswered[slotOf(requestId)] === requestId;
  }
}

function slotOf(requestId: number): number {
  return requestId & (MAX_IN_FLIGHT - 1);
}

function outbound<T>(type: Message['type'], token: T | undefined, requestId: number, outgoing: Batched): Outbound<T> {
  const { method, priority, deadlineMs, epoch, payload } = outgoing;
  return { type, token, requestId, method, priority, deadlineMs, epoch, payload };
}

/** Returns the delay before reconnecting, with exponential backoff. `chance` in [0, 1) adds jitter. */
export function reconnectMs(failures: number, chance: number): number {
  return Math.min(MAX_RECONNECT_MS, RECONNECT_MS * 2 ** Math.min(failures, 16)) * (0.5 + chance / 2);
}
