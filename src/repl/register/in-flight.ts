/**
 * A map for what comes and goes all the time. V8 replaces the table of a `Map` whenever its deleted entries have filled it, and once
 * one table is in the old generation so are all later ones. Each of them keeps what it held last alive until the next full
 * collection: a seventh of all that a change allocates. So this begins a new `Map` before the present one grows old.
 */

/** Entries added before that, at least; and as a multiple of those that have to be copied. */
const MIN_ADDED = 256;
const ADDED_FACTOR = 8;

export class InFlight<K, V> {
  private map = new Map<K, V>();
  private added = 0;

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
    if (++this.added > MIN_ADDED + ADDED_FACTOR * this.map.size) {
      this.map = new Map(this.map);
      this.added = 0;
    }
    this.map.set(key, value);
  }

  delete(key: K): void {
    this.map.delete(key);
  }

  /** The oldest first; none that is deleted meanwhile, and perhaps none that is added. */
  *values(): Generator<V, void> {
    const { map } = this;
    for (const [key, value] of map) if (this.map === map || this.map.get(key) === value) yield value;
  }
}
