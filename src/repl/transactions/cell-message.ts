/**
 * CELLS asks a replica about the elements of a collection that a transaction has locked. The content of a locked row does
 * not change, so any copy with that lock gives the same answers, and the replica keeps nothing between requests.
 */

import { Failed, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import {
  answerQuestion,
  type CellAnswer,
  type CellQuestion,
  pageBytes,
  question,
} from '../../keyspace/cells/cell-questions.ts';
import type { CellElements } from '../../keyspace/cells/element-cells.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { type RowName, wireRowName } from '../../keyspace/rows/row-name.ts';
import { isLockedBy } from '../../keyspace/state/row-state.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Replica } from '../replica/replica.ts';

/** The most bytes of questions or answers in one message. Questions beyond it are left unanswered. */
export const MAX_CELLS_BYTES = 8 * 1024 * 1024;

/** The replica serves other requests after this many questions or bytes. */
const SLICE_QUESTIONS = 128;
const SLICE_BYTES = 256 * 1024;

export interface LockedCollection {
  readonly row: RowName;
  /** The id of the transaction. It is zero for a read without locks, which needs exactly the version `lockedAt`. */
  readonly id: Version;
  /** The version under which the row was locked. An older copy may carry an earlier lock of the same transaction. */
  readonly lockedAt: Version;
}

export interface CellsRequest extends LockedCollection {
  readonly questions: readonly CellQuestion[];
}

const KINDS: readonly number[] = Object.values(question);

const wireQuestion = wire.struct<CellQuestion>({
  kind: wire.checked(wire.u8, 'kind of question', (kind) => KINDS.includes(kind)),
  lower: wire.name,
  upper: wire.name,
  reverse: wire.flag,
  amount: wire.u32,
  total: wire.u32,
});

export const CELLS = method({
  name: 'CELLS',
  number: 141,
  since: 'c29f7863',
  needs: 'fetched-cells',
  route: "transaction's node → replica",
  purpose: 'fetch some elements of a collection that is locked or being read',
  request: wire.struct<CellsRequest>({
    row: wireRowName,
    id: wireVersion,
    lockedAt: wireVersion,
    questions: wire.list(wireQuestion),
  }),
  answer: wire.list(
    wire.struct<CellAnswer>({
      lower: wire.name,
      upper: wire.name,
      elements: wire.list(wire.struct({ name: wire.name, value: wire.block })),
      amount: wire.u64,
    }),
  ),
});

/** Answers CELLS. `rest` yields to the event loop. Rejects with an `EngineError`. */
export async function answerCells(
  replica: Pick<Replica, 'load' | 'history'>,
  { row, id, lockedAt, questions }: CellsRequest,
  rest: () => Promise<void>,
): Promise<CellAnswer[] | Failed> {
  await replica.load(row);
  const present = replica.history.present(row);
  if (present === undefined) return new Failed('this node has no large collection under the key');
  const { version, value, cells } = present;
  try {
    const hasLock = isLockedBy(value, id);
    if (id.stamp === 0 ? !equalVersions(version, lockedAt) : !hasLock || compareVersions(version, lockedAt) < 0)
      return new Failed("this replica's copy has another version or lock");
    const answers = await answerAll(cells, questions, rest);
    return cells.isGone ? new Failed('the key was flushed or has moved') : answers;
  } finally {
    cells.release();
  }
}

async function answerAll(
  cells: CellElements,
  questions: readonly CellQuestion[],
  rest: () => Promise<void>,
): Promise<CellAnswer[]> {
  const answers: CellAnswer[] = [];
  for (let bytes = 0, restedAt = 0; answers.length < questions.length;) {
    try {
      const answer = answerQuestion(cells, questions[answers.length] as CellQuestion);
      bytes += pageBytes(answer);
      if (bytes > MAX_CELLS_BYTES) break;
      if (answers.push(answer) % SLICE_QUESTIONS > 0 && bytes - restedAt < SLICE_BYTES) continue;
      restedAt = bytes;
      await rest();
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
  return answers;
}
