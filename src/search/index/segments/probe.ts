/** One segment's share in a search for the nearest vectors: it proposes candidates, and keeps their exact distances. */

import type { VectorAttribute } from '../../query/definition.ts';
import type { VectorQuery } from '../../query/query.ts';
import { effortOf, isApproximate } from '../../query/vectors.ts';
import { decodeList } from '../../vectors/codes.ts';
import { type Bounded, Estimator } from '../../vectors/estimator.ts';
import { toPoint, widthOf } from '../../vectors/points.ts';
import type { Sliced } from '../../../keyspace/rows/reading.ts';
import { vectorFile } from './columns.ts';
import { distancesIn } from './distances.ts';
import { type Docs, DocUnion, hasBit, select } from './docs.ts';
import type { PartView } from './part-view.ts';
import { decodePartitions, DIRECTORY_BLOB, type PartitionDirectory } from './partitions.ts';
import { Segment } from './segment.ts';

/** With more candidates than this the codes tell too little, as among equal vectors. An exact search needs less memory. */
export const MAX_CANDIDATES = 32_768;

export interface Neighbours {
  readonly docs: Docs;
  readonly distances: Float64Array;
}

export interface Candidate extends Bounded {
  readonly probe: Probe;
}

interface Probed {
  readonly view: PartView;
  readonly segment: Segment;
  readonly query: VectorQuery;
  readonly directory: PartitionDirectory;
  readonly estimator: Estimator;
  /** The bitset of the documents that pass the filter, or undefined if all do. Their list could be far larger. */
  readonly wanted: Int32Array | undefined;
}

export class Probe {
  readonly view: PartView;
  /** The number of documents that pass the filter. */
  readonly documents: number;
  readonly effort: number;
  private readonly probed: Probed;
  private readonly distances = new Map<number, number>();
  private proposed = 0;

  private constructor(probed: Probed, documents: number, effort: number) {
    this.view = probed.view;
    this.documents = documents;
    this.effort = effort;
    this.probed = probed;
  }

  /**
   * Returns undefined if an exact search for `count` neighbours is needed, or is cheaper. Requires: all documents are live
   * and have a vector.
   */
  static *open(view: PartView, docs: Docs, query: VectorQuery, count: number): Sliced<Probe | undefined> {
    const { part, reading } = view;
    const attribute = part.definition.attributes[query.attribute] as VectorAttribute;
    const { metric, dimensions } = attribute;
    const effort = effortOf(attribute, query);
    if (!(part instanceof Segment) || !isApproximate(attribute) || docs.length <= Math.max(effort, count))
      return undefined;
    const point = new Float32Array(widthOf(dimensions));
    if (!toPoint(metric, query.vector, point)) return undefined;
    const decode = (bytes: Uint8Array): PartitionDirectory => decodePartitions(bytes, point.length);
    const directory = yield* part.cached(reading, vectorFile(query.attribute), DIRECTORY_BLOB, decode);
    if (docs.length <= directory.centroids.count / 2 || directory.outliers.length > MAX_CANDIDATES) return undefined;
    const wanted = docs.length < view.size ? yield* view.bitsOfLive(docs) : undefined;
    const estimator = new Estimator({ metric, point, deviations: deviationsFor(effort), wanted });
    return new Probe({ view, segment: part, query, directory, estimator, wanted }, docs.length, effort);
  }

  /** Returns a rank for each partition. See `Estimator.ranks`. */
  ranks(): Float32Array {
    const { estimator, directory } = this.probed;
    return estimator.ranks(directory.centroids, directory.radii);
  }

  /** The documents without a code are always candidates. */
  outliers(): Candidate[] {
    return Array.from(this.passing(this.probed.directory.outliers), (id) => ({ id, bound: -Infinity, probe: this }));
  }

  /** Adds the documents of a partition that may be within the limit to `found`. Returns how many pass the filter. */
  *scan(partition: number, limit: number, found: { push(candidate: Candidate): unknown }): Sliced<number> {
    const { segment, query, directory, estimator } = this.probed;
    const { reading } = this.view;
    const centroid = directory.centroids.at(partition);
    const push = ({ id, bound }: Bounded): void => {
      this.proposed++;
      found.push({ id, bound, probe: this });
    };
    let codes = 0;
    for (const blob of directory.blobs[partition] ?? []) {
      if (this.hasGivenUp) break;
      const list = yield* segment.cached(reading, vectorFile(query.attribute), blob, (bytes) =>
        decodeList(bytes, centroid.length),
      );
      codes += estimator.scan(list, centroid, limit, { push });
      if (reading.isDue) yield* reading.rest();
    }
    return codes;
  }

  /** Returns the exact distance of a candidate, or undefined if `neighbours` covers it already. */
  *measure(doc: number): Sliced<number | undefined> {
    if (this.hasGivenUp || this.distances.has(doc)) return undefined;
    const distance = (yield* distancesIn(this.view, Int32Array.of(doc), this.probed.query))[0] as number;
    this.distances.set(doc, distance);
    return distance;
  }

  /** Returns documents that include the measured ones within the limit, with their exact distances. */
  *neighbours(limit: number): Sliced<Neighbours> {
    const { view, distances } = this;
    if (this.hasGivenUp) {
      const all = this.passing(view.all);
      return { docs: all, distances: yield* distancesIn(view, all, this.probed.query) };
    }
    const near = new DocUnion(view.size);
    for (const [doc, distance] of distances) if (distance <= limit) near.add(doc);
    const docs = near.result();
    return { docs, distances: Float64Array.from(docs, (doc) => distances.get(doc) as number) };
  }

  private get hasGivenUp(): boolean {
    return this.proposed > MAX_CANDIDATES;
  }

  private passing(docs: Docs): Docs {
    const { wanted } = this.probed;
    this.view.reading.spendItems(docs.length);
    return wanted === undefined ? docs : select(docs, (place) => hasBit(wanted, docs[place] as number));
  }
}

/** How far below its estimate a distance is still thought possible, in standard deviations. */
function deviationsFor(effort: number): number {
  return 1 + 0.75 * Math.log10(effort);
}
