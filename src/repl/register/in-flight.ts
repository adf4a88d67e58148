/**
 * A map for short-lived entries. V8 reallocates the table of a `Map` whenever deleted entries have filled it, and once
 * one table is in the old generation, all later ones are allocated there too. Each discarded table then keeps its last
 * entries alive until the next full garbage collection. This class avoids that by starting a new `Map` before the
 * current one is promoted to the old generation.
 */

/**
 * The inner `Map` is replaced by a fresh copy after `MIN_ADDED + ADDED_FACTOR * size` insertions. The second term
 * amortizes the cost of copying a large map.
 */
const MIN_ADDED = 256;
const ADDED_FACTOR = 8;

export class InFlight<K, V> {
  private map = new Map<K, V>();
  private added = 0;
  private readonly minAdded: number;

  /** `weight` says roughly how many ordinary requests allocate as much as one entry. */
  constructor(weight = 1) {
    this.minAdded = MIN_ADDED / weight;
  }

  get size(): number {
    return this.map.size;
  }

  has(key: K): boolean {
    return this.map.size > 0 && this.map.has(key);
  }

  get(key: K): V | undefined {
    return this.map.get(key);
  }

  set(key: K, value: V): void {
    if (++this.added > this.minAdded + ADDED_FACTOR * this.map.size) {
      this.map = new Map(this.map);
      this.added = 0;
    }
    this.map.set(key, value);
  }

  delete(key: K): void {
    this.map.delete(key);
  }

  /**
   * Yields the values, oldest first. Values that are deleted during the iteration are skipped. Values that are added
   * during the iteration may be skipped.
   */
  *values(): Generator<V, void> {
    const { map } = this;
    for (const [key, value] of map) if (this.map === map || this.map.get(key) === value) yield value;
  }
}
