/** Compiles a query. A long one is parsed in the worker thread (keyspace/rows/offload.ts), so that it delays no other client. */

import { compileSearch } from '../query/compile.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { parseQuery } from '../query/query-parser.ts';
import type { Query } from '../query/query.ts';
import type { Search, SearchRequest } from '../query/search.ts';
import { budget, work } from '../../util/budget.ts';
import { EMPTY } from '../../util/bytes.ts';
import { offload } from '../../keyspace/rows/offload.ts';
import { type DocumentTask, runTask, type StoredValue } from './document-job.ts';

/** The work to parse one byte of a query that consists of short clauses. */
const DENSE_BYTE_COST = 300;

const NO_VALUE: StoredValue = { key: () => '', text: () => EMPTY, field: () => undefined };

export function queryTask(definition: IndexDefinition, request: SearchRequest): DocumentTask<Query> {
  return {
    definition,
    name: 'query',
    settings: request,
    fields: [],
    run() {
      budget.spend(request.query.length * DENSE_BYTE_COST);
      return parseQuery(definition, request);
    },
  };
}

/** Whether the query is parsed in the thread. Its caller should yield before it plans the search. */
export function isLongQuery({ query }: SearchRequest): boolean {
  return offload.hasThread && query.length * DENSE_BYTE_COST >= work.TICK;
}

/** Like `compileSearch`, but may throw `Miss`. */
export function compileInTime(definition: IndexDefinition, request: SearchRequest): Search {
  const query = isLongQuery(request) ? runTask(queryTask(definition, request), NO_VALUE) : undefined;
  return compileSearch(definition, request, query);
}
