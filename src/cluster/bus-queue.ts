/**
 * A FIFO queue that reuses its array. A plain array that is emptied and refilled in each tick would be reallocated each
 * time.
 */

/** The capacity that an empty queue keeps. */
const KEPT = 4_096;

export class BusQueue<T> {
  private items: (T | undefined)[] = [];
  /** The queued items: items[head, tail). */
  private head = 0;
  private tail = 0;

  get length(): number {
    return this.tail - this.head;
  }

  push(item: T): void {
    this.items[this.tail++] = item;
  }

  /** Removes and returns the first item, or returns undefined if the queue is empty. */
  shift(): T | undefined {
    const { head, items } = this;
    if (head === this.tail) return undefined;
    const item = items[head];
    items[head] = undefined;
    this.head = head + 1;
    if (this.head === this.tail) this.reset();
    else if (this.head >= KEPT && this.head > this.tail - this.head) this.moveUp();
    return item;
  }

  /** Removes and returns all items for which `isWanted` is true, in their order. */
  take(isWanted: (item: T) => boolean): T[] {
    const { items, tail } = this;
    let first = this.head;
    while (first < tail && !isWanted(items[first] as T)) first++;
    if (first === tail) return [];
    const all = items.slice(this.head, tail) as T[];
    const taken = all.filter((item) => isWanted(item));
    this.items = all.filter((item) => !isWanted(item));
    this.head = 0;
    this.tail = this.items.length;
    return taken;
  }

  private reset(): void {
    this.head = 0;
    this.tail = 0;
    if (this.items.length > KEPT) this.items = [];
  }

  /** Compacts the array. Called when it has more free entries at the front than used ones. */
  private moveUp(): void {
    this.items = this.items.slice(this.head, this.tail);
    this.tail -= this.head;
    this.head = 0;
  }
}
