/** The reply of FT.SEARCH, whose shape differs between RESP2 and RESP3. */

import { DecimalReply, MapReply, type Reply, SimpleString } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { Hit, Page } from '../service/search-service.ts';
import { numberText } from '../aggregate/value.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { SearchOptions } from '../query/request-parser.ts';
import type { Search, SortValue } from '../query/search.ts';
import type { Content } from './contents.ts';
import { bulk, type Call, labeled } from './ft-row.ts';
import { runTask } from '../index/document-job.ts';
import { untilLoaded } from '../../commands/waiting.ts';
import { excerptTask } from './content-tasks.ts';
import { ReplyRows } from '../../commands/reply-rows.ts';

/** What was read from a key that matches. */
export interface Loaded {
  fields: readonly Content[];
  payload: ByteText | null;
  /** With KNN, the value of the attribute that SORTBY names. */
  sortValue: SortValue;
}

export function* searchReply(call: Call, search: Search, options: SearchOptions, page: Page<Loaded>): Sliced<Reply> {
  const { protocol } = call.client;
  const results = new ReplyRows(call.view, call.client.context);
  if (protocol === 2) results.add(page.total);
  for (const hit of page.hits) {
    if (options.highlight !== undefined || options.summary !== undefined) {
      hit.contents.fields = yield* excerptsOf(search, options, hit, results);
    }
    const parts = partsOf(search, options, hit);
    if (protocol === 2) for (const [, value] of parts) results.add(value);
    else results.add(labeled([...parts, ['values', []]]));
    if (results.isDue) yield* results.rest();
  }
  return protocol === 2 ? results.finish() : resultsMap(results.finish(), page.total);
}

function* excerptsOf(search: Search, options: SearchOptions, hit: Hit<Loaded>, results: ReplyRows): Sliced<Content[]> {
  const shown: Content[] = [];
  for (const content of hit.contents.fields) {
    if (content.value === null) {
      shown.push(content);
      continue;
    }
    const bytes = bulk(content.value);
    const task = excerptTask(search, options, content.source);
    const stored = { key: () => hit.key, text: () => bytes, field: () => bytes };
    shown.push({ ...content, value: yield* untilLoaded(() => runTask(task, stored)) });
    if (results.isDue) yield* results.rest();
  }
  return shown;
}

/** The reply of FT.SEARCH and FT.AGGREGATE in RESP3. It has no warnings, since a result is never partial. */
export function resultsMap(results: Reply, total: number): Reply {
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
  if (options.showsContents) parts.push(['extra_attributes', fieldsReply(options, hit)]);
  return parts;
}

function exactText(value: number): string {
  return Number.isFinite(value) ? String(value) : value > 0 ? 'inf' : '-inf';
}

function sortKey(value: SortValue): Reply {
  return value === null ? null : typeof value === 'number' ? `#${exactText(value)}` : bulk(`$${value}`);
}

/** The distances come first. Of two fields with one name, the first is shown. */
function fieldsReply({ returned }: SearchOptions, { distances, contents }: Hit<Loaded>): Reply {
  const fields = new Map<ByteText, ByteText | null>();
  for (const [source, distance] of distances) {
    const text = numberText(distance);
    for (const each of returned ?? [{ source, name: source }]) if (each.source === source) fields.set(each.name, text);
  }
  for (const { name, value } of contents.fields) if (!fields.has(name)) fields.set(name, value);
  return new MapReply([...fields].map(([name, value]) => [bulk(name), value === null ? null : bulk(value)]));
}
