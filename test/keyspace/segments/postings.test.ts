/** Posting lists, from a tail through merges to their readers, against plain arrays. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Decoder, Encoder } from '../../../src/keyspace/segments/coding.ts';
import { everyDoc } from '../../../src/keyspace/segments/docs.ts';
import {
  MAX_POSITIONS,
  type PostingList,
  PostingReader,
  PostingWriter,
  storedPositions,
} from '../../../src/keyspace/segments/postings.ts';
import { TailPostings } from '../../../src/keyspace/segments/tail-postings.ts';
import { Prng } from '../../sim/prng.ts';

interface Posting {
  readonly doc: number;
  readonly frequency: number;
  /** The distances between its positions. */
  readonly gaps: readonly number[];
}

const PART_DOCS = 40_000;
const LENGTHS = new Float64Array(PART_DOCS).map((_, doc) => 1 + (doc % 97));

function randomPostings(random: Prng): Posting[] {
  const widest = random.pick([1, 4, 90]);
  let doc = -1;
  return Array.from({ length: random.pick([1, 2, 50, 128, 129, 400]) }, () => {
    const frequency = random.chance(0.002) ? MAX_POSITIONS + random.below(2) : random.pick([1, 1, 2, 3, 9]);
    const gaps = Array.from({ length: storedPositions(frequency) }, () => random.pick([1, 100, 20_000]));
    return { doc: (doc += 1 + random.below(widest)), frequency, gaps };
  });
}

function listOf(writer: PostingWriter): PostingList {
  writer.endBlock();
  const [bytes, positions] = [writer.blocks.written, writer.positions.written];
  return { bytes, start: 0, end: bytes.length, positions, positionsAt: 0 };
}

/** Another term gets the same postings in turns, so that each list has to move as it grows. */
function throughTail(postings: readonly Posting[]): PostingWriter {
  const tail = new TailPostings();
  for (const { doc, frequency, gaps } of postings) {
    const encoded = gaps.reduce((output, gap) => output.varint(gap), new Encoder()).written;
    for (const term of [1, 2, 1]) tail.add(term, doc, frequency, new Decoder(encoded));
  }
  const writer = new PostingWriter();
  tail.copyTo(writer, 1, LENGTHS);
  return writer;
}

function joined(parts: readonly PostingWriter[], docsOfEach: number): PostingWriter {
  const writer = new PostingWriter();
  for (const [i, part] of parts.entries())
    writer.addList(new PostingReader().open(listOf(part)), part.count, i * docsOfEach);
  return writer;
}

/** Four lists that were joined in two steps, and the postings that they should have. */
function randomList(random: Prng): { list: PostingList; expected: Posting[] } {
  const parts = Array.from({ length: 4 }, () => randomPostings(random));
  const halves = [parts.slice(0, 2), parts.slice(2)].map((half) => joined(half.map(throughTail), PART_DOCS));
  return {
    list: listOf(joined(halves, 2 * PART_DOCS)),
    expected: parts.flatMap((part, i) => part.map((each) => ({ ...each, doc: each.doc + i * PART_DOCS }))),
  };
}

function gapsIn(input: Decoder, frequency: number): number[] {
  return Array.from({ length: storedPositions(frequency) }, () => input.varint());
}

void test('lists that are joined without decoding keep their postings, and the bounds of their blocks', () => {
  for (let seed = 1; seed <= 100; seed++) {
    const { list, expected } = randomList(new Prng(seed));
    const all = everyDoc(4 * PART_DOCS);
    const reader = new PostingReader().open(list);
    const found: Posting[] = [];
    while (reader.next(all)) {
      const { place: doc, frequency } = reader;
      assert.ok(frequency <= reader.maxFrequency && reader.minLength <= (LENGTHS[doc % PART_DOCS] as number));
      found.push({ doc, frequency, gaps: gapsIn(reader.positions(), frequency) });
    }
    assert.deepEqual(found, expected, `seed ${seed}`);
  }
});
