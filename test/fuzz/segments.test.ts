/** The parts of a search index and the chunks of a series, with damage that the engine's checksums have not caught. */

import { test } from 'node:test';
import { decodeChunk, encodeChunk } from '../../src/commands/time-series/chunk.ts';
import { Samples } from '../../src/commands/time-series/samples.ts';
import { bytesIn, Decoder } from '../../src/search/index/segments/coding.ts';
import { Cells, decodeCells, decodeNumbers, encodeNumbers, file } from '../../src/search/index/segments/columns.ts';
import { everyDoc } from '../../src/search/index/segments/docs.ts';
import { decodePartitions } from '../../src/search/index/segments/partitions.ts';
import { PostingReader, PostingWriter } from '../../src/search/index/segments/postings.ts';
import { Segment, type SegmentOwner } from '../../src/search/index/segments/segment.ts';
import { decodeBounds, decodeTerms, TermsWriter } from '../../src/search/index/segments/stored-terms.ts';
import { times } from '../bench/patterns/pattern.ts';
import { fuzz, type Target } from './damage.ts';

const RUNS = 500;
const DOCS = everyDoc(1_000);
const WIDTH = 32;

function postingsOf(count: number): PostingWriter {
  const writer = new PostingWriter();
  for (let i = 0; i < count; i++) writer.add(3 * i, 1 + (i % 5), 10, new Decoder(Uint8Array.of(1, 2, 3, 4, 5)));
  writer.endBlock();
  return writer;
}

function dictionaryBlobs(wanted: number): Uint8Array[] {
  const blobs: Uint8Array[] = [];
  const writer = new TermsWriter((each, _number, bytes) => each === wanted && blobs.push(bytes.slice()));
  for (let i = 100; i < 400; i++) writer.add(`term${i}`, postingsOf(i % 50 === 0 ? 200 : i % 3));
  writer.finish();
  return blobs;
}

function cellPage(): Uint8Array {
  const cells = new Cells();
  for (let i = 0; i < 20; i++) {
    cells.output.characters(`cell ${i}`);
    cells.endCell();
  }
  return cells.takePage();
}

const postings = postingsOf(200);

/** Reads a list as searches do, and as a merge does. */
function readPostings(bytes: Uint8Array): void {
  const list = { bytes, start: 0, end: bytes.length, positions: postings.positions.written, positionsAt: 0 };
  const reader = new PostingReader();
  for (reader.open(list); reader.nextHits(DOCS) >= 0;);
  const merged = new PostingWriter();
  for (reader.open(list); reader.next(DOCS);) merged.add(reader.place, reader.frequency, 10, reader.positions());
  new PostingWriter().addList(reader.open(list), postings.count, 0);
}

const owner = {} as SegmentOwner;
const summary = { id: 1, size: 64, firstSerial: 1, endSerial: 65, termBytes: 9, traits: ['a'], firstDueMs: null };

const PARTS: Record<string, Pick<Target, 'samples' | 'parse'>> = {
  bounds: { samples: dictionaryBlobs(file.FIRST_TERMS), parse: decodeBounds },
  terms: {
    samples: dictionaryBlobs(file.TERMS),
    parse(bytes) {
      const block = decodeTerms(bytes);
      return block.terms.map((_, place) => block.entry(place));
    },
  },
  postings: { samples: [postings.blocks.written], parse: readPostings },
  numbers: {
    samples: [0, 7, 0.1].map((step) => encodeNumbers(Float64Array.from(times(30, (i) => step * i)))),
    parse: decodeNumbers,
  },
  cells: { samples: [cellPage()], parse: decodeCells },
  partitions: {
    samples: [bytesIn(Int32Array.from([2, 3, ...times(2 * WIDTH + 2, () => 0), 0, 1, 1, 7]))],
    parse: (bytes) => decodePartitions(bytes, WIDTH),
  },
  summary: {
    samples: [new Segment(owner, summary, { bits: Int32Array.of(5, 0), count: 2, serials: [9] }).encode()],
    parse: (bytes) => Segment.decode(owner, bytes),
  },
};

for (const [name, part] of Object.entries(PARTS))
  void test(`a segment's ${name}`, () =>
    fuzz({ ...part, runs: RUNS, refusal: /^EngineError: .*search index is damaged/ }));

void test('a chunk of a series', () => {
  const stamps = times(50, (i) => 1_000 * i + (i % 7));
  const samples = [0, 0.5, Math.PI].map((step) =>
    encodeChunk(
      new Samples(
        stamps,
        times(50, (i) => step * i),
      ),
    ),
  );
  return fuzz({ runs: RUNS, samples, parse: (bytes) => decodeChunk(bytes), refusal: /^DamagedError/ });
});
