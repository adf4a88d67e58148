/**
 * A view: the rows as one command (or one EXEC) sees them, and the changes that it stages.
 *
 * Handlers are synchronous. Reads look at the staged rows first, then at the store. A read that would need the disk
 * throws a `Miss`; the dispatcher loads the block and runs the handler again from the start, which is safe because
 * nothing is written before `Keyspace.commit(view)`.
 *
 * This file reads and stages the values of rows. database-view.ts finds the rows.
 */

import { type Bytes, copyOf, EMPTY, latin1, Viewer } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import type { CellsAhead } from '../cells/cells-ahead.ts';
import { CellElements } from '../cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../cells/element-pack.ts';
import { ELEMENT, Elements } from '../cells/elements.ts';
import { PieceStream } from '../cells/piece-stream.ts';
import { cutIntoPieces, StringPieces } from '../cells/string-pieces.ts';
import { ELEMENT_HEADER, headFlag, isLinkedType, mayBeEmpty, rowType, type RowType, shownType } from './head.ts';
import { type Made, LONG_ELEMENTS, LongChange, copyCells, REWRITTEN_SHARE } from '../cells/long-change.ts';
import type { LongHost } from '../cells/long-host.ts';
import { scanAll } from '../cells/element-scan.ts';
import { lastingRow } from './lasting-row.ts';
import type { Ranges } from './row-prefetch.ts';
import type { RowSource } from './row-source.ts';
import { Miss } from './miss.ts';
import { resumeDelta } from '../state/row-delta.ts';
import { MAX_STATE_BYTES } from '../state/row-state.ts';
import { databaseOfHead, elementKey, slotOfHead, SYSTEM_DATABASE } from './row-key.ts';
import { KEEP_DEADLINE, Row } from './row.ts';
import { decodeSiblings, visibleSibling } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, type SiblingRow, soleSibling, withoutValues } from '../versions/siblings.ts';
import { linkHeaderOf, siblingsOfHeader, RECORD } from '../linked/link-header.ts';
import { EditedElements, RowEdits } from '../linked/row-edits.ts';
import { DatabaseView } from './database-view.ts';
import { FetchedCells } from '../cells/fetched-cells.ts';

/** The error for a long value whose record is missing or does not match its head, because `kvorum repair` lost it. */
const LOST_VALUE = 'the value of this key was lost with a damaged SSTable; set or delete the key';

/** The source of a fork. The original one serves other commands meanwhile. */
function onlyKnownRows(source: RowSource): RowSource {
  return {
    keepsSiblings: (head, headLength) => source.keepsSiblings?.(head, headLength) === true,
    fill() {
      throw new Error('a long change has looked up a row that its handler had not');
    },
  };
}

export class View extends DatabaseView {
  private readonly viewer = new Viewer();
  /** Whether a pending reply may still refer to bytes of the rows' old values after the commit. */
  showsBytes = true;
  /** Whether the reply may be streamed (`stream`). `begin` resets it. */
  mayStream = false;
  /** Without it, every command takes one tick. */
  long: LongHost<View> | undefined = undefined;
  /** The arguments of the present command, if it `maySpanTicks`. */
  args: Ranges | undefined = undefined;
  /** The streams that the command has opened. */
  private streams: PieceStream[] | undefined = undefined;

  override begin(database: number, nowMs: number): void {
    super.begin(database, nowMs);
    this.showsBytes = true;
    this.mayStream = false;
    this.streams = undefined;
  }

  /** Returns a view with copies of the present command's rows, on which that command can take several ticks. */
  fork(args: Ranges): View {
    const { source } = this;
    const fork = this.sibling(source && { ...onlyKnownRows(source), cells: source.cells });
    fork.begin(this.database, this.nowMs);
    const { expiryMs, mayStream, long, holder } = this;
    Object.assign(fork, { expiryMs, mayStream, long, holder, args, maySpanTicks: true });
    for (const row of this.commandRows()) fork.seen.add(lastingRow(row));
    return fork;
  }

  protected sibling(source: RowSource | undefined): View {
    return new View(this.keyspace, this.store, source);
  }

  /** Returns how many of a collection's `count` elements a command may change in one tick, at this many cells for each. */
  mostInPlace(count: number, cells = 1): number {
    return Math.floor(Math.max(this.keyspace.mostAtOnce, count / REWRITTEN_SHARE) / cells);
  }

  /** Length of a string row in bytes. Requires: row.live, type STRING. */
  stringLength(row: Row): number {
    if (row.value !== undefined) return row.value.length;
    if (row.isInPieces) return this.pieces(row).length;
    const before = row.before;
    if ((before.flags & headFlag.SIBLINGS) !== 0 || isLinkedType(before.type)) return this.string(row).length;
    return (before.flags & headFlag.APART) !== 0 ? before.apartLength : before.valueEnd - before.valueStart;
  }

  /** Returns the bytes of a string row, valid until the tick ends. Requires: row.live, type STRING. Throws `Miss`. */
  string(row: Row): Bytes {
    if (row.value !== undefined) return row.value;
    if (row.isInPieces) return this.stringPart(row, 0, this.stringLength(row));
    if (isLinkedType(row.before.type)) return this.storedElements(row).get(ELEMENT, EMPTY) as Bytes;
    const bytes = this.stored(row);
    return (row.before.flags & headFlag.SIBLINGS) === 0 ? bytes : visibleSibling(bytes);
  }

  /** Like `string`, for the bytes [start, end). Requires: start ≤ end ≤ the string's length. */
  stringPart(row: Row, start: number, end: number): Bytes {
    return row.isInPieces ? this.pieces(row).read(start, end) : this.string(row).subarray(start, end);
  }

  /**
   * Opens a stream over the bytes [start, end) of a string row, which its reply must close. Returns undefined if the
   * reply may not be streamed, or the store does not have the string as the view sees it. Requires: start < end.
   */
  stream(row: Row, start: number, end: number): PieceStream | undefined {
    if (!this.mayStream || !row.isInPieces) return undefined;
    const { base, staged } = this.elements(row);
    if (!(base instanceof CellElements) || base instanceof FetchedCells || staged.length > 0) return undefined;
    const { keyspace, store } = this;
    const head = row.head.slice(0, row.headLength);
    const { stamp, actor } = row.before;
    const isFlushed = (): boolean => keyspace.isFlushed(databaseOfHead(head), slotOfHead(head), stamp, actor);
    const cells = { head, headLength: head.length, generation: base.generation };
    const stream = new PieceStream({
      store,
      snapshot: base.snapshot(),
      cells,
      string: this.pieces(row),
      start,
      end,
      isFlushed,
    });
    (this.streams ??= []).push(stream);
    return stream;
  }

  /** Closes the streams of a command that has thrown, and so has no reply that would close them. */
  closeStreams(): void {
    for (const stream of this.streams ?? []) stream.close();
  }

  /** Requires: row.isInPieces. */
  pieces(row: Row): StringPieces {
    return new StringPieces(this.elements(row), this.keyspace.pieceLoader);
  }

  /** Like `pieces`, for a scan that takes more than one tick; see `lastingElements`. */
  lastingPieces(row: Row): StringPieces {
    return new StringPieces(this.lastingElements(row), this.keyspace.pieceLoader);
  }

  /**
   * Whether a string may be written to this row in pieces. While that feature is being switched on, it throws `Miss` if
   * the caller `mayWait`, and otherwise returns false.
   */
  mayHavePieces({ head, headLength, link }: Row, mayWait = true): boolean {
    const { features } = this.keyspace;
    if (link !== undefined) return false;
    if (databaseOfHead(head) === SYSTEM_DATABASE || this.source?.keepsSiblings?.(head, headLength) === true)
      return false;
    if (features.isOn('string-pieces')) return true;
    if (mayWait) return features.refusal('string-pieces') === undefined;
    void features.enable('string-pieces');
    return false;
  }

  /**
   * Returns the siblings of a string row. A plain string counts as one sibling. A row that is not live has no values,
   * but may have a causal context. Throws `Miss`.
   */
  siblings(row: Row): SiblingRow {
    const siblings = this.siblingsIn(row);
    // Any write of a linked key may be overtaken by a merge from another centre.
    return row.link === undefined ? siblings : { ...siblings, takesMerges: true };
  }

  private siblingsIn(row: Row): SiblingRow {
    const { before } = row;
    const isStored = (before.flags & headFlag.SIBLINGS) !== 0 && !row.flushed;
    const linked = row.link?.isStoredLinked === true ? linkHeaderOf(before) : undefined;
    const stored = isStored ? decodeSiblings(this.stored(row)) : linked && siblingsOfHeader(linked, row.live);
    const siblings = row.siblings ?? stored;
    if (!row.live) return withoutValues(siblings ?? EMPTY_ROW);
    return siblings ?? soleSibling({ stamp: before.modifiedStamp, actor: before.modifiedActor }, this.string(row));
  }

  /** Sets the siblings of a row, which keeps its deadline. If there is no value, the row is deleted. */
  setSiblings(row: Row, siblings: SiblingRow): void {
    const newest = siblings.values.at(-1);
    this.setWhole(row, newest?.value ?? EMPTY, row.expiresAtMs);
    if (newest === undefined) this.remove(row);
    row.siblings = siblings;
  }

  /** The elements of a collection. Requires: row.live, not a string in one record. Throws `Miss`. */
  elements(row: Row): Elements {
    return (row.elements ??= row.link === undefined ? this.openElements(row) : this.storedElements(row));
  }

  /** The elements that the store has of a linked row, even if the view has replaced its value. Throws `Miss`. */
  storedElements(row: Row): EditedElements {
    const link = row.link as RowEdits;
    return (link.stored ??= new EditedElements(row, this.openElements(row), link.isStoredLinked));
  }

  protected openElements(row: Row): Elements {
    const { before } = row;
    const { flags, generation } = before;
    const stands = flags & (headFlag.CELLS | headFlag.APART);
    if (this.source === undefined && stands === headFlag.CELLS) return this.elementsInCells(row);
    if (stands === 0) {
      const { count, meta, end } = readCollectionHead(before.bytes as Bytes, before.valueStart, before.valueEnd);
      return new Elements(row, new PackedElements(before.bytes as Bytes, end, before.valueEnd), count, meta);
    }
    const value = this.stored(row);
    const { count, meta, end } = readCollectionHead(value);
    const base =
      (flags & headFlag.CELLS) === 0
        ? new PackedElements(value, end)
        : (this.source?.cells?.get(latin1(row.head, 0, row.headLength)) ??
          new CellElements(this.store, row.head, row.headLength, generation, this.saw, this.keyspace.cells));
    // A state from a `RowSource` may be a delta, with changes of earlier commands that are not in the cells yet.
    const isDelta = this.source !== undefined && base instanceof CellElements;
    return new Elements(row, base, count, meta, isDelta ? resumeDelta(value, end) : undefined);
  }

  /**
   * A shortcut of `elements` for a local collection in cells. It copies the meta bytes, because `KeptRow` may reuse
   * them.
   */
  private elementsInCells(row: Row): Elements {
    const { head, headLength, before } = row;
    const { count, meta } = readCollectionHead(before.bytes as Uint8Array, before.valueStart, before.valueEnd);
    const base = new CellElements(this.store, head, headLength, before.generation, this.saw, this.keyspace.cells);
    return new Elements(row, base, count, copyOf(meta));
  }

  /**
   * Like `elements`, but for read-only scans that take more than one tick. If the same EXEC or script has changed the
   * row, the scan must still end within the tick. Throws `Miss`.
   */
  lastingElements(row: Row): Elements {
    const elements = this.elements(row);
    const { base, count, meta, staged, dropped } = elements;
    if (row.dirty || staged.length > 0 || dropped.length > 0) return elements;
    return new Elements(row, base instanceof PackedElements ? base.copy() : base, count, copyOf(meta));
  }

  /** Makes the row an empty collection, whatever it was. */
  create(row: Row, type: RowType, expiresAtMs = 0): Elements {
    this.setWhole(row, EMPTY, expiresAtMs);
    row.type = type;
    row.value = undefined;
    const elements = new Elements(row, PackedElements.NONE, 0, EMPTY);
    return (row.elements = row.link === undefined ? elements : new EditedElements(row, elements, false));
  }

  /** The value as it is stored. Requires: the row's head has one. Throws `Miss`. */
  stored(row: Row): Bytes {
    const before = row.before;
    if ((before.flags & headFlag.APART) === 0) {
      return this.viewer.view(before.bytes as Bytes, before.valueStart, before.valueEnd);
    }
    const element = elementKey(row.head, row.headLength);
    const found = this.found;
    this.find(element, element.length);
    const length = found.end - found.start - ELEMENT_HEADER;
    if (length !== before.apartLength) throw new EngineError('corruption', LOST_VALUE);
    return found.bytes.subarray(found.start + ELEMENT_HEADER, found.end);
  }

  /**
   * Makes the row a string with this value and deadline (0 for none, or KEEP_DEADLINE), whatever it was. `value` is
   * copied at commit. For a long value it throws like `mayHavePieces`, before it stages anything.
   */
  setString(row: Row, value: Uint8Array, expiresAtMs: number): void {
    const { length } = value;
    // Switching the feature on takes a majority. An overwrite at a level below quorum must not wait for that, unless
    // its value cannot be stored otherwise.
    const isCut =
      length > this.keyspace.pieceSizes.wholeBytes &&
      this.mayHavePieces(row, this.source?.isEventual !== true || length > MAX_STATE_BYTES);
    if (isCut) this.setInPieces(row, value, expiresAtMs);
    else this.setWhole(row, value, expiresAtMs);
  }

  /** Like `setString`, for the result of an increment. On a linked key, concurrent increments add up. Throws `Miss`. */
  setSum(row: Row, sum: Uint8Array, expiresAtMs: number): void {
    row.link?.addToString(row, row.live ? this.string(row) : undefined, sum);
    this.setString(row, sum, expiresAtMs);
  }

  /** Like `setString`, but stores the value in pieces, whatever its length. Requires: `mayHavePieces`. */
  setInPieces(row: Row, value: Bytes, expiresAtMs: number): void {
    this.setPieces(row, cutIntoPieces(row, value, this.keyspace.pieceSizes.pieceBytes), expiresAtMs);
  }

  private setPieces(row: Row, pieces: Elements, expiresAtMs: number): void {
    this.setWhole(row, EMPTY, expiresAtMs);
    row.value = undefined;
    row.elements = pieces;
  }

  private setWhole(row: Row, value: Uint8Array, expiresAtMs: number): void {
    if (expiresAtMs !== KEEP_DEADLINE || !row.live) {
      row.expiresAtMs = expiresAtMs === KEEP_DEADLINE ? 0 : expiresAtMs;
      row.isNew = true;
    }
    row.live = true;
    row.expired = false;
    row.type = rowType.STRING;
    row.value = value;
    row.elements = undefined;
    row.siblings = undefined;
    row.replaced = true;
    row.dirty = true;
    row.changes++;
    row.isSeen = true;
    row.isWrittenAhead = false;
  }

  /** Like `setString`, for the text of a JSON document. `string` and `stringLength` read it. */
  setJson(row: Row, text: Uint8Array, expiresAtMs: number): void {
    this.setWhole(row, text, expiresAtMs);
    row.type = rowType.JSON;
  }

  /** Sets the deadline of a live row in ms since 1970; 0: none. */
  setExpiry(row: Row, expiresAtMs: number): void {
    row.expiresAtMs = expiresAtMs;
    row.dirty = true;
    row.changes++;
    row.isSeen = true;
  }

  /** Deletes the row. Returns true if it was live. */
  remove(row: Row): boolean {
    if (!row.live) {
      if (row.link !== undefined) row.link.isDeletedAgain = true;
      return false;
    }
    row.live = false;
    row.type = rowType.DELETED;
    row.value = undefined;
    row.elements = undefined;
    row.lostDeadlineMs = row.expiresAtMs;
    row.expiresAtMs = 0;
    row.replaced = true;
    row.dirty = true;
    row.changes++;
    row.isSeen = true;
    return true;
  }

  /**
   * Deletes a collection that has lost its last element. Requires: the elements' auxiliary entries were removed with
   * them.
   */
  removeIfEmpty(row: Row): void {
    const { elements } = row;
    if (!row.live || elements?.count !== 0) return;
    row.emptied ??= elements;
    this.remove(row);
  }

  /** Makes `to` a copy of `from`, deadline included. Requires: from.live. Throws `Miss`, `LongChange`. */
  copyRow(from: Row, to: Row): void {
    if (from.type === rowType.JSON) {
      this.setJson(to, this.string(from), from.expiresAtMs);
      return;
    }
    if (from.type === rowType.STRING && !(from.isInPieces && this.mayHavePieces(to))) {
      this.setString(to, this.string(from), from.expiresAtMs);
      return;
    }
    const source = this.elements(from);
    const made = this.made(to);
    if (made !== undefined) {
      this.setWritten(to, from.storedType, made.cells, from.expiresAtMs);
      return;
    }
    if (this.maySpanTicks && source.count > LONG_ELEMENTS && source.base instanceof CellElements) {
      throw new LongChange(to, (cells) => copyCells(scanAll(source), source.meta, cells), { visits: source.count });
    }
    if (from.isInPieces) {
      this.setPieces(to, this.pieces(from).copyFor(to), from.expiresAtMs);
      return;
    }
    const elements = source.merged();
    const target = this.create(to, from.type);
    target.meta = source.meta;
    for (const { tag, key, value } of elements) if (tag < RECORD) target.add(tag, key, value);
    to.expiresAtMs = from.expiresAtMs;
  }

  /**
   * Returns what this command's long change has prepared for the row, or undefined if there is nothing or it is
   * outdated.
   */
  made(row: Row): Made | undefined {
    return this.maySpanTicks ? this.long?.madeFor(this, row) : undefined;
  }

  /**
   * Replaces the row with a collection or a string in pieces, whose cells were written ahead. A collection without
   * cells removes the row, unless its type may be empty.
   */
  setWritten(row: Row, type: RowType, cells: CellsAhead, expiresAtMs: number): void {
    if (cells.count === 0 && !mayBeEmpty(type)) {
      this.remove(row);
      return;
    }
    this.setWhole(row, EMPTY, expiresAtMs);
    row.type = shownType(type);
    row.value = undefined;
    row.isWrittenAhead = true;
    const base = new CellElements(
      this.store,
      row.head,
      row.headLength,
      cells.generation,
      this.saw,
      this.keyspace.cells,
    );
    row.elements = new Elements(row, base, cells.count, EMPTY);
    if (cells.meta.length > 0) row.elements.meta = cells.meta;
  }

  private find(key: Uint8Array, length: number): void {
    const outcome = this.store.get(key, length, this.found);
    if (outcome === lookup.MISS) throw new Miss(() => this.store.fetch(key.slice(0, length)));
    if (outcome === lookup.ABSENT) throw new EngineError('corruption', LOST_VALUE);
    if (this.found.sequence > this.sequenceSeen) this.sequenceSeen = this.found.sequence;
  }
}
