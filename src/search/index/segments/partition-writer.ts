/** Divides the vectors of a new segment into partitions: it trains centroids on a sample, and then encodes every vector. */

import type { VectorAttribute } from '../../query/definition.ts';
import type { Vector } from '../../query/query.ts';
import { VALUE } from '../../query/term-format.ts';
import { type Centroids, kMeans } from '../../vectors/centroids.ts';
import { codeBytesOf, CodeList, ID_BYTES } from '../../vectors/codes.ts';
import { MAX_CENTROID_BYTES } from '../../vectors/kernels.ts';
import { toPoint, widthOf } from '../../vectors/points.ts';
import type { Sliced } from '../../../keyspace/rows/reading.ts';
import { cellColumnOf, vectorFile } from './columns.ts';
import { type Docs, DocUnion, seek } from './docs.ts';
import { fieldOf } from './fields.ts';
import { DIRECTORY_BLOB, encodePartitions } from './partitions.ts';
import { CHUNK_BYTES } from './segment-keys.ts';
import type { MergeInput, SegmentWriter } from './segment-writer.ts';

/** n documents get this many partitions times √n. Reading a list costs as much as estimating hundreds of its codes. */
const PARTITIONS_PER_ROOT = 0.8;

/** The points that train each centroid. If not even the fewest fit into memory, there are fewer partitions. */
const MOST_SAMPLES = 48;
const FEWEST_SAMPLES = 8;

/** Its multiples follow no period that the documents could have too. */
const GOLDEN_RATIO = 0.618_033_988_75;

export class PartitionWriter {
  private readonly writer: SegmentWriter;
  private readonly inputs: readonly MergeInput[];
  private readonly position: number;
  private readonly attribute: VectorAttribute;
  private readonly width: number;

  constructor(writer: SegmentWriter, inputs: readonly MergeInput[], position: number) {
    this.writer = writer;
    this.inputs = inputs;
    this.position = position;
    this.attribute = writer.definition.attributes[position] as VectorAttribute;
    this.width = widthOf(this.attribute.dimensions);
  }

  /** Throws `EngineError`. */
  *write(): Sliced<void> {
    const { writer, position, width } = this;
    const { metric } = this.attribute;
    const centroids = yield* this.train();
    // A list is a single chunk, so that a search reads it with one lookup.
    const listBytes = Math.min(CHUNK_BYTES - 1, writer.memoryBytes / centroids.count);
    const capacity = Math.max(1, Math.floor(listBytes / (ID_BYTES + codeBytesOf(width))));
    const lists = Array.from({ length: centroids.count }, (): CodeList | undefined => undefined);
    const written: number[] = [];
    const writeList = (partition: number): void => {
      const bytes = lists[partition]?.take();
      if (bytes !== undefined && bytes.length > 0) writer.put(vectorFile(position), written.push(partition), bytes);
    };
    const outliers: number[] = [];
    const point = new Float32Array(width);
    yield* this.eachVector((doc, vector) => {
      if (toPoint(metric, vector, point)) {
        const partition = centroids.nearestTo(point);
        const list = (lists[partition] ??= new CodeList(metric, centroids.at(partition), capacity));
        list.add(doc, point);
        if (list.isFull) writeList(partition);
      } else if (outliers.at(-1) !== doc) outliers.push(doc);
    });
    for (const partition of lists.keys()) {
      writeList(partition);
      if (writer.reading.isDue) yield* writer.reading.rest();
    }
    const directory = encodePartitions({
      centroids,
      radii: Float32Array.from(lists, (list) => list?.radius ?? 0),
      partitionOfList: new Int32Array(written),
      outliers: new Int32Array(outliers),
    });
    writer.put(vectorFile(position), DIRECTORY_BLOB, directory);
  }

  private *train(): Sliced<Centroids> {
    const { reading, memoryBytes } = this.writer;
    const holders: MergeInput[] = [];
    for (const { view, docs } of this.inputs) {
      const union = new DocUnion(view.size);
      if (docs.length > 0) yield* view.addHolders(yield* view.find(fieldOf(this.position) + VALUE), docs, union);
      holders.push({ view, docs: union.result() });
    }
    const size = holders.reduce((sum, { docs }) => sum + docs.length, 0);
    const pointBytes = this.width * Float32Array.BYTES_PER_ELEMENT;
    const most = Math.min(MAX_CENTROID_BYTES, memoryBytes / FEWEST_SAMPLES) / pointBytes;
    const count = Math.max(1, Math.floor(Math.min(PARTITIONS_PER_ROOT * Math.sqrt(size), most)));
    const samples = Math.min(count * MOST_SAMPLES, memoryBytes / pointBytes);
    const points = yield* this.sample(holders, Math.min(1, samples / size));
    const training = kMeans(points.length > 0 ? points : [new Float32Array(this.width)], count);
    for (;;) {
      const step = training.next();
      if (step.done === true) return step.value;
      if (reading.isDue) yield* reading.rest();
    }
  }

  /** Returns one point each of this share of the documents. */
  private *sample(holders: readonly MergeInput[], share: number): Sliced<Float32Array[]> {
    const points: Float32Array[] = [];
    for (const { view, docs } of holders) {
      let previous = -1;
      yield* view.vectors(this.position, spreadOver(docs, Math.ceil(share * docs.length)), (place, vector) => {
        if (place === previous) return;
        previous = place;
        const point = new Float32Array(this.width);
        if (toPoint(this.attribute.metric, vector, point)) points.push(point);
      });
    }
    return points;
  }

  /** Visits each vector with the new number of its document. It also rests within a document, which may have thousands. */
  private *eachVector(visit: (doc: number, vector: Vector) => void): Sliced<void> {
    const { reading, definition } = this.writer;
    const { pageDocs } = cellColumnOf(definition, this.position);
    let first = 0;
    for (const { view, docs } of this.inputs) {
      for (let from = 0; from < docs.length;) {
        const to = seek(docs, from, (Math.floor((docs[from] as number) / pageDocs) + 1) * pageDocs);
        const postponed: { place: number; vector: Vector }[] = [];
        yield* view.vectors(this.position, docs.subarray(from, to), (place, vector) => {
          if (reading.isDue) postponed.push({ place, vector: vector.slice() });
          else visit(first + from + place, vector);
        });
        for (const { place, vector } of postponed) {
          visit(first + from + place, vector);
          if (reading.isDue) yield* reading.rest();
        }
        from = to;
      }
      first += docs.length;
    }
  }
}

/** Picks one document from each of `count` equal stretches. */
function spreadOver(docs: Docs, count: number): Docs {
  const startOf = (stretch: number): number => Math.floor((stretch * docs.length) / count);
  return new Int32Array(count).map(
    (_, i) => docs[startOf(i) + Math.floor(((i * GOLDEN_RATIO) % 1) * (startOf(i + 1) - startOf(i)))] as number,
  );
}
