/**
 * Learner replies: a forwarded change is answered after one round trip between nodes instead of two, if the client's
 * node owns the row itself. In Paxos' terms that node is a learner, and learns of the choice from its own acceptor.
 *
 * ```
 * client's node ── FORWARD ──▶ coordinator ── ACCEPT of version B ──▶ the client's node and the other owners
 *                              coordinator ── "done, once your own copy is B" ──▶ the client's node
 * ```
 *
 * The reply leaves once only the learner is missing from a majority. So when the learner's own copy is B, and durable, a
 * majority has accepted: B is chosen, and the client is answered. If its copy does not become B (it had promised another
 * coordinator more, or its disk is full or slow), the learner asks what became of B, and the coordinator answers once its
 * attempt is over.
 *
 * Where the rows have a journal (journal/), B is a version of the journal.
 *
 * ```
 * learner reply   u8 5 | u64 stamp | u32 actor | the answer that holds then, as FORWARD's (run/cluster/forward-codec.ts)
 * of a journal    u8 6 | u64 stamp | u32 actor | u16 the journal's slot | the same
 * question        u8 4 | u64 stamp | u32 actor | name of the row
 * its answer      u8 5 chosen | u8 3 uncertain
 * ```
 *
 * Big-endian; these are messages of method FORWARD.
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

const NOBODY: Answer = () => undefined;

const AFTER_VERSION = 1 + VERSION_BYTES;

/** What holds once the learner's copy of `row` has this version: payload[start] and all that follows. */
export interface LearnerNotice {
  readonly row: RowName;
  readonly version: Version;
  readonly start: number;
}

/** `answer`: what holds then. `home`: as in `RowTask.tellLearner`. */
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

/** `row`: of the forwarded change. undefined: it is damaged. Requires: `isLearnerReply`. */
export function decodeLearnerReply(payload: Uint8Array, row: RowName): LearnerNotice | undefined {
  const isOfJournal = payload[0] === JOURNAL_LEARNER;
  const start = AFTER_VERSION + (isOfJournal ? 2 : 0);
  if (payload.length <= start) return undefined;
  const version = readVersion(payload, 1);
  if (!isOfJournal) return { row, version, start };
  const home = readU16(payload, AFTER_VERSION);
  return { row: journalRowOf(home), version, start };
}

/** The question what became of a version that a learner was told of. */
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
  if (!isRowName(row)) throw new DamagedError('a question about no row');
  return { row, version: readVersion(payload, 1) };
}

/**
 * Versions that learners were told of, and that were not chosen or not known to be: few, and soon asked for. The changes of one version
 * share its entry, so nothing is said of what was chosen instead.
 */
export class NotChosen {
  private readonly stamps = new Set<number>();
  private readonly limit: number;
  /** Nothing is known of some stamps up to this one. */
  private forgotten: number;

  /** `earlier`: the newest stamp that an earlier process of this node may have given. */
  constructor(earlier: number, limit = 10_000) {
    this.forgotten = earlier;
    this.limit = limit;
  }

  /** Requires: stamps of one node. */
  add(stamp: number): void {
    this.stamps.add(stamp);
    if (this.stamps.size <= this.limit) return;
    const [oldest] = this.stamps as Iterable<number> as [number];
    this.stamps.delete(oldest);
    this.forgotten = Math.max(this.forgotten, oldest);
  }

  /** The answer to the question about a version whose attempt is over. */
  answerOf(stamp: number): Uint8Array {
    return stamp <= this.forgotten || this.stamps.has(stamp) ? UNCERTAIN : IS_CHOSEN;
  }
}

/**
 * What a coordinator answers to the node that forwarded a change: its outcome; or a learner reply, and after that only
 * whether that version was chosen, if asked.
 */
export class LearnerReply {
  /** For the request that is under way. */
  answer: Answer = NOBODY;
  private readonly otherwise: NotChosen;
  private told: Version | undefined = undefined;

  constructor(otherwise: NotChosen) {
    this.otherwise = otherwise;
  }

  /** The learner was told: nobody waits for another answer. */
  get isTold(): boolean {
    return this.told !== undefined;
  }

  /** To be called when the change runs: what a learner was told of an earlier run is not in the row's state. */
  noteRun(): void {
    if (this.told !== undefined) this.otherwise.add(this.told.stamp);
  }

  /**
   * Only the first call counts. `answered` makes the answer that holds once the learner has accepted this version. `home`: as in
   * `RowTask.tellLearner`.
   */
  tellLearner(version: Version, answered: () => Uint8Array, home?: number): void {
    if (this.told !== undefined) return;
    this.told = version;
    this.answer(encodeLearnerReply(version, answered(), home));
  }

  /** The change is over with this answer; if the learner was told another one, its version was not chosen. */
  end(payload: Uint8Array): void {
    if (this.told === undefined) this.answer(payload);
    else this.otherwise.add(this.told.stamp);
  }

  /** Resets it for the next request. */
  clear(): void {
    this.answer = NOBODY;
    this.told = undefined;
  }
}
