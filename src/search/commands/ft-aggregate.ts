/** FT.AGGREGATE and FT.CURSOR. They feed the matches of a query to a pipeline of src/search/aggregate/. */

import { CommandError, wrongArity } from '../../commands/errors.ts';
import { MapReply, OK, type Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { type Cursor, MAX_IDLE_MS } from '../service/cursor-table.ts';
import { whenCompiled } from '../service/query-run.ts';
import type { Caller, Hit, Index, Load } from '../service/search-service.ts';
import { parseAggregation } from '../aggregate/aggregate-parser.ts';
import { completeRow } from '../aggregate/loads.ts';
import { Pipeline, type Results } from '../aggregate/pipeline.ts';
import type { Aggregation } from '../aggregate/plan.ts';
import { isList, type ResultRow, scalarText, type Value } from '../aggregate/value.ts';
import { ArgumentReader } from '../query/argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { ContentReader } from './contents.ts';
import {
  bulk,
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
import { resultsMap } from './search-reply.ts';
import { budget } from '../../util/budget.ts';
import { inspectRow, stampOf } from '../index/view-document.ts';
import { loadsTask } from './content-tasks.ts';
import { ReplyRows } from '../../commands/reply-rows.ts';
import { compileInTime } from '../index/query-job.ts';
import { ColumnPage } from '../aggregate/column-page.ts';
import { isProjectable } from '../index/segments/query/part-table.ts';
import { distanceNames } from '../query/compile.ts';
import type { ValuesProjection } from '../query/projection.ts';

/** Rows in each reply of a cursor without COUNT, as in Redis. */
const DEFAULT_COUNT = 1000;

export const ftAggregateCommands: readonly SearchCommand[] = [
  ftRow({
    name: 'ft.aggregate',
    arity: -3,
    readsDocuments: true,
    syntax:
      'index query [VERBATIM] [LOAD count field...] [TIMEOUT milliseconds:i] ' +
      '[(GROUPBY count:i property... [(REDUCE function count:i argument... [AS name])]...)]... ' +
      '[SORTBY count:i {property [ASC|DESC]}... [MAX rows:i]] [(APPLY expression AS name)]... [FILTER expression] ' +
      '[LIMIT offset:i count:i] [WITHCURSOR [COUNT rows:i] [MAXIDLE milliseconds:i]] ' +
      '[PARAMS count:i (name value)...] [SCORER scorer] [ADDSCORES] [DIALECT dialect:i]',
    summary: 'Groups, sorts and transforms the keys that match a query.',
    since: '1.1.0',
    complexity: 'O(N) for N matches',
    *run(call) {
      const index = yield* indexNamed(call);
      return yield* (yield* whenCompiled(() => prepareAggregation(call, index))).run();
    },
  }),
  {
    ...ftRow({
      name: 'ft.cursor',
      arity: -4,
      syntax: '(READ|DEL|GC) index cursor:i [COUNT rows:i]',
      summary: 'Reads further results of FT.AGGREGATE, or deletes its cursor.',
      since: '1.1.0',
      run: cursorCommand,
    }),
    // EXEC and scripts may run a command again from the start, which would lose the rows of the first run.
    flags: ['readonly', 'module', 'no_multi', 'noscript'],
  },
];

export function prepareAggregation(call: Call, index: Index): PreparedQuery {
  const aggregation = budget.atOnce(() =>
    parseAggregation(index.definition, defaultOptions(call), textsOf(call.args, 3), compileInTime),
  );
  const { search, cursor } = aggregation;
  return { search, hasCursor: cursor !== undefined, run: () => aggregate(call, index, aggregation) };
}

function* aggregate(call: Call, index: Index, aggregation: Aggregation): Sliced<Reply> {
  const { server } = call;
  const options = aggregation.cursor;
  const cursor: Cursor = {
    indexId: index.id,
    pipeline: new Pipeline(aggregation, (bound) => Math.floor(server.env.random.next() * bound)),
    nextPage: pagesOf(call, index, aggregation),
    timeoutMs: aggregation.timeoutMs,
    maxIdleMs: Math.min(options?.maxIdleMs ?? Infinity, MAX_IDLE_MS),
    count: options === undefined ? Infinity : (options.count ?? DEFAULT_COUNT),
  };
  const { reply, isLast } = yield* read(call, cursor);
  if (options === undefined) return reply;
  return [reply, isLast ? 0 : call.searches.cursors.open(cursor)];
}

function* cursorCommand(call: Call): Sliced<Reply> {
  const { cursors } = call.searches;
  const subcommand = call.args.upper(1);
  if (!['READ', 'DEL', 'GC'].includes(subcommand)) throw new CommandError('Unknown subcommand');
  const [name = '', idText = '', ...rest] = textsOf(call.args, 2);
  if (!/^\d+$/.test(idText)) throw new CommandError('Bad cursor ID');
  const reader = new ArgumentReader(rest);
  const count = subcommand === 'READ' && reader.take('COUNT') ? reader.integer('COUNT', 1) : undefined;
  if (!reader.isAtEnd) throw new CommandError(wrongArity('ft.cursor'));
  const index = yield* call.searches.find(call, name);
  if (index === undefined) throw new CommandError(`${name}: no such index`);
  // Timers close idle cursors, so there is never one to collect.
  if (subcommand === 'GC') return 0;

  const id = Number(idText);
  const cursor = cursors.borrow(id, index.id);
  if (cursor === undefined) {
    throw new CommandError(subcommand === 'DEL' ? 'Cursor does not exist' : `Cursor not found, id: ${idText}`);
  }
  let staysOpen = false;
  try {
    if (subcommand === 'DEL') return OK;
    cursor.count = count ?? cursor.count;
    const { reply, isLast } = yield* read(call, cursor);
    staysOpen = !isLast;
    return [reply, isLast ? 0 : id];
  } finally {
    if (staysOpen) cursors.giveBack(id);
    else cursors.close(id);
  }
}

/** Runs the pipeline until it has the rows for one reply. */
function* read(call: Call, cursor: Cursor): Sliced<{ reply: Reply; isLast: boolean }> {
  yield* withTimeout(call, cursor.timeoutMs, fill(call, cursor));
  const results = cursor.pipeline.take(cursor.count);
  return { reply: yield* resultsReply(call, results), isLast: results.isLast };
}

export function* fill(
  caller: Caller,
  { pipeline, nextPage, count }: Pick<Cursor, 'pipeline' | 'nextPage' | 'count'>,
): Sliced<void> {
  for (let signal = pipeline.advance(count); signal !== 'ready'; signal = pipeline.advance(count)) {
    if (signal === 'pause') yield undefined;
    else pipeline.supply(yield* nextPage(caller));
  }
}

/** KNN has a single page: its nearest documents. */
function pagesOf({ server, searches }: Call, index: Index, aggregation: Aggregation): Cursor['nextPage'] {
  const { search, loads } = aggregation;
  const projection = projectionOf(aggregation);
  if (projection !== undefined && server.keyspace.features.isOn('search-segments')) {
    const names = loads.map(({ name }) => name);
    const tuples = searches.tuples(index, search, projection);
    return function* (caller) {
      const chunk = yield* tuples.next(caller);
      return chunk && new ColumnPage(names, chunk.columns, chunk.stamps);
    };
  }
  const load = loaderOf(aggregation);
  const rowOf = (hit: Hit<ResultRow>): ResultRow =>
    completeRow(hit.contents, hit, loads, search.request.showsScores === true);
  if (search.nearest === undefined) {
    const matches = searches.matches(index, search, load);
    return function* (caller) {
      return (yield* matches.next(caller))?.map(rowOf);
    };
  }
  const { count } = search.nearest;
  const maximum = server.config.get('search-max-search-results');
  if (count > maximum) throw new CommandError(`KNN exceeds maximum of ${maximum}`);
  let isRead = false;
  return function* (caller) {
    if (isRead) return undefined;
    const { hits } = yield* searches.search(caller, index, search, {
      offset: 0,
      limit: count,
      atMost: count,
      load,
    });
    isRead = true;
    return hits.map(rowOf);
  };
}

/** Returns undefined unless the index has all values, and the pipeline does not depend on the order of the keys. */
function projectionOf({ search, loads, loadsAll, steps }: Aggregation): ValuesProjection | undefined {
  const first = steps.find(({ kind }) => kind !== 'apply' && kind !== 'filter');
  if (first === undefined || first.kind === 'limit' || loadsAll) return undefined;
  if (search.request.showsScores === true || search.nearest !== undefined || distanceNames(search).length > 0)
    return undefined;
  const projection = { kind: 'values', loads: loads.map(({ request }) => request) } as const;
  return isProjectable(search.definition, projection) ? projection : undefined;
}

export function loaderOf({ search, loads, loadsAll }: Aggregation): Load<ResultRow> {
  const reader = new ContentReader(search.definition, search.request.dialect);
  const task = loadsTask(search.definition, loads);
  return (view, row) => {
    const fields = new Map<ByteText, Value>();
    if (loadsAll) for (const { name, value } of reader.whole(view, row)) fields.set(name, value);
    const values = loads.length === 0 ? undefined : inspectRow(view, row, task);
    // The key's name is filled in later, but takes its place now.
    for (const [i, { name }] of loads.entries()) if (values?.[i] !== undefined) fields.set(name, values[i]);
    return { fields, stamp: stampOf(row) };
  };
}

function* resultsReply(call: Call, { total, rows }: Results): Sliced<Reply> {
  const { protocol } = call.client;
  const replies = new ReplyRows(call.view, call.client.context);
  if (protocol === 2) replies.add(total);
  for (const { fields } of rows) {
    const map = yield* fieldsReply(call, replies, fields);
    replies.add(
      protocol === 2
        ? map
        : labeled([
            ['extra_attributes', map],
            ['values', []],
          ]),
    );
    if (replies.isDue) yield* replies.rest();
  }
  return protocol === 2 ? replies.finish() : resultsMap(replies.finish(), total);
}

/** Returns the properties of a row that will be added to `replies`. */
export function* fieldsReply(call: Call, replies: ReplyRows, fields: ResultRow['fields']): Sliced<Reply> {
  const entries: [Reply, Reply][] = [];
  for (const [name, value] of fields) {
    entries.push([bulk(name), isList(value) ? yield* listReply(call, value) : valueReply(value)]);
    if (replies.isDue) yield* replies.rest();
  }
  return new MapReply(entries);
}

function* listReply(call: Call, list: readonly Value[]): Sliced<Reply> {
  const items = new ReplyRows(call.view, call.client.context);
  for (const item of list) {
    items.add(isList(item) ? yield* listReply(call, item) : valueReply(item));
    if (items.isDue) yield* items.rest();
  }
  return items.finish();
}

/** Numbers are sent as text in both protocols. */
function valueReply(value: Value): Reply {
  const text = scalarText(value);
  return text === undefined ? null : bulk(text);
}
