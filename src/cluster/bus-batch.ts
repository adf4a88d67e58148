/**
 * Batching: the requests that one tick sends to a peer with one method travel as a single bus request, and their
 * answers come back in as few messages as possible. A bus request costs about the same whether it carries one item or a
 * hundred, and a coordinator sends each replica one item for every write.
 *
 * ```
 * BATCH    one or more requests, each: u32 length | payload
 * PARTS    some of the answers: u8 1 | each: u16 index of the request | u16 method | u32 length | payload
 *          or one answer to all unanswered requests: u8 2 | u16 method | payload
 * ANSWER   the last answers, encoded like PARTS; with a method other than METHOD_ANSWERED, it fails all unanswered requests
 * ```
 *
 * Integers are big-endian. A wrong length or index is a `DamagedError`, which closes the connection.
 *
 * Invariants:
 * - Each request of a batch ends exactly once, as if it had been sent alone. A request without an answer gets the
 *   outcome of the batch, or `unknown` if the last answer omits it.
 * - An answer is sent at the end of the tick that produced it, so a slow request does not delay the others.
 */

import { assert } from '../util/assert.ts';
import { compareRanges } from '../util/bytes.ts';
import { readU16, readU32, writeU16, writeU32 } from '../util/big-endian.ts';
import { UNKNOWN, type BusOutcome, type Outgoing } from './bus-core.ts';
import { busMethod, METHOD_ANSWERED } from './bus-method.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { PartMessage, priority, type Message, type PayloadWriter } from './frame.ts';

/** A batch, or a message of answers, is closed at this size, so that other messages can be sent in between. */
export const BATCH_BYTES = 64 * 1024;

/** The maximum number of requests in a batch. Their indexes have 16 bits. */
export const BATCH_PARTS = 4_096;

/** The largest difference between the deadlines in one batch, which times out as a whole. */
const DEADLINES_APART_MS = 50;

const form = { LIST: 1, ALL: 2 } as const;

/** Length of the header of a request in a batch, and of one answer in a list. */
export const REQUEST_HEADER = 4;
const ANSWER_HEADER = 8;

export type Ended = (outcome: BusOutcome) => void;

/** Receives the outcomes of many requests without a closure for each. `about` is the value passed with the request. */
export interface Asker<T> {
  ended(outcome: BusOutcome, about: T): void;
}

/** The `Asker` for a request that has its own callback. */
export const CALLBACK: Asker<Ended> = {
  ended(outcome, ended) {
    ended(outcome);
  },
};

/** Whether requests of this kind are frequent enough to be batched. */
export function isBatched({ method, priority: level, payload }: Outgoing): boolean {
  const isFrequent = method === busMethod.REPLICA || method === busMethod.FORWARD;
  return isFrequent && level === priority.CLIENT && payload.length < BATCH_BYTES;
}

/** Requests to one peer with one method that are sent as a batch. The creator may add requests until `seal`. */
export abstract class Bundle implements PayloadWriter {
  readonly method: number;
  readonly priority = priority.CLIENT;
  readonly epoch: number;
  deadlineMs: number;
  /** A flag for each request that has ended. Undefined until the first list of answers arrives. */
  private endedPlaces: Uint8Array | undefined = undefined;
  private isOver = false;

  constructor({ method, epoch, deadlineMs }: Pick<Outgoing, 'method' | 'epoch' | 'deadlineMs'>) {
    this.method = method;
    this.epoch = epoch;
    this.deadlineMs = deadlineMs;
  }

  get payload(): PayloadWriter {
    return this;
  }

  /** The number of requests. `length` is their size in bytes. */
  abstract readonly count: number;
  abstract readonly length: number;
  /** Called right before the bundle is sent. */
  abstract seal(): void;
  abstract writePayload(into: Uint8Array, start: number): void;
  /** Returns the payload of the first request. Requires: the bundle has not been written yet. */
  protected abstract firstPayload(): Uint8Array;
  /** Ends the requests [from, to) with the same outcome. Each request ends once. */
  protected abstract endRequests(from: number, to: number, outcome: BusOutcome): void;

  /** The only request, if there is just one, because sending it alone is cheaper. Read once, at sending time. */
  get lone(): { readonly outgoing: Outgoing; readonly ended: Ended } | undefined {
    if (this.count !== 1) return undefined;
    const { method, deadlineMs, epoch } = this;
    const outgoing = { method, priority: this.priority, deadlineMs, epoch, payload: this.firstPayload() };
    return { outgoing, ended: (outcome) => this.endRequests(0, 1, outcome) };
  }

  /** Handles the peer's answers to some of the requests. Throws `DamagedError`. */
  parts(message: Message): void {
    const { payload } = message;
    const { length } = payload;
    if (payload[0] === form.ALL && length >= 3) {
      this.endRest({ kind: 'answered', message: new PartMessage(message, readU16(payload, 1), payload, 3, length) });
      return;
    }
    if (payload[0] !== form.LIST) throw new DamagedError('unknown encoding of batch answers');
    const ended = (this.endedPlaces ??= new Uint8Array(this.count));
    for (let at = 1; at < length;) {
      if (length - at < ANSWER_HEADER) throw new DamagedError('truncated answer in a batch');
      const place = readU16(payload, at);
      const start = at + ANSWER_HEADER;
      const end = start + readU32(payload, at + 4);
      if (end > length || place >= ended.length) throw new DamagedError('an answer lies outside its batch');
      const method = readU16(payload, at + 2);
      let to = place + 1;
      let next = end;
      // A replica usually gives the same answer to most requests, so equal answers are handled as one range.
      for (; ended[to] === 0 && isRepeated(payload, at, end, next, to); to++) next += end - at;
      at = next;
      const from = ended[place] === 0 ? place : place + 1;
      if (this.isOver || from === to) continue;
      // The range usually has one element, for which `fill` would be slower than a loop.
      for (let i = from; i < to; i++) ended[i] = 1;
      this.endRequests(from, to, { kind: 'answered', message: new PartMessage(message, method, payload, start, end) });
    }
  }

  /** Handles the outcome of the whole batch. Throws `DamagedError`. */
  ended(outcome: BusOutcome): void {
    if (outcome.kind !== 'answered' || outcome.message.method !== METHOD_ANSWERED) {
      this.endRest(outcome);
      return;
    }
    try {
      this.parts(outcome.message);
    } finally {
      this.endRest(UNKNOWN);
    }
  }

  private endRest(outcome: BusOutcome): void {
    if (this.isOver) return;
    this.isOver = true;
    const { endedPlaces } = this;
    if (endedPlaces === undefined) this.endRequests(0, this.count, outcome);
    else endedPlaces.forEach((ended, place) => ended === 0 && this.endRequests(place, place + 1, outcome));
  }
}

/** Whether the answer in list[start, end) is repeated at `next`, for the request with index `place`. */
function isRepeated(list: Uint8Array, start: number, end: number, next: number, place: number): boolean {
  const nextEnd = next + end - start;
  if (nextEnd > list.length || readU16(list, next) !== place) return false;
  return compareRanges(list, start + 2, end, list, next + 2, nextEnd) === 0;
}

/** The bundle in which the bus itself collects requests from any caller. */
export class Batch extends Bundle {
  /** The size of all requests in bytes. */
  length = 0;
  private payloads: Uint8Array[] = [];
  /** The asker of each unanswered request, by index. `abouts` has the value to pass back to it. */
  private readonly waiting: (Asker<unknown> | undefined)[] = [];
  private readonly abouts: unknown[] = [];

  get count(): number {
    return this.waiting.length;
  }

  seal(): void {
    return;
  }

  protected firstPayload(): Uint8Array {
    return this.payloads[0] as Uint8Array;
  }

  /** Whether this request may be added. */
  takes({ method, epoch, deadlineMs }: Outgoing): boolean {
    return (
      method === this.method &&
      epoch === this.epoch &&
      this.length < BATCH_BYTES &&
      this.payloads.length < BATCH_PARTS &&
      Math.abs(deadlineMs - this.deadlineMs) < DEADLINES_APART_MS
    );
  }

  /** Adds a request. Requires: the batch has not been written yet. */
  add<T>({ payload, deadlineMs }: Outgoing, asker: Asker<T>, about: T): void {
    this.payloads.push(payload);
    this.waiting.push(asker);
    this.abouts.push(about);
    this.length += REQUEST_HEADER + payload.length;
    if (deadlineMs > this.deadlineMs) this.deadlineMs = deadlineMs;
  }

  writePayload(into: Uint8Array, start: number): void {
    let at = start;
    const { payloads } = this;
    for (let i = 0; i < payloads.length; i++) {
      const payload = payloads[i] as Uint8Array;
      writeU32(into, at, payload.length);
      into.set(payload, at + REQUEST_HEADER);
      at += REQUEST_HEADER + payload.length;
    }
    this.payloads = [];
  }

  protected endRequests(from: number, to: number, outcome: BusOutcome): void {
    for (let place = from; place < to; place++) {
      const asker = this.waiting[place];
      this.waiting[place] = undefined;
      asker?.ended(outcome, this.abouts[place]);
    }
  }
}

/** Returns a callback that reports the outcome of one request to `asker`. */
export function endedOf<T>(asker: Asker<T>, about: T): Ended {
  return (outcome) => asker.ended(outcome, about);
}

/** A batch received from a peer. It collects the answers until all its requests have one. */
export class ArrivedBatch {
  readonly message: Message;
  /** The number of requests. `open` counts the unanswered ones. */
  readonly count: number;
  open: number;
  /** Where each request ends in the message's payload; the next one begins REQUEST_HEADER after that. */
  private readonly ends: number[] = [];
  private readonly given: Uint8Array;
  private readonly answered: (count: number, isFirst: boolean) => void;
  /** An answer to all requests that has not been sent yet. */
  private toAll: Uint8Array | undefined = undefined;
  /** Answers that were not sent yet. */
  private places: number[] = [];
  private methods: number[] = [];
  private payloads: Uint8Array[] = [];

  /**
   * `answered` is called with the number of new answers, and with `isFirst` if they are the first since the last
   * `tell`. Throws `DamagedError`.
   */
  constructor(message: Message, answered: (count: number, isFirst: boolean) => void) {
    this.message = message;
    this.answered = answered;
    const { payload } = message;
    const { ends } = this;
    for (let at = 0; at < payload.length;) {
      if (payload.length - at < REQUEST_HEADER) throw new DamagedError('truncated request in a batch');
      at += REQUEST_HEADER + readU32(payload, at);
      if (at > payload.length) throw new DamagedError('a request extends beyond its batch');
      ends.push(at);
    }
    this.count = ends.length;
    if (this.count === 0 || this.count > BATCH_PARTS)
      throw new DamagedError('a batch is empty or has too many requests');
    this.open = this.count;
    this.given = new Uint8Array(this.count);
  }

  /** A request's bytes are payload[start, end) of the message. */
  start(place: number): number {
    return REQUEST_HEADER + (place === 0 ? 0 : (this.ends[place - 1] as number));
  }

  end(place: number): number {
    return this.ends[place] as number;
  }

  /** Returns a request as if it had been sent alone. Valid only during the callback that delivered the batch. */
  part(place: number): Message {
    const { message } = this;
    return new PartMessage(message, message.method, message.payload, this.start(place), this.end(place));
  }

  /** Answers a request; repeated answers are dropped. The payload then belongs to the bus. */
  answer(place: number, payload: Uint8Array, method = METHOD_ANSWERED): void {
    if (this.given[place] !== 0) return;
    this.given[place] = 1;
    this.open--;
    const isFirst = this.places.push(place) === 1;
    this.methods.push(method);
    this.payloads.push(payload);
    this.answered(1, isFirst);
  }

  /** Gives all requests the same answer. Requires: none is answered yet. */
  answerAll(payload: Uint8Array): void {
    assert(this.open === this.count, 'no request of the batch is answered');
    this.toAll = payload;
    this.given.fill(1);
    this.open = 0;
    this.answered(this.count, true);
  }

  /** Sends the answers given since the last call, in messages of bounded size. `isLast` marks the final one. */
  tell(say: (payload: PayloadWriter, isLast: boolean) => void): void {
    const { places, methods, payloads, toAll } = this;
    if (toAll !== undefined) {
      this.toAll = undefined;
      say(new OneAnswer(METHOD_ANSWERED, toAll), true);
      return;
    }
    const { length } = places;
    if (length === 0) return;
    this.places = [];
    this.methods = [];
    this.payloads = [];
    const isDone = this.open === 0;
    if (isDone && length === this.count && areSame(methods, payloads)) {
      say(new OneAnswer(methods[0] as number, payloads[0] as Uint8Array), true);
      return;
    }
    let from = 0;
    while (from < length) {
      let bytes = 1;
      let end = from;
      while (end < length && (end === from || bytes < BATCH_BYTES)) {
        bytes += ANSWER_HEADER + (payloads[end++] as Uint8Array).length;
      }
      say(new Answers(places, methods, payloads, from, end, bytes), isDone && end === length);
      from = end;
    }
  }
}

/** Whether all answers are identical, as those of a replica usually are. */
function areSame(methods: readonly number[], payloads: readonly Uint8Array[]): boolean {
  for (let i = 1; i < payloads.length; i++) {
    if (payloads[i] !== payloads[0] || methods[i] !== methods[0]) return false;
  }
  return true;
}

class OneAnswer implements PayloadWriter {
  readonly length: number;
  private readonly method: number;
  private readonly payload: Uint8Array;

  constructor(method: number, payload: Uint8Array) {
    this.length = 3 + payload.length;
    this.method = method;
    this.payload = payload;
  }

  writePayload(into: Uint8Array, at: number): void {
    into[at] = form.ALL;
    writeU16(into, at + 1, this.method);
    into.set(this.payload, at + 3);
  }
}

/** Encodes the answers [from, end) of the given arrays. */
class Answers implements PayloadWriter {
  readonly length: number;
  private readonly places: readonly number[];
  private readonly methods: readonly number[];
  private readonly payloads: readonly Uint8Array[];
  private readonly from: number;
  private readonly end: number;

  constructor(
    places: readonly number[],
    methods: readonly number[],
    payloads: readonly Uint8Array[],
    from: number,
    end: number,
    length: number,
  ) {
    this.length = length;
    this.places = places;
    this.methods = methods;
    this.payloads = payloads;
    this.from = from;
    this.end = end;
  }

  writePayload(into: Uint8Array, start: number): void {
    into[start] = form.LIST;
    let at = start + 1;
    for (let i = this.from; i < this.end; i++) {
      const payload = this.payloads[i] as Uint8Array;
      const { length } = payload;
      writeU16(into, at, this.places[i] as number);
      writeU16(into, at + 2, this.methods[i] as number);
      writeU32(into, at + 4, length);
      at += ANSWER_HEADER;
      if (length < 32) for (let j = 0; j < length; j++) into[at + j] = payload[j] as number;
      else into.set(payload, at);
      at += length;
    }
  }
}
