/** Compares the tables of several replicas, by bucket or by key. It is pure, and yields only to let others run. */

import { hashesOf } from '../index/table-digest.ts';
import { type Chunk, selectTuples, type Table } from '../index/table.ts';
import { slotOfAddress } from '../index/segments/columns.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { ReplicaBuckets } from '../../routing/scans/replica-choice.ts';
import { agreedCounts } from './replica-lists.ts';

export interface Agreement<U> {
  /** The tuples of the buckets or keys for which all asked replicas have the same ones, once. */
  readonly chunks: Chunk[];
  readonly disputed: U[];
}

/** Requires: only one table has the tuples of each bucket, and if several were asked for it, all have its digest. */
export function* compareBuckets(
  tables: readonly Table[],
  buckets: ReplicaBuckets & { bucketOfSlot(slot: number): number },
): Generator<undefined, Agreement<number>> {
  const { disputed } = agreedCounts(tables, buckets);
  const offered = tables.flatMap(({ chunks }) => chunks);
  if (disputed.size === 0) return { chunks: offered, disputed: [] };
  const isAgreed = ({ addresses }: Chunk, place: number): boolean =>
    !disputed.has(buckets.bucketOfSlot(slotOfAddress(addresses[place] as number)));
  return { chunks: yield* selectEach(offered, isAgreed, new Pacer()), disputed: [...disputed] };
}

/** The tuples of one key in one table. */
interface Digest {
  readonly table: number;
  count: number;
  hash: number;
  /** How many tables have the same. */
  votes: number;
}

/** The work to look up one key. */
const KEY_COST = 100;

/** Requires: the tables have their keys. */
export function* compareKeys(
  tables: readonly Pick<Table, 'chunks'>[],
  buckets: ReplicaBuckets,
): Generator<undefined, Agreement<ByteText>> {
  const pacer = new Pacer();
  const first = new Map<ByteText, Digest>();
  for (const [table, { chunks }] of tables.entries()) {
    const digests = new Map<ByteText, Digest>();
    for (const chunk of chunks) {
      addDigests(digests, table, chunk);
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
    for (const [key, digest] of digests) {
      const known = first.get(key);
      if (known === undefined) first.set(key, digest);
      else if (known.count === digest.count && known.hash === digest.hash) known.votes++;
      budget.spend(KEY_COST);
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
  }
  const disputed: ByteText[] = [];
  const suppliers = new Set<number>();
  for (const [key, { votes, table }] of first) {
    if (votes === buckets.replicasOf(buckets.bucketOf(key))) suppliers.add(table);
    else if (first.delete(key)) disputed.push(key);
    budget.spend(KEY_COST);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  const kept: Chunk[][] = [];
  for (const table of suppliers) {
    const chunks = tables[table]?.chunks ?? [];
    const isSupplied = ({ keys }: Chunk, place: number): boolean => first.get(keys[place] as ByteText)?.table === table;
    kept.push(table === 0 && disputed.length === 0 ? [...chunks] : yield* selectEach(chunks, isSupplied, pacer));
  }
  return { chunks: kept.flat(), disputed };
}

function addDigests(digests: Map<ByteText, Digest>, table: number, chunk: Chunk): void {
  const hashes = hashesOf(chunk);
  budget.spend(hashes.length * KEY_COST);
  for (let place = 0; place < hashes.length; place++) {
    const key = chunk.keys[place] as ByteText;
    let digest = digests.get(key);
    if (digest === undefined) digests.set(key, (digest = { table, count: 0, hash: 0, votes: 1 }));
    digest.count++;
    digest.hash = (digest.hash + (hashes[place] as number)) | 0;
  }
}

function* selectEach(
  chunks: readonly Chunk[],
  keeps: (chunk: Chunk, place: number) => boolean,
  pacer: Pacer,
): Generator<undefined, Chunk[]> {
  const kept: Chunk[] = [];
  for (const chunk of chunks) {
    kept.push(selectTuples(chunk, (place) => keeps(chunk, place)));
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return kept;
}
