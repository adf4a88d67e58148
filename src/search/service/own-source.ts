/**
 * A query on a standalone node, which is the only replica of all slots. In MULTI and scripts the index lacks what the
 * view has staged, so those keys are treated like the locked keys of a cluster: they are always read.
 */

import { CommandError } from '../../commands/errors.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { whenDurable } from '../../engine/store.ts';
import type { LocalIndexes } from '../index/local-indexes.ts';
import type { IndexFigures, StatisticsRequest } from '../index/local-search.ts';
import { databaseOfHead, keyOfHead, INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { coversKey } from '../query/definition.ts';
import type { Statistics } from '../query/search.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import type { Client } from '../../dispatch/client.ts';
import { listLocally } from './local-lists.ts';
import type { Inspect, QuerySource, Replicas } from './query-run.ts';
import type { ListRequest, ReplicaList } from './replica-lists.ts';
import type { Caller } from './search-service.ts';
import { untilLoaded } from '../../commands/waiting.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { TableAnswer, TableRequest } from '../index/table.ts';

/** How many keys are read before other clients get their turn. */
const SLICE_KEYS = 64;

const AFTER_SWAP = 'ERR an index cannot be queried after SWAPDB in the same transaction or script';

/** Whether the command is a part of an EXEC or a script on a standalone node, whose view is committed later as a whole. */
export function isStaging(view: View, client: Client): boolean {
  return !view.isGiven && (client.queue !== undefined || client.isOfScript);
}

export class OwnSource implements QuerySource, Replicas {
  readonly count = 1;
  private readonly indexes: LocalIndexes;
  private readonly query: StatisticsRequest;
  private readonly view: View;
  private readonly isInTransaction: boolean;
  /** The dispatcher holds the reply back until everything up to this sequence number is durable. */
  private readonly firstSequence: number;

  constructor(indexes: LocalIndexes, { view, client }: Caller, query: StatisticsRequest) {
    this.indexes = indexes;
    this.query = query;
    this.view = view;
    this.isInTransaction = isStaging(view, client);
    this.firstSequence = indexes.store.lastSequence;
  }

  bucketOf(): number {
    return 0;
  }

  bucketOfSlot(): number {
    return 0;
  }

  replicasOf(): number {
    return 1;
  }

  statistics(): Sliced<Statistics> {
    return this.indexes.statistics(this.query);
  }

  figures(): Sliced<IndexFigures> {
    return untilLoaded(() => this.indexes.figures(this.query.search.definition));
  }

  withReplicas<T>(work: (replicas: Replicas) => Sliced<T>): Sliced<T> {
    return work(this);
  }

  *list(request: ListRequest, statistics: Statistics): Sliced<readonly ReplicaList[]> {
    const staged = this.beginSearch();
    if (this.isFlushed) {
      return [{ matches: [], hasMore: false, counts: [], locked: new Map(staged.map((key) => [key, false])) }];
    }
    const list = yield* listLocally(this.indexes, this.query, { request, statistics, locked: staged });
    yield* this.untilDurable();
    return [list];
  }

  *tables(request: TableRequest): Sliced<readonly TableAnswer[]> {
    const locked = this.beginSearch();
    if (this.isFlushed) return [{ kind: 'unavailable' }];
    const answer = yield* this.indexes.table({ ...this.query, ...request, locked });
    yield* this.untilDurable();
    return [answer];
  }

  *read<R>(keys: readonly ByteText[], inspect: Inspect<R>): Sliced<readonly R[]> {
    const { view } = this;
    const results: R[] = [];
    const pacer = new Pacer();
    for (const key of keys) {
      if (pacer.isDue) budget.check();
      if (pacer.isDue || results.length % SLICE_KEYS === SLICE_KEYS - 1) yield* pacer.rest(undefined);
      results.push(
        yield* untilLoaded(() => {
          // A row points into memory that is valid only in the tick in which it was looked up.
          if (!this.isInTransaction) view.forgetUnchanged();
          return inspect(view, view.row(bytesOf(key), INDEXED_DATABASE), key);
        }),
      );
    }
    yield* this.untilDurable();
    return results;
  }

  private get isFlushed(): boolean {
    return this.view.flushes.has(this.view.physicalDatabase(INDEXED_DATABASE));
  }

  /** Returns the keys of the index that the view has staged. */
  private beginSearch(): ByteText[] {
    if (this.view.databases !== undefined) throw new CommandError(AFTER_SWAP);
    // Counting makes a paused script depend on the whole database, so that no key changes before it ends.
    if (this.isInTransaction) this.view.size();
    const physical = this.view.physicalDatabase(INDEXED_DATABASE);
    const rows = this.view.staged().filter(({ head }) => databaseOfHead(head) === physical);
    const keys = rows.map(({ head }) => latin1(keyOfHead(head)));
    return keys.filter((key) => coversKey(this.query.search.definition, key));
  }

  /** A later slice may have seen newer writes, which no reply may show before they are durable. */
  private *untilDurable(): Sliced<void> {
    const { store } = this.indexes;
    const { lastSequence } = store;
    if (lastSequence > this.firstSequence && lastSequence > store.durableSequence)
      yield whenDurable(store, lastSequence);
  }
}
