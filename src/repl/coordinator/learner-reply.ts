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
 * learner reply   u8 5 | u64 stamp | u32 actor | the answer, as in routing/codecs/forward-codec.ts
 * of a journal    u8 6 | u64 stamp | u32 actor | u16 the journal's slot | the same
 * question        u8 4 | u64 stamp | u32 actor | name of the row
 * its answer      u8 5 chosen | u8 3 uncertain
 * ```
 *
 * These are messages of the bus method FORWARD. Numbers are big-endian.
 */

import { copyInto, latin1, pooledBytes } from '../../util/bytes.ts';
import { readU16, writeU16 } from '../../util/big-endian.ts';
import type { Answer } from '../../cluster/bus.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { isRowName, journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import { readVersion, VERSION_BYTES, writeVersion, type Version } from '../../keyspace/versions/version.ts';

/**
 * The first byte of an early reply to a forwarded write. The coordinator sends such a reply before the write is chosen,
 * and it becomes valid once the client's node has accepted the write as a replica.
 */
export const LEARNER = 5;
const JOURNAL_LEARNER = 6;

/**
 * The first byte of the message in which the client's node asks the coordinator whether the version named in an early
 * reply was chosen.
 */
export const QUESTION_FORMAT = 4;

/**
 * The coordinator's two possible answers when the client's node asks whether the version named in an early reply was
 * chosen.
 */
export const IS_CHOSEN = Uint8Array.of(LEARNER);
export const UNCERTAIN = Uint8Array.of(3);

const NO_ANSWER: Answer = () => undefined;

const AFTER_VERSION = 1 + VERSION_BYTES;

/**
 * A decoded early reply. The client's answer begins at offset `start` of the payload, and becomes valid once the
 * receiving node's own copy of `row` has `version`.
 */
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

/**
 * Decodes an early reply to a forwarded write of `row`. Returns undefined if the payload is malformed. Requires:
 * `isLearnerReply(payload)`.
 */
export function decodeLearnerReply(payload: Uint8Array, row: RowName): LearnerNotice | undefined {
  const isOfJournal = payload[0] === JOURNAL_LEARNER;
  const start = AFTER_VERSION + (isOfJournal ? 2 : 0);
  if (payload.length <= start) return undefined;
  const version = readVersion(payload, 1);
  if (!isOfJournal) return { row, version, start };
  const home = readU16(payload, AFTER_VERSION);
  return { row: journalRowOf(home), version, start };
}

/**
 * Encodes the message in which the client's node asks the coordinator whether the version named in an early reply was
 * chosen.
 */
export function encodeQuestion(row: RowName, version: Version): Uint8Array {
  const bytes = Buffer.allocUnsafe(AFTER_VERSION + row.length);
  bytes[0] = QUESTION_FORMAT;
  writeVersion(bytes, 1, version);
  bytes.write(row, AFTER_VERSION, 'latin1');
  return bytes;
}

/** Decodes the message that `encodeQuestion` produces. Throws `DamagedError` if it is malformed. */
export function decodeQuestion(payload: Uint8Array): { readonly row: RowName; readonly version: Version } {
  const row = latin1(payload, Math.min(AFTER_VERSION, payload.length), payload.length);
  if (!isRowName(row)) throw new DamagedError('invalid row name in a learner request');
  return { row, version: readVersion(payload, 1) };
}

/**
 * Remembers the versions that this coordinator announced in an early reply to a forwarded write, but that are not known
 * to be chosen. A small set is enough, because such versions are rare and the forwarding nodes ask about them soon. The
 * set is keyed by version, so it cannot distinguish between writes that were proposed together.
 */
export class NotChosen {
  private readonly stamps = new Set<number>();
  private readonly limit: number;
  /**
   * Entries up to this timestamp may have been evicted, or lost in a restart, so the outcome of those versions is
   * unknown.
   */
  private forgotten: number;

  /** `earlier` is the newest stamp that an earlier process of this node may have issued. */
  constructor(earlier: number, limit = 10_000) {
    this.forgotten = earlier;
    this.limit = limit;
  }

  /**
   * Records that the version with this timestamp is not known to be chosen. Requires: this node issued the timestamp.
   */
  add(stamp: number): void {
    this.stamps.add(stamp);
    if (this.stamps.size <= this.limit) return;
    const [oldest] = this.stamps as Iterable<number> as [number];
    this.stamps.delete(oldest);
    this.forgotten = Math.max(this.forgotten, oldest);
  }

  /**
   * Returns the encoded answer to the question whether the version with this timestamp was chosen. Requires: the
   * attempt that proposed the version has ended.
   */
  answerOf(stamp: number): Uint8Array {
    return stamp <= this.forgotten || this.stamps.has(stamp) ? UNCERTAIN : IS_CHOSEN;
  }
}

/**
 * The coordinator's reply to one forwarded write. It is either the write's outcome or a learner reply: an early answer
 * that becomes valid once the client's node has accepted the write itself. After a learner reply, the coordinator sends
 * nothing more unless that node asks.
 */
export class LearnerReply {
  /** Sends bytes to the client's node, as the answer to the request that it is waiting on. */
  answer: Answer = NO_ANSWER;
  /** Set if the learner is another node than the client's. An early reply goes there, and the final answer still follows. */
  private readonly toLearner: ((reply: Uint8Array) => void) | undefined;
  private readonly otherwise: NotChosen;
  private told: Version | undefined = undefined;
  private passed: Version | undefined = undefined;

  constructor(otherwise: NotChosen, toLearner?: (reply: Uint8Array) => void) {
    this.otherwise = otherwise;
    this.toLearner = toLearner;
  }

  /** Whether an early reply was sent, in which case the client's node expects no further answer. */
  get isTold(): boolean {
    return this.told !== undefined;
  }

  /**
   * Must be called whenever the write's handler runs. If it runs again after an early reply was sent, the version named
   * in that reply was not chosen.
   */
  noteRun(): void {
    if (this.told !== undefined) this.otherwise.add(this.told.stamp);
  }

  /**
   * Sends an early reply, unless one was sent already. `answered` builds the answer that is valid once the client's
   * node has accepted `version`. If the row is under a lease, `home` is the slot that stores the lease's journal.
   */
  tellLearner(version: Version, answered: () => Uint8Array, home?: number): void {
    if (this.told !== undefined || version === this.passed) return;
    if (this.toLearner === undefined) this.told = version;
    else this.passed = version;
    (this.toLearner ?? this.answer)(encodeLearnerReply(version, answered(), home));
  }

  /**
   * Sends the final answer. If an early reply was already sent, this sends nothing, and records that the version named
   * in that reply was not chosen.
   */
  end(payload: Uint8Array): void {
    if (this.told === undefined) this.answer(payload);
    else this.otherwise.add(this.told.stamp);
  }
}
