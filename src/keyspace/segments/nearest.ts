/** The distances between a query's vector and those of a part's documents, and the search for the nearest ones. */

import type { VectorAttribute } from '../../search/definition.ts';
import type { VectorQuery } from '../../search/query.ts';
import { distanceBetween, effortOf, isApproximate } from '../../search/vectors.ts';
import { Heap } from '../../util/heap.ts';
import { decodeList } from '../../vectors/codes.ts';
import { type Bounded, Estimator } from '../../vectors/estimator.ts';
import { toPoint, widthOf } from '../../vectors/points.ts';
import { cost, type Sliced } from '../indexes/reading.ts';
import { vectorFile } from './columns.ts';
import { difference, type Docs, DocUnion } from './docs.ts';
import type { PartView } from './part-view.ts';
import { decodePartitions, DIRECTORY_BLOB, type PartitionDirectory } from './partitions.ts';
import { Segment } from './segment.ts';

/** Among n documents, the first round estimates this many times effort × √n. */
const FIRST_ROUND = 3;

/** A round is the last if its share of the measured documents is at most this, divided by the effort. */
const LAST_ROUND = 1.5;

/** With more candidates than this the codes tell too little, as among equal vectors. An exact search needs less memory. */
const MAX_CANDIDATES = 32_768;

export interface NearestWanted {
  readonly count: number;
  /** The caller has `count` documents within this distance already. Otherwise it is infinite. */
  readonly within: number;
}

export interface Neighbours {
  readonly docs: Docs;
  readonly distances: Float64Array;
}

/** Returns the distance of each document's nearest vector, or NaN if it has none. */
export function* distancesIn(view: PartView, docs: Docs, query: VectorQuery): Sliced<Float64Array> {
  const attribute = view.part.definition.attributes[query.attribute] as VectorAttribute;
  const distances = new Float64Array(docs.length).fill(NaN);
  yield* view.vectors(query.attribute, docs, (place, vector) => {
    const distance = distanceBetween(attribute, query.vector, vector);
    if (!((distances[place] as number) <= distance)) distances[place] = distance;
  });
  return distances;
}

/**
 * Returns documents among which the nearest probably are, with their exact distances. They are fewer than `count` only if
 * the caller has enough. Requires: all documents are live and have a vector.
 */
export function* nearestIn(view: PartView, docs: Docs, query: VectorQuery, wanted: NearestWanted): Sliced<Neighbours> {
  return (
    (yield* approximately(view, docs, query, wanted)) ?? { docs, distances: yield* distancesIn(view, docs, query) }
  );
}

/** Returns undefined if an exact search is needed, or is cheaper. See docs/design/vectors.md. */
function* approximately(
  view: PartView,
  docs: Docs,
  query: VectorQuery,
  wanted: NearestWanted,
): Sliced<Neighbours | undefined> {
  const { part, reading } = view;
  const attribute = part.definition.attributes[query.attribute] as VectorAttribute;
  const { metric, dimensions } = attribute;
  const effort = effortOf(attribute, query);
  if (!(part instanceof Segment) || !isApproximate(attribute) || docs.length <= Math.max(effort, wanted.count))
    return undefined;
  const point = new Float32Array(widthOf(dimensions));
  if (!toPoint(metric, query.vector, point)) return undefined;
  const ofFile = vectorFile(query.attribute);
  const decode = (bytes: Uint8Array): PartitionDirectory => decodePartitions(bytes, point.length);
  const { centroids, radii, blobs, outliers } = yield* part.cached(reading, ofFile, DIRECTORY_BLOB, decode);
  if (docs.length <= centroids.count / 2 || outliers.length > MAX_CANDIDATES) return undefined;

  const bits = docs.length < view.size ? yield* view.bitsOfLive(docs) : undefined;
  const estimator = new Estimator({ metric, point, deviations: deviationsFor(effort), wanted: bits });
  const ranking = new Reranking(view, query, wanted);
  for (const id of difference(outliers, difference(outliers, docs))) ranking.candidates.push({ id, bound: -Infinity });
  yield* ranking.measure(Infinity);

  const rounds = new Rounds(effort, docs.length);
  for (const partition of estimator.order(centroids, radii)) {
    for (const blob of blobs[partition] ?? []) {
      const list = yield* part.cached(reading, ofFile, blob, (bytes) => decodeList(bytes, point.length));
      rounds.codes += estimator.scan(list, centroids.at(partition), ranking.limit, ranking.candidates);
      if (ranking.measured + ranking.candidates.size > MAX_CANDIDATES) return undefined;
      if (reading.isDue) yield* reading.rest();
    }
    // An early limit keeps most codes from becoming candidates.
    if (ranking.limit === Infinity) yield* ranking.measure(wanted.count);
    if (!rounds.isComplete) continue;
    yield* ranking.measure(Infinity);
    if (!rounds.next(ranking.measured) && ranking.limit < Infinity) break;
  }
  yield* ranking.measure(Infinity);
  return ranking.result();
}

/** How far below its estimate a distance is still thought possible, in standard deviations. */
function deviationsFor(effort: number): number {
  return 1 + 0.75 * Math.log10(effort);
}

/**
 * Decides how many partitions are read. Each round doubles the codes, until one adds few candidates. So a search goes on
 * for longer where the vectors form no clusters.
 */
class Rounds {
  /** The codes of wanted documents that have been estimated. */
  codes = 0;
  private readonly effort: number;
  private goal: number;
  private measured: number | undefined = undefined;

  constructor(effort: number, documents: number) {
    this.effort = effort;
    this.goal = FIRST_ROUND * effort * Math.sqrt(documents);
  }

  get isComplete(): boolean {
    return this.codes >= this.goal;
  }

  /** Ends a round, after which this many documents have been measured. Returns whether another is worthwhile. */
  next(measured: number): boolean {
    const before = this.measured;
    this.measured = measured;
    this.goal = 2 * this.codes;
    return before === undefined || measured - before > (LAST_ROUND * measured) / this.effort;
  }
}

/** Measures the exact distances of candidates, the most promising one first. */
class Reranking {
  readonly candidates = new Heap<Bounded>((a, b) => ascending(a.bound, b.bound));
  /** A document that is further away is not wanted. */
  limit: number;
  private readonly view: PartView;
  private readonly query: VectorQuery;
  private readonly count: number;
  private readonly distances = new Map<number, number>();
  /** The `count` least distances, with the greatest on top. */
  private readonly least = new Heap<number>((a, b) => ascending(b, a));

  constructor(view: PartView, query: VectorQuery, { count, within }: NearestWanted) {
    this.limit = within;
    this.view = view;
    this.query = query;
    this.count = count;
  }

  get measured(): number {
    return this.distances.size;
  }

  /** Takes up to this many candidates, while they may be within the limit. */
  *measure(most: number): Sliced<void> {
    const { view, candidates, distances, least } = this;
    for (let left = most; left > 0 && candidates.size > 0; left--) {
      const { id, bound } = candidates.pop() as Bounded;
      view.reading.spend(cost.STEP);
      if (view.reading.isDue) yield* view.reading.rest();
      if (bound > this.limit) candidates.clear();
      else if (!distances.has(id)) {
        const distance = (yield* distancesIn(view, Int32Array.of(id), this.query))[0] as number;
        distances.set(id, distance);
        least.push(distance);
        if (least.size > this.count) least.pop();
        if (least.size === this.count) this.limit = Math.min(this.limit, least.top as number);
      }
    }
  }

  result(): Neighbours {
    const near = new DocUnion(this.view.size);
    for (const [doc, distance] of this.distances) if (distance <= this.limit) near.add(doc);
    const docs = near.result();
    return { docs, distances: Float64Array.from(docs, (doc) => this.distances.get(doc) as number) };
  }
}

/** A subtraction would give NaN for two infinities. */
function ascending(a: number, b: number): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
