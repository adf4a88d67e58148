/**
 * Records what the handlers of a view do to a linked row, so that the commit can derive its entries. The staged values
 * alone would not do: other centres must learn whether a counter was set or incremented, and that a member which
 * existed already was added again.
 */

import { must } from '../../util/assert.ts';
import { EMPTY, latin1 } from '../../util/bytes.ts';
import { ELEMENT, Elements, type TouchedRow } from '../cells/elements.ts';

/** The net change of one element in a view: first an optional overwrite or removal, then optional additions. */
export interface ElementChange {
  readonly key: Uint8Array;
  /** The value before the view's first change. */
  readonly original: Uint8Array | undefined;
  readonly isOverwritten: boolean;
  /** The value before the additions, if there are any, and otherwise the new value. */
  readonly start: Uint8Array | undefined;
  /** The value after the additions. Undefined if there are none. */
  readonly sum: Uint8Array | undefined;
}

/** The changes of a collection's elements, by the latin1 text of their keys. */
export type Edits = ReadonlyMap<string, ElementChange>;

export const NO_CHANGES: Edits = new Map();

/** The part of a row (rows/row.ts) that says whether the view has staged a string. */
interface StagedString {
  readonly replaced: boolean;
  readonly value: Uint8Array | undefined;
}

/** Returns the change after an addition has turned the element's value into `sum`. */
function withAddition(
  earlier: ElementChange | undefined,
  key: Uint8Array,
  original: Uint8Array | undefined,
  sum: Uint8Array,
): ElementChange {
  return earlier === undefined ? { key, original, isOverwritten: false, start: original, sum } : { ...earlier, sum };
}

export class RowEdits {
  /** Whether the stored row is in the linked format. It is not if it was written before its policy, or never. */
  readonly isStoredLinked: boolean;
  /** The stored elements, once the view has opened them. Unlike `Row.elements`, they stay when the key is replaced. */
  stored: EditedElements | undefined = undefined;
  /** The change of a string up to its last addition. A later overwrite has staged another value than its `sum`. */
  string: ElementChange | undefined = undefined;
  /** Set by the deletion of a key that readers do not see. Another centre could otherwise revive it by a later deadline. */
  isDeletedAgain = false;
  /** Whether `Row.elements` are the complete new row, with its entries and header. */
  isSealed = false;

  constructor(isStoredLinked: boolean) {
    this.isStoredLinked = isStoredLinked;
  }

  /** Must be called before an addition stages `sum` in place of `current`, the value that the view shows. */
  addToString(row: StagedString, current: Uint8Array | undefined, sum: Uint8Array): void {
    const { string } = this;
    if (!row.replaced) this.string = withAddition(undefined, EMPTY, current, sum);
    else if (string !== undefined && string.sum === row.value) this.string = { ...string, sum };
    else this.string = { key: EMPTY, original: undefined, isOverwritten: true, start: current, sum };
  }
}

export class EditedElements extends Elements {
  /** The meta bytes of the stored row. In a linked row they are its header. */
  readonly storedMeta: Uint8Array;
  readonly storedCount: number;
  private changes: Map<string, ElementChange> | undefined = undefined;
  private isRecording = true;
  /** The change of the element that was staged last, as it was before that. */
  private previous: ElementChange | undefined = undefined;

  /** Continues from `elements`, which must be unchanged. If `hidesMeta`, handlers see no meta bytes. */
  constructor(row: TouchedRow, elements: Elements, hidesMeta: boolean) {
    super(row, elements.base, elements.count, hidesMeta ? EMPTY : elements.meta, elements.earlier);
    this.storedMeta = elements.meta;
    this.storedCount = elements.count;
  }

  /** Returns the changes so far. Later ones are not recorded. */
  takeEdits(): Edits {
    this.isRecording = false;
    return this.changes ?? NO_CHANGES;
  }

  override confirm(key: Uint8Array): void {
    this.replace(ELEMENT, key, this.get(ELEMENT, key)?.slice() as Uint8Array);
  }

  override wasAddition(key: Uint8Array): void {
    const name = latin1(key);
    const changes = must(this.changes, 'the change that was an addition');
    const { original, start } = changes.get(name) as ElementChange;
    changes.set(name, withAddition(this.previous, key, original, start as Uint8Array));
  }

  override set(tag: number, key: Uint8Array, value: Uint8Array): boolean {
    this.note(tag, key, value);
    return super.set(tag, key, value);
  }

  override add(tag: number, key: Uint8Array, value: Uint8Array): void {
    this.note(tag, key, value);
    super.add(tag, key, value);
  }

  override replace(tag: number, key: Uint8Array, value: Uint8Array): void {
    this.note(tag, key, value);
    super.replace(tag, key, value);
  }

  override drop(tag: number, key: Uint8Array): void {
    this.note(tag, key, undefined);
    super.drop(tag, key);
  }

  override dropStored(tag: number, keys: readonly Uint8Array[]): void {
    for (const key of keys) this.note(tag, key, undefined);
    super.dropStored(tag, keys);
  }

  /** Throws `Miss`. */
  private note(tag: number, key: Uint8Array, value: Uint8Array | undefined): void {
    if (tag !== ELEMENT || !this.isRecording) return;
    const changes = (this.changes ??= new Map<string, ElementChange>());
    const name = latin1(key);
    const previous = (this.previous = changes.get(name));
    const original = previous === undefined ? this.get(ELEMENT, key) : previous.original;
    changes.set(name, { key, original, isOverwritten: true, start: value, sum: undefined });
  }
}
