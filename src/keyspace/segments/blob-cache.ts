/** The decoded blobs of all segments of a node. It evicts by the clock algorithm, so a hit costs one lookup. */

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
}

/** The entries of one segment. */
export type Shelf = Map<Name, Entry>;

/** The entry, its objects and their typed arrays. */
const ENTRY_BYTES = 500;

export class BlobCache {
  maxBytes = 32 * 2 ** 20;
  usedBytes = 0;
  private readonly entries = new Set<Entry>();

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
    const added = { shelf, name, value, isUsed: false };
    this.usedBytes += value.heldBytes + ENTRY_BYTES;
    if (this.usedBytes > this.maxBytes) this.evict();
    shelf.set(name, added);
    entries.add(added);
  }

  clear(shelf: Shelf): void {
    for (const entry of shelf.values()) this.remove(entry);
  }

  /** Frees a little more than is needed, since a walk over a `Set` first passes the holes of earlier ones. */
  private evict(): void {
    const { entries } = this;
    for (const entry of entries) {
      if (this.usedBytes <= this.maxBytes * (63 / 64)) return;
      if (entry.isUsed) {
        entry.isUsed = false;
        entries.delete(entry);
        entries.add(entry);
      } else this.remove(entry);
    }
  }

  private remove(entry: Entry): void {
    this.entries.delete(entry);
    entry.shelf.delete(entry.name);
    this.usedBytes -= entry.value.heldBytes + ENTRY_BYTES;
  }
}
