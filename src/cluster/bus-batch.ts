/**
 * All requests of one turn to a peer by one method, sent as one request of the bus; their answers come in as few
 * messages as possible. A request costs the bus about the same whether it carries one question or a hundred, and a
 * coordinator has a question for each owner with every change.
 *
 * ```
 * BATCH    the method's requests, one behind the other: u32 length | payload, at least one
 * PARTS    some of the answers: u8 1 | each: u16 place of the request | u16 method | u32 length | payload
 *          or to all that have none yet: u8 2 | u16 method | payload
 * ANSWER   the last of the answers, as PARTS; or by another method than METHOD_ANSWERED, what is said to all that have none
 * ```
 *
 * Big-endian; valid if and only if lengths and indexes fit, else a `DamagedError`, which closes the connection.
 *
 * Invariants: each request of a batch ends exactly once, as if it had been sent alone: those without an answer end as
 * the batch does, or `unknown` if its last answer left them out. Answers leave at the end of the turn that gave them,
 * so a slow request does not hold back the answers to others.
 */

import { assert } from '../util/assert.ts';
import { compareRanges } from '../util/bytes.ts';
import { readU16, readU32, writeU16, writeU32 } from './big-endian.ts';
import { UNKNOWN, type BusOutcome, type Outgoing } from './bus-core.ts';
import { busMethod, METHOD_ANSWERED } from './bus-method.ts';
import { DamagedError } from './byte-cursor.ts';
import { PartMessage, priority, type Message, type PayloadWriter } from './frame.ts';

/** A batch, or a message of answers, that has reached this size is closed, so that others may go in between. */
export const BATCH_BYTES = 64 * 1024;

/** Requests of one batch. Their indexes have 16 bits. */
export const BATCH_PARTS = 4_096;

/** Largest difference between the deadlines in a batch, which ends as a whole. */
const DEADLINES_APART_MS = 50;

const form = { LIST: 1, ALL: 2 } as const;

/** Length of the header of a request in a batch, and of one answer in a list. */
export const REQUEST_HEADER = 4;
const ANSWER_HEADER = 8;

export type Ended = (outcome: BusOutcome) => void;

/** Takes the outcomes of many requests, which cost no closure each; `about` is what was given with the request. */
export interface Asker<T> {
  ended(outcome: BusOutcome, about: T): void;
}

/** For a request with a callback of its own. */
export const CALLBACK: Asker<Ended> = {
  ended(outcome, ended) {
    ended(outcome);
  },
};

/** Whether requests of this kind are frequent enough to be batched. */
export function isBatched({ method, priority: level, payload }: Outgoing): boolean {
  const isFrequent = method === busMethod.OWNER || method === busMethod.FORWARD;
  return isFrequent && level === priority.CLIENT && payload.length < BATCH_BYTES;
}

/** Requests to one peer by one method that are sent as one, until each has ended. Whoever makes it adds requests until `seal`. */
export abstract class Bundle implements PayloadWriter {
  readonly method: number;
  readonly priority = priority.CLIENT;
  readonly epoch: number;
  deadlineMs: number;
  /** Which requests have ended; undefined: none. */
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

  /** Number of requests, and their bytes. */
  abstract readonly count: number;
  abstract readonly length: number;
  /** It is about to leave. */
  abstract seal(): void;
  abstract writePayload(into: Uint8Array, start: number): void;
  /** Of its first request. Requires: not written yet. */
  protected abstract firstPayload(): Uint8Array;
  /** The requests [from, to) have ended alike; each does so once. */
  protected abstract endRequests(from: number, to: number, outcome: BusOutcome): void;

  /** Its only request, which is cheaper to send alone; looked at once, when it leaves. */
  get lone(): { readonly outgoing: Outgoing; readonly ended: Ended } | undefined {
    if (this.count !== 1) return undefined;
    const { method, deadlineMs, epoch } = this;
    const outgoing = { method, priority: this.priority, deadlineMs, epoch, payload: this.firstPayload() };
    return { outgoing, ended: (outcome) => this.endRequests(0, 1, outcome) };
  }

  /** Takes answers of the peer to some of the requests. Throws `DamagedError`. */
  parts(message: Message): void {
    const { payload } = message;
    const { length } = payload;
    if (payload[0] === form.ALL && length >= 3) {
      this.endRest({ kind: 'answered', message: new PartMessage(message, readU16(payload, 1), payload, 3, length) });
      return;
    }
    if (payload[0] !== form.LIST) throw new DamagedError('answers of no known form');
    const ended = (this.endedPlaces ??= new Uint8Array(this.count));
    for (let at = 1; at < length;) {
      if (length - at < ANSWER_HEADER) throw new DamagedError('half an answer of a batch');
      const place = readU16(payload, at);
      const start = at + ANSWER_HEADER;
      const end = start + readU32(payload, at + 4);
      if (end > length || place >= ended.length) throw new DamagedError('an answer beyond its batch');
      const method = readU16(payload, at + 2);
      let to = place + 1;
      let next = end;
      // An owner mostly says the same to all but a few.
      for (; ended[to] === 0 && isRepeated(payload, at, end, next, to); to++) next += end - at;
      at = next;
      const from = ended[place] === 0 ? place : place + 1;
      if (this.isOver || from === to) continue;
      // Mostly one, for which `fill` would call into the runtime.
      for (let i = from; i < to; i++) ended[i] = 1;
      this.endRequests(from, to, { kind: 'answered', message: new PartMessage(message, method, payload, start, end) });
    }
  }

  /** Takes the outcome of the batch. Throws `DamagedError`. */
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

/** Whether the answer in list[start, end) stands at `next` again, for the request at `place`. */
function isRepeated(list: Uint8Array, start: number, end: number, next: number, place: number): boolean {
  const nextEnd = next + end - start;
  if (nextEnd > list.length || readU16(list, next) !== place) return false;
  return compareRanges(list, start + 2, end, list, next + 2, nextEnd) === 0;
}

/** Requests of anybody. */
export class Batch extends Bundle {
  /** Bytes of all requests. */
  length = 0;
  private payloads: Uint8Array[] = [];
  /** Who waits for the requests without an answer yet, by index, and what each was told about its request. */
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

  /** Requires: not written yet. */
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

/** The callback for one request. */
export function endedOf<T>(asker: Asker<T>, about: T): Ended {
  return (outcome) => asker.ended(outcome, about);
}

/** Requests that a peer has sent as one batch, until all are answered. */
export class ArrivedBatch {
  readonly message: Message;
  /** Number of requests, and of those not answered yet. */
  readonly count: number;
  open: number;
  /** Where each request ends in the message's payload; the next one begins REQUEST_HEADER after that. */
  private readonly ends: number[] = [];
  private readonly given: Uint8Array;
  private readonly answered: (count: number, isFirst: boolean) => void;
  /** The same answer to all requests; not sent yet. */
  private toAll: Uint8Array | undefined = undefined;
  /** Answers that were not sent yet. */
  private places: number[] = [];
  private methods: number[] = [];
  private payloads: Uint8Array[] = [];

  /**
   * `answered` is called with the number of new answers; `isFirst`: the first since the last `tell`. Throws
   * `DamagedError`.
   */
  constructor(message: Message, answered: (count: number, isFirst: boolean) => void) {
    this.message = message;
    this.answered = answered;
    const { payload } = message;
    const { ends } = this;
    for (let at = 0; at < payload.length;) {
      if (payload.length - at < REQUEST_HEADER) throw new DamagedError('half a request of a batch');
      at += REQUEST_HEADER + readU32(payload, at);
      if (at > payload.length) throw new DamagedError('a request beyond its batch');
      ends.push(at);
    }
    this.count = ends.length;
    if (this.count === 0 || this.count > BATCH_PARTS) throw new DamagedError('a batch of no or too many requests');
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

  /** A request as if it had been sent alone. To be called only in the call that brought the batch. */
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

  /** Sends the answers since the last call, in messages of bounded size; `isLast`: no more will follow. */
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

/** Most owners answer all requests of a batch with the same bytes. */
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

/** The answers [from, end) of these lists. */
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
