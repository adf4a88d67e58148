/** Sends each row of a backup to the nodes that are to store it, in chunks (the entries of repl/moves/bulk-part.ts). */

import { ByteWriter } from '../../util/byte-cursor.ts';
import { cellRange } from '../../keyspace/cells/element-cells.ts';
import {
  ELEMENT_HEADER,
  Head,
  headFlag,
  headLength,
  isAbsentType,
  MAX_INLINE_BYTES,
  rowType,
  writeHead,
} from '../../keyspace/rows/head.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { databaseOfHead, elementKey, keyOfHead, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import { entryKind } from '../../repl/moves/bulk-part.ts';
import type { SlotRange } from '../../repl/replica/slot-list.ts';
import { CATALOG_ROW, type Restamping } from '../../migration/stored-definitions.ts';
import { bytesText, EMPTY, latin1 } from '../../util/bytes.ts';
import { printable } from '../tool.ts';
import type { RowSink } from './merge-rows.ts';
import type { NodeConnection } from './node-connection.ts';
import type { RowSource } from './row-source.ts';

/** A node stores a chunk in one tick, which takes up to some tens of milliseconds. */
const CHUNK_BYTES = 256 << 10;

/** The requests that may wait for one node. They keep it busy while the rows of other nodes are read. */
const MAX_QUEUED_REQUESTS = 16;

/** The other flags of a head describe its last write or its lock. */
const KEPT_FLAGS = headFlag.EXPIRES | headFlag.CELLS | headFlag.APART | headFlag.SIBLINGS;

export interface Replica {
  readonly connection: NodeConnection;
  /** These have a 1 for each slot that the node is to store, and for each that it has loaded. */
  readonly slots: Uint8Array;
  readonly loaded: Uint8Array;
}

/** The requests to one node, in their order. */
class Feed {
  readonly replica: Replica;
  readonly chunk = new ByteWriter();
  private readonly queued: Promise<unknown>[] = [];
  private last: Promise<unknown> = Promise.resolve();

  constructor(replica: Replica) {
    this.replica = replica;
  }

  /** Resolves when there is room for another request. Nothing is sent after a request that has failed. */
  async send(...words: readonly (string | Uint8Array)[]): Promise<void> {
    this.last = this.last.then(() => this.replica.connection.callDisk('KV.RESTORE', ...words));
    // A later call reports the failure.
    this.last.catch(() => undefined);
    this.queued.push(this.last);
    if (this.queued.length > MAX_QUEUED_REQUESTS) await this.queued.shift();
  }

  async drain(): Promise<void> {
    await this.last;
  }
}

export class ReplicaFeeds implements RowSink {
  /** The keys that were sent, and their bytes. Both count one copy. */
  keys = 0;
  bytes = 0;
  private readonly backup: string;
  private readonly stamps: Restamping;
  private readonly actor: number;
  private readonly databases: () => Uint8Array | undefined;
  private readonly feeds: readonly Feed[];
  private readonly entry = new ByteWriter();
  private readonly head = new Head();
  private readonly fields = new Uint8Array(headLength(KEPT_FLAGS, 0));
  /** The slot of the last row, and the feeds that want it. */
  private slot = -1;
  private wanting: readonly Feed[] = [];

  /** `stamps` and `actor` make the new versions. `databases` returns the number that clients use for each physical database. */
  constructor(options: {
    backup: string;
    stamps: Restamping;
    actor: number;
    replicas: readonly Replica[];
    databases: () => Uint8Array | undefined;
  }) {
    this.backup = options.backup;
    this.stamps = options.stamps;
    this.actor = options.actor;
    this.databases = options.databases;
    this.feeds = options.replicas.map((replica) => new Feed(replica));
  }

  copy(source: RowSource): Promise<void> | undefined {
    const { type, flags } = source.head;
    const key = source.key as Uint8Array;
    const isSystem = databaseOfHead(key) === SYSTEM_DATABASE;
    if (!isSystem && !isAbsentType(type)) this.keys++;
    if (slotOfHead(key) !== this.slot) {
      this.slot = slotOfHead(key);
      this.wanting = this.feeds.filter(
        ({ replica }) => replica.slots[this.slot] === 1 && replica.loaded[this.slot] === 0,
      );
    }
    const catalog = isSystem && latin1(key) === CATALOG_ROW ? this.stamps.catalog() : undefined;
    if (catalog !== undefined) return this.putString(key, catalog);
    this.putHead(key, source.head);
    if ((flags & headFlag.CELLS) !== 0) return this.copyCells(source);
    return (flags & headFlag.APART) === 0 ? this.endEntry() : this.copyLongValue(source);
  }

  /** Deletes a row that the backup lacks, durably, and also if its slot has been loaded. */
  async remove(row: RowName): Promise<void> {
    this.slot = -1;
    this.wanting = this.feeds.filter(({ replica }) => replica.slots[slotOfRow(row)] === 1);
    this.putHead(Buffer.from(row, 'latin1'), new Head());
    await this.endEntry();
    await this.endRange({ from: 0, end: 0 });
  }

  /** Tells every node that it has been sent all its rows of these slots. */
  async endRange({ from, end }: SlotRange): Promise<void> {
    for (const feed of this.feeds) {
      if (feed.chunk.length > 0) await this.sendChunk(feed);
      await feed.send('LOADED', this.backup, String(from), String(end));
    }
  }

  /** Resolves when every node has answered every request. */
  async drain(): Promise<void> {
    await Promise.all(this.feeds.map((feed) => feed.drain()));
  }

  /** Begins an entry with the row's name, and with its head under the version of the restore. */
  private putHead(key: Uint8Array, former: Head): void {
    const { head, entry, fields } = this;
    head.copy(former);
    head.flags &= KEPT_FLAGS;
    head.stamp = this.stamps.stampOf(former.modifiedStamp);
    head.actor = this.actor;
    const { valueStart, valueEnd } = head;
    const fieldsEnd = writeHead(fields, 0, head);
    const database = this.databases()?.[databaseOfHead(key)] ?? databaseOfHead(key);
    entry.clear().u8(entryKind.ROW).u32(key.length).u16(slotOfHead(key)).u8(database).raw(key, 3);
    entry
      .u32(fieldsEnd + valueEnd - valueStart)
      .raw(fields, 0, fieldsEnd)
      .raw(head.bytes ?? EMPTY, valueStart, valueEnd);
  }

  private putString(key: Uint8Array, value: Uint8Array): Promise<void> | undefined {
    const head = new Head();
    const isApart = value.length > MAX_INLINE_BYTES;
    head.type = rowType.STRING;
    head.flags = isApart ? headFlag.APART : 0;
    head.apartLength = value.length;
    head.bytes = value;
    head.valueEnd = isApart ? 0 : value.length;
    this.putHead(key, head);
    if (isApart) this.entry.block(value);
    return this.endEntry();
  }

  private async copyLongValue(source: RowSource): Promise<void> {
    const key = source.key as Uint8Array;
    const { apartLength } = source.head;
    if (apartLength > MAX_STATE_BYTES) {
      const limit = `a cluster cannot replicate more than ${bytesText(MAX_STATE_BYTES)} in one piece`;
      throw new Error(`the key ${printable(keyOfHead(key))} has ${bytesText(apartLength)}, and ${limit}`);
    }
    const element = await readNow(source.store, elementKey(key, key.length));
    if (element === undefined) throw new Error('the value of a long string is missing from the backup');
    this.entry.block(element, ELEMENT_HEADER);
    await this.endEntry();
  }

  private async copyCells(source: RowSource): Promise<void> {
    const { entry } = this;
    const key = source.key as Uint8Array;
    const [lower, upper] = cellRange(key, key.length, source.head.generation);
    const tagAt = lower.length - 1;
    await this.endEntry();
    await source.cells(lower, upper, (cell, value) => {
      entry
        .clear()
        .u8(entryKind.ELEMENT)
        .u8(cell[tagAt] as number)
        .block(cell, tagAt + 1)
        .block(value, ELEMENT_HEADER);
      return this.endEntry();
    });
    entry.clear().u8(entryKind.COLLECTION_END);
    await this.endEntry();
  }

  /** Appends `entry` to the chunks of the nodes that want the row. */
  private endEntry(): Promise<void> | undefined {
    const bytes = this.entry.written();
    this.bytes += bytes.length;
    let isFull = false;
    for (const { chunk } of this.wanting) isFull = chunk.raw(bytes).length >= CHUNK_BYTES || isFull;
    return isFull ? this.sendFullChunks() : undefined;
  }

  private async sendFullChunks(): Promise<void> {
    for (const feed of this.wanting) if (feed.chunk.length >= CHUNK_BYTES) await this.sendChunk(feed);
  }

  private sendChunk(feed: Feed): Promise<void> {
    const chunk = feed.chunk.finish();
    feed.chunk.clear();
    return feed.send('LOAD', this.backup, String(this.stamps.last), chunk);
  }
}
