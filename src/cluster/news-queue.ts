/**
 * SWIM's broadcast queue: updates that wait to be piggybacked on other messages. The update that has been sent least
 * often goes first, and each is sent a bounded number of times.
 *
 * Invariant: there is at most one update for a subject. A newer one replaces it.
 */

export class NewsQueue<T> {
  private readonly pieces = new Map<string, { piece: T; told: number; order: number }>();
  private order = 0;

  get size(): number {
    return this.pieces.size;
  }

  /** `subject` is the member's name, followed by the name of the suspecting member for a suspicion. */
  add(subject: string, piece: T): void {
    this.pieces.set(subject, { piece, told: 0, order: ++this.order });
  }

  /** Drops the update for a subject, because another update supersedes it. */
  drop(subject: string): void {
    this.pieces.delete(subject);
  }

  /** Returns up to `count` updates to send now. An update is dropped once it has been sent `retransmissions` times. */
  take(count: number, retransmissions: number): T[] {
    const chosen = [...this.pieces.entries()]
      .sort(([, a], [, b]) => a.told - b.told || b.order - a.order)
      .slice(0, count);
    for (const [subject, entry] of chosen) if (++entry.told >= retransmissions) this.pieces.delete(subject);
    return chosen.map(([, entry]) => entry.piece);
  }
}
