/**
 * Finds the tuples of all matches without reading their rows (docs/design/queries.md), one range of key hashes at a time:
 *
 * 1. One replica of each bucket sends its tuples, and all send a digest. The buckets whose digests agree are done.
 * 2. The other buckets are asked for again, from all and with their keys. The keys on which the tables agree are done.
 * 3. The remaining keys are read, and so are the locked ones.
 *
 * If a replica cannot make a table, the remaining matches are listed and read.
 */

import type { Sliced } from '../../commands/sliced.ts';
import { projectionTask } from '../index/document-tasks.ts';
import { keyHash } from '../index/local-search.ts';
import {
  ALL_HASHES,
  type Chunk,
  chunksOf,
  type KeyTuples,
  type Table,
  type TableAnswer,
  type TableRequest,
} from '../index/table.ts';
import { inspectRow, stampOf } from '../index/view-document.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { valuesOf } from '../query/column.ts';
import type { Projection } from '../query/projection.ts';
import type { Search } from '../query/search.ts';
import { budget } from '../../util/budget.ts';
import { MAX_READ_KEYS } from './query-core.ts';
import { matchesOf, type QuerySource, type Replicas } from './query-run.ts';
import type { Caller, Load, Matches, Tuples } from './search-service.ts';
import { type Agreement, compareBuckets, compareKeys } from './table-agreement.ts';

/** The size of one replica's table, and the share of the heap that those of all replicas may take. */
const MAX_TABLE_BYTES = 32 * 2 ** 20;
const HEAP_SHARE = 1 / 8;

/** Each range costs the replicas a pass over all matches. Beyond this many ranges, reading the rows is cheaper. */
const MAX_RANGES = 2048;

type Refusal = Exclude<TableAnswer, { kind: 'table' }>;

interface Compared<U> extends Agreement<U> {
  readonly kind: 'compared';
  readonly locked: readonly ByteText[];
  /** What all replicas have sent. */
  readonly offered: readonly Chunk[];
}

export class TableWalk implements Tuples {
  private readonly sourceFor: (caller: Caller) => QuerySource;
  private readonly projection: Projection;
  private readonly load: Load<Omit<KeyTuples, 'key'>>;
  private readonly rows: Matches<Omit<KeyTuples, 'key'>>;
  private usesTables: boolean;
  /** The hashes below `from` are done, but for `ready` and `unread`. */
  private from = 0;
  private width = ALL_HASHES;
  private ready: Iterator<Chunk> = [].values();
  private unread: ByteText[] = [];

  /** `usesTables` says whether all members know tables. */
  constructor(sourceFor: (caller: Caller) => QuerySource, search: Search, projection: Projection, usesTables: boolean) {
    const task = projectionTask(search, projection);
    this.sourceFor = sourceFor;
    this.projection = projection;
    this.usesTables = usesTables;
    this.load = (view, row) => ({ stamp: stampOf(row), tuples: inspectRow(view, row, task) ?? [] });
    this.rows = matchesOf(sourceFor, search, this.load, projection);
  }

  *next(caller: Caller): Sliced<Chunk | undefined> {
    // A table does not tell which of its tuples a script has outdated.
    if (caller.script !== undefined) this.usesTables = false;
    for (;;) {
      const step = this.ready.next();
      if (step.done !== true) return step.value;
      if (this.unread.length > 0)
        this.ready = yield* this.read(this.sourceFor(caller), this.unread.splice(-MAX_READ_KEYS));
      else if (this.from === ALL_HASHES) return undefined;
      else if (this.usesTables) yield* this.askForRange(this.sourceFor(caller));
      else {
        const hits = yield* this.rows.next(caller);
        if (hits === undefined) return undefined;
        this.ready = chunksOf(
          hits.filter(({ key }) => keyHash(key) >= this.from).map(({ key, contents }) => ({ key, ...contents })),
        );
      }
    }
  }

  private *read(source: QuerySource, keys: readonly ByteText[]): Sliced<Generator<Chunk>> {
    return chunksOf(yield* source.read(keys, (view, row, key) => ({ key, ...this.load(view, row) })));
  }

  private *askForRange(source: QuerySource): Sliced<void> {
    const { from, projection } = this;
    const to = Math.min(from + this.width, ALL_HASHES);
    const found = yield* source.withReplicas((replicas) => {
      const maxBytes = Math.min(MAX_TABLE_BYTES, (budget.heapBytes * HEAP_SHARE) / replicas.count);
      const request = { projection, from, to, withKeys: false, maxBytes };
      const hasWitnesses = projection.kind === 'terms' && projection.isDistinct && replicas.count > 1;
      return hasWitnesses
        ? this.confirmDistinct(source, replicas, request, { ...projection, isDistinct: false })
        : settle(replicas, request);
    });
    if (found.kind === 'compared') {
      this.ready = found.chunks.values();
      this.unread = keysToRead(found);
      this.from = to;
      return;
    }
    if (found.kind === 'too-large') this.width = Math.ceil(this.width / found.parts);
    this.usesTables = found.kind === 'too-large' && this.width * MAX_RANGES >= ALL_HASHES;
  }

  /**
   * A replica names one key for each distinct tuple. That key is read unless the replicas agree on some key with the tuple.
   * If it turns out to be stale, another may still have the tuple, so the tuples of all keys are needed after all.
   */
  private *confirmDistinct(
    source: QuerySource,
    replicas: Replicas,
    request: TableRequest,
    whole: Projection,
  ): Sliced<Compared<ByteText> | Refusal> {
    const found = yield* byKey(replicas, request);
    if (found.kind !== 'compared' || found.disputed.length === 0) return found;
    const keys = keysToRead({ ...found, disputed: yield* keysOfUnconfirmed(found.chunks, found.offered) });
    if (keys.length <= MAX_READ_KEYS) {
      const chunks = [...found.chunks, ...(yield* this.read(source, keys))];
      const unconfirmed = yield* keysOfUnconfirmed(chunks, found.offered);
      if (unconfirmed.length === 0) return { ...found, chunks, disputed: [], locked: [] };
    }
    return yield* settle(replicas, { ...request, projection: whole });
  }
}

function keysToRead({ disputed, locked }: Compared<ByteText>): ByteText[] {
  return [...new Set([...disputed, ...locked])];
}

function* byKey(
  replicas: Replicas,
  request: TableRequest,
  buckets?: readonly number[],
): Sliced<Compared<ByteText> | Refusal> {
  const answers = yield* replicas.tables({ ...request, withKeys: true }, buckets);
  return yield* compare(answers, (tables) => compareKeys(tables, replicas));
}

/** A replica leaves its locked keys out, so no bucket or key on which all agree has a tuple of one. */
function* settle(replicas: Replicas, request: TableRequest): Sliced<Compared<ByteText> | Refusal> {
  const first = yield* compare(yield* replicas.tables(request), (tables) => compareBuckets(tables, replicas));
  if (first.kind !== 'compared') return first;
  if (first.disputed.length === 0) return { ...first, disputed: [] };
  const second = yield* byKey(replicas, request, first.disputed);
  if (second.kind !== 'compared') return second;
  const repeated = new Set(first.disputed);
  const locked = [...first.locked.filter((key) => !repeated.has(replicas.bucketOf(key))), ...second.locked];
  return { ...second, chunks: [...first.chunks, ...second.chunks], locked };
}

function* compare<U>(
  answers: readonly TableAnswer[],
  agree: (tables: readonly Table[]) => Sliced<Agreement<U>>,
): Sliced<Compared<U> | Refusal> {
  const refusal = answers.find((answer) => answer.kind !== 'table');
  if (refusal !== undefined) return refusal;
  const tables = answers.filter((answer) => answer.kind === 'table');
  return {
    kind: 'compared',
    ...(yield* agree(tables)),
    locked: tables.flatMap(({ locked }) => locked),
    offered: tables.flatMap(({ chunks }) => chunks),
  };
}

/** Returns the keys of the offered tuples of terms that are not in `chunks`. */
function* keysOfUnconfirmed(chunks: readonly Chunk[], offered: readonly Chunk[]): Sliced<ByteText[]> {
  const namesOf = ({ columns }: Chunk): string[] => {
    const [words = [], selectors = []] = columns.map(valuesOf);
    return words.map((word, i) => `${selectors[i]} ${word}`);
  };
  const known = new Set<string>();
  for (const chunk of chunks) {
    for (const name of namesOf(chunk)) known.add(name);
    yield undefined;
  }
  const keys: ByteText[] = [];
  for (const chunk of offered) {
    for (const [place, name] of namesOf(chunk).entries())
      if (!known.has(name)) keys.push(chunk.keys[place] as ByteText);
    yield undefined;
  }
  return keys;
}
