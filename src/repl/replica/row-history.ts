/**
 * Gives this node's reads the versions that their rows pass through at this replica. By the time that another replica
 * has answered, a busy row has moved on here. The read can still agree with that answer, and read that version.
 *
 * Invariant: nothing is kept for a row that no read follows.
 */

import { lookup, type Store } from '../../engine/store.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import { SnapshotCells } from '../../keyspace/cells/snapshot-cells.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { databaseOfHead } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { bytesOf } from '../../util/bytes.ts';
import { MAX_READ_VERSIONS } from '../register/read-core.ts';
import type { Held } from '../register/register-deps.ts';
import type { ReplicaRows } from './replica-rows.ts';

export interface RowHistoryOptions {
  readonly store: Store;
  readonly state: Pick<KeyspaceState, 'isFlushed'>;
  readonly memory: CellMemory | undefined;
  /** An instance of its own, because the replica's is in use while a row is written. */
  readonly rows: ReplicaRows;
  /** Whether this node may vote on the slot. */
  owns(slot: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
  /** Counts an error of the storage engine, and rethrows any other. */
  noteError(error: unknown): void;
}

/** One version of a large collection, with its elements. */
export interface KeptVersion extends Held<Uint8Array> {
  readonly cells: SnapshotCells;
}

/** The versions that a large collection has had since a read began. It must be closed. */
export interface KeptVersions {
  at(version: Version): KeptVersion | undefined;
  close(): void;
}

type Listener = (held: Held<Uint8Array>, sequence: number) => void;

export class RowHistory {
  private readonly options: RowHistoryOptions;
  private readonly listeners = new Map<RowName, Set<Listener>>();

  constructor(options: RowHistoryOptions) {
    this.options = options;
  }

  get isEmpty(): boolean {
    return this.listeners.size === 0;
  }

  /**
   * Reports each version that this replica accepts, once it is durable, until the returned function is called. Returns
   * undefined if this node does not vote on the row.
   */
  follow(row: RowName, accepted: (held: Held<Uint8Array>) => void): (() => void) | undefined {
    const { options } = this;
    if (!options.owns(slotOfRow(row))) return undefined;
    // The report may end a read and start the client's next command, which must not happen in the midst of a write.
    return this.listen(row, (held, sequence) =>
      queueMicrotask(() => options.whenDurable(sequence, () => accepted(held))),
    );
  }

  /** Keeps the row's present and future versions. Returns undefined if it is not a large collection of this replica. */
  keep(row: RowName): KeptVersions | undefined {
    if (!this.mayBeLarge(row)) return undefined;
    const kept: KeptVersion[] = [];
    const add = (held: Held<Uint8Array> | undefined): void => {
      const version = held && this.withCells(row, held);
      if (version !== undefined && kept.push(version) > MAX_READ_VERSIONS) kept.shift()?.cells.release();
    };
    const find = (version: Version): KeptVersion | undefined =>
      kept.find((each) => equalVersions(each.version, version));
    add(this.read(row));
    const stop = this.listen(row, add);
    return {
      at: (version) => {
        // The row may have been on disk when the read began.
        if (find(version) === undefined) add(this.read(row));
        return find(version);
      },
      close: () => {
        stop();
        for (const { cells } of kept.splice(0)) cells.release();
      },
    };
  }

  /** Returns the row's present version if it is a large collection. The caller must release its cells. */
  present(row: RowName): KeptVersion | undefined {
    const held = this.read(row);
    return held && this.withCells(row, held);
  }

  /** Called right after the replica has written the row. */
  wrote(row: RowName): void {
    const listeners = this.isEmpty ? undefined : this.listeners.get(row);
    const held = listeners && this.read(row);
    if (held !== undefined) for (const listener of listeners ?? []) listener(held, this.options.rows.sequence);
  }

  private listen(row: RowName, listener: Listener): () => void {
    const listeners = this.listeners.get(row) ?? new Set();
    this.listeners.set(row, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.listeners.delete(row);
    };
  }

  private mayBeLarge(row: RowName): boolean {
    const { options } = this;
    try {
      return options.owns(slotOfRow(row)) && (options.rows.lookUp(row) === lookup.MISS || options.rows.isInCells);
    } catch (error) {
      options.noteError(error);
      return false;
    }
  }

  private read(row: RowName): Held<Uint8Array> | undefined {
    const { options } = this;
    const { rows } = options;
    try {
      const isRead = options.owns(slotOfRow(row)) && rows.lookUpWhole(row) !== lookup.MISS && rows.readHere();
      return isRead ? { version: rows.held, value: rows.stateRead } : undefined;
    } catch (error) {
      options.noteError(error);
      return undefined;
    }
  }

  private withCells(row: RowName, { version, value }: Held<Uint8Array>): KeptVersion | undefined {
    const { store, state, memory } = this.options;
    const generation = isDelta(value) ? decodeRowState(value).cells?.generation : undefined;
    if (generation === undefined || memory === undefined) return undefined;
    const head = bytesOf(row);
    const slot = slotOfRow(row);
    const isGone = (): boolean =>
      !this.options.owns(slot) || state.isFlushed(databaseOfHead(head), slot, version.stamp, version.actor);
    return { version, value, cells: new SnapshotCells({ store, memory, head, generation, isGone }) };
  }
}
