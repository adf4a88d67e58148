/**
 * The decoded blobs of all segments of a node. It evicts like the clock algorithm, so a hit costs one lookup, but its hand
 * jumps about. A query may read a little more than fits, and a hand that went by age would then always evict the blob
 * that the next such query needs first.
 */

export interface Decoded {
  readonly heldBytes: number;
}

/** A number names a blob, and a text something that was computed from blobs. */
type Name = number | string;

interface Entry {
  readonly shelf: Shelf;
  readonly name: Name;
  readonly value: Decoded;
  isUsed: boolean;
  /** Its index among all entries. */
  place: number;
}

/** The entries of one segment. */
export type Shelf = Map<Name, Entry>;

/** The entry, its objects and their typed arrays. */
const ENTRY_BYTES = 500;

/** The hand is a Lehmer generator, so that simulations stay deterministic. */
const MULTIPLIER = 48_271;
const MODULUS = 2 ** 31 - 1;

export class BlobCache {
  maxBytes = 32 * 2 ** 20;
  usedBytes = 0;
  private readonly entries: Entry[] = [];
  private hand = 1;

  get(shelf: Shelf, name: Name): Decoded | undefined {
    const entry = shelf.get(name);
    if (entry !== undefined) entry.isUsed = true;
    return entry?.value;
  }

  set(shelf: Shelf, name: Name, value: Decoded): void {
    const { entries } = this;
    const known = shelf.get(name);
    if (known !== undefined) this.remove(known);
    if (value.heldBytes > this.maxBytes) return;
    this.usedBytes += value.heldBytes + ENTRY_BYTES;
    this.evict();
    const added = { shelf, name, value, isUsed: false, place: entries.length };
    shelf.set(name, added);
    entries.push(added);
  }

  resize(maxBytes: number): void {
    this.maxBytes = maxBytes;
    this.evict();
  }

  clear(shelf: Shelf): void {
    for (const entry of shelf.values()) this.remove(entry);
  }

  private evict(): void {
    const { entries } = this;
    while (this.usedBytes > this.maxBytes && entries.length > 0) {
      this.hand = (this.hand * MULTIPLIER) % MODULUS;
      const entry = entries[this.hand % entries.length] as Entry;
      if (entry.isUsed) entry.isUsed = false;
      else this.remove(entry);
    }
  }

  private remove(entry: Entry): void {
    const last = this.entries.pop() as Entry;
    if (last !== entry) this.entries[(last.place = entry.place)] = last;
    entry.shelf.delete(entry.name);
    this.usedBytes -= entry.value.heldBytes + ENTRY_BYTES;
  }
}
