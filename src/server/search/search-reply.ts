/** The reply of FT.SEARCH, whose shape differs between RESP2 and RESP3. */

import { DecimalReply, MapReply, type Reply, SimpleString } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { Hit, Page } from '../../run/search/search-service.ts';
import { numberText } from '../../search/aggregate/value.ts';
import type { ByteText } from '../../search/byte-text.ts';
import { excerptOf } from '../../search/excerpts.ts';
import type { SearchOptions } from '../../search/request-parser.ts';
import type { Search, SortValue } from '../../search/search.ts';
import type { Content } from './contents.ts';
import { bulk, labeled } from './ft-row.ts';

/** What was read from a key that matches. */
export interface Loaded {
  fields: readonly Content[];
  payload: ByteText | null;
  /** With KNN, the value of the attribute that SORTBY names. */
  sortValue: SortValue;
}

/** Results that are turned into replies before other commands may run. */
const SLICE_RESULTS = 256;

export function* searchReply(
  protocol: 2 | 3,
  search: Search,
  options: SearchOptions,
  page: Page<Loaded>,
): Sliced<Reply> {
  const results: Reply[] = protocol === 2 ? [page.total] : [];
  for (const [i, hit] of page.hits.entries()) {
    const parts = partsOf(search, options, hit);
    if (protocol === 2) for (const [, value] of parts) results.push(value);
    else results.push(labeled([...parts, ['values', []]]));
    if ((i + 1) % SLICE_RESULTS === 0) yield undefined;
  }
  return protocol === 2 ? results : resultsMap(results, page.total);
}

/** The reply of FT.SEARCH and FT.AGGREGATE in RESP3. It has no warnings, since a result is never partial. */
export function resultsMap(results: readonly Reply[], total: number): Reply {
  return labeled([
    ['attributes', []],
    ['format', new SimpleString('STRING')],
    ['results', results],
    ['total_results', total],
    ['warning', []],
  ]);
}

/** The parts of one result, with the labels that they have in RESP3. */
function partsOf(search: Search, options: SearchOptions, hit: Hit<Loaded>): [string, Reply][] {
  const parts: [string, Reply][] = [['id', bulk(hit.key)]];
  const { payload } = hit.contents;
  if (search.request.showsScores === true) parts.push(['score', new DecimalReply(exactText(hit.score))]);
  if (options.showsPayloads) parts.push(['payload', payload === null ? null : bulk(payload)]);
  if (options.showsSortKeys)
    parts.push(['sortkey', search.request.sortBy === undefined ? null : sortKey(hit.sortValue)]);
  if (options.showsContents) parts.push(['extra_attributes', fieldsReply(search, options, hit)]);
  return parts;
}

function exactText(value: number): string {
  return Number.isFinite(value) ? String(value) : value > 0 ? 'inf' : '-inf';
}

function sortKey(value: SortValue): Reply {
  return value === null ? null : typeof value === 'number' ? `#${exactText(value)}` : bulk(`$${value}`);
}

/** The distances come first. Of two fields with one name, the first is shown. */
function fieldsReply(search: Search, options: SearchOptions, { distances, contents }: Hit<Loaded>): Reply {
  const { returned, highlight, summary } = options;
  const fields = new Map<ByteText, ByteText | null>();
  for (const [source, distance] of distances) {
    const text = numberText(distance);
    for (const each of returned ?? [{ source, name: source }]) if (each.source === source) fields.set(each.name, text);
  }
  const hasExcerpts = highlight !== undefined || summary !== undefined;
  for (const { source, name, value } of contents.fields) {
    if (!fields.has(name))
      fields.set(name, hasExcerpts && value !== null ? excerptOf(search, options, source, value) : value);
  }
  return new MapReply([...fields].map(([name, value]) => [bulk(name), value === null ? null : bulk(value)]));
}
