/** Keeps the index of the labels of time series, and runs the commands that use it. */

import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';
import { isOrWas } from '../../commands/script-query.ts';
import { inOneGo, type Sliced } from '../../commands/sliced.ts';
import { LabelQuery } from '../../commands/time-series/by-labels.ts';
import { PER_SAMPLE, RANGE_SYNTAX, seriesDoc } from '../../commands/time-series/family.ts';
import { defineModule } from '../../kernel/module.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Caller } from '../../search/service/search-service.ts';
import type { ServerCommand } from '../../admin/server-command.ts';
import { searchModule } from '../../search/module.ts';
import { runnerModule } from '../../wiring/runner.ts';
import { Directory } from './directory.ts';
import { LABEL_INDEX } from './label-index.ts';
import { ScriptDirectory } from './script-directory.ts';

const SELECTION = '[WITHLABELS|SELECTED_LABELS label...]';
const PER_SERIES = 'O(N) for N matching series';

interface Entry extends Pick<CommandRow, 'name' | 'arity' | 'syntax' | 'doc'> {
  readonly answer: (query: LabelQuery) => Sliced<Reply>;
}

const ENTRIES: readonly Entry[] = [
  {
    name: 'ts.queryindex',
    arity: -2,
    syntax: 'condition...',
    doc: seriesDoc('Returns the keys of the time series that match a filter.', '1.0.0', PER_SERIES),
    answer: (query) => query.keys(),
  },
  {
    name: 'ts.querylabels',
    arity: -2,
    syntax: '(LABELS|VALUES label) [FILTER condition...]',
    doc: seriesDoc('Returns the names of the labels of time series, or the values of one.', '8.10.0', PER_SERIES),
    answer: (query) => query.labels(),
  },
  {
    name: 'ts.mget',
    arity: -3,
    syntax: `[LATEST] ${SELECTION} FILTER condition...`,
    doc: seriesDoc('Returns the newest sample of each time series that matches a filter.', '1.0.0', PER_SERIES),
    answer: (query) => query.lastSamples(),
  },
  ...[false, true].map((reverse): Entry => ({
    name: reverse ? 'ts.mrevrange' : 'ts.mrange',
    arity: -4,
    syntax: `${RANGE_SYNTAX} ${SELECTION} [EXCLUDEEMPTY] FILTER condition... [GROUPBY group REDUCE reducer]`,
    doc: seriesDoc(
      `Returns a range of each time series that matches a filter, ${reverse ? 'newest' : 'oldest'} first.`,
      reverse ? '1.4.0' : '1.0.0',
      PER_SAMPLE,
    ),
    answer: (query) => query.ranges(reverse),
  })),
];

export const seriesLabelsModule = defineModule({
  name: 'series-labels',
  needs: { search: searchModule, runner: runnerModule },
  create({ server }, { search: { searches }, runner }) {
    const { features } = server.keyspace;
    const keepIndex = (): void => {
      if (features.names.includes('time-series')) searches.indexes.addBuiltIn(LABEL_INDEX);
    };
    return {
      start() {
        features.onStored.listen(keepIndex);
        keepIndex();
      },
      directoryFor(caller: Caller): Directory {
        // The store may have refused the index before.
        keepIndex();
        return new Directory(server, searches, runner?.runner, caller);
      },
    };
  },
  commands: (parts) =>
    ENTRIES.map(({ answer, ...entry }): ServerCommand => ({
      ...entry,
      flags: ['readonly', 'module'],
      access: 'read',
      categories: ['timeseries'],
      tellsMisses: false,
      runSliced: (view, args, { client }) =>
        answer(new LabelQuery(parts().directoryFor({ view, args, client }), view, args, client.context)),
      inScript(query) {
        if (!query.writes.all().some((each) => isOrWas(rowType.TIME_SERIES, each))) return query.ask();
        const directory = new ScriptDirectory(query, (caller) => parts().directoryFor(caller));
        return inOneGo(answer(new LabelQuery(directory, query.view, query.args, query.context.client.context)));
      },
    })),
});
