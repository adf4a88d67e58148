/**
 * Stores the chunks of rows that one connection of `kvorum restore` sends (keyspace/state/row-chunk.ts). The rows go
 * through the replica's ordinary writer, so counts, expiry, indexes and Merkle trees follow.
 *
 * Invariant: a row that has this version or a newer one is left alone, so a chunk may be sent any number of times.
 */

import { ByteReader, DamagedError } from '../../cluster/byte-cursor.ts';
import { lookup } from '../../engine/store.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { elementLength, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { hasElements } from '../../keyspace/rows/head.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readEntry } from '../../keyspace/state/row-chunk.ts';
import type { RowState } from '../../keyspace/state/row-state.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import type { BaseSource, OwnerRows } from '../../repl/owner/owner-rows.ts';
import { copyOf } from '../../util/bytes.ts';

export interface ChunkLoaderDeps {
  readonly keyspace: Pick<Keyspace, 'cellsAhead' | 'endCellsAhead'>;
  readonly rows: OwnerRows;
  /** Throws unless this node may store the row now. */
  admit(row: RowName, state: RowState): void;
}

/** A collection whose elements are arriving. */
interface OpenCollection {
  readonly row: RowName;
  readonly state: RowState;
  readonly cells: CellsAhead;
  /** The packed size of the elements so far. */
  size: number;
}

export class ChunkLoader {
  private readonly deps: ChunkLoaderDeps;
  private open: OpenCollection | undefined = undefined;

  constructor(deps: ChunkLoaderDeps) {
    this.deps = deps;
  }

  /** Rejects with a `DamagedError`, an `EngineError`, or what `admit` throws. */
  async load(chunk: Uint8Array): Promise<void> {
    try {
      for (const reader = new ByteReader(chunk); reader.left > 0;) {
        const entry = readEntry(reader);
        if (entry.kind === 'element') this.addElement(entry.tag, entry.key, entry.value);
        else if (entry.kind === 'end') await this.endCollection();
        else if (entry.kind === 'collection') this.beginCollection(entry.row, entry.state);
        else while (!this.tryToStore(entry.row, entry.state)) await this.deps.rows.fetch(entry.row);
      }
      this.open?.cells.write();
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Leaves the elements of an unfinished collection to the garbage collector. */
  close(): void {
    if (this.open !== undefined) this.deps.keyspace.endCellsAhead(this.open.cells);
    this.open = undefined;
  }

  /** Returns false if the row's old head must be read from disk first. */
  private tryToStore(row: RowName, state: RowState, from?: BaseSource): boolean {
    const { rows } = this.deps;
    this.deps.admit(row, state);
    if (rows.lookUpWhole(row) === lookup.MISS) return false;
    if (compareVersions(rows.floor, state.modified) < 0) rows.apply(state.modified, state, undefined, from);
    return true;
  }

  private beginCollection(row: RowName, state: RowState): void {
    if (this.open !== undefined || !hasElements(state.type)) throw new DamagedError('a collection cannot start here');
    this.deps.admit(row, state);
    const head = Buffer.from(row, 'latin1');
    const cells = this.deps.keyspace.cellsAhead({ head, headLength: head.length }, state.modified);
    cells.begin();
    this.open = { row, state: { ...state, value: copyOf(state.value) }, cells, size: 0 };
  }

  private addElement(tag: number, key: Uint8Array, value: Uint8Array): void {
    const open = this.opened();
    open.cells.add(tag, key, value);
    open.size += elementLength(key, value);
  }

  private async endCollection(): Promise<void> {
    const { row, state, cells, size } = this.opened();
    if (cells.count !== readCollectionHead(state.value).count) throw new DamagedError('a collection lacks elements');
    cells.write();
    const { generation } = cells;
    const whole = { ...state, cells: { base: state.modified, generation, sizeBefore: size, size } };
    while (!this.tryToStore(row, whole, { generation })) await this.deps.rows.fetch(row);
    this.close();
  }

  private opened(): OpenCollection {
    if (this.open === undefined) throw new DamagedError('no collection has been started');
    return this.open;
  }
}
