/** FT.HYBRID: runs a text query and a vector query, fuses their rankings, and passes the rows through a pipeline. */

import { DecimalReply, type Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { compileInTime } from '../index/query-job.ts';
import { whenCompiled } from '../service/query-run.ts';
import type { Index } from '../service/search-service.ts';
import { KEY_PROPERTY, SCORE_PROPERTY } from '../aggregate/loads.ts';
import { Pipeline } from '../aggregate/pipeline.ts';
import type { Aggregation } from '../aggregate/plan.ts';
import type { ResultRow } from '../aggregate/value.ts';
import { fuse, similarityOf } from '../query/fusion.ts';
import { type Hybrid, parseHybrid } from '../query/hybrid-parser.ts';
import type { Search } from '../query/search.ts';
import { budget } from '../../util/budget.ts';
import { fieldsReply, fill, loaderOf } from './ft-aggregate.ts';
import {
  type Call,
  defaultOptions,
  ftRow,
  indexNamed,
  labeled,
  type PreparedQuery,
  textsOf,
  withTimeout,
  type SearchCommand,
} from './ft-row.ts';
import { ReplyRows } from '../../commands/reply-rows.ts';

export const ftHybridCommand: SearchCommand = ftRow({
  name: 'ft.hybrid',
  arity: -7,
  readsDocuments: true,
  syntax:
    'index SEARCH query [SCORER scorer] [YIELD_SCORE_AS name] VSIM attribute vector [(KNN|RANGE) count:i (name value)...] ' +
    '[FILTER query] [YIELD_SCORE_AS name] [COMBINE (RRF|LINEAR) count:i [name value]...] [LOAD count field...] [step]... ' +
    '[NOSORT] [LIMIT offset:i count:i] [PARAMS count:i (name value)...] [TIMEOUT milliseconds:i]',
  summary: 'Returns the keys that rank highest in a text query and a vector query together.',
  since: '8.4.0',
  complexity: 'That of the two queries',
  *run(call) {
    const index = yield* indexNamed(call);
    return yield* (yield* whenCompiled(() => prepareHybrid(call, index))).run();
  },
});

export function prepareHybrid(call: Call, index: Index): PreparedQuery {
  const words = textsOf(call.args, 2);
  const hybrid = budget.atOnce(() => parseHybrid(index.definition, defaultOptions(call), words, compileInTime));
  const { search, timeoutMs } = hybrid.aggregation;
  return { search, hasCursor: false, run: () => withTimeout(call, timeoutMs, run(call, index, hybrid)) };
}

function* run(call: Call, index: Index, hybrid: Hybrid): Sliced<Reply> {
  const { clock, random } = call.server.env;
  const startUs = clock.monotonicUs();
  const pipeline = new Pipeline(hybrid.aggregation, (bound) => Math.floor(random.next() * bound));
  let pages = 0;
  function* nextPage(): Sliced<ResultRow[] | undefined> {
    return pages++ === 0 ? yield* fusedRows(call, index, hybrid) : undefined;
  }
  yield* fill(call, { pipeline, nextPage, count: Infinity });
  const { total, rows } = pipeline.take(Infinity);
  const hidden = hiddenProperties(hybrid.aggregation);
  const replies = new ReplyRows(call.view, call.client.context);
  for (const { fields } of rows) {
    for (const name of hidden) fields.delete(name);
    replies.add(yield* fieldsReply(call, replies, fields));
  }
  return labeled([
    ['total_results', total],
    ['results', replies.finish()],
    ['warnings', []],
    ['execution_time', new DecimalReply(String(Math.round(clock.monotonicUs() - startUs) / 1000))],
  ]);
}

function* fusedRows(call: Call, index: Index, hybrid: Hybrid): Sliced<ResultRow[]> {
  const { aggregation, window, metric, scoreNames } = hybrid;
  const load = loaderOf(aggregation);
  const best = (search: Search, limit = search.nearest?.count ?? window) =>
    call.searches.search(call, index, search, { offset: 0, limit, atMost: limit, load });
  const texts = yield* best(aggregation.search);
  const vectors = yield* best(hybrid.vectors);
  const similar = vectors.hits.map((hit) => ({ ...hit, score: similarityOf(metric, hit.sortValue as number) }));
  const keyNames = aggregation.loads.filter(({ request }) => request.source === KEY_PROPERTY);
  const ownNames = aggregation.loads.filter(({ request }) => request.source === SCORE_PROPERTY);
  return fuse(hybrid.fusion, [texts.hits, similar]).map(({ hit, score, parts }, place) => {
    const { fields } = hit.contents;
    fields.set(KEY_PROPERTY, hit.key).set(SCORE_PROPERTY, score);
    for (const { name } of keyNames) fields.set(name, hit.key);
    for (const { name } of ownNames) fields.set(name, score);
    for (const [i, value] of [parts[0], parts[1], score].entries()) {
      const name = scoreNames[i];
      if (name !== undefined && value !== undefined) fields.set(name, value);
    }
    // The stamp breaks the ties of SORTBY.
    return { fields, stamp: place };
  });
}

/** Every step may use the key and the score, but a query with LOAD shows them only if it names them. */
function hiddenProperties({ loads, loadsAll, steps }: Aggregation): string[] {
  const named = loads.filter(({ request }) => request.isExplicit).map(({ name }) => name);
  if ((named.length === 0 && !loadsAll) || steps.some(({ kind }) => kind === 'group')) return [];
  return [KEY_PROPERTY, SCORE_PROPERTY].filter((name) => !named.includes(name));
}
