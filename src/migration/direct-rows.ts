/**
 * Writes rows on a node that has its data alone, many in one commit: through the same view and keyspace as commands do,
 * but without words, checks and replies. Requires: no client is served meanwhile, or none that writes.
 */

import type { SavedDictionary, SavedIndex } from '../rdb/redisearch.ts';
import type { RdbRow } from '../rdb/row.ts';
import type { RdbValue } from '../rdb/value.ts';
import { CommandError } from '../commands/errors.ts';
import { fillRow } from '../commands/keys/rdb-row.ts';
import { whenDurable } from '../engine/store.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import type { RowSource } from '../keyspace/rows/row-source.ts';
import { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { TickHost } from '../keyspace/cells/long-change.ts';
import type { Server } from '../dispatch/server-state.ts';
import { isTaken, type RowCounts, rowName, type RowOptions, type RowSink } from './row-sink.ts';

/** As many rows as a view has in its pool. */
const ROWS_IN_A_COMMIT = 16;

/** A longer encoded value is left to RESTORE, which writes it in slices. */
const MAX_ENCODED_BYTES = 2 ** 18;

/** Other work may run after this time. */
const SLICE_US = 8_000;
/** The clock is read after so many commits. */
const COMMITS_PER_LOOK = 16;

const NO_ROWS: RowSource = { fill: () => {} };

export class DirectRows implements RowSink {
  readonly counts: RowCounts;
  private readonly keyspace: Keyspace;
  private readonly server: Server;
  private readonly pace: TickHost;
  private readonly options: RowOptions;
  /** Writes what this one does not: large collections in parts, and functions. */
  private readonly others: RowSink;
  private readonly view: View;
  /** Rows of one database that were not written yet. */
  private readonly rows: RdbRow[] = [];
  private commits = 0;
  private sliceStartUs = 0;
  private nowMs: number;
  private lastSequence = 0;

  constructor(parts: {
    readonly server: Server;
    readonly pace: TickHost;
    readonly options: RowOptions;
    readonly others: RowSink;
    /** The node has no rows at all, and no key comes twice: none needs to be looked up. */
    readonly isNew: boolean;
  }) {
    this.server = parts.server;
    this.keyspace = parts.server.keyspace;
    this.pace = parts.pace;
    this.options = parts.options;
    this.others = parts.others;
    this.counts = parts.others.counts;
    const { keyspace } = this;
    this.view = parts.isNew ? new View(keyspace, keyspace.store, NO_ROWS) : keyspace.newView();
    this.nowMs = this.server.env.clock.wallMs();
  }

  row(row: RdbRow): Promise<void> | undefined {
    // The commit of a linked key may have to wait or refuse, which only a command can handle.
    const isLinked = this.keyspace.linkedKeys.coversKey(row.key, 0, row.key.length);
    const isLarge = row.value.kind === 'encoded' && row.value.body.length > MAX_ENCODED_BYTES;
    if (!row.isFirst || !row.isLast || isLinked || isLarge) return this.byOthers(row);
    const [first] = this.rows;
    if (first !== undefined && first.database !== row.database) return this.afterOthers(row);
    if (!isTaken(row, this.nowMs, this.counts, this.options)) return undefined;
    this.rows.push(row);
    return this.rows.length < ROWS_IN_A_COMMIT ? undefined : this.release();
  }

  library(code: Uint8Array): Promise<void> {
    return this.others.library(code);
  }

  async index(index: SavedIndex): Promise<void> {
    await this.write();
    await this.others.index(index);
  }

  async dictionary(dictionary: SavedDictionary): Promise<void> {
    await this.write();
    await this.others.dictionary(dictionary);
  }

  release(): Promise<void> | undefined {
    const busy = this.write();
    if (busy !== undefined) return busy;
    if (++this.commits % COMMITS_PER_LOOK !== 0) return undefined;
    return this.server.env.clock.monotonicUs() - this.sliceStartUs < SLICE_US ? undefined : this.rest();
  }

  async drain(): Promise<void> {
    await this.write();
    await this.others.drain();
    await this.rest();
    await whenDurable(this.keyspace.store, this.lastSequence);
  }

  /** Writes the rows that wait; a promise: one of them must be read from the disk first. */
  private write(): Promise<void> | undefined {
    const { rows, view } = this;
    const [first] = rows;
    if (first === undefined) return undefined;
    view.begin(first.database, this.nowMs);
    if (this.options.isOfSource === true) view.expiryMs = 0;
    let done = 0;
    try {
      for (; done < rows.length; done++) this.stage(rows[done] as RdbRow);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      // What the view has seen is valid only in this tick.
      this.commit();
      rows.splice(0, done);
      return thrown.load().then(() => this.write());
    }
    this.commit();
    rows.length = 0;
    return undefined;
  }

  /** Throws `Miss` if the row must be read from the disk. */
  private stage(row: RdbRow): void {
    const { view, counts } = this;
    const { value, key, expiresAtMs } = row;
    const target: Row = view.row(key);
    if (target.live && !this.options.replaces) {
      counts.kept++;
      return;
    }
    if (value.kind === 'string') view.setString(target, value.value, expiresAtMs);
    else {
      const problem = this.fill(target, value);
      if (problem !== undefined) {
        counts.leftOut++;
        this.options.tell(`${rowName(row)} ${problem}`);
        return;
      }
      if (expiresAtMs > 0) view.setExpiry(target, expiresAtMs);
    }
    counts.written++;
  }

  /** Returns why the value cannot be stored, or undefined if it was staged. Throws `Miss`. */
  private fill(target: Row, value: RdbValue): string | undefined {
    try {
      if (fillRow(this.view, target, value)) return undefined;
    } catch (thrown) {
      if (thrown instanceof CommandError) return `was refused: ${thrown.message}`;
      throw thrown;
    }
    this.view.remove(target);
    return value.kind === 'encoded'
      ? 'is damaged, or beyond a limit of its type'
      : 'is damaged: it has a duplicate member';
  }

  private commit(): void {
    const sequence = this.keyspace.commit(this.view);
    if (sequence > this.lastSequence) this.lastSequence = sequence;
  }

  private async rest(): Promise<void> {
    await this.pace.rest();
    const { clock } = this.server.env;
    this.nowMs = clock.wallMs();
    this.sliceStartUs = clock.monotonicUs();
  }

  private async byOthers(row: RdbRow): Promise<void> {
    await this.write();
    await this.others.row(row);
  }

  private async afterOthers(row: RdbRow): Promise<void> {
    await this.write();
    await this.row(row);
  }
}
