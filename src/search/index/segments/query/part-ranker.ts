/** Passes those matches of one part to the collector that may be among the first. It looks up the keys of only those. */

import type { ByteText } from '../../../../util/byte-text.ts';
import type { Attribute } from '../../../query/definition.ts';
import { textSortValue } from '../../../query/match.ts';
import { requiredVectorRange } from '../../../query/plan.ts';
import type { SortValue } from '../../../query/search.ts';
import { afterPrefix, VALUE } from '../../../query/term-format.ts';
import { Least } from '../../../../util/least.ts';
import type { LocalSearch } from '../../local-search.ts';
import type { MatchCollector } from '../../match-collector.ts';
import { cost, type Sliced } from '../../../../keyspace/rows/reading.ts';
import { cellColumnOf, isStored, KEY_COLUMN, valueFile } from '../columns.ts';
import { difference, type Docs, DocUnion, NO_DOCS, select } from '../docs.ts';
import { fieldOf, IRREGULAR, KEY_FIELD, trait } from '../fields.ts';
import { distancesIn } from '../distances.ts';
import type { PartView } from '../part-view.ts';
import type { NearestRanker } from './nearest-ranker.ts';
import type { PartMatcher } from './part-matcher.ts';
import { scoresOf } from './part-scores.ts';
import { boundsOf, reaching } from './score-bounds.ts';

/** Documents are ranked in runs. The first is short, since its worst result lets the others skip documents. */
const FIRST_RUN = 1024;
const LONGEST_RUN = 32_768;

/** Walking over a term costs as much as reading this many keys, or numbers, from a column. */
const KEYS_PER_TERM = 2;
const NUMBERS_PER_TERM = 16;

export class PartRanker {
  private readonly matcher: PartMatcher;
  readonly view: PartView;
  private readonly request: LocalSearch;
  private readonly collector: MatchCollector;
  /** How many of the first matches the collector may want. */
  readonly wanted: number;

  constructor(matcher: PartMatcher, request: LocalSearch, collector: MatchCollector) {
    this.matcher = matcher;
    this.view = matcher.view;
    this.request = request;
    this.collector = collector;
    this.wanted = request.after === undefined ? request.limit + 1 : Infinity;
  }

  /** Returns the documents that it has left out because only their rows have their sort values. KNN needs `nearest`. */
  *rank(docs: Docs, nearest: NearestRanker | undefined): Sliced<Docs> {
    const { order, root } = this.request.search;
    if (docs.length === 0) return docs;
    // Without a page, any match shows that there are more.
    if (this.wanted === 1) yield* this.byKey(docs.subarray(0, 1), null);
    else if (order.by === 'key') yield* this.byKey(docs, null);
    else if (order.by === 'score') return yield* this.byScore(docs);
    else if (order.by === 'attribute') return yield* this.byAttribute(docs, order.attribute);
    else if (nearest === undefined) {
      const range = requiredVectorRange(root);
      if (range?.distanceName !== order.name) return docs;
      yield* this.byNumbers(docs, yield* distancesIn(this.view, docs, range));
    } else yield* nearest.add(this, docs);
    return NO_DOCS;
  }

  private *byScore(docs: Docs): Sliced<Docs> {
    const { matcher, request, collector } = this;
    const bounds = docs.length > FIRST_RUN ? yield* boundsOf(matcher, request) : undefined;
    const unranked = new DocUnion(this.view.size);
    for (let from = 0; from < docs.length;) {
      const least = collector.last?.sortValue;
      let run = docs.subarray(from, (from += bounds && least === undefined ? FIRST_RUN : LONGEST_RUN));
      if (bounds !== undefined && typeof least === 'number') run = reaching(run, bounds, least);
      if (run.length === 0) continue;
      let scores = yield* scoresOf(matcher, request, run);
      const unsure = matcher.takeUnsure();
      if (unsure.length > 0) {
        const [all, excluded] = [run, new Set(unsure)];
        scores = scores.filter((_, place) => !excluded.has(all[place] as number));
        run = difference(all, unsure);
        unranked.addAll(unsure);
      }
      yield* this.byNumbers(run, scores);
    }
    return unranked.result();
  }

  private *byAttribute(docs: Docs, position: number): Sliced<Docs> {
    const { view } = this;
    const attribute = view.part.definition.attributes[position] as Attribute;
    if (!isStored(attribute)) return docs;
    if (attribute.type === 'NUMERIC') {
      const first = (yield* this.firstInDictionary(docs, position)) ?? docs;
      yield* this.byNumbers(first, yield* view.numbers(valueFile(position), first));
      return NO_DOCS;
    }
    const irregular = yield* this.matcher.withTerm(fieldOf(position) + IRREGULAR, docs);
    const regular = difference(docs, irregular);
    for (let from = 0; from < regular.length; from += FIRST_RUN) {
      const run = regular.subarray(from, from + FIRST_RUN);
      const values: SortValue[] = [];
      yield* view.texts(cellColumnOf(view.part.definition, position), run, (_, text) => {
        values.push(text === undefined ? null : textSortValue(attribute, text));
      });
      const kept: SortValue[] = [];
      const isKept = (value: SortValue): boolean => this.collector.mayKeep(value) && kept.push(value) > 0;
      yield* this.rankEach(
        select(run, (place) => isKept(values[place] as SortValue)),
        kept,
      );
    }
    return irregular;
  }

  /** Returns documents that include the first ones, if the terms of a NUMERIC attribute lead to them sooner than its column. */
  private *firstInDictionary(docs: Docs, position: number): Sliced<Docs | undefined> {
    const { view, wanted } = this;
    let steps = docs.length / NUMBERS_PER_TERM;
    if ((wanted * view.size) / docs.length > steps || view.part.traits.has(`${trait.SEVERAL}${position}`))
      return undefined;
    const direction = this.request.search.order.isDescending ? -1 : 1;
    const prefix = fieldOf(position) + VALUE;
    const first = new DocUnion(view.size);
    const cursor = yield* view.cursor();
    yield* direction > 0 ? cursor.seek(prefix) : cursor.seekBefore(afterPrefix(prefix));
    while (first.added < wanted) {
      if (cursor.term?.startsWith(prefix) !== true || --steps < 0) return undefined;
      yield* view.addHolders(cursor.entry, docs, first);
      if (!cursor.step(direction)) yield* cursor.nextBlock(direction);
    }
    return first.result();
  }

  /** NaN stands for no value. */
  *byNumbers(docs: Docs, values: Float64Array): Sliced<void> {
    const { collector, wanted } = this;
    const sign = this.request.search.order.isDescending ? -1 : 1;
    for (let from = 0; from < docs.length; from += LONGEST_RUN) {
      const run = docs.subarray(from, from + LONGEST_RUN);
      const numbers = values.subarray(from, from + LONGEST_RUN);
      const last = collector.last?.sortValue;
      const limit = nthLeast(numbers, sign, wanted, typeof last === 'number' ? sign * last : Infinity);
      const { before, ofBefore, tied } = divide(run, numbers, sign, limit);
      this.view.reading.spendItems(2 * run.length);
      yield* this.rankEach(new Int32Array(before), ofBefore);
      yield* this.byKey(new Int32Array(tied), sign * limit);
      if (collector.mayKeep(null))
        yield* this.byKey(
          select(run, (place) => Number.isNaN(numbers[place])),
          null,
        );
    }
  }

  private rankEach(docs: Docs, values: readonly SortValue[]): Sliced<void> {
    return this.view.texts(KEY_COLUMN, docs, (place, key = '') => {
      this.view.reading.spend(cost.STEP);
      this.collector.rank(key, values[place] as SortValue);
    });
  }

  /** Ranks documents that have the same sort value. If they are dense, a walk over the part's keys soon meets the first. */
  private *byKey(docs: Docs, sortValue: SortValue): Sliced<void> {
    const { view, collector } = this;
    const { search, limit, after } = this.request;
    if (docs.length === 0 || !collector.mayKeep(sortValue)) return;
    const direction = search.order.isDescending && search.order.by !== 'score' ? -1 : 1;
    let walked: ByteText | undefined;
    let steps = docs.length / KEYS_PER_TERM;
    if (((limit + 1) * view.size) / docs.length < steps) {
      const cursor = yield* view.cursor();
      if (direction < 0) yield* cursor.seekBefore(afterPrefix(KEY_FIELD));
      else yield* cursor.seek(KEY_FIELD + (after?.sortValue === sortValue ? after.key : ''));
      for (; steps > 0; steps--) {
        if (cursor.term?.startsWith(KEY_FIELD) !== true) return;
        walked = cursor.term.slice(KEY_FIELD.length);
        if (collector.isTooLate({ key: walked, sortValue })) return;
        if ((yield* view.postings(cursor.entry)).next(docs)) collector.rank(walked, sortValue);
        if (!cursor.step(direction)) yield* cursor.nextBlock(direction);
      }
    }
    yield* view.texts(KEY_COLUMN, docs, (_, key = '') => {
      if (walked === undefined || (direction > 0 ? key > walked : key < walked)) collector.rank(key, sortValue);
    });
  }
}

/** Returns the nth least of the values times `sign`, or `ceiling` if that is less. */
function nthLeast(values: Float64Array, sign: number, n: number, ceiling: number): number {
  if (n >= values.length) return ceiling;
  const least = new Least(n);
  let limit = ceiling;
  for (let i = 0; i < values.length; i++) {
    const value = sign * (values[i] as number);
    if (value < limit && least.add(value)) limit = Math.min(limit, least.greatest);
  }
  return limit;
}

/** Finds the documents whose value times `sign` is below the limit, with their values, and those at the limit. */
function divide(
  docs: Docs,
  values: Float64Array,
  sign: number,
  limit: number,
): Record<'before' | 'ofBefore' | 'tied', number[]> {
  const before: number[] = [];
  const ofBefore: number[] = [];
  const tied: number[] = [];
  for (let i = 0; i < docs.length; i++) {
    const value = values[i] as number;
    if (sign * value === limit) tied.push(docs[i] as number);
    else if (sign * value < limit) {
      before.push(docs[i] as number);
      ofBefore.push(value);
    }
  }
  return { before, ofBefore, tied };
}
