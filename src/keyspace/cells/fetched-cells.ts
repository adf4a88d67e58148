/**
 * The cells of a collection that another node stores, as far as they have been fetched. Handlers run on them as on local
 * cells. Whatever they read that is unknown becomes a question (cell-questions.ts). The caller then discards the run,
 * fetches the answers, and runs the handlers again.
 *
 * Lookups and scans pretend that unknown elements are absent, so that one run finds all the elements that its commands
 * name. Any other unknown read ends its command. Each round reads further ahead, which limits the rounds of commands whose
 * reads depend on one another.
 *
 * Invariant: a run that leaves `isIncomplete` false has read only true data. Any other may have thrown anything.
 */

import type { Store } from '../../engine/store.ts';
import { budget } from '../../util/budget.ts';
import { type Bytes, EMPTY } from '../../util/bytes.ts';
import {
  type CellAnswer,
  type CellQuestion,
  elementBytes,
  elementName,
  keyOfName,
  nameAfter,
  question,
} from './cell-questions.ts';
import { CellElements, type KeyBag } from './element-cells.ts';
import type { ElementSteps, TagRange } from './element-steps.ts';
import { type DroppedRange, ELEMENT, keyAfter } from './elements.ts';
import { KnownPages, placeIn } from './known-pages.ts';
import { rangeWithout } from './range-sizes.ts';
import type { Ranks } from './shifted-ranks.ts';

/** How far the first round reads ahead. Every two rounds double it. */
const FIRST_PAGE_BYTES = 1_024;
const MAX_PAGE_BYTES = 256 * 1024;

/** A scan that reaches the end of what is known asks for this many times what it has passed. */
const SCAN_GROWTH = 7;

/** The most unknown reads in one run. It also ends a script that searches for an element which exists. */
const MAX_UNKNOWN_READS = 4_096;

/** A run goes on past this many unknown ranges, and as many more in each round. A search would otherwise ask for all. */
const UNKNOWN_RANGES = 9;

/** Ends a command that cannot continue without an answer. It is no `Miss`, which a handler would try to load itself. */
class NotFetched extends Error {}

const NOT_FETCHED = new NotFetched('the elements have not been fetched yet');

const BLANK = { upper: '', reverse: false, amount: 0, total: 0 } as const;

type Asked = Pick<CellQuestion, 'kind' | 'lower'> & Partial<CellQuestion>;

export class FetchedCells extends CellElements {
  /** Whether a command has needed all elements. */
  needsAll = false;
  /** How often answers have been fetched. */
  rounds = 0;
  private readonly pages = new KnownPages();
  private readonly asked = new Map<string, CellQuestion>();
  private readonly answers = new Map<string, CellAnswer>();
  private unknownReads = 0;
  private unknownRanges = 0;
  private readonly random: () => number;
  /** The places of the random elements. Every run draws the same ones, or it would always need further elements. */
  private readonly places: number[] = [];
  private drawn = 0;

  /** No element is read from `store`. */
  constructor(store: Store, random: () => number) {
    super(store, EMPTY, 0, 0, () => undefined);
    this.random = random;
  }

  get isIncomplete(): boolean {
    return this.needsAll || this.asked.size > 0;
  }

  get questions(): CellQuestion[] {
    return [...this.asked.values()];
  }

  beginRun(): void {
    this.asked.clear();
    this.unknownReads = 0;
    this.unknownRanges = 0;
    this.drawn = 0;
  }

  /** Takes the answers to the first `questions`. */
  learn(answers: readonly CellAnswer[]): void {
    const ids = [...this.asked.keys()];
    for (const [i, answer] of answers.entries()) {
      this.answers.set(ids[i] as string, answer);
      this.pages.add(answer);
    }
    this.rounds++;
  }

  override find(tag: number, key: Uint8Array): Uint8Array | undefined {
    const name = elementName(tag, key);
    const found = this.pages.find(name);
    if (typeof found === 'object') return found.value;
    if (found === 'absent') return undefined;
    const isFirst = this.asked.size === 0;
    this.ask({ kind: question.FIND, lower: name });
    if (isFirst) {
      const ahead = { kind: question.READ_AHEAD, amount: this.pageBytes(0) };
      this.ask({ ...ahead, lower: nameAfter(name), upper: elementName(tag + 1) });
      this.ask({ ...ahead, lower: elementName(tag), upper: name, reverse: true });
    }
    return undefined;
  }

  override steps(tag: number, range: TagRange): ElementSteps {
    const { reverse = false } = range;
    const lower = elementName(tag, range.lower);
    const upper = range.upper === undefined ? elementName(tag + 1) : elementName(tag, range.upper);
    const page = this.pages.from(reverse ? upper : lower, reverse);
    const rest = reverse ? { lower, upper: page.lower } : { lower: page.upper, upper };
    let [first, end] = [placeIn(page, lower), placeIn(page, upper)];
    let passed = 0;
    const next = (): boolean => {
      budget.step();
      const element = first < end ? page.elements[reverse ? --end : first++] : undefined;
      if (element === undefined) {
        if (rest.lower >= rest.upper) return false;
        this.ask({ kind: question.SCAN, ...rest, reverse, amount: this.pageBytes(passed) });
        if (++this.unknownRanges >= UNKNOWN_RANGES * (this.rounds + 1)) throw NOT_FETCHED;
        return false;
      }
      passed += elementBytes(element);
      steps.key = keyOfName(element.name);
      steps.value = element.value;
      return true;
    };
    const steps = { key: EMPTY as Bytes, value: EMPTY as Bytes, next, close: () => undefined };
    return steps;
  }

  override ranks(tag: number, total: number): Ranks {
    return {
      rankOf: (key) => this.answerTo({ kind: question.RANK, lower: elementName(tag, key), total }).amount,
      startAt: (place, reverse) => {
        const key = keyOfName(this.answerTo(placeQuestion(tag, place, total)).lower);
        return { range: reverse ? { upper: keyAfter(key), reverse } : { lower: key }, skip: 0 };
      },
    };
  }

  /** The bag ignores the random number that it is given, and uses its own. */
  override bag(total: number): KeyBag {
    const { places } = this;
    const at = (): Uint8Array => {
      const wanted = this.drawn < places.length ? 0 : 1 + SCAN_GROWTH * this.drawn;
      while (places.length < wanted) {
        places.push(Math.floor(this.random() * total));
        this.ask(placeQuestion(ELEMENT, places.at(-1) as number, total));
      }
      return keyOfName(this.answerTo(placeQuestion(ELEMENT, places[this.drawn++] as number, total)).lower);
    };
    return { count: total, at };
  }

  override bytesIn(range: DroppedRange, others: readonly DroppedRange[]): number {
    let bytes = 0;
    for (const { tag, lower, upper } of rangeWithout(range, others))
      bytes += this.answerTo({
        kind: question.SIZE,
        lower: elementName(tag, lower),
        upper: elementName(tag, upper),
      }).amount;
    return bytes;
  }

  override detached(): this {
    return this;
  }

  override all(): never {
    this.needsAll = true;
    throw NOT_FETCHED;
  }

  override everyStep(): never {
    return this.all();
  }

  private pageBytes(passed: number): number {
    return Math.ceil(
      Math.min(MAX_PAGE_BYTES, Math.max(SCAN_GROWTH * passed, FIRST_PAGE_BYTES * 2 ** (this.rounds / 2))),
    );
  }

  private answerTo(asked: Asked): CellAnswer {
    const answer = this.answers.get(idOf(asked));
    if (answer !== undefined) return answer;
    this.ask(asked);
    throw NOT_FETCHED;
  }

  private ask(asked: Asked): void {
    if (++this.unknownReads > MAX_UNKNOWN_READS) throw NOT_FETCHED;
    this.asked.set(idOf(asked), { ...BLANK, ...asked });
  }
}

function placeQuestion(tag: number, place: number, total: number): Asked {
  return { kind: question.PLACE, lower: elementName(tag), amount: place, total };
}

function idOf({ kind, lower, upper = '', reverse = false, amount = 0 }: Asked): string {
  return `${kind} ${reverse} ${amount} ${lower.length} ${lower}${upper}`;
}
