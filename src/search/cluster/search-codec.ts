/**
 * The wire format of the SEARCH message, which asks a replica to answer a search query for some buckets, that is,
 * groups of slots (bucket-layout.ts). Numbers are big-endian, and a text is a u32 length followed by its bytes.
 *
 * ```
 * request   buckets, as the slots of slot-list.ts | f64 the asking node's time, ms | text id of the index
 *           text JSON of its definition | JSON of a `Question` to the end
 * answer    u8 0, a list: u8 has more | u32 matches, each: text key | sort value
 *                         u32 buckets, each: u16 bucket | u32 count | u32 hash
 *                         u32 locked keys, each: text key | u8 is counted
 *           u8 1, statistics: JSON to the end
 *           u8 2, the figures for FT.INFO: JSON to the end
 *           u8 3, refused, so another replica should be asked: u64 the replica's epoch
 *           u8 4, failed, as it would at any replica: text error reply
 *           u8 5, a table: see table-codec.ts
 * sort value   u8 0: none | u8 1, f64 | u8 2, text
 * ```
 *
 * The request carries the index's definition, so a replica that has not heard of the index yet can answer by scanning
 * its keys.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { IndexFigures } from '../index/local-search.ts';
import { readSlots, writeSlots } from '../../repl/replica/slot-list.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from '../query/definition.ts';
import type { Ranked, SearchRequest, SortValue, Statistics } from '../query/search.ts';
import { unreachable } from '../../util/assert.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { ListRequest, ReplicaList } from '../service/replica-lists.ts';
import type { BucketRange } from '../../routing/scans/bucket-layout.ts';
import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import type { TableAnswer, TableRequest } from '../index/table.ts';
import { readCounts, readTable, readValue, writeCounts, writeTable, writeValue } from './table-codec.ts';

export type Question =
  | { readonly kind: 'list'; readonly request: ListRequest; readonly statistics: Statistics }
  /** It needs the feature `search-segments`. */
  | { readonly kind: 'table'; readonly request: TableRequest }
  | { readonly kind: 'statistics' }
  | { readonly kind: 'figures' };

export interface ReplicaRequest {
  readonly buckets: readonly BucketRange[];
  readonly nowMs: number;
  readonly id: string;
  readonly definition: IndexDefinition;
  readonly search: SearchRequest;
  readonly question: Question;
}

export type ReplicaAnswer =
  | { readonly kind: 'list'; readonly list: ReplicaList }
  | { readonly kind: 'statistics'; readonly statistics: Statistics }
  | { readonly kind: 'figures'; readonly figures: IndexFigures }
  | { readonly kind: 'table'; readonly table: TableAnswer }
  | { readonly kind: 'refused'; readonly epoch: number }
  | { readonly kind: 'failed'; readonly error: string };

const answerKind = { list: 0, statistics: 1, figures: 2, refused: 3, failed: 4, table: 5 } as const;

const encodedDefinitions = new WeakMap<IndexDefinition, Uint8Array>();

export function encodeRequest({ buckets, nowMs, id, definition, search, question }: ReplicaRequest): Uint8Array {
  const encoded = encodedDefinitions.get(definition) ?? utf8(JSON.stringify(definition));
  encodedDefinitions.set(definition, encoded);
  const writer = new ByteWriter();
  writeSlots(writer, buckets);
  writer.f64(nowMs).name(id).block(encoded);
  return writer.raw(utf8(JSON.stringify({ search, question }))).written();
}

/** The definition is parsed only when it is read, because the receiver usually has it. Throws `DamagedError`. */
export function decodeRequest(payload: Uint8Array): ReplicaRequest {
  const reader = new ByteReader(payload);
  const buckets = readSlots(reader);
  const nowMs = reader.f64();
  const id = reader.name();
  const encoded = reader.block();
  const { search, question } = parsed(reader.raw(reader.left)) as Pick<ReplicaRequest, 'search' | 'question'>;
  return {
    buckets,
    nowMs,
    id,
    search,
    question,
    get definition() {
      return parsed(encoded) as IndexDefinition;
    },
  };
}

export function encodeAnswer(answer: ReplicaAnswer): Uint8Array {
  const writer = new ByteWriter().u8(answerKind[answer.kind]);
  switch (answer.kind) {
    case 'list':
      return writeList(writer, answer.list).written();
    case 'table':
      return writeTable(writer, answer.table).written();
    case 'statistics':
      return writer.raw(utf8(JSON.stringify(answer.statistics))).written();
    case 'figures':
      return writer.raw(utf8(JSON.stringify(answer.figures))).written();
    case 'refused':
      return writer.u64(answer.epoch).written();
    case 'failed':
      return writer.block(utf8(answer.error)).written();
    default:
      return unreachable(answer);
  }
}

/** Decodes a replica's answer to SEARCH. The result shares no memory with `payload`. Throws `DamagedError`. */
export function decodeAnswer(payload: Uint8Array): ReplicaAnswer {
  const reader = new ByteReader(payload);
  switch (reader.u8()) {
    case answerKind.list:
      return { kind: 'list', list: readList(reader) };
    case answerKind.table:
      return { kind: 'table', table: readTable(reader) };
    case answerKind.statistics:
      return { kind: 'statistics', statistics: parsed(reader.raw(reader.left)) as Statistics };
    case answerKind.figures:
      return { kind: 'figures', figures: parsed(reader.raw(reader.left)) as IndexFigures };
    case answerKind.refused:
      return { kind: 'refused', epoch: reader.u64() };
    case answerKind.failed:
      return { kind: 'failed', error: textOf(reader.block()) };
    default:
      throw new DamagedError('SEARCH answer is of an unknown kind');
  }
}

function writeList(writer: ByteWriter, { matches, hasMore, counts, locked }: ReplicaList): ByteWriter {
  writer.u8(Number(hasMore)).u32(matches.length);
  for (const { key, sortValue } of matches) writeValue(writer.name(key), sortValue);
  writeCounts(writer, counts);
  writer.u32(locked.size);
  for (const [key, isCounted] of locked) writer.name(key).u8(Number(isCounted));
  return writer;
}

function readList(reader: ByteReader): ReplicaList {
  const hasMore = reader.u8() !== 0;
  const matches: Ranked[] = [];
  for (let left = reader.u32(); left > 0; left--)
    matches.push({ key: reader.name(), sortValue: readSortValue(reader) });
  const counts = readCounts(reader);
  const locked = new Map<ByteText, boolean>();
  for (let left = reader.u32(); left > 0; left--) locked.set(reader.name(), reader.u8() !== 0);
  reader.finish();
  return { matches, hasMore, counts, locked };
}

function readSortValue(reader: ByteReader): SortValue {
  const value = readValue(reader);
  if (value === undefined) throw new DamagedError('SEARCH answer has a match without a sort value');
  return value;
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(textOf(bytes));
  } catch {
    throw new DamagedError('SEARCH message contains invalid JSON');
  }
}

const TOO_LONG = 'ERR the keys and sort values up to the end of the page exceed 31 MiB; use a lower LIMIT';

function encodeIfCarried(answer: ReplicaAnswer): Uint8Array {
  const payload = encodeAnswer(answer);
  return payload.length <= MAX_CARRIED_BYTES ? payload : encodeAnswer({ kind: 'failed', error: TOO_LONG });
}

export const SEARCH = method({
  name: 'SEARCH',
  number: 64,
  since: '9acbb08',
  needs: 'search',
  route: "client's node → replica",
  purpose: 'list and count the matches of a query',
  request: { encode: encodeRequest, decode: decodeRequest },
  answer: { encode: encodeIfCarried, decode: decodeAnswer },
});
