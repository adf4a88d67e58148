/** The tasks (document-job.ts) of a replica's index: the terms of a document, its match, its tuples and its statistics. */

import { compileSearch } from '../query/compile.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { IndexingFailure } from '../query/document.ts';
import { matchDocument } from '../query/match.ts';
import { type Match, type Search, type SearchRequest, type Statistics, NO_STATISTICS } from '../query/search.ts';
import { StatisticsCounter } from '../query/statistics.ts';
import type { ByteText } from '../../util/byte-text.ts';
import {
  documentIn,
  type DocumentTask,
  failureOf,
  type Read,
  readValue,
  type TaskMaker,
  sourceOf,
} from './document-job.ts';
import { encodeTerms } from './entries/terms-record.ts';
import { queryTask } from './query-job.ts';
import type { Indexed } from './record-header.ts';
import { analysisTask } from './segments/analysis.ts';
import { compileProjection, type Projection, type Tuple } from '../query/projection.ts';

function indexedOf(definition: IndexDefinition, key: ByteText, read: Read, dueMs: number): Indexed {
  const record = encodeTerms(definition, key, read, dueMs);
  if (read instanceof IndexingFailure) return { record, document: undefined, failure: read };
  if (read?.values.some((value) => value?.type === 'VECTOR') !== true) {
    return { record, document: undefined, failure: undefined };
  }
  const values = read.values.map((value) => (value?.type === 'VECTOR' ? value : undefined));
  return { record, document: { ...read, values }, failure: undefined };
}

/** `dueMs` is the row's first deadline, or 0. */
export function termsTask(definition: IndexDefinition, dueMs: number): DocumentTask<Indexed> {
  return {
    definition,
    name: 'terms',
    settings: dueMs,
    run(value) {
      try {
        return indexedOf(definition, value.key(), readValue(definition, value), dueMs);
      } catch (thrown) {
        return indexedOf(definition, value.key(), failureOf(thrown), dueMs);
      }
    },
  };
}

interface MatchSettings extends Pick<Search, 'request' | 'order' | 'isRanked'> {
  readonly statistics: Statistics;
}

export function matchTask(search: Search, statistics: Statistics): DocumentTask<Match | undefined> {
  const { definition, request, order, isRanked } = search;
  return {
    definition,
    name: 'match',
    settings: { request, order, isRanked, statistics } satisfies MatchSettings,
    run(value) {
      const document = documentIn(definition, value);
      return document && matchDocument(search, value.key(), document, statistics);
    },
  };
}

/** Returns the statistics of a single document. */
export function statisticsTask(search: Search): DocumentTask<Statistics> {
  return {
    definition: search.definition,
    name: 'statistics',
    settings: search.request,
    run(value) {
      const counter = new StatisticsCounter(search);
      const document = documentIn(search.definition, value);
      if (document !== undefined) counter.add(document);
      return counter.result();
    },
  };
}

interface ProjectionSettings {
  readonly request: SearchRequest;
  readonly projection: Projection;
}

/** Returns the tuples of a match, and undefined for any other key. */
export function projectionTask(search: Search, projection: Projection): DocumentTask<Tuple[] | undefined> {
  const { definition, request } = search;
  const project = compileProjection(definition, projection);
  return {
    definition,
    name: 'projection',
    settings: { request, projection } satisfies ProjectionSettings,
    run(value) {
      const document = documentIn(definition, value);
      const match = document && matchDocument(search, value.key(), document, NO_STATISTICS);
      return document && match && project(match.key, document, () => sourceOf(definition, value));
    },
  };
}

export const DOCUMENT_TASKS: Readonly<Record<string, TaskMaker>> = {
  query: queryTask,
  terms: termsTask,
  analysis: analysisTask,
  projection: (definition, { request, projection }: ProjectionSettings) =>
    projectionTask(compileSearch(definition, request), projection),
  match: (definition, { request, order, isRanked, statistics }: MatchSettings) =>
    matchTask({ ...compileSearch(definition, request), order, isRanked }, statistics),
  statistics: (definition, request: SearchRequest) => statisticsTask(compileSearch(definition, request)),
};
