/**
 * Finds the documents of one part that match a query, one clause at a time. Each clause looks only at the documents that
 * the clauses before it have left, and skips the blocks of postings that have none of them.
 */

import type { ByteText } from '../../../../util/byte-text.ts';
import { isInRange } from '../../../query/match.ts';
import { areClose } from '../../../query/occurrences.ts';
import { planOf } from '../../../query/plan.ts';
import type { AndNode, GeoNode, NumericNode, Proximity, QueryNode, TagNode, TextNode } from '../../../query/query.ts';
import { MISSING } from '../../../query/term-format.ts';
import type { Plan, TermRange } from '../../../query/term.ts';
import { pushAll } from '../../../../util/arrays.ts';
import { unreachable } from '../../../../util/assert.ts';
import { cost, type Sliced } from '../../../../keyspace/rows/reading.ts';
import { valueFile } from '../columns.ts';
import type { TermEntry } from '../dictionary.ts';
import { difference, type Docs, DocUnion, NO_DOCS, select, selectRange } from '../docs.ts';
import { fieldOf, trait } from '../fields.ts';
import { distancesIn } from '../distances.ts';
import type { PartView } from '../part-view.ts';
import { expand, isCut, termsInRange } from './expansion.ts';
import { PositionLists } from './position-lists.ts';

/** The most terms that are kept for clauses which are evaluated again. */
const MAX_KEPT_TERMS = 65_536;

/** Walking over a term costs as much as checking this many values of a column, or this share of reading a row. */
const VALUES_PER_TERM = 16;
const TERMS_PER_ROW = 200;

/** Positions are gathered for as many documents at once as have about this many together. */
const GATHERED_POSITIONS = 32_768;
const FIRST_GATHERED_DOCS = 64;

export class PartMatcher {
  readonly view: PartView;
  /** The documents for which a result of this class may be wrong, so that their rows must decide. */
  private unsure: DocUnion;
  private readonly expansions = new Map<QueryNode, TermEntry[]>();
  private keptTerms = 0;

  constructor(view: PartView) {
    this.view = view;
    this.unsure = new DocUnion(view.size);
  }

  /** Returns the documents that have become unsure since the last call. */
  takeUnsure(): Docs {
    const docs = this.unsure.result();
    if (docs.length > 0) this.unsure = new DocUnion(this.view.size);
    return docs;
  }

  /** Returns those of the documents that match. */
  *match(node: QueryNode, docs: Docs): Sliced<Docs> {
    const { view } = this;
    if (docs.length === 0) return docs;
    view.reading.spend(cost.STEP);
    if (view.reading.isDue) yield* view.reading.rest();
    switch (node.kind) {
      case 'all':
      case 'optional':
        return docs;
      case 'none':
        return NO_DOCS;
      case 'weight':
        return yield* this.match(node.child, docs);
      case 'not':
        view.reading.spendItems(docs.length);
        return difference(docs, yield* this.match(node.child, docs));
      case 'and':
        return yield* this.matchAll(node, docs);
      case 'or': {
        const union = new DocUnion(view.size);
        for (const child of node.children) {
          const found = yield* this.match(child, docs);
          if (found.length === docs.length) return docs;
          union.addAll(found);
        }
        return union.result();
      }
      case 'missing':
        return yield* this.withTerm(fieldOf(node.attribute) + MISSING, docs);
      case 'tag':
      case 'text':
        return yield* this.holdersOf(yield* this.termsOf(node, docs), docs);
      case 'numeric':
      case 'geo':
        return yield* this.matchRanges(node, docs);
      case 'vector-range':
        return selectRange(docs, yield* distancesIn(view, docs, node), -Infinity, node.radius);
      default:
        return unreachable(node);
    }
  }

  *withTerm(term: ByteText, docs: Docs): Sliced<Docs> {
    const entry = docs.length === 0 ? undefined : yield* this.view.find(term);
    return entry === undefined ? NO_DOCS : yield* this.holdersOf([entry], docs);
  }

  /** Returns the terms of a clause. Those of `docs` that have a cut one become unsure. */
  *termsOf(node: TextNode | TagNode, docs: Docs): Sliced<readonly TermEntry[]> {
    let entries = this.expansions.get(node);
    if (entries === undefined) {
      entries = yield* expand(this.view, node);
      if (this.keptTerms < MAX_KEPT_TERMS) this.expansions.set(node, entries);
      this.keptTerms += entries.length;
    }
    if (docs.length > 0)
      for (const entry of entries.filter(isCut)) yield* this.view.addHolders(entry, docs, this.unsure);
    return entries;
  }

  /** Returns those of the documents that have one of the terms. */
  *holdersOf(entries: readonly TermEntry[], docs: Docs): Sliced<Docs> {
    const { view } = this;
    const union = new DocUnion(view.size);
    for (const entry of entries) {
      if (entry.count === view.part.size) return docs;
      yield* view.addHolders(entry, docs, union);
    }
    return union.result();
  }

  private *matchAll({ children, proximity }: AndNode, docs: Docs): Sliced<Docs> {
    const sized: { child: QueryNode; size: number }[] = [];
    for (const child of children) sized.push({ child, size: yield* this.estimate(child) });
    let left = docs;
    for (const { child } of sized.sort((a, b) => a.size - b.size)) left = yield* this.match(child, left);
    return proximity === undefined ? left : yield* this.matchClose(children, proximity, left);
  }

  /** Roughly how many documents a clause has. It only decides which clause goes first. */
  private *estimate(node: QueryNode): Sliced<number> {
    const { size } = this.view;
    if (node.kind === 'text' || node.kind === 'tag')
      return (yield* this.termsOf(node, NO_DOCS)).reduce((sum, { count }) => sum + count, 0);
    if (node.kind === 'numeric' || node.kind === 'geo') return yield* this.termsBetween(this.rangesOf(node));
    if (node.kind === 'vector-range') return Number.MAX_SAFE_INTEGER;
    return node.kind === 'not' ? size : size / 2;
  }

  private rangesOf(node: NumericNode | GeoNode): TermRange[] {
    const flatten = (plan: Plan): TermRange[] => {
      if (plan.kind === 'term')
        return [{ kind: 'range', attribute: plan.attribute, from: plan.value, to: `${plan.value}\0` }];
      return plan.kind === 'or' ? plan.children.flatMap(flatten) : plan.kind === 'range' ? [plan] : [];
    };
    return flatten(planOf(this.view.part.definition, node).plan);
  }

  private *termsBetween(ranges: readonly TermRange[]): Sliced<number> {
    let terms = 0;
    for (const { attribute, from, to } of ranges) {
      terms += yield* this.view.termsBetween(fieldOf(attribute) + from, fieldOf(attribute) + to);
    }
    this.view.reading.spend(cost.SEEK * ranges.length);
    return yield* this.view.reading.paced(terms);
  }

  private *matchRanges(node: NumericNode | GeoNode, docs: Docs): Sliced<Docs> {
    const { view } = this;
    const ranges = this.rangesOf(node);
    const terms = yield* this.termsBetween(ranges);
    const isSingle = node.kind === 'numeric' && !view.part.traits.has(`${trait.SEVERAL}${node.attribute}`);
    if (isSingle && docs.length < terms * VALUES_PER_TERM) {
      const values = yield* view.numbers(valueFile(node.attribute), docs);
      return select(docs, (place) => isInRange(node, values[place] as number));
    }
    if (docs.length * TERMS_PER_ROW < terms) {
      this.unsure.addAll(docs);
      return docs;
    }
    const field = fieldOf(node.attribute);
    const entries: TermEntry[] = [];
    for (const { from, to, accepts } of ranges) {
      const judge = accepts && ((term: ByteText): boolean => accepts(term.slice(field.length)));
      pushAll(entries, yield* termsInRange(view, field + from, field + to, judge));
    }
    return yield* this.holdersOf(entries, docs);
  }

  /** Requires: the documents match all children. */
  private *matchClose(children: readonly QueryNode[], proximity: Proximity, docs: Docs): Sliced<Docs> {
    const { reading, size } = this.view;
    const close = new DocUnion(size);
    for (let from = 0, count = FIRST_GATHERED_DOCS; from < docs.length;) {
      const some = docs.subarray(from, (from += count));
      const lists = new PositionLists(some, children.length);
      for (const [i, child] of children.entries()) yield* this.addPositions(child, some, lists, i);
      for (let place = 0; place < some.length; place++) {
        if (!lists.mayBeClose(place, proximity)) continue;
        if (areClose(lists.at(place), proximity)) close.add(some[place] as number);
        if (reading.isDue) yield* reading.rest();
      }
      reading.spendItems(4 * some.length * children.length);
      count = Math.min(8 * count, Math.ceil((count * GATHERED_POSITIONS) / (lists.size + count * children.length)));
    }
    return close.result();
  }

  /** Adds the positions of the words by which the documents match a clause, as `matchDocument` collects them. */
  private *addPositions(node: QueryNode, docs: Docs, lists: PositionLists, list: number): Sliced<void> {
    if (docs.length === 0) return;
    if (node.kind === 'weight') yield* this.addPositions(node.child, docs, lists, list);
    else if (node.kind === 'and' || node.kind === 'or') {
      for (const child of node.children) {
        const matching = node.kind === 'and' || child.kind === 'text' ? docs : yield* this.match(child, docs);
        yield* this.addPositions(child, matching, lists, list);
      }
    } else if (node.kind === 'text') {
      for (const entry of yield* this.termsOf(node, docs)) {
        const before = lists.size;
        lists.add(list, yield* this.view.postings(entry, true), docs, this.unsure);
        this.view.reading.spendItems(2 * (lists.size - before));
      }
    }
  }
}
