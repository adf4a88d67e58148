/**
 * Finds and reads series for a script that has changed some in a cluster. The index only suggests the keys. They are
 * read through the script's view, and so become a part of its transaction.
 */

import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Reply } from '../../commands/reply.ts';
import type { ScriptQuery } from '../../commands/script-query.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { Labelled, SeriesDirectory } from '../../commands/time-series/by-labels.ts';
import { timeSeries } from '../../commands/time-series/family.ts';
import { type Condition, labelsOf, satisfies } from '../../commands/time-series/labels.ts';
import { seriesIn } from '../../commands/time-series/series.ts';
import type { Caller } from '../../search/service/search-service.ts';
import type { ServerContext } from '../../admin/server-command.ts';
import { Pacer } from '../../util/budget.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';

export class ScriptDirectory implements SeriesDirectory {
  private readonly query: ScriptQuery<ServerContext>;
  private readonly committed: (caller: Caller) => SeriesDirectory;
  private readonly pacer = new Pacer();

  constructor(query: ScriptQuery<ServerContext>, committed: (caller: Caller) => SeriesDirectory) {
    this.query = query;
    this.committed = committed;
  }

  *find(filter: readonly Condition[]): Sliced<Labelled[]> {
    const { query, committed, pacer } = this;
    const indexed = query.compute('keys', function* (view, args, { client }) {
      return (yield* committed({ view, args, client }).find(filter)).map(({ key }) => bytesOf(key));
    });
    const unchanged = indexed.filter((key) => query.writes.find(key) === undefined);
    const found: Labelled[] = [];
    for (const key of [...unchanged, ...query.writes.all().map((each) => each.key)]) {
      const series = seriesIn(query.view, query.view.row(key));
      const labels = series && labelsOf(series.elements);
      if (labels !== undefined && satisfies(labels, filter)) found.push({ key: latin1(key), labels });
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
    return found;
  }

  *read(calls: readonly Args[]): Sliced<readonly Reply[]> {
    const { view, context } = this.query;
    if (this.pacer.isDue) yield* this.pacer.rest(undefined);
    return calls.map((call) => {
      try {
        return timeSeries.commands
          .find(({ name }) => name === call.text(0))
          ?.run?.(view, call, context.client.context) as Reply;
      } catch (thrown) {
        if (thrown instanceof CommandError) return thrown.reply;
        throw thrown;
      }
    });
  }
}
