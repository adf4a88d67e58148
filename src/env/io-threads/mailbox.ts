/**
 * One end of the channel between the main thread and an I/O thread: a ring and a doorbell in each direction. The
 * records of a tick are published together, and a thread that is busy looks for them without being woken.
 *
 * Invariants
 * - Records arrive in the order in which they were sent. Those that find the ring full wait in a backlog, which the
 *   windows of the connections bound (records.ts).
 * - A ring is read once in a tick, so a sender cannot prolong the receiver's tick.
 */

import type { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import { copyOf } from '../../util/bytes.ts';
import type { Pipe } from '../linux.ts';
import { answerDoorbell, ringDoorbell } from './doorbell.ts';
import { RECORD_MAX_BYTES, RingReader, type RingRecord, RingWriter } from './ring.ts';

/** The mailbox's own kinds of records: a part of an object, and the news that a full ring has been read. */
const PART = -2;
const ROOM = -3;

const NOTHING = new Uint8Array(0);

/** One direction of the channel. */
export interface Lane {
  readonly ring: SharedArrayBuffer;
  readonly doorbell: Pipe;
}

export interface MailboxOptions {
  readonly inbox: Lane;
  readonly outbox: Lane;
  /** Runs the callback once the records of this tick have been sent. */
  readonly defer: (callback: () => void) => void;
  readonly onRecord: (record: RingRecord) => void;
  /** `hasRoom` has become true again. */
  readonly onRoom?: () => void;
}

interface WaitingRecord {
  readonly kind: number;
  readonly id: number;
  readonly value: number;
  readonly bytes: Uint8Array;
}

export class Mailbox {
  readonly #options: MailboxOptions;
  readonly #reader: RingReader;
  readonly #writer: RingWriter;
  readonly #doorbell: Socket;
  readonly #backlog: WaitingRecord[] = [];
  readonly #parts: Uint8Array[] = [];
  #isPublishDue = false;

  constructor(options: MailboxOptions) {
    this.#options = options;
    this.#reader = new RingReader(options.inbox.ring);
    this.#writer = new RingWriter(options.outbox.ring);
    this.#doorbell = answerDoorbell(options.inbox.doorbell, this.#receive);
  }

  /** Lets the event loop end although records may still arrive. */
  unref(): void {
    this.#doorbell.unref();
  }

  /** Whether there is no backlog. */
  get hasRoom(): boolean {
    return this.#backlog.length === 0;
  }

  /** Copies bytes[start, end). Requires: `kind` is not negative, and the bytes are at most `RECORD_MAX_BYTES`. */
  send(kind: number, id: number, value = 0, bytes: Uint8Array = NOTHING, start = 0, end = bytes.length): void {
    if (this.#backlog.length > 0 || !this.#writer.add(kind, id, value, bytes, start, end))
      this.#backlog.push({ kind, id, value, bytes: copyOf(bytes.subarray(start, end)) });
    this.#publishSoon();
  }

  /** Sends an object of any size, for which the receiver of the record calls `takeObject`. */
  sendObject(kind: number, id: number, object: unknown): void {
    const bytes = serialize(object);
    for (let at = 0; at < bytes.length; at += RECORD_MAX_BYTES)
      this.send(PART, id, 0, bytes, at, Math.min(bytes.length, at + RECORD_MAX_BYTES));
    this.send(kind, id);
  }

  takeObject(): unknown {
    return deserialize(Buffer.concat(this.#parts.splice(0)));
  }

  #publishSoon(): void {
    if (this.#isPublishDue) return;
    this.#isPublishDue = true;
    this.#options.defer(this.#publish);
  }

  readonly #publish = (): void => {
    this.#isPublishDue = false;
    if (this.#writer.publish()) ringDoorbell(this.#options.outbox.doorbell);
  };

  readonly #receive = (): void => {
    const reader = this.#reader;
    if (reader.consume(this.#onRecord)) {
      if (reader.takeWishForRoom()) this.send(ROOM, 0);
      if (this.#backlog.length > 0) this.#sendBacklog();
    } else if (reader.fallAsleep()) return;
    setImmediate(this.#receive);
  };

  readonly #onRecord = (record: RingRecord): void => {
    if (record.kind >= 0) this.#options.onRecord(record);
    else if (record.kind === PART) this.#parts.push(copyOf(record.view()));
  };

  #sendBacklog(): void {
    const backlog = this.#backlog;
    const unsent = backlog.findIndex(
      ({ kind, id, value, bytes }) => !this.#writer.add(kind, id, value, bytes, 0, bytes.length),
    );
    if (unsent === 0) return;
    backlog.splice(0, unsent < 0 ? backlog.length : unsent);
    this.#publishSoon();
    if (unsent < 0) this.#options.onRoom?.();
  }
}
