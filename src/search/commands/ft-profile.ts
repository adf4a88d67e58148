/** FT.PROFILE: runs FT.SEARCH, FT.AGGREGATE or FT.HYBRID, and adds its duration and plan to the reply. */

import { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { DecimalReply, type Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { ArgumentReader } from '../query/argument-reader.ts';
import { explain } from '../query/explain.ts';
import { whenCompiled } from '../service/query-run.ts';
import { prepareAggregation } from './ft-aggregate.ts';
import { bulk, type Call, ftRow, indexNamed, labeled, textsOf, type SearchCommand } from './ft-row.ts';
import { prepareHybrid } from './ft-hybrid.ts';
import { prepareSearch } from './ft-search.ts';

const PREPARERS = new Map([
  ['SEARCH', prepareSearch],
  ['AGGREGATE', prepareAggregation],
  ['HYBRID', prepareHybrid],
]);

function* profile(call: Call): Sliced<Reply> {
  const { args, server } = call;
  const words = textsOf(args, 2);
  const reader = new ArgumentReader(words);
  const prepare = PREPARERS.get(reader.text('FT.PROFILE').toUpperCase());
  if (prepare === undefined) throw new CommandError('No `SEARCH` or `AGGREGATE` provided');
  // It shortens the parts of Redis's reply that this one does not have.
  reader.take('LIMITED');
  if (!reader.take('QUERY') || reader.isAtEnd) throw new CommandError('The QUERY keyword is expected');
  const queryArgs = Args.ofList([args.text(0), args.text(1), ...words.slice(reader.position)].map(bulk));

  const { clock } = server.env;
  const startUs = clock.monotonicUs();
  const index = yield* indexNamed(call);
  const foundUs = clock.monotonicUs();
  const query = yield* whenCompiled(() => prepare({ ...call, args: queryArgs }, index));
  if (query.hasCursor) throw new CommandError('FT.PROFILE does not support cursor');
  const parsedUs = clock.monotonicUs();
  const results = yield* query.run();
  const shard = labeled([
    ['Total profile time', milliseconds(clock.monotonicUs() - startUs)],
    ['Parsing time', milliseconds(parsedUs - foundUs)],
    // Parsing builds the pipeline too. Clients expect the field.
    ['Pipeline creation time', milliseconds(0)],
    ['Warning', 'None'],
    [
      'Iterators profile',
      labeled([
        ['Query', explain(query.search).map(bulk)],
        ['Access', call.searches.indexes.explain(query.search).map(bulk)],
      ]),
    ],
  ]);
  const details = labeled([
    ['Shards', [shard]],
    ['Coordinator', labeled([])],
  ]);
  if (call.client.protocol === 2) return [results, details];
  return labeled([
    ['Results', results],
    ['Profile', details],
  ]);
}

function milliseconds(microseconds: number): Reply {
  return new DecimalReply(String(Math.round(microseconds) / 1000));
}

export const ftProfileCommand: SearchCommand = ftRow({
  name: 'ft.profile',
  arity: -5,
  readsDocuments: true,
  syntax: 'index (SEARCH|AGGREGATE|HYBRID) [LIMITED] QUERY query',
  summary: 'Runs FT.SEARCH or FT.AGGREGATE, and also returns its duration and plan.',
  since: '2.2.0',
  complexity: 'That of the query',
  run: profile,
});
