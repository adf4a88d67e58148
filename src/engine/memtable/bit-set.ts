/** A set of small non-negative integers, with one bit for each. It grows as needed. */

export class BitSet {
  #words = new Int32Array(0);

  add(number: number): void {
    const at = number >> 5;
    if (at >= this.#words.length) {
      const larger = new Int32Array(2 * at + 64);
      larger.set(this.#words);
      this.#words = larger;
    }
    this.#words[at] = (this.#words[at] as number) | (1 << number);
  }

  has(number: number): boolean {
    const at = number >> 5;
    return at < this.#words.length && ((this.#words[at] as number) & (1 << number)) !== 0;
  }
}
