/** FT.INFO and FT.TAGVALS, which describe an index. */

import { CommandError } from '../../commands/errors.ts';
import { DecimalReply, type Reply, SetReply, SimpleString } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { UNKNOWN_INDEX } from '../service/catalog.ts';
import { MAX_CURSORS } from '../service/cursor-table.ts';
import { type Column, valuesOf } from '../query/column.ts';
import { type ByteText, compareText } from '../../util/byte-text.ts';
import { compileSearch } from '../query/compile.ts';
import { type Attribute, attributeNamed, type IndexDefinition } from '../query/definition.ts';
import { bulk, type Call, ftRow, indexNamed, labeled, type SearchCommand } from './ft-row.ts';
import { BulksReply } from '../../commands/collections/bulks-reply.ts';
import { sortSliced } from '../../commands/keys/sort-sliced.ts';
import type { AttributeFailures, KeyFailure } from '../index/failure-log.ts';

type Entry = readonly [label: string, value: Reply];

/** The average of nothing. */
const NO_AVERAGE = new DecimalReply('nan');

function word(text: string): Reply {
  return new SimpleString(text);
}

function decimal(value: number): Reply {
  return new DecimalReply(String(value));
}

/** Figures that Kvorum does not keep, mostly about Redis's structures in memory. Clients read the reply by position, so they are present, and 0. */
function zeros(labels: string, zero: Reply = decimal(0)): Entry[] {
  return labels.split(' ').map((label) => [label, zero]);
}

function optional(label: string, text: ByteText | undefined): Entry[] {
  return text === undefined ? [] : [[label, bulk(text)]];
}

function* info(call: Call): Sliced<Reply> {
  const index = yield* indexNamed(call, UNKNOWN_INDEX);
  const { definition } = index;
  const figures = yield* call.searches.info(call, index);
  const { documents, entries, failures, lastFailure, attributeFailures = [], slots, builtSlots } = figures;
  const cursors = call.searches.cursors.counts(index.id);
  const stopWords: Entry[] =
    definition.stopWords === undefined ? [] : [['stopwords_list', definition.stopWords.map(bulk)]];
  return labeled([
    ['index_name', bulk(definition.name)],
    ['index_options', definition.options.map(word)],
    ['index_definition', definitionReply(definition)],
    ['attributes', definition.attributes.map((attribute) => attributeReply(attribute, call.client.protocol))],
    ['num_docs', documents],
    ['max_doc_id', documents],
    ['num_terms', 0],
    ['num_records', entries],
    ...zeros('inverted_sz_mb vector_index_sz_mb'),
    ['total_inverted_index_blocks', 0],
    ...zeros('offset_vectors_sz_mb doc_table_size_mb sortable_values_size_mb key_table_size_mb'),
    ...zeros('tag_overhead_sz_mb text_overhead_sz_mb total_index_memory_sz_mb geoshapes_sz_mb'),
    ['records_per_doc_avg', documents === 0 ? NO_AVERAGE : decimal(entries / documents)],
    ...zeros(
      'bytes_per_record_avg offsets_per_term_avg offset_bits_per_record_avg',
      documents === 0 ? NO_AVERAGE : decimal(0),
    ),
    ['hash_indexing_failures', failures],
    ...zeros('total_indexing_time'),
    ['indexing', builtSlots < slots ? 1 : 0],
    ['percent_indexed', decimal(builtSlots < slots ? builtSlots / slots : 1)],
    ...zeros('number_of_uses cleaning', 0),
    [
      'gc_stats',
      labeled([
        ...zeros('bytes_collected total_ms_run total_cycles'),
        ['average_cycle_time_ms', NO_AVERAGE],
        ...zeros('last_run_time_ms gc_numeric_trees_missed gc_blocks_denied'),
      ]),
    ],
    [
      'cursor_stats',
      labeled([
        ['global_idle', cursors.idle],
        ['global_total', cursors.all],
        ['index_capacity', MAX_CURSORS],
        ['index_total', cursors.ofIndex],
      ]),
    ],
    ...stopWords,
    ['dialect_stats', labeled(zeros('dialect_1 dialect_2 dialect_3 dialect_4', 0))],
    ['Index Errors', labeled([...errorsOf(failures, lastFailure), ['background indexing status', word('OK')]])],
    ['field statistics', definition.attributes.map((each, at) => statisticsReply(each, at, attributeFailures))],
  ]);
}

function errorsOf(count: number, last: KeyFailure | undefined): Entry[] {
  return [
    ['indexing failures', count],
    ['last indexing error', bulk(last?.reason ?? 'N/A')],
    ['last indexing error key', bulk(last?.key ?? 'N/A')],
  ];
}

function statisticsReply(attribute: Attribute, position: number, failures: readonly AttributeFailures[]): Reply {
  const own = failures.filter((each) => each.attribute === position);
  const count = own.reduce((sum, each) => sum + each.count, 0);
  return labeled([...namesOf(attribute), ['Index Errors', labeled(errorsOf(count, own[0]?.last))]]);
}

function definitionReply(definition: IndexDefinition): Reply {
  return labeled([
    ['key_type', word(definition.on.toUpperCase())],
    ['prefixes', definition.prefixes.map(bulk)],
    ...optional('filter', definition.filter),
    ...optional('default_language', definition.language === 'english' ? undefined : definition.language),
    ...optional('language_field', definition.languageField),
    ['default_score', decimal(definition.score)],
    ...optional('score_field', definition.scoreField),
    ...optional('payload_field', definition.payloadField),
    ['indexes_all', word('false')],
  ]);
}

function namesOf({ identifier, name }: Attribute): Entry[] {
  return [
    ['identifier', bulk(identifier)],
    ['attribute', bulk(name)],
  ];
}

/** In RESP2 the flags follow the pairs. In RESP3 they are the value of a pair of their own. */
function attributeReply(attribute: Attribute, protocol: 2 | 3): Reply {
  const entries: Entry[] = [...namesOf(attribute), ['type', word(attribute.type)], ...parametersOf(attribute)];
  const flags = Object.entries({
    CASESENSITIVE: attribute.type === 'TAG' && attribute.isCaseSensitive,
    SORTABLE: attribute.isSortable,
    UNF: attribute.isUnnormalized,
    NOSTEM: attribute.type === 'TEXT' && !attribute.isStemmed,
    NOINDEX: !attribute.isIndexed,
    WITHSUFFIXTRIE: 'hasSuffixTrie' in attribute && attribute.hasSuffixTrie,
    INDEXEMPTY: attribute.indexesEmpty,
    INDEXMISSING: attribute.indexesMissing,
  }).flatMap(([flag, isSet]) => (isSet ? [word(flag)] : []));
  if (protocol === 3) return labeled([...entries, ['flags', flags]]);
  return [...entries.flatMap(([label, value]) => [word(label), value]), ...flags];
}

/** The parameters of HNSW that Redis uses unless others are given. */
const DEFAULT_M = 16;
const DEFAULT_EF_CONSTRUCTION = 200;

function parametersOf(attribute: Attribute): Entry[] {
  if (attribute.type === 'TEXT') return [['WEIGHT', decimal(attribute.weight)]];
  if (attribute.type === 'TAG') return [['SEPARATOR', bulk(attribute.separator)]];
  if (attribute.type !== 'VECTOR') return [];
  const { algorithm, element, dimensions, metric, tuning } = attribute;
  const graph: Entry[] = [
    ['M', tuning['M'] ?? DEFAULT_M],
    ['ef_construction', tuning['EF_CONSTRUCTION'] ?? DEFAULT_EF_CONSTRUCTION],
  ];
  return [
    ['algorithm', word(algorithm)],
    ['data_type', word(element)],
    ['dim', dimensions],
    ['distance_metric', word(metric)],
    ...(algorithm === 'HNSW' ? graph : []),
  ];
}

/** Tags that are handled before other commands may run. */
const SLICE_TAGS = 4096;

function* tagValues(call: Call): Sliced<Reply> {
  const index = yield* indexNamed(call, UNKNOWN_INDEX);
  const { definition } = index;
  const position = attributeNamed(definition, call.args.text(2));
  if (position < 0) throw new CommandError('No such field');
  if (definition.attributes[position]?.type !== 'TAG') throw new CommandError('Not a tag field');
  const everything = compileSearch(definition, { query: '*', dialect: 2, isUnordered: true });
  const selectors = [{ attributes: [position], pattern: { kind: 'prefix', text: '' } } as const];
  const tuples = call.searches.tuples(index, everything, { kind: 'terms', selectors, isDistinct: true });
  const maximum = call.server.config.get('search-max-search-results');
  const tags = new Set<ByteText>();
  let seen = 0;
  for (let chunk = yield* tuples.next(call); chunk !== undefined; chunk = yield* tuples.next(call)) {
    for (const tag of valuesOf(chunk.columns[0] as Column)) {
      tags.add(tag as ByteText);
      if (++seen % SLICE_TAGS === 0) yield undefined;
    }
    if (tags.size > maximum) throw new CommandError(`The number of tags exceeds maximum of ${maximum}`);
  }
  const sorted = yield* sortSliced([...tags], compareText);
  if (sorted.length <= SLICE_TAGS) return new SetReply(sorted.map(bulk));
  const reply = new BulksReply('set');
  for (const tag of sorted) {
    reply.add(bulk(tag));
    if (reply.count % SLICE_TAGS === 0) yield undefined;
  }
  return reply;
}

export const ftInfoCommands: readonly SearchCommand[] = [
  ftRow({
    name: 'ft.info',
    arity: 2,
    syntax: 'index',
    summary: 'Returns the definition of an index, its size and the progress of its backfill.',
    since: '1.0.0',
    run: info,
  }),
  ftRow({
    name: 'ft.tagvals',
    arity: 3,
    readsDocuments: true,
    syntax: 'index attribute',
    summary: 'Returns the distinct values of a TAG attribute.',
    since: '1.0.0',
    complexity: 'O(N) for N tags',
    categories: ['dangerous'],
    run: tagValues,
  }),
];
