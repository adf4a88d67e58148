/** Posting lists, from a tail through merges to their readers, against plain arrays. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Decoder, Encoder } from '../../../src/search/index/segments/coding.ts';
import { DocUnion, everyDoc, select } from '../../../src/search/index/segments/docs.ts';
import { hits } from '../../../src/search/index/segments/hits.ts';
import {
  MAX_POSITIONS,
  type PostingList,
  PostingReader,
  PostingWriter,
  storedPositions,
} from '../../../src/search/index/segments/postings.ts';
import { PositionLists } from '../../../src/search/index/segments/query/position-lists.ts';
import { TailPostings } from '../../../src/search/index/segments/tail-postings.ts';
import { areClose } from '../../../src/search/query/occurrences.ts';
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

void test('the hits of each block are the wanted postings, however dense the wanted documents are', () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new Prng(seed);
    const { list, expected } = randomList(random);
    const share = random.pick([1, 0.9, 0.3, 0.01]);
    const docs = select(everyDoc(random.pick([100, 4 * PART_DOCS])), () => random.chance(share));
    const reader = new PostingReader().open(list);
    const found: Posting[] = [];
    for (let count = reader.nextHits(docs); count >= 0; count = reader.nextHits(docs)) {
      for (let hit = 0; hit < count; hit++) {
        const [doc, frequency] = [docs[hits.places[hit] as number] as number, hits.frequencies[hit] as number];
        found.push({ doc, frequency, gaps: doc % 3 === 0 ? [] : gapsIn(reader.positionsOfHit(hit), frequency) });
      }
    }
    const wanted = new Set(docs);
    assert.deepEqual(
      found,
      expected.filter(({ doc }) => wanted.has(doc)).map((each) => (each.doc % 3 === 0 ? { ...each, gaps: [] } : each)),
      `seed ${seed}`,
    );
  }
});

void test('the masks of positions exclude most documents whose words are far apart, and no other', () => {
  const random = new Prng(1);
  const docs = everyDoc(2_000);
  for (const clauses of [2, 3]) {
    const lists = new PositionLists(docs, clauses);
    for (let clause = 0; clause < clauses; clause++) {
      const postings = Array.from(
        select(docs, () => random.chance(0.95)),
        (doc) => ({ doc, frequency: 2, gaps: [20 + random.below(30), 1 + random.below(30)] }),
      );
      lists.add(clause, new PostingReader().open(listOf(throughTail(postings))), docs, new DocUnion(docs.length));
    }
    for (const slop of [0, 1, 5, 40, Infinity]) {
      for (const isInOrder of [true, false]) {
        const excluded = select(docs, (place) => !lists.mayBeClose(place, { slop, isInOrder }));
        assert.ok(excluded.every((doc) => !areClose(lists.at(doc), { slop, isInOrder })));
        assert.ok(slop > 0 || excluded.length > docs.length / 2);
      }
    }
  }
});
