/**
 * SWIM's broadcast queue: updates that wait to be piggybacked on other messages. The update that has been sent least
 * often goes first, and each is sent a bounded number of times.
 *
 * Invariant: there is at most one update for a subject. A newer one replaces it.
 */

interface Entry<T> {
  readonly subject: string;
  readonly piece: T;
  told: number;
}

export class NewsQueue<T> {
  private readonly pieces = new Map<string, Entry<T>>();
  /** The updates by the number of times that they were sent, newest last. Dropped ones are skipped when they come up. */
  private stacks: Entry<T>[][] = [];

  get size(): number {
    return this.pieces.size;
  }

  /** `subject` is the member's name, followed by the name of the suspecting member for a suspicion. */
  add(subject: string, piece: T): void {
    const entry = { subject, piece, told: 0 };
    this.pieces.set(subject, entry);
    (this.stacks[0] ??= []).push(entry);
  }

  /** Drops the update for a subject, because another update supersedes it. */
  drop(subject: string): void {
    this.pieces.delete(subject);
  }

  /** Returns up to `count` updates to send now. An update is dropped once it has been sent `retransmissions` times. */
  take(count: number, retransmissions: number): T[] {
    const chosen: Entry<T>[] = [];
    for (const stack of this.stacks) {
      while (stack.length > 0 && chosen.length < count) {
        const entry = stack.pop() as Entry<T>;
        if (this.pieces.get(entry.subject) === entry) chosen.push(entry);
      }
    }
    for (const entry of chosen.toReversed()) {
      if (++entry.told >= retransmissions) this.pieces.delete(entry.subject);
      else (this.stacks[entry.told] ??= []).push(entry);
    }
    if (this.pieces.size === 0) this.stacks = [];
    return chosen.map(({ piece }) => piece);
  }
}
