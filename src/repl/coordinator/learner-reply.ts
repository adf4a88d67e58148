/**
 * Answers a forwarded write after one round trip between nodes instead of two, if the client's node is a replica of the
 * row. In Paxos terms that node is a learner: it learns from its own acceptor that the value is chosen.
 *
 * ```
 * client's node ── FORWARD ──▶ coordinator ── ACCEPT of version B ──▶ the client's node and the other replicas
 *                              coordinator ── "done, once your own copy is B" ──▶ the client's node
 * ```
 *
 * The coordinator sends the reply as soon as the learner's vote is the only one missing from a majority. So once the
 * learner has durably accepted B, B is chosen and the learner answers the client. The learner may fail to accept B,
 * because it has promised a higher ballot or its disk is full or slow. It then asks the coordinator whether B was
 * chosen, and the coordinator answers when its attempt has ended.
 *
 * For rows under a lease, B is a version of the lease's journal.
 *
 * ```
 * learner reply   u8 5 | u64 stamp | u32 actor | the answer, as in run/cluster/codecs/forward-codec.ts
 * of a journal    u8 6 | u64 stamp | u32 actor | u16 the journal's slot | the same
 * question        u8 4 | u64 stamp | u32 actor | name of the row
 * its answer      u8 5 chosen | u8 3 uncertain
 * ```
 *
 * These are messages of the bus method FORWARD. Numbers are big-endian.
 */

import { copyInto, latin1, pooledBytes } from '../../util/bytes.ts';
import { readU16, writeU16 } from '../../cluster/big-endian.ts';
import type { Answer } from '../../cluster/bus.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import { isRowName, journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import { readVersion, VERSION_BYTES, writeVersion, type Version } from '../../keyspace/versions/version.ts';

/** First byte of a learner reply. */
export const LEARNER = 5;
const JOURNAL_LEARNER = 6;

/** First byte of the question. */
export const QUESTION_FORMAT = 4;

/** Answers to the question. */
export const IS_CHOSEN = Uint8Array.of(LEARNER);
export const UNCERTAIN = Uint8Array.of(3);

const NO_ANSWER: Answer = () => undefined;

const AFTER_VERSION = 1 + VERSION_BYTES;

/** The answer in payload[start…] becomes valid once the learner's copy of `row` has this version. */
export interface LearnerNotice {
  readonly row: RowName;
  readonly version: Version;
  readonly start: number;
}

/**
 * Encodes an early reply. The client's node may give `answer` to its client once its own replica has accepted
 * `version`. If the row is under a lease, `home` is the slot that stores the lease's journal.
 */
export function encodeLearnerReply(version: Version, answer: Uint8Array, home?: number): Uint8Array {
  const start = AFTER_VERSION + (home === undefined ? 0 : 2);
  const bytes = pooledBytes(start + answer.length);
  bytes[0] = home === undefined ? LEARNER : JOURNAL_LEARNER;
  writeVersion(bytes, 1, version);
  if (home !== undefined) writeU16(bytes, AFTER_VERSION, home);
  copyInto(bytes, start, answer, 0, answer.length);
  return bytes;
}

export function isLearnerReply({ 0: first }: Uint8Array): boolean {
  return first === LEARNER || first === JOURNAL_LEARNER;
}

/** `row` is the forwarded write's row. Returns undefined if the payload is malformed. Requires: `isLearnerReply`. */
export function decodeLearnerReply(payload: Uint8Array, row: RowName): LearnerNotice | undefined {
  const isOfJournal = payload[0] === JOURNAL_LEARNER;
  const start = AFTER_VERSION + (isOfJournal ? 2 : 0);
  if (payload.length <= start) return undefined;
  const version = readVersion(payload, 1);
  if (!isOfJournal) return { row, version, start };
  const home = readU16(payload, AFTER_VERSION);
  return { row: journalRowOf(home), version, start };
}

/** Encodes a learner's question whether the version in a learner reply was chosen. */
export function encodeQuestion(row: RowName, version: Version): Uint8Array {
  const bytes = Buffer.allocUnsafe(AFTER_VERSION + row.length);
  bytes[0] = QUESTION_FORMAT;
  writeVersion(bytes, 1, version);
  bytes.write(row, AFTER_VERSION, 'latin1');
  return bytes;
}

/** Throws `DamagedError`. */
export function decodeQuestion(payload: Uint8Array): { readonly row: RowName; readonly version: Version } {
  const row = latin1(payload, Math.min(AFTER_VERSION, payload.length), payload.length);
  if (!isRowName(row)) throw new DamagedError('invalid row name in a learner request');
  return { row, version: readVersion(payload, 1) };
}

/**
 * The versions that were announced in learner replies but are not known to be chosen. They are rare, and learners ask
 * about them soon. All writes of one version share its entry, so it cannot record their individual outcomes.
 */
export class NotChosen {
  private readonly stamps = new Set<number>();
  private readonly limit: number;
  /** Entries up to this stamp may have been dropped, so their outcome is unknown. */
  private forgotten: number;

  /** `earlier` is the newest stamp that an earlier process of this node may have issued. */
  constructor(earlier: number, limit = 10_000) {
    this.forgotten = earlier;
    this.limit = limit;
  }

  /** Requires: all stamps were issued by this node. */
  add(stamp: number): void {
    this.stamps.add(stamp);
    if (this.stamps.size <= this.limit) return;
    const [oldest] = this.stamps as Iterable<number> as [number];
    this.stamps.delete(oldest);
    this.forgotten = Math.max(this.forgotten, oldest);
  }

  /** Answers a learner's question. Requires: the attempt that proposed the stamp has ended. */
  answerOf(stamp: number): Uint8Array {
    return stamp <= this.forgotten || this.stamps.has(stamp) ? UNCERTAIN : IS_CHOSEN;
  }
}

/**
 * The coordinator's reply to one forwarded write. It is either the write's outcome or a learner reply. After a learner
 * reply the coordinator sends nothing more unless the learner asks.
 */
export class LearnerReply {
  /** Sends the answer to the current request. */
  answer: Answer = NO_ANSWER;
  private readonly otherwise: NotChosen;
  private told: Version | undefined = undefined;

  constructor(otherwise: NotChosen) {
    this.otherwise = otherwise;
  }

  /** Whether a learner reply was sent, in which case no further answer is expected. */
  get isTold(): boolean {
    return this.told !== undefined;
  }

  /** Must be called whenever the write runs. A second run means that the announced version was not chosen. */
  noteRun(): void {
    if (this.told !== undefined) this.otherwise.add(this.told.stamp);
  }

  /**
   * Sends a learner reply, unless one was sent already. `answered` builds the answer that is valid once the learner has
   * accepted `version`. If the row is under a lease, `home` is the slot that stores the lease's journal.
   */
  tellLearner(version: Version, answered: () => Uint8Array, home?: number): void {
    if (this.told !== undefined) return;
    this.told = version;
    this.answer(encodeLearnerReply(version, answered(), home));
  }

  /** Sends the final answer. If a learner reply was sent instead, records that its version was not chosen. */
  end(payload: Uint8Array): void {
    if (this.told === undefined) this.answer(payload);
    else this.otherwise.add(this.told.stamp);
  }
}
