/**
 * A tail: the part, in memory, to which writes add their documents. Nothing that it holds ever changes, so a search sees a
 * snapshot by ignoring the later documents. Its terms are stemmed and sorted only when a reader needs them.
 */

import type { ByteText } from '../../../util/byte-text.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { VALUE } from '../../query/term-format.ts';
import { copyInto, pooledBytes } from '../../../util/bytes.ts';
import { keyHash } from '../local-search.ts';
import { cost, type Reading, type Sliced } from '../../../keyspace/rows/reading.ts';
import { HEADER_BYTES, textLengthOf } from '../record-header.ts';
import { slotOfKey } from '../../../keyspace/rows/buckets.ts';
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
import type { Dictionary, TermBlock } from './dictionary.ts';
import { aliasesOf, KEY_FIELD } from './fields.ts';
import { deletionsOf, type Part } from './part.ts';
import { type PostingList, PostingWriter } from './postings.ts';
import { TailPostings } from './tail-postings.ts';
import { TermOrder } from './term-order.ts';
import { TermTable } from './term-table.ts';

/** What a term takes once it is sorted, and what a document takes in the columns that all indexes have. */
const TERM_BYTES = 80;
const DOCUMENT_BYTES = 64;

const keyTerm = new Encoder();
const writer = new PostingWriter();

export class Tail implements Part {
  readonly definition: IndexDefinition;
  size = 0;
  readonly firstSerial: number;
  endSerial: number;
  readonly traits = new Set<string>();
  deletions = deletionsOf([]);
  firstDueMs = Infinity;
  private columnBytes = 0;
  /** By file. */
  private readonly numbers: (Float64Array | undefined)[] = [];
  private readonly cells: (Cells | undefined)[] = [];
  private readonly terms: TermTable;
  private readonly postings = new TailPostings();
  /** It has the first `sortedTerms` terms, and their aliases. */
  private readonly order = new TermOrder();
  private sortedTerms = 0;

  /** `seed` should differ from tail to tail. */
  constructor(definition: IndexDefinition, firstSerial: number, seed: number) {
    this.terms = new TermTable(seed);
    const columns = columnsOf(definition);
    this.definition = definition;
    this.firstSerial = this.endSerial = firstSerial;
    for (const ofFile of columns.numbers) this.numbers[ofFile] = new Float64Array(4);
    for (const column of columns.cells) this.cells[column.file] = new Cells();
  }

  /** An estimate of its memory. */
  get heldBytes(): number {
    const { terms } = this;
    return this.columnBytes + terms.heldBytes + terms.size * TERM_BYTES + this.postings.heldBytes;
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
    this.columnBytes += DOCUMENT_BYTES + input.at + key.length;
    const { terms, postings, size: doc } = this;
    keyTerm.clear().characters(KEY_FIELD).characters(key);
    postings.add(terms.numberOf(keyTerm.bytes, 0, keyTerm.length), doc, 0, input);
    while (!input.isAtEnd) {
      const length = input.varint();
      postings.add(terms.numberOf(analysis, input.at, (input.at += length)), doc, input.varint(), input);
    }
    this.size++;
  }

  *dictionary(reading: Reading): Sliced<Dictionary> {
    for (const end = this.terms.size; this.sortedTerms < end;) {
      this.sortNextTerm();
      reading.spend(4 * cost.STEP);
      if (reading.isDue) yield* reading.rest();
    }
    return { bounds: this.order.bounds, block: (number) => reading.paced(this.blockAt(number)) };
  }

  longList(reading: Reading, number: number): Sliced<PostingList> {
    writer.clear();
    this.postings.copyTo(writer, number, this.numbers[file.LENGTH] as Float64Array);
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

  private sortNextTerm(): void {
    const term = this.terms.termOf(this.sortedTerms + 1);
    for (const alias of aliasesOf(this.definition, term)) this.order.add(alias, 0);
    this.order.add(term, ++this.sortedTerms);
  }

  private blockAt(number: number): TermBlock {
    const { terms, numbers } = this.order.blockAt(number);
    return {
      terms,
      entry: (place) => {
        const term = numbers[place] as number;
        return {
          term: terms[place] as ByteText,
          count: this.postings.countOf(term),
          list: term,
        };
      },
    };
  }
}
