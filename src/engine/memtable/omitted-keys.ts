/** The deleted keys that a memtable has left out of its order, by their prefixes and the numbers of their deletions. */

export class OmittedKeys {
  readonly #prefixes: Uint8Array;
  /** One bit for each record of the arena. */
  #records = new Uint8Array(1024);

  constructor(prefixes: number) {
    this.#prefixes = new Uint8Array(prefixes);
  }

  add(prefix: number, record: number): void {
    this.#prefixes[prefix] = 1;
    const at = record >> 3;
    if (at >= this.#records.length) {
      const larger = new Uint8Array(2 * at);
      larger.set(this.#records);
      this.#records = larger;
    }
    this.#records[at] = (this.#records[at] as number) | (1 << (record & 7));
  }

  /** Whether the record with this number in the arena is the deletion of an omitted key. */
  has(record: number): boolean {
    const at = record >> 3;
    return at < this.#records.length && ((this.#records[at] as number) & (1 << (record & 7))) !== 0;
  }

  hasPrefix(prefix: number): boolean {
    return this.#prefixes[prefix] === 1;
  }
}
