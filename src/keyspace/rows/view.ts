/**
 * A view: the rows as one command (or one EXEC) sees them, and the changes that it stages.
 *
 * Handlers are synchronous. Reads look at the staged rows first, then at the store. A read that would need the disk
 * throws a `Miss`; the dispatcher loads the block and runs the handler again from the start, which is safe because
 * nothing is written before `Keyspace.commit(view)`.
 *
 * Invariants: a row is looked up at most once per view; a staged change is visible to every later read;
 * `sequenceSeen` is at least the sequence of every record that was read.
 */

import { type Bytes, copyOf, EMPTY, latin1, Viewer } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import { placeOf, PLACES, recurringText } from '../../util/recurring-text.ts';
import type { CellsAhead } from '../cells/cells-ahead.ts';
import type { CellMemory } from '../cells/cell-memory.ts';
import { CellElements } from '../cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../cells/element-pack.ts';
import { ELEMENT, Elements } from '../cells/elements.ts';
import type { PieceLoader } from '../cells/piece-loader.ts';
import { PieceStream } from '../cells/piece-stream.ts';
import { cutIntoPieces, type PieceSizes, StringPieces } from '../cells/string-pieces.ts';
import type { ExpectedRows, Ranges } from './expected-rows.ts';
import type { Features } from './features.ts';
import {
  ELEMENT_HEADER,
  Head,
  headFlag,
  isAbsentType,
  isLinkedType,
  readHead,
  rowType,
  type RowType,
  shownType,
} from './head.ts';
import { budget } from '../../util/budget.ts';
import { isHeadOf, KeptRow } from './kept-row.ts';
import type { CountedRows } from './row-counts.ts';
import { copyCells, LONG_ELEMENTS, LongChange, type LongRun, type Made } from '../cells/long-change.ts';
import { Miss } from './miss.ts';
import type { PausedView } from './paused-view.ts';
import { resumeDelta } from '../state/row-delta.ts';
import { MAX_STATE_BYTES } from '../state/row-state.ts';
import {
  databaseOfHead,
  elementKey,
  headKey,
  maxHeadLength,
  slotOfHead,
  SYSTEM_DATABASE,
  writeHeadKeyOf,
} from './row-key.ts';
import { KEEP_DEADLINE, Row } from './row.ts';
import { type RowScan, type ScannedKeyspace, type ScanOptions, StoredRows } from './row-scan.ts';
import { type RowSource, WholeDatabase } from './row-source.ts';
import { decodeSiblings, visibleSibling } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, type SiblingRow, soleSibling, withoutValues } from '../versions/siblings.ts';
import type { Version } from '../versions/version.ts';
import { linkHeaderOf, RECORD, siblingsOfHeader } from '../linked/link-header.ts';
import type { LinkedKeys } from '../linked/linked-keys.ts';
import { EditedElements, RowEdits } from '../linked/row-edits.ts';
import type { Centre } from './centre.ts';

/** The part of the keyspace that a view uses. */
interface ViewedKeyspace extends ScannedKeyspace {
  readonly counts: CountedRows;
  readonly features: Features;
  readonly centre: Centre;
  readonly linkedKeys: LinkedKeys;
  readonly pieceSizes: PieceSizes;
  readonly pieceLoader: PieceLoader;
  /** The rows that long changes hold, by the text of their head keys. */
  readonly held: ReadonlyMap<string, LongRun>;
  readonly paused: PausedView | undefined;
  readonly expected: ExpectedRows;
  readonly cells: CellMemory;
  physicalDatabase(logical: number): number;
  logicalDatabase(physical: number): number;
  /** The physical database of each logical one. */
  copyDatabases(): Uint8Array;
  /** Throws `EngineError` if the clock cannot issue a stamp. */
  newVersion(nowMs: number): Version;
}

/** The error for a long value whose record is missing or does not match its head, because `kvorum repair` lost it. */
const LOST_VALUE = 'the value of this key was lost with a damaged SSTable; set or delete the key';

/**
 * With more rows than this, they are found through a map. Below it a linear search is fast, since it compares key ends.
 */
const LINEAR_ROWS = 32;

/** With up to this many rows, a known row is found by its user key, without building its head key. */
const FAMILIAR_ROWS = 32;

/** Slot, database and terminator. */
const HEAD_BYTES_BESIDE_KEY = 4;

/**
 * The number of row objects that a view reuses, and the room for each key, so that a small command allocates nothing. A
 * row must not be kept after the command that looked it up.
 */
const POOLED_ROWS = 256;
const POOLED_HEAD_BYTES = 256;

export class View {
  readonly keyspace: ViewedKeyspace;
  private readonly store: Store;
  private readonly source: RowSource | undefined;
  private readonly found = new Found();
  private readonly viewer = new Viewer();
  /** The client's logical database. */
  database = 0;
  /** The command's wall clock in ms: the same moment for all its keys. */
  nowMs = 0;
  /**
   * Deadlines up to this time have passed. It equals `nowMs`, except for commands from a REPLICAOF source
   * (run/following.ts).
   */
  expiryMs = 0;
  /** The highest sequence of a record that was read or written: the reply waits for it. */
  sequenceSeen = 0;
  /** Whether a pending reply may still refer to bytes of the rows' old values after the commit. */
  showsBytes = true;
  /** rows[0, rowCount) are the rows that have been looked up. Later entries are left over from earlier commands. */
  readonly rows: Row[] = [];
  rowCount = 0;
  private readonly pool: Row[] = [];
  /** The pool's rows in use: pool[0, taken). */
  private taken = 0;
  private byHead: Map<string, Row> | undefined = undefined;
  /** A direct-mapped cache of recently used rows. It is used when there are more than FAMILIAR_ROWS. */
  private recent: (Row | undefined)[] | undefined = undefined;
  /** The row of the last commit. */
  private readonly kept = new KeptRow();
  /** Physical databases that this view flushes. */
  readonly flushes = new Set<number>();
  /** The map of databases after this view's SWAPDBs, or undefined if there were none. */
  databases: Uint8Array | undefined = undefined;
  /** Whether looking up a row that a long change holds throws a `Miss` until that is done. Readers need not wait. */
  waitsForHeld = true;
  /** Whether the view has counted, scanned or changed a whole database. */
  private hasSeenAll = false;
  /** Whether a handler may throw `LongChange`. */
  maySpanTicks = false;
  /** Whether the reply may be streamed (`stream`). `begin` resets it. */
  mayStream = false;
  /** The streams that the command has opened. */
  private streams: PieceStream[] | undefined = undefined;
  /** The long change of this view's command, if it has run. */
  long: LongRun | undefined = undefined;

  /** With a `source`, rows are read from there instead of from the store. */
  constructor(keyspace: ViewedKeyspace, store: Store, source?: RowSource) {
    this.keyspace = keyspace;
    this.store = store;
    this.source = source;
  }

  private readonly saw = (sequence: number): void => {
    if (sequence > this.sequenceSeen) this.sequenceSeen = sequence;
  };

  /** Forgets everything staged and starts a command at `nowMs` in `database`. */
  begin(database: number, nowMs: number): void {
    this.database = database;
    this.nowMs = this.expiryMs = nowMs;
    this.sequenceSeen = 0;
    this.showsBytes = true;
    this.hasSeenAll = false;
    this.mayStream = false;
    this.streams = undefined;
    // Emptying the array would free its memory, only to allocate it again for the next command.
    this.rowCount = 0;
    if (this.rows.length > POOLED_ROWS) this.rows.length = 0;
    for (let i = 0; i < this.taken; i++) (this.pool[i] as Row).reset();
    this.taken = 0;
    this.byHead = this.recent = undefined;
    if (this.flushes.size > 0) this.flushes.clear();
    this.databases = undefined;
  }

  /** Physical database of a logical one, including this view's SWAPDBs. */
  physicalDatabase(logical: number): number {
    return this.databases === undefined ? this.keyspace.physicalDatabase(logical) : (this.databases[logical] as number);
  }

  /** Whether the rows come from a `RowSource`, so that any row that it lacks is a `Miss`. */
  get isGiven(): boolean {
    return this.source !== undefined;
  }

  /** The row of `key`, live or not, in the client's database or in `database`. Throws `Miss`. */
  row(key: Uint8Array, database = this.database): Row {
    return this.rowIn(key, 0, key.length, database);
  }

  /** The row of the key bytes[start, end). Throws `Miss`. */
  rowIn(bytes: Uint8Array, start: number, end: number, database = this.database): Row {
    const { rows, rowCount } = this;
    const physical = this.physicalDatabase(database);
    if (rowCount === 0) {
      const kept = this.taken === 0 ? this.takeKept(bytes, start, end, physical) : undefined;
      if (kept !== undefined) return kept;
    } else if (rowCount <= FAMILIAR_ROWS) {
      // Scripts and transactions ask for the same rows again and again: the newest first.
      for (let i = rowCount - 1; i >= 0; i--) {
        const familiar = rows[i] as Row;
        if (isHeadOf(familiar, physical, bytes, start, end)) return familiar;
      }
    } else {
      const recent = (this.recent ??= Array<Row | undefined>(PLACES));
      const place = placeOf(bytes, end, end - start);
      const row = recent[place];
      if (row !== undefined && isHeadOf(row, physical, bytes, start, end)) return row;
      return (recent[place] = this.rowByHead(bytes, start, end, physical));
    }
    return this.rowByHead(bytes, start, end, physical);
  }

  /** Requires: if there are at most FAMILIAR_ROWS rows, none has this key, unless it has a zero byte. */
  private rowByHead(bytes: Uint8Array, start: number, end: number, physical: number): Row {
    const row = this.blank(end - start);
    row.headLength = writeHeadKeyOf(row.head, 0, physical, bytes, start, end);
    // `rowIn` has already compared this key with all known rows, unless the key has zero bytes, which are escaped.
    const isNew = this.rowCount <= FAMILIAR_ROWS && row.headLength === end - start + HEAD_BYTES_BESIDE_KEY;
    const known = isNew ? undefined : this.known(row);
    if (known !== undefined) return known;
    this.lookUp(row);
    if (row.link === undefined && this.keyspace.linkedKeys.covers(row.head, row.headLength)) this.link(row, false);
    this.keyspace.paused?.checkRow(row, this);
    this.add(row);
    this.byHead?.set(headText(row), row);
    if (row === this.pool[this.taken]) this.taken++;
    return row;
  }

  /** Called after a commit, with the last head written and the sequence number. Keeps the row for the next command. */
  keep(head: Head, sequence: number): void {
    const row = this.rows[0];
    // Rows of the pool are reset when the next command begins.
    if (this.rowCount !== 1 || row === undefined || row !== this.pool[0]) return;
    if (this.flushes.size === 0) this.kept.note(row, head, sequence, this.store.writeCount);
  }

  /** Returns the kept row, if it is the first row that the command asks for. */
  private takeKept(bytes: Uint8Array, start: number, end: number, physical: number): Row | undefined {
    const { kept } = this;
    const row = kept.take(this.store.writeCount, physical, bytes, start, end);
    if (row === undefined) return undefined;
    const { held, paused, linkedKeys } = this.keyspace;
    if (this.flushes.size > 0 || held.size > 0 || paused !== undefined || linkedKeys.covers(row.head, row.headLength)) {
      row.reset();
      return undefined;
    }
    this.saw(kept.sequence);
    this.add(row);
    this.taken = 1;
    return row;
  }

  /** Announces that the rows of these keys, every `step`th from `first` on, are about to be looked up. */
  expect(keys: Ranges, first: number, step: number): void {
    if (this.source !== undefined) return;
    this.keyspace.expected.expect(this.physicalDatabase(this.database), keys, first, step);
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
    if (!(base instanceof CellElements) || staged.length > 0) return undefined;
    const { keyspace, store } = this;
    const head = row.head.slice(0, row.headLength);
    const { stamp, actor } = row.before;
    const isFlushed = (): boolean => keyspace.isFlushed(databaseOfHead(head), slotOfHead(head), stamp, actor);
    const cells = { head, headLength: head.length, generation: base.generation };
    const stream = new PieceStream({ store, cells, string: this.pieces(row), start, end, isFlushed });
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
        : new CellElements(this.store, row.head, row.headLength, generation, this.saw, this.keyspace.cells);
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
    // Switching the feature on takes a majority. An overwrite at a level below quorum must not wait for that, so in a
    // cluster only a value that cannot be stored otherwise waits.
    const isCut =
      length > this.keyspace.pieceSizes.wholeBytes &&
      this.mayHavePieces(row, this.source?.isReplicated !== true || length > MAX_STATE_BYTES);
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
    row.expiresAtMs = 0;
    row.replaced = true;
    row.dirty = true;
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
    const { base } = source;
    if (this.maySpanTicks && source.count > LONG_ELEMENTS && base instanceof CellElements) {
      throw new LongChange(to, (cells) => copyCells(base, source.meta, cells));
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
    return this.long?.madeFor(this, row);
  }

  /**
   * Replaces the row with a collection or a string in pieces, whose cells were written ahead. A collection without
   * cells removes the row.
   */
  setWritten(row: Row, type: RowType, cells: CellsAhead, expiresAtMs: number): void {
    if (cells.count === 0 && type !== rowType.PIECED_STRING) {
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

  /** Forgets the rows that were only read, so that a command that reads many rows does not keep them all. */
  forgetUnchanged(): void {
    this.keepRows((row) => row.dirty);
  }

  /** Removes every row of a logical database when the view commits; later reads of the view see it empty. Throws `WholeDatabase`. */
  flush(database: number): void {
    if (this.source !== undefined && this.source.scan === undefined) throw new WholeDatabase();
    this.changeAll();
    const physical = this.physicalDatabase(database);
    this.flushes.add(physical);
    this.keepRows((row) => databaseOfHead(row.head) !== physical);
  }

  /** Swaps two logical databases for every client when the view commits. */
  swapDatabases(a: number, b: number): void {
    if (this.source !== undefined) throw new WholeDatabase();
    this.changeAll();
    const databases = this.databases ?? this.keyspace.copyDatabases();
    const first = databases[a] as number;
    databases[a] = databases[b] as number;
    databases[b] = first;
    this.databases = databases;
  }

  private changeAll(): void {
    this.keyspace.paused?.stop();
    this.hasSeenAll = true;
  }

  /** Whether this view's reads depend on `row`, which belongs to another view. */
  hasSeen(row: Row): boolean {
    return this.hasSeenAll || this.known(row) !== undefined;
  }

  private get counts(): CountedRows {
    this.hasSeenAll = true;
    const { counts } = this.source ?? this.keyspace;
    if (counts === undefined) throw new WholeDatabase();
    return counts;
  }

  /** Number of live rows in a slot of its database. Throws `WholeDatabase`, and `Miss` if other nodes are to be asked. */
  sizeOfSlot(slot: number): number {
    return this.counts.inSlot(this.physicalDatabase(this.database), slot);
  }

  /**
   * Returns the slot of the live row with this index in the database, and its index in that slot. Throws like
   * `sizeOfSlot`.
   */
  slotOfRow(index: number): { readonly slot: number; readonly row: number } {
    return this.counts.slotOfRow(this.physicalDatabase(this.database), index);
  }

  /**
   * Returns the number of rows in the database, including expired ones that are not removed yet. Throws like
   * `sizeOfSlot`.
   */
  size(): number {
    const physical = this.physicalDatabase(this.database);
    let size = this.flushes.has(physical) ? 0 : this.counts.total(physical);
    for (const row of this.staged()) {
      if (databaseOfHead(row.head) === physical) size += Number(row.live) - Number(row.counted);
    }
    return size;
  }

  /** Starts a scan over the live rows of the client's database. The caller must close it. Throws `WholeDatabase`. */
  scan(options: ScanOptions = {}): RowScan {
    const { source } = this;
    this.hasSeenAll = true;
    if (source === undefined) return new StoredRows(this, this.store, options);
    if (source.scan === undefined) throw new WholeDatabase();
    return source.scan(options);
  }

  /** Prefetches these keys. The caller awaits the promise, if there is one, before it looks them up one by one. */
  bring(keys: readonly Uint8Array[]): Promise<void> | undefined {
    const physical = this.physicalDatabase(this.database);
    return this.source?.bring?.(keys.map((key) => latin1(headKey(physical, key))));
  }

  /** Returns the rows that this view changes. */
  staged(): Row[] {
    return this.rows.filter((row, i) => i < this.rowCount && row.dirty);
  }

  private add(row: Row): void {
    if (this.rowCount < this.rows.length) this.rows[this.rowCount] = row;
    else this.rows.push(row);
    this.rowCount++;
    budget.grew(this.rowCount);
  }

  private keepRows(stays: (row: Row) => boolean): void {
    const { rows, rowCount } = this;
    this.rowCount = 0;
    for (let i = 0; i < rowCount; i++) {
      const row = rows[i] as Row;
      if (stays(row)) rows[this.rowCount++] = row;
    }
    this.byHead = this.recent = undefined;
  }

  /** A row with room for a key of `keyLength` bytes: the pool's next, or a new one. */
  private blank(keyLength: number): Row {
    const capacity = maxHeadLength(keyLength);
    if (capacity > POOLED_HEAD_BYTES || this.taken >= POOLED_ROWS) return new Row(capacity);
    let row = this.pool[this.taken];
    if (row === undefined) this.pool.push((row = new Row(POOLED_HEAD_BYTES)));
    return row;
  }

  /** The row with the same key that this view has already looked up. */
  private known(row: Row): Row | undefined {
    const { rows, rowCount } = this;
    if (rowCount > LINEAR_ROWS) {
      this.byHead ??= new Map(rows.slice(0, rowCount).map((each) => [headText(each), each]));
      return this.byHead.get(headText(row));
    }
    for (let i = 0; i < rowCount; i++) {
      const each = rows[i] as Row;
      if (each.hasHeadOf(row)) return each;
    }
    return undefined;
  }

  private lookUp(row: Row): void {
    const { head, headLength } = row;
    if (this.source !== undefined) {
      this.source.fill(head, headLength, row.before);
      if (row.before.type !== rowType.DELETED) this.show(row);
      return;
    }
    if (this.waitsForHeld && this.keyspace.held.size > 0) this.missHeld(row);
    const found = this.found;
    const outcome = this.store.get(head, headLength, found);
    if (outcome === lookup.ABSENT) return;
    if (outcome === lookup.MISS) {
      const key = head.slice(0, headLength);
      throw new Miss(() => this.store.fetch(key));
    }
    if (found.sequence > this.sequenceSeen) this.sequenceSeen = found.sequence;
    readHead(row.before, found.bytes, found.start, found.end);
    this.judge(row);
  }

  private missHeld(row: Row): void {
    const run = this.keyspace.held.get(headText(row));
    const { long } = this;
    if (run === undefined || run === long) return;
    throw new Miss(() => {
      // After SWAPDB a long change that starts over has other rows: it must not hold its own while it waits for them.
      long?.end();
      return run.over;
    });
  }

  private judge(row: Row): void {
    const before = row.before;
    const physical = databaseOfHead(row.head);
    row.flushed = this.keyspace.isFlushed(physical, slotOfHead(row.head), before.stamp, before.actor);
    if (before.type === rowType.DELETED || row.flushed) return;
    if (this.flushes.has(physical)) return;
    this.show(row);
  }

  /** Marks the row as existing. It is live unless its deadline has passed. */
  private show(row: Row): void {
    const before = row.before;
    if (isLinkedType(before.type)) {
      this.link(row, true);
      if (isAbsentType(before.type)) return;
    }
    row.counted = true;
    row.expired = before.expiresAtMs !== 0 && before.expiresAtMs <= this.expiryMs;
    if (row.expired) return;
    row.live = true;
    row.type = shownType(before.type);
    row.expiresAtMs = before.expiresAtMs;
  }

  private link(row: Row, isStoredLinked: boolean): void {
    row.link = new RowEdits(isStoredLinked);
    // A long change writes its cells ahead of the commit, which could not derive their entries.
    this.maySpanTicks = false;
  }

  private find(key: Uint8Array, length: number): void {
    const outcome = this.store.get(key, length, this.found);
    if (outcome === lookup.MISS) throw new Miss(() => this.store.fetch(key.slice(0, length)));
    if (outcome === lookup.ABSENT) throw new EngineError('corruption', LOST_VALUE);
    if (this.found.sequence > this.sequenceSeen) this.sequenceSeen = this.found.sequence;
  }
}

function headText(row: Row): string {
  return recurringText(row.head, 0, row.headLength);
}
