/** Finds and reads time series on behalf of one command. */

import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import { valuesOf } from '../../search/query/column.ts';
import type { Args } from '../../commands/args.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { SLICE_CELLS } from '../../commands/keys/scan.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { type Labelled, readEach, type SeriesDirectory } from '../../commands/time-series/by-labels.ts';
import { timeSeries } from '../../commands/time-series/family.ts';
import { type Condition, decodeLabels, satisfies } from '../../commands/time-series/labels.ts';
import { labelsIn } from '../../commands/time-series/info.ts';
import { whenDurable } from '../../engine/store.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { scanStep } from '../../keyspace/rows/row-scan.ts';
import type { ClusterRunner } from '../../routing/cluster-runner.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import { isStaging } from '../../search/service/own-source.ts';
import type { Caller, SearchService } from '../../search/service/search-service.ts';
import { awaited } from '../../commands/waiting.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { must } from '../../util/assert.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { latin1 } from '../../util/bytes.ts';
import { KEY_AND_LABELS, LABEL_INDEX, searchFor } from './label-index.ts';

/** The work of reading one series, besides that of its samples. */
const READ_COST = 10_000;

export class Directory implements SeriesDirectory {
  private readonly server: Server;
  private readonly searches: SearchService;
  private readonly cluster: ClusterRunner | undefined;
  private readonly caller: Caller;
  private readonly pacer = new Pacer();

  constructor(server: Server, searches: SearchService, cluster: ClusterRunner | undefined, caller: Caller) {
    this.server = server;
    this.searches = searches;
    this.cluster = cluster;
    this.caller = caller;
  }

  *find(filter: readonly Condition[]): Sliced<Labelled[]> {
    const { server, caller, pacer } = this;
    const { features } = server.keyspace;
    // Another member may have switched the feature on a moment ago, unless some member cannot have it.
    const { agreement } = features;
    if (!features.isOn('time-series') && (agreement === undefined || agreement.obstacle('time-series') !== undefined))
      return [];
    if (caller.view.database !== INDEXED_DATABASE) return yield* this.scan(filter);
    const found: Labelled[] = [];
    const tuples = this.searches.tuples(LABEL_INDEX, searchFor(filter), KEY_AND_LABELS);
    for (let chunk = yield* tuples.next(caller); chunk !== undefined; chunk = yield* tuples.next(caller)) {
      const [keys = [], fields = []] = chunk.columns.map(valuesOf);
      for (const [i, key] of keys.entries()) {
        const labels = decodeLabels(String(fields[i] ?? ''));
        if (satisfies(labels, filter)) found.push({ key: String(key), labels });
        if (pacer.isDue) yield* pacer.rest(undefined);
      }
    }
    return found;
  }

  /** Indexes cover only one database. */
  private *scan(filter: readonly Condition[]): Sliced<Labelled[]> {
    const { view } = this.caller;
    const all: Labelled[] = [];
    const rows = view.scan({ budget: SLICE_CELLS });
    try {
      for (let step = rows.next(); step !== scanStep.ABSENT; step = rows.next()) {
        if (step !== scanStep.FOUND) yield step === scanStep.MISS ? rows.load() : undefined;
        else if (rows.type === rowType.TIME_SERIES) all.push({ key: latin1(rows.key), labels: [] });
      }
    } finally {
      rows.close();
    }
    const found: Labelled[] = [];
    for (const [{ key }, info] of yield* readEach(this, all, 'ts.info', [])) {
      const labels = labelsIn(info);
      if (satisfies(labels, filter)) found.push({ key, labels });
      if (this.pacer.isDue) yield* this.pacer.rest(undefined);
    }
    return found;
  }

  *read(calls: readonly Args[]): Sliced<readonly Reply[]> {
    const { server, pacer } = this;
    const { view, client } = this.caller;
    if (view.isGiven) {
      const cluster = must(this.cluster, 'only a cluster gives rows to a view');
      const { database } = view;
      // A script may have selected another database.
      const reader =
        database === client.database ? client : standInFor(server, { isResp3: client.protocol === 3, database });
      return yield* awaited(Promise.all(calls.map((call) => cluster.readUncounted(reader, call))));
    }
    const replies: Reply[] = [];
    for (const call of calls) {
      replies.push(yield* this.readHere(call));
      budget.spend(READ_COST);
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
    const { store } = server.keyspace;
    // A later slice may have seen newer writes, which no reply may show before they are durable.
    if (!isStaging(view, client) && view.sequenceSeen > store.durableSequence)
      yield whenDurable(store, view.sequenceSeen);
    return replies;
  }

  private *readHere(call: Args): Sliced<Reply> {
    const { view, client } = this.caller;
    const name = call.text(0);
    const { run, runSliced } = timeSeries.commands.find((each) => each.name === name) as Command;
    const isInTransaction = isStaging(view, client);
    for (;;) {
      // A row points into memory that is valid only in the tick in which it was looked up.
      if (!isInTransaction) view.forgetUnchanged();
      try {
        if (runSliced === undefined || isInTransaction) return run?.(view, call, client.context) as Reply;
        return yield* runSliced(view, call, client.context);
      } catch (thrown) {
        if (thrown instanceof CommandError) return thrown.reply;
        if (!(thrown instanceof Miss)) throw thrown;
        yield thrown.load();
      }
    }
  }
}
