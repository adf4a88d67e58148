/**
 * Hands over the answer to a forwarded read that takes long, or is long (forwarded-reads.ts). The node that runs the read
 * answers with a ticket, and the client's node fetches the answer with it, part by part. The read then has no deadline, is
 * not hedged while it keeps its node busy, and needs no large message. Numbers are big-endian.
 *
 * ```
 * ticket                u8 9 | u32 the member that runs the read | u64 number
 * ANSWER_PART request   u64 number | u32 offset
 *             answer    u32 length of the whole answer, or 0 while the read runs | the part at that offset
 * ```
 *
 * Invariant: an answer is dropped with its last part, or when nobody asks for it any more.
 */

import { Lifetime } from '../background/lifetime.ts';
import type { DelayView } from '../cluster/cluster-view.ts';
import { LateWaits } from '../cluster/late-waits.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Peers } from '../cluster/peers.ts';
import { Failed, method } from '../cluster/rpc.ts';
import type { Timer, Timers } from '../env/env.ts';
import { EMPTY } from '../util/bytes.ts';
import { wire } from '../util/wire.ts';

/** The first byte of a ticket. No other answer to a forwarded request begins with it. */
const TICKET = 9;

const PART_BYTES = 256 * 1024;

/** An answer is copied in one tick, at both nodes. */
export const MAX_ANSWER_BYTES = 512 * 2 ** 20;

/** A read that ends within this time, with no more bytes than this, needs no ticket. */
const BRIEF = { ms: 100, bytes: 4 * PART_BYTES };

/** How long a request for a part waits for the read to end. */
const POLL_MS = 500;

const ABANDONED_MS = 10_000;

interface Ticket {
  readonly tag: number;
  readonly member: MemberId;
  readonly number: number;
}

interface PartRequest {
  readonly number: number;
  readonly offset: number;
}

interface Part {
  readonly length: number;
  readonly bytes: Uint8Array;
}

const TICKET_FORMAT = wire.struct<Ticket>({ tag: wire.u8, member: wire.u32, number: wire.u64 });
const TICKET_BYTES = 13;

export const ANSWER_PART = method({
  name: 'ANSWER_PART',
  number: 73,
  since: 'next',
  needs: 'long-answers',
  route: "client's node → replica",
  purpose: 'fetch a part of the answer to a long read',
  timeoutMs: 10 * POLL_MS,
  request: wire.struct<PartRequest>({ number: wire.u64, offset: wire.u32 }),
  answer: wire.struct<Part>({ length: wire.u32, bytes: wire.block }),
});

export interface LongAnswersOptions {
  readonly timers: Pick<Timers, 'after'>;
  readonly peers: Pick<Peers, 'ask'>;
  readonly view: Pick<DelayView, 'hasLaggingDisk' | 'onLateness'>;
  self(): MemberId;
  /** It must be above all numbers that this node used before it restarted. */
  readonly firstNumber: number;
}

interface Kept {
  readonly made: Promise<Uint8Array>;
  expiry: Timer;
}

export function isTicket(answer: Uint8Array): boolean {
  return answer[0] === TICKET && answer.length === TICKET_BYTES;
}

export class LongAnswers {
  private readonly options: LongAnswersOptions;
  private readonly kept = new Map<number, Kept>();
  private readonly life = new Lifetime();
  private readonly diskWaits: LateWaits;
  private last: number;

  constructor(options: LongAnswersOptions) {
    this.options = options;
    this.last = options.firstNumber;
    const { view } = options;
    this.diskWaits = new LateWaits({
      isLate: (member) => view.hasLaggingDisk(member),
      onLateness: (listener) => view.onLateness(listener),
    });
  }

  /** Resolves to the answer itself if it comes soon and is short, and otherwise to a ticket for it. */
  async offer(made: Promise<Uint8Array>): Promise<Uint8Array> {
    const answer = await this.within(BRIEF.ms, made);
    if (answer !== undefined && answer.length <= BRIEF.bytes) return answer;
    const number = ++this.last;
    this.kept.set(number, { made, expiry: this.dropLater(number) });
    return TICKET_FORMAT.encode({ tag: TICKET, member: this.options.self(), number });
  }

  /** Resolves to the answer for a ticket, or to undefined if its node no longer hands it over. */
  async fetch(ticket: Uint8Array): Promise<Uint8Array | undefined> {
    const { member, number } = TICKET_FORMAT.decode(ticket);
    let answer = EMPTY;
    for (let offset = 0; offset === 0 || offset < answer.length;) {
      const asked = this.options.peers.ask(member, ANSWER_PART, { number, offset });
      const part = await (offset === 0 ? this.unlessDiskLags(member, asked) : asked);
      if (part === undefined || part.length > MAX_ANSWER_BYTES) return undefined;
      if (offset === 0) answer = Buffer.allocUnsafe(part.length);
      if (part.bytes.length !== Math.min(PART_BYTES, answer.length - offset)) return undefined;
      answer.set(part.bytes, offset);
      offset += part.bytes.length;
    }
    return answer;
  }

  /** Answers an ANSWER_PART request. */
  async part({ number, offset }: PartRequest): Promise<Part | Failed> {
    const kept = this.kept.get(number);
    if (kept === undefined) return new Failed('unknown ticket');
    kept.expiry.cancel();
    kept.expiry = this.dropLater(number);
    const answer = await this.within(POLL_MS, kept.made);
    if (answer === undefined) return { length: 0, bytes: EMPTY };
    if (offset + PART_BYTES >= answer.length) {
      kept.expiry.cancel();
      this.kept.delete(number);
    }
    return { length: answer.length, bytes: answer.subarray(offset, offset + PART_BYTES) };
  }

  close(): void {
    this.life.end();
    this.kept.clear();
    this.diskWaits.clear();
  }

  /** A read that waits for a lagging disk is not long by itself, so another replica will answer it sooner. */
  private unlessDiskLags(member: MemberId, asked: Promise<Part | undefined>): Promise<Part | undefined> {
    if (this.options.view.hasLaggingDisk(member)) return Promise.resolve(undefined);
    return new Promise(
      (resolve) => void asked.then(this.diskWaits.until<Part | undefined>(member, undefined, resolve)),
    );
  }

  private dropLater(number: number): Timer {
    return this.life.after(this.options.timers, ABANDONED_MS, () => this.kept.delete(number));
  }

  private within(ms: number, made: Promise<Uint8Array>): Promise<Uint8Array | undefined> {
    return new Promise((resolve, reject) => {
      const timer = this.life.after(this.options.timers, ms, () => resolve(undefined));
      made.then(resolve, reject).finally(() => timer.cancel());
    });
  }
}
