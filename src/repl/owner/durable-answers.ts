/**
 * Answers held back until what they reveal is as durable as the fsync policy asks, in the order of their sequences.
 *
 * Invariant: an answer is given once, and never before its sequence is durable.
 */

/** Answers that leave together, once all that they reveal is durable. */
export interface DurableGroup {
  sequence: number;
}

interface Waiting<A> {
  readonly sequence: number;
  readonly answer: A;
  give(answer: A): void;
}

export class DurableAnswers<A> {
  private waiting: Waiting<A>[] = [];
  /** Answers before this index were given. */
  private first = 0;

  get size(): number {
    return this.waiting.length - this.first;
  }

  /** A read may wait for less than the writes before it, so its place is searched from the end. */
  hold(sequence: number, answer: A, give: (answer: A) => void): void {
    const { waiting } = this;
    let at = waiting.length;
    while (at > this.first && (waiting[at - 1] as Waiting<A>).sequence > sequence) at--;
    const entry = { sequence, answer, give };
    if (at === waiting.length) waiting.push(entry);
    else waiting.splice(at, 0, entry);
  }

  /** Gives all answers up to this sequence. An answer may cause new ones. */
  release(durableSequence: number): void {
    for (;;) {
      const next = this.waiting[this.first];
      if (next === undefined || next.sequence > durableSequence) break;
      this.first++;
      next.give(next.answer);
    }
    if (this.first === this.waiting.length) {
      this.waiting = [];
      this.first = 0;
    } else if (this.first > 1024 && this.first * 2 > this.waiting.length) {
      this.waiting = this.waiting.slice(this.first);
      this.first = 0;
    }
  }
}
