/**
 * Reads the keys of an ordered range from a quorum of each slot's replicas (docs/design/order.md).
 *
 * Replicas list only their live keys, without versions. If all replicas of a quorum list a key, or none does, then so does
 * the one with the newest version. Any other key, and any locked one, is decided by a quorum read, which knows about
 * tombstones, flush markers and transactions.
 */

import type { MemberId } from '../../cluster/member.ts';
import { readFailureText, UNLISTED } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { tickEnd } from '../../env/env.ts';
import {
  commonPrefix,
  isEmptyRange,
  isPassed,
  type KeyPage,
  type KeyPages,
  type KeyRange,
  type OrderedKey,
  type OrderedQuery,
  rangeAfter,
  sortKeys,
} from '../../keyspace/order/key-range.ts';
import { slotOfKey } from '../../keyspace/rows/buckets.ts';
import { rowType, type RowType, shownType } from '../../keyspace/rows/head.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import type { RowReader } from '../../repl/reads/row-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { bytesOf } from '../../util/bytes.ts';
import { awaited } from '../../commands/waiting.ts';
import type { CoversSlot } from '../../dispatch/cluster/shard.ts';
import { askWhileHealthy, type ChoiceDeps, type Need, Unanswered, withChoice } from './choice-rounds.ts';
import type { ReplicaChoice } from './replica-choice.ts';
import { RANGE, type RangeAnswer, rangeOutcome, type RangeRequest } from './range-message.ts';

/** How many disputed keys are read at the same time. */
const READS_AT_ONCE = 128;

export interface QuorumPagesDeps {
  readonly replicas: ChoiceDeps;
  readonly reader: RowReader;
  /** The physical number of the database. */
  readonly database: number;
  /** Returns the slots that the command covers, or undefined for all slots. */
  covers(): CoversSlot | undefined;
  wallMs(): number;
  deadlineMs(): number;
}

interface MergedPage {
  readonly agreed: OrderedKey[];
  readonly disputed: readonly ByteText[];
  readonly last: KeyPage['last'];
}

export class QuorumPages implements KeyPages {
  private readonly deps: QuorumPagesDeps;
  private readonly query: OrderedQuery;
  private readonly need: Need;
  private readonly covers: CoversSlot | undefined;
  /** The part of the range that has not been read yet. */
  private range: KeyRange;

  constructor(deps: QuorumPagesDeps, query: OrderedQuery) {
    this.deps = deps;
    this.query = query;
    this.range = query.range;
    this.covers = deps.covers();
    this.need = {
      prefixes: [commonPrefix(query.range)],
      capability: 'ordered-prefixes',
      demand: () => (tally, mask) => tally.isQuorum(mask),
      failure: UNLISTED,
    };
  }

  /** Throws `CommandError`. */
  *next(count: number): Sliced<KeyPage | undefined> {
    if (isEmptyRange(this.range)) return { keys: [], last: undefined };
    const { covers, query } = this;
    const merged = yield* withChoice(this.deps.replicas, this.need, (choice) => this.list(choice, count));
    if (merged === undefined) return undefined;
    const { agreed, disputed, last } = merged;
    for (let at = 0; at < disputed.length; at += READS_AT_ONCE) {
      const read = yield* awaited(Promise.all(disputed.slice(at, at + READS_AT_ONCE).map((key) => this.read(key))));
      for (const each of read) if (each.type !== rowType.DELETED) agreed.push(each);
    }
    if (last !== undefined) this.range = rangeAfter(this.range, last, query.reverse);
    const keys = covers === undefined ? agreed : agreed.filter(({ key }) => covers(slotOfKey(key)));
    return { keys: sortKeys(keys, query.reverse), last };
  }

  /** Replicas keep nothing between pages. */
  close(): void {}

  private *list(choice: ReplicaChoice, count: number): Sliced<MergedPage | undefined> {
    const { range, deps } = this;
    const { reverse, needsTypes } = this.query;
    const expiryMs = deps.wallMs();
    const asked = [...choice.bucketsByMember()];
    const asking = asked.map(([member, buckets]) =>
      this.ask(member, { buckets, database: deps.database, expiryMs, count, range, reverse, needsTypes }, choice),
    );
    const answers = yield* awaited(Promise.all(asking));
    if (answers.some((answer) => answer?.outcome === rangeOutcome.UNORDERED)) return undefined;
    const silent = asked.filter((_, i) => answers[i]?.outcome !== rangeOutcome.LISTED).map(([member]) => member);
    if (silent.length > 0) throw new Unanswered(silent);
    return mergePages(answers as RangeAnswer[], this.query, (key) => choice.replicasOf(choice.bucketOf(key)));
  }

  private async ask(
    to: MemberId,
    request: RangeRequest,
    { layout, untilLate }: ReplicaChoice,
  ): Promise<RangeAnswer | undefined> {
    const { replicas } = this.deps;
    const isSelf = to === replicas.view.self;
    // Requests to other replicas are sent at the end of the tick, and they should work while this one does.
    if (isSelf) await tickEnd(replicas.env.timers);
    const answer = await askWhileHealthy(replicas, to, RANGE, request, { epoch: layout.epoch, untilLate });
    if (!isSelf && answer?.outcome === rangeOutcome.REFUSED) replicas.view.learn(to, answer.epoch);
    return answer;
  }

  /** The type is DELETED if the key does not exist. */
  private async read(key: ByteText): Promise<OrderedKey> {
    const { deps } = this;
    const row = rowNameOf(deps.database, bytesOf(key), 0, key.length);
    const read = await deps.reader.readLater(row, { level: QUORUM, elements: 'none', deadlineMs: deps.deadlineMs() });
    if (read.kind !== 'done') throw new CommandError(readFailureText(read.kind));
    if (read.state === undefined) return { key, type: rowType.DELETED };
    const { type, expiresAtMs } = decodeRowState(read.state);
    return { key, type: expiresAtMs !== 0 && expiresAtMs <= deps.wallMs() ? rowType.DELETED : shownType(type) };
  }
}

/** The result ends where the shortest page ends. `askedFor` returns how many replicas were asked for a key. */
function mergePages(
  pages: readonly RangeAnswer[],
  { reverse, needsTypes }: OrderedQuery,
  askedFor: (key: ByteText) => number,
): MergedPage {
  let last: ByteText | undefined;
  for (const page of pages) if (page.last !== undefined && isPassed(page.last, last, reverse)) ({ last } = page);
  const disputed = new Set(pages.flatMap(({ locked }) => locked.filter((key) => isPassed(key, last, reverse))));
  const listed = new Map<ByteText, { readonly key: ByteText; readonly type: RowType; votes: number }>();
  for (const { keys } of pages) {
    for (const { key, type } of keys) {
      if (!isPassed(key, last, reverse)) break;
      const known = listed.get(key);
      if (known === undefined) listed.set(key, { key, type, votes: 1 });
      else if (!needsTypes || known.type === type) known.votes++;
    }
  }
  const agreed: OrderedKey[] = [];
  for (const each of listed.values()) {
    if (each.votes < askedFor(each.key)) disputed.add(each.key);
    else if (!disputed.has(each.key)) agreed.push(each);
  }
  return { agreed, disputed: [...disputed], last };
}
