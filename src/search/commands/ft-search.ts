/** FT.SEARCH, the commands that explain its queries, and FT.MGET. */

import { CommandError } from '../../commands/errors.ts';
import { SimpleString, type Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { inspectRow } from '../index/view-document.ts';
import { UNKNOWN_INDEX } from '../service/catalog.ts';
import { whenCompiled } from '../service/query-run.ts';
import type { Index, Load, Page } from '../service/search-service.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { requestedOrder } from '../query/compile.ts';
import { explain } from '../query/explain.ts';
import { MAX_LISTED } from '../query/limits.ts';
import { distanceIn } from '../query/match.ts';
import { parseSearchOptions, type Returned, type SearchOptions } from '../query/request-parser.ts';
import { compareRanked, type Order, type Search } from '../query/search.ts';
import { type Content, ContentReader, returnedTask } from './contents.ts';
import {
  bulk,
  type Call,
  defaultOptions,
  ftRow,
  indexNamed,
  type PreparedQuery,
  textsOf,
  withTimeout,
  type SearchCommand,
} from './ft-row.ts';
import { type Loaded, searchReply } from './search-reply.ts';
import { budget } from '../../util/budget.ts';
import type { DocumentTask } from '../index/document-job.ts';
import { isIndexedTask, sortValueTask } from './content-tasks.ts';
import { compileInTime } from '../index/query-job.ts';

interface Prepared {
  readonly index: Index;
  readonly options: SearchOptions;
  readonly search: Search;
}

function prepare(call: Call, index: Index, words: readonly ByteText[]): Prepared {
  const options = budget.atOnce(() => parseSearchOptions(defaultOptions(call), words));
  const lacking = index.definition.options.find((option) => option === 'NOOFFSETS' || option === 'NOHL');
  if (lacking !== undefined && (options.highlight ?? options.summary) !== undefined) {
    throw new CommandError(`Cannot use highlight/summarize because ${lacking} was specified at index level`);
  }
  return { index, options, search: compileInTime(index.definition, options.request) };
}

export function prepareSearch(call: Call, index: Index): PreparedQuery {
  const prepared = prepare(call, index, textsOf(call.args, 3));
  return { search: prepared.search, hasCursor: false, run: () => search(call, prepared) };
}

function* search(call: Call, prepared: Prepared): Sliced<Reply> {
  const { options, search: compiled } = prepared;
  const maximum = call.server.config.get('search-max-search-results');
  if (options.limit > maximum) throw new CommandError(`LIMIT exceeds maximum of ${maximum}`);
  if (options.offset > maximum) throw new CommandError(`OFFSET exceeds maximum of ${maximum}`);
  if ((compiled.nearest?.count ?? 0) > maximum) throw new CommandError(`KNN exceeds maximum of ${maximum}`);
  const page = yield* withTimeout(call, options.timeoutMs, pageOf(call, prepared));
  return yield* searchReply(call, compiled, options, page);
}

function* pageOf(call: Call, { index, options, search: compiled }: Prepared): Sliced<Page<Loaded>> {
  const service = call.searches;
  const { offset, limit } = options;
  const order = requestedOrder(compiled.definition, compiled.request, compiled);
  const load = loaderOf(compiled, options, order);
  if (compiled.nearest === undefined) return yield* service.search(call, index, compiled, { offset, limit, load });

  const { count, distanceName } = compiled.nearest;
  if (order === undefined || (order.by === 'distance' && order.name === distanceName && !order.isDescending)) {
    const start = Math.min(offset, count);
    const page = { offset: start, limit: Math.min(limit, count - start), atMost: count, load };
    return yield* service.search(call, index, compiled, page);
  }
  // SORTBY orders the nearest documents, and does not choose them.
  const { total, hits } = yield* service.search(call, index, compiled, {
    offset: 0,
    limit: count,
    atMost: count,
    load,
  });
  const sorted = hits
    .map((hit) => ({
      ...hit,
      sortValue: order.by === 'distance' ? distanceIn(hit, order.name) : hit.contents.sortValue,
    }))
    .sort((a, b) => compareRanked(order, a, b));
  return { total, hits: sorted.slice(offset, offset + limit) };
}

function loaderOf(compiled: Search, options: SearchOptions, order: Order | undefined): Load<Loaded> {
  const { definition, request, nearest } = compiled;
  const { returned, showsContents, showsPayloads } = options;
  const reader = new ContentReader(definition, request.dialect);
  const payloadField = showsPayloads ? definition.payloadField : undefined;
  const sortedBy = order?.by === 'attribute' ? definition.attributes[order.attribute]?.name : undefined;
  const taskFor = (names: readonly Returned[]): DocumentTask<Content[]> =>
    returnedTask(definition, { dialect: request.dialect, returned: names });
  // As in Redis, the attribute of SORTBY comes first, even before a whole JSON document.
  const named = returned ?? (sortedBy === undefined ? undefined : [{ source: sortedBy, name: sortedBy }]);
  const fields = showsContents && named !== undefined ? taskFor(named) : undefined;
  const payload = payloadField === undefined ? undefined : taskFor([{ source: payloadField, name: payloadField }]);
  const sortValue =
    nearest !== undefined && order?.by === 'attribute' ? sortValueTask(definition, order.attribute) : undefined;
  return (view, row) => {
    const first = (fields && inspectRow(view, row, fields)) ?? [];
    return {
      fields: showsContents && returned === undefined ? [...first, ...reader.whole(view, row)] : first,
      payload: (payload && inspectRow(view, row, payload)?.[0]?.value) ?? null,
      sortValue: (sortValue && inspectRow(view, row, sortValue)) ?? null,
    };
  };
}

function* contentsOfKeys(call: Call): Sliced<Reply> {
  const index = yield* indexNamed(call, UNKNOWN_INDEX);
  const keys = textsOf(call.args, 2);
  if (keys.length > MAX_LISTED) throw new CommandError(`FT.MGET is limited to ${MAX_LISTED} keys`);
  const reader = new ContentReader(index.definition, 1);
  const isIndexed = isIndexedTask(index.definition);
  return yield* call.searches.read(call, index, keys, (view, row) => {
    if (inspectRow(view, row, isIndexed) === undefined) return null;
    return reader.whole(view, row).flatMap(({ name, value }) => [bulk(name), bulk(value ?? '')]);
  });
}

/** Clients compare the tree with that of Redis, so the way in which this node would read the index is an option. */
function* explanation(call: Call): Sliced<ByteText[]> {
  const showsAccess = call.args.count > 3 && call.args.upper(3) === 'WITHACCESS';
  const index = yield* indexNamed(call);
  const { search: compiled } = yield* whenCompiled(() => prepare(call, index, textsOf(call.args, showsAccess ? 4 : 3)));
  const access = showsAccess ? call.searches.indexes.explain(compiled) : [];
  return [...explain(compiled), ...access, ''];
}

const EXPLAIN_SYNTAX = 'index query [WITHACCESS] [PARAMS count:i (name value)...] [DIALECT dialect:i]';

export const ftSearchCommands: readonly SearchCommand[] = [
  ftRow({
    name: 'ft.search',
    arity: -3,
    readsDocuments: true,
    syntax:
      'index query [NOCONTENT] [VERBATIM] [NOSTOPWORDS] [WITHSCORES] [WITHPAYLOADS] [WITHSORTKEYS] ' +
      '[(FILTER attribute min:d max:d)].. [(GEOFILTER attribute longitude:d latitude:d radius:d unit)].. ' +
      '[INKEYS count:i name...] [INFIELDS count:i attribute...] [RETURN count:i identifier...] ' +
      '[SUMMARIZE [FIELDS count:i attribute...] [FRAGS fragments:i] [LEN words:i] [SEPARATOR separator]] ' +
      '[HIGHLIGHT [FIELDS count:i attribute...] [TAGS open close]] [SLOP slop:i] [TIMEOUT milliseconds:i] [INORDER] ' +
      '[LANGUAGE language] [SCORER scorer] [PAYLOAD payload] [SORTBY attribute [ASC|DESC]] [LIMIT offset:i count:i] ' +
      '[PARAMS count:i (name value)...] [DIALECT dialect:i]',
    summary: 'Returns the keys that match a query, with their contents.',
    since: '1.0.0',
    complexity: 'O(N) for N index entries that the query reads',
    *run(call) {
      const index = yield* indexNamed(call);
      return yield* (yield* whenCompiled(() => prepareSearch(call, index))).run();
    },
  }),
  ftRow({
    name: 'ft.mget',
    arity: -3,
    readsDocuments: true,
    syntax: 'index name...',
    summary: 'Returns the contents of keys, or null for those that are not in the index. Older clients use it.',
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    run: contentsOfKeys,
  }),
  ftRow({
    name: 'ft.explain',
    arity: -3,
    syntax: EXPLAIN_SYNTAX,
    summary: 'Returns the plan of a query.',
    since: '1.0.0',
    *run(call) {
      return bulk((yield* explanation(call)).join('\n'));
    },
  }),
  ftRow({
    name: 'ft.explaincli',
    arity: -3,
    syntax: EXPLAIN_SYNTAX,
    summary: 'Returns the plan of a query, line by line.',
    since: '1.0.0',
    *run(call) {
      const lines = yield* explanation(call);
      return lines.map((line) => (/^[ -~]*$/.test(line) ? new SimpleString(line) : bulk(line)));
    },
  }),
];
