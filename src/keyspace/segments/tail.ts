/**
 * A tail: the part, in memory, to which writes add their documents. Nothing that it holds ever changes, so a search sees a
 * snapshot by ignoring the later documents. Its terms are stemmed and sorted only when a reader needs them.
 */

import type { ByteText } from '../../search/byte-text.ts';
import type { IndexDefinition } from '../../search/definition.ts';
import { VALUE } from '../../search/term-format.ts';
import { copyInto, pooledBytes } from '../../util/bytes.ts';
import { slotOfKey } from '../indexes/coverage.ts';
import { keyHash } from '../indexes/local-search.ts';
import { cost, type Reading, type Sliced } from '../indexes/reading.ts';
import { HEADER_BYTES, textLengthOf } from '../indexes/record-header.ts';
import { Decoder, Encoder, grown } from './coding.ts';
import {
  addressOf,
  type CellColumn,
  type CellPage,
  Cells,
  columnsOf,
  file,
  NUMBER_PAGE_DOCS,
  valueFile,
} from './columns.ts';
import { BLOCK_TERMS, blockOf, type Dictionary, placeOf, type TermBlock } from './dictionary.ts';
import { aliasesOf, KEY_FIELD } from './fields.ts';
import { deletionsOf, type Part } from './part.ts';
import { type PostingList, PostingWriter, storedPositions } from './postings.ts';

/** The fields of an element of `lists` and of `postings`. Both have four, and neither uses element 0. */
const list = { COUNT: 0, FIRST: 1, LAST: 2, LAST_DOC: 3 } as const;
const posting = { DOC: 0, FREQUENCY: 1, POSITIONS: 2, NEXT: 3 } as const;
const FIELDS = 4;

/** What a term takes in memory besides its bytes. */
const TERM_OVERHEAD_BYTES = 96;

const writer = new PostingWriter();

export class Tail implements Part {
  readonly definition: IndexDefinition;
  size = 0;
  readonly firstSerial: number;
  endSerial: number;
  readonly traits = new Set<string>();
  deletions = deletionsOf([]);
  firstDueMs = Infinity;
  /** An estimate of its memory. */
  heldBytes = 0;
  /** By file. */
  private readonly numbers: (Float64Array | undefined)[] = [];
  private readonly cells: (Cells | undefined)[] = [];
  /** Where each term's element of `lists` begins. */
  private readonly listOfTerm = new Map<ByteText, number>();
  private lists = new Int32Array(2 * FIELDS);
  private postings = new Int32Array(2 * FIELDS);
  private lastPosting = 0;
  private readonly positions = new Encoder();
  /** In the order of their arrival. The first `sortedTerms` of them are in `blocks`, with their aliases. */
  private readonly terms: ByteText[] = [];
  private sortedTerms = 0;
  private readonly bounds: ByteText[] = [''];
  private readonly blocks: ByteText[][] = [[]];

  constructor(definition: IndexDefinition, firstSerial: number) {
    const columns = columnsOf(definition);
    this.definition = definition;
    this.firstSerial = this.endSerial = firstSerial;
    for (const ofFile of columns.numbers) this.numbers[ofFile] = new Float64Array(4);
    for (const column of columns.cells) this.cells[column.file] = new Cells();
  }

  /** Adds a document. It copies what it needs of the analysis (analysis.ts). */
  add(serial: number, stamp: number, key: ByteText, analysis: Uint8Array): void {
    const input = new Decoder(analysis, HEADER_BYTES);
    this.setNumber(file.SERIAL, serial);
    this.setNumber(file.STAMP, stamp);
    this.setNumber(file.ADDRESS, addressOf(slotOfKey(key), keyHash(key)));
    this.setNumber(file.LENGTH, textLengthOf(analysis));
    this.setNumber(file.HIGHEST, input.double());
    this.setNumber(file.SCORE, input.double());
    const dueMs = input.double();
    this.setNumber(file.DUE, dueMs);
    this.firstDueMs = Math.min(this.firstDueMs, dueMs);
    for (let left = input.varint(); left > 0; left--) this.traits.add(input.text());
    for (let i = 0; i < this.definition.attributes.length; i++) this.addValue(valueFile(i), input);
    const keys = this.cells[file.KEY] as Cells;
    keys.output.characters(VALUE).characters(key);
    keys.endCell();
    this.addPosting(KEY_FIELD + key, 0, input);
    while (!input.isAtEnd) this.addPosting(input.text(), input.varint(), input);
    this.heldBytes += analysis.length + key.length;
    this.size++;
  }

  *dictionary(reading: Reading): Sliced<Dictionary> {
    for (const end = this.terms.length; this.sortedTerms < end;) {
      const term = this.terms[this.sortedTerms] as ByteText;
      for (const alias of aliasesOf(this.definition, term)) this.insert(alias);
      this.insert(term);
      this.sortedTerms++;
      reading.spend(4 * cost.STEP);
      if (reading.isDue) yield* reading.rest();
    }
    return { bounds: this.bounds, block: (number) => reading.paced(this.blockAt(number)) };
  }

  longList(reading: Reading, number: number): Sliced<PostingList> {
    const { postings } = this;
    const lengths = this.numbers[file.LENGTH] as Float64Array;
    const source = new Decoder(this.positions.bytes);
    writer.clear();
    for (let at = this.lists[number + list.FIRST] as number; at !== 0; at = postings[at + posting.NEXT] as number) {
      const doc = postings[at + posting.DOC] as number;
      source.at = postings[at + posting.POSITIONS] as number;
      writer.add(doc, postings[at + posting.FREQUENCY] as number, lengths[doc] as number, source);
    }
    writer.endBlock();
    const { blocks, positions } = writer;
    const bytes = pooledBytes(blocks.length + positions.length);
    const end = copyInto(bytes, 0, blocks.bytes, 0, blocks.length);
    copyInto(bytes, end, positions.bytes, 0, positions.length);
    reading.spendItems(2 * bytes.length);
    return reading.paced({ bytes, start: 0, end, positions: bytes, positionsAt: end });
  }

  numberPage(reading: Reading, ofFile: number, page: number): Sliced<Float64Array> {
    return reading.paced((this.numbers[ofFile] as Float64Array).subarray(page * NUMBER_PAGE_DOCS));
  }

  cellPage(reading: Reading, column: CellColumn, page: number): Sliced<CellPage> {
    return reading.paced((this.cells[column.file] as Cells).from(page * column.pageDocs));
  }

  private setNumber(ofFile: number, value: number): void {
    let values = this.numbers[ofFile] as Float64Array;
    if (this.size === values.length) values = this.numbers[ofFile] = grown(values, 0);
    values[this.size] = value;
  }

  private addValue(ofFile: number, input: Decoder): void {
    if (this.numbers[ofFile] !== undefined) this.setNumber(ofFile, input.double());
    const cells = this.cells[ofFile];
    if (cells === undefined) return;
    const length = input.varint();
    cells.output.raw(input.bytes, input.at, (input.at += length));
    cells.endCell();
  }

  private addPosting(term: ByteText, frequency: number, input: Decoder): void {
    const of = this.listOfTerm.get(term) ?? this.addTerm(term);
    const { lists, positions, size: doc } = this;
    const positionsAt = positions.length;
    for (let left = storedPositions(frequency); left > 0; left--) positions.varint(input.varint());
    const last = lists[of + list.LAST] as number;
    if (last !== 0 && lists[of + list.LAST_DOC] === doc) return;
    const at = (this.lastPosting += FIELDS);
    if (at === this.postings.length) this.postings = grown(this.postings, 0);
    const { postings } = this;
    postings[at + posting.DOC] = doc;
    postings[at + posting.FREQUENCY] = frequency;
    postings[at + posting.POSITIONS] = positionsAt;
    if (last === 0) lists[of + list.FIRST] = at;
    else postings[last + posting.NEXT] = at;
    lists[of + list.LAST] = at;
    lists[of + list.LAST_DOC] = doc;
    lists[of + list.COUNT] = (lists[of + list.COUNT] as number) + 1;
    this.heldBytes += 2 * FIELDS;
  }

  private addTerm(term: ByteText): number {
    const of = FIELDS * this.terms.push(term);
    if (of === this.lists.length) this.lists = grown(this.lists, 0);
    this.listOfTerm.set(term, of);
    this.heldBytes += TERM_OVERHEAD_BYTES + term.length;
    return of;
  }

  private insert(term: ByteText): void {
    const number = blockOf(this.bounds, term);
    const block = this.blocks[number] as ByteText[];
    block.splice(placeOf(block, term), 0, term);
    if (block.length < 2 * BLOCK_TERMS) return;
    const upper = block.splice(BLOCK_TERMS);
    this.blocks.splice(number + 1, 0, upper);
    this.bounds.splice(number + 1, 0, upper[0] as ByteText);
  }

  private blockAt(number: number): TermBlock {
    const terms = [...(this.blocks[number] as ByteText[])];
    return {
      terms,
      entry: (place) => {
        const term = terms[place] as ByteText;
        const of = this.listOfTerm.get(term) ?? 0;
        return { term, count: this.lists[of + list.COUNT] as number, list: of };
      },
    };
  }
}
