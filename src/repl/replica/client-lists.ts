/**
 * Serves CLIENT_LIST and CLIENT_COUNT: a LIST or COUNT for a client command such as SCAN or DBSIZE. The result must
 * include transactions that are committed but not yet applied. So the replica first waits until its pending journal
 * entries are written to the rows, and adds the names of its locked rows to the usual answer. The asking node then
 * looks up the transactions that hold those locks (reads/slot-quorums.ts).
 *
 * ```
 * request   u8 method: LIST or COUNT | the request of that method (slot-list.ts)
 * answer    the locked rows (keyspace/rows/locked-rows.ts) | u32 number of digests, each u32 | the method's answer
 * ```
 *
 * The answer to a COUNT has a Merkle digest for each slot (hash-trees.ts), or 0 if the digest is unknown. The digests
 * are needed because two replicas may have the same number of rows without having the same rows.
 *
 * COUNT_SUMS is a shorter form of CLIENT_COUNT (count-sums.ts). Its answer has the same envelope, without digests.
 *
 * ```
 * request   u8 0 | u8 physical database, 255 = all | slots
 * answer    for each part of a requested range that lies in one block of 128 slots: u64 live rows | u32 hash
 * ```
 */

import type { CountSum, CountSums } from './count-sums.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { HashTrees } from './hash-trees.ts';
import { type LockedRows, type Locks, readLocks, writeLocks } from '../../keyspace/rows/locked-rows.ts';
import type { Replica } from './replica.ts';
import { ANY_DATABASE, type SlotRange, LIST, COUNT, type CountRequest, hasSlot, wireSlots } from './slot-list.ts';
import { priority } from '../../cluster/frame.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, Failed } from '../../cluster/rpc.ts';
import { wire, type Codec } from '../../util/wire.ts';
import type { SlotQueries } from './slot-queries.ts';

export interface ClientListDeps {
  readonly replica: Pick<Replica, 'journals' | 'isThere'>;
  readonly locked: LockedRows;
  readonly trees: Pick<HashTrees, 'shortDigest'>;
  readonly sums: CountSums;
  readonly queries: Pick<SlotQueries, 'list' | 'count' | 'whenCountable'>;
}

export interface WithLocks<T> {
  readonly locks: Locks;
  readonly digests: readonly number[];
  /** The answer to the ordinary LIST or COUNT. */
  readonly plain: T;
}

const ENVELOPE = wire.struct({
  locks: wire.field<Locks>(writeLocks, readLocks),
  digests: wire.list(wire.u32),
  plain: wire.rest,
});

function withLocks<T, Request>(codec: Codec<T, Request>): Codec<WithLocks<T>, Request> {
  return {
    encode: (answer, request) => ENVELOPE.encode({ ...answer, plain: codec.encode(answer.plain, request) }),
    decode(bytes, request) {
      const answer = ENVELOPE.decode(bytes);
      return { ...answer, plain: codec.decode(answer.plain, request) };
    },
  };
}

export const CLIENT_LIST = method({
  name: 'CLIENT_LIST',
  number: 44,
  tag: LIST.number,
  since: '9acbb08',
  needs: 'client-lists',
  route: "client's node → replica",
  purpose: 'a LIST that also names locked keys',
  priority: priority.REPAIR,
  request: LIST.request,
  answer: withLocks(LIST.answer),
});

export const CLIENT_COUNT = method({
  name: 'CLIENT_COUNT',
  number: 44,
  tag: COUNT.number,
  since: '9acbb08',
  needs: 'client-lists',
  route: "client's node → replica",
  purpose: 'a COUNT that also names locked keys',
  priority: priority.REPAIR,
  request: COUNT.request,
  answer: withLocks(COUNT.answer),
});

const SUM = wire.field<CountSum>(
  (writer, { count, hash }) => writer.u64(count).u32(hash),
  (reader) => ({ count: reader.u64(), hash: reader.u32() }),
);

type SlotsRequest = Pick<CountRequest, 'database' | 'slots'>;

export const COUNT_SUMS = method<SlotsRequest, WithLocks<readonly CountSum[]>>({
  name: 'COUNT_SUMS',
  number: 44,
  tag: 0,
  since: 'c29f7863',
  needs: 'count-sums',
  route: "client's node → replica",
  purpose: 'count the keys of ranges of slots, and name locked keys',
  priority: priority.REPAIR,
  request: wire.struct({ database: wire.u8, slots: wireSlots }),
  answer: withLocks(wire.repeated(SUM)),
});

export function serveClientLists(peers: Peers, deps: ClientListDeps): void {
  const { queries, sums } = deps;
  peers.serve(CLIENT_LIST, (request, { epoch }) => answer(deps, request, [], () => queries.list(request, epoch)));
  peers.serve(CLIENT_COUNT, (request, { epoch }) =>
    answer(deps, request, request.slots, () => queries.count(request, epoch)),
  );
  peers.serve(COUNT_SUMS, (request, { epoch }) => {
    const { slots, database } = request;
    return answer(deps, request, [], () => queries.whenCountable(slots, epoch, () => sums.of(slots, database)));
  });
}

/** Rejects with an `EngineError`. */
async function answer<T>(
  { replica, locked, trees }: ClientListDeps,
  { slots, database }: SlotsRequest,
  digested: readonly SlotRange[],
  answerPlainly: () => Promise<T | Failed>,
): Promise<WithLocks<T> | Failed> {
  if (!(await replica.journals.stillness(slots))) return new Failed('a journal entry is still pending');
  locked.forget((row) => !replica.isThere(slotOfRow(row)));
  // The locks are listed before the rows are read, so that no committed transaction is missed. If a transaction
  // releases its lock between the two steps, its write is already in the rows when they are read.
  const locks = locked.select(
    (row) => hasSlot(slots, slotOfRow(row)) && (database === ANY_DATABASE || row.charCodeAt(2) === database),
  );
  const digests = digestsOf(trees, digested);
  const plain = await answerPlainly();
  return plain instanceof Failed ? plain : { locks, digests, plain };
}

function digestsOf(trees: ClientListDeps['trees'], slots: readonly SlotRange[]): number[] {
  const digests: number[] = [];
  for (const { from, end } of slots) {
    for (let slot = from; slot < end; slot++) digests.push(trees.shortDigest(slot));
  }
  return digests;
}
