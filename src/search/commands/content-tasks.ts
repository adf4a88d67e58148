/** The tasks (search/index/document-job.ts) with which the FT.* commands read what they show of one key. */

import { documentIn, type DocumentTask, sourceOf, type TaskMaker } from '../index/document-job.ts';
import { compileLoad, type Load, type LoadRequest } from '../aggregate/loads.ts';
import type { Value } from '../aggregate/value.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compileSearch } from '../query/compile.ts';
import type { IndexDefinition } from '../query/definition.ts';
import type { Document } from '../query/document.ts';
import { type Excerpts, excerptOf } from '../query/excerpts.ts';
import { attributeSortValue } from '../query/match.ts';
import type { DocumentSource } from '../query/read-document.ts';
import type { Search, SearchRequest, SortValue } from '../query/search.ts';
import { latin1 } from '../../util/bytes.ts';
import { returnedTask } from './contents.ts';

/** A task whose result is undefined if the key is not in the index. */
function ofDocument<T>(
  { definition, name, settings }: Omit<DocumentTask<T>, 'run'>,
  use: (document: Document) => T,
): DocumentTask<T | undefined> {
  return {
    definition,
    name,
    settings,
    run(value) {
      const document = documentIn(definition, value);
      return document && use(document);
    },
  };
}

export function isIndexedTask(definition: IndexDefinition): DocumentTask<true | undefined> {
  return ofDocument({ definition, name: 'isIndexed', settings: null }, () => true);
}

export function sortValueTask(definition: IndexDefinition, attribute: number): DocumentTask<SortValue | undefined> {
  return ofDocument({ definition, name: 'sortValue', settings: attribute }, (document) =>
    attributeSortValue(definition, document, attribute),
  );
}

/** Returns one value for each load: undefined if the key lacks it, and null for the key's name. */
export function loadsTask(definition: IndexDefinition, loads: readonly Load[]): DocumentTask<(Value | undefined)[]> {
  return {
    definition,
    name: 'loads',
    settings: loads.map(({ request }) => request),
    ...(definition.on === 'hash' && { fields: loads.flatMap(({ identifier }) => identifier ?? []) }),
    run(value) {
      let source: DocumentSource | undefined;
      return loads.map(({ read }) => (read === undefined ? null : read((source ??= sourceOf(definition, value)))));
    },
  };
}

interface ExcerptSettings {
  readonly request: SearchRequest;
  readonly options: Excerpts;
  readonly source: ByteText;
}

/** Its value has a single field, `source`, with the text to be shown. */
export function excerptTask(
  search: Search,
  { highlight, summary }: Excerpts,
  source: ByteText,
): DocumentTask<ByteText> {
  const options = { highlight, summary };
  return {
    definition: search.definition,
    name: 'excerpt',
    settings: { request: search.request, options, source } satisfies ExcerptSettings,
    fields: [source],
    run: (value) => excerptOf(search, options, source, latin1(value.field(source) as Uint8Array)),
  };
}

export const CONTENT_TASKS: Readonly<Record<string, TaskMaker>> = {
  isIndexed: isIndexedTask,
  sortValue: sortValueTask,
  returned: returnedTask,
  loads: (definition, requests: readonly LoadRequest[]) =>
    loadsTask(
      definition,
      requests.map((request) => compileLoad(definition, request)),
    ),
  excerpt: (definition, { request, options, source }: ExcerptSettings) =>
    excerptTask(compileSearch(definition, request), options, source),
};
