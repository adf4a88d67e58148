/**
 * Holds answers back until the data that they reveal is as durable as `appendfsync` requires. Answers are released in
 * the order of their WAL sequence numbers.
 *
 * Invariant: an answer is sent once, and never before its sequence number is durable.
 */

/** A group of answers that are sent together, once the highest sequence number that any of them needs is durable. */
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
  /** The answers before this index have been sent. */
  private first = 0;

  get size(): number {
    return this.waiting.length - this.first;
  }

  /**
   * Queues the answer in the order of WAL sequence numbers. Most answers go to the end, but the answer to a read may
   * wait for a lower sequence number than the answers to earlier writes.
   */
  hold(sequence: number, answer: A, give: (answer: A) => void): void {
    const { waiting } = this;
    let at = waiting.length;
    while (at > this.first && (waiting[at - 1] as Waiting<A>).sequence > sequence) at--;
    const entry = { sequence, answer, give };
    if (at === waiting.length) waiting.push(entry);
    else waiting.splice(at, 0, entry);
  }

  /**
   * Sends all answers whose sequence number is at most `durableSequence`. The callback that sends an answer may queue
   * new answers.
   */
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
