/** Sends each row of a backup to the nodes that are to store it, in chunks (keyspace/state/row-chunk.ts). */

import { ByteWriter } from '../../cluster/byte-cursor.ts';
import { cellRange } from '../../keyspace/cells/element-cells.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { ELEMENT_HEADER, headFlag, isAbsentType } from '../../keyspace/rows/head.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { elementKey, keyOfHead, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { isInSystem, isJournalRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { type ChunkEntry, writeEntry } from '../../keyspace/state/row-chunk.ts';
import { MAX_STATE_BYTES, type RowState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { SlotRange } from '../../repl/owner/slot-list.ts';
import { bytesText, latin1 } from '../../util/bytes.ts';
import { printable } from '../tool.ts';
import type { RowSink } from './merge-rows.ts';
import type { NodeLink } from './node-link.ts';
import type { RowSource } from './row-source.ts';

/** A node stores a chunk in one tick, which takes up to some tens of milliseconds. */
const CHUNK_BYTES = 256 << 10;

/** The requests that may wait for one node. They keep it busy while the rows of other nodes are read. */
const MAX_QUEUED_REQUESTS = 16;

/** Keys of the system database that describe the former cluster, and not its data. */
const OF_FORMER_CLUSTER = ['following\0', 'weak-writes\0'];

export interface Replica {
  readonly link: NodeLink;
  /** Whether the node is to store the slot, and has not loaded it yet. */
  wants(slot: number): boolean;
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
    this.last = this.last.then(() => this.replica.link.callDisk('KV.RESTORE', ...words));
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
  private readonly version: Version;
  private readonly databases: () => Uint8Array | undefined;
  private readonly feeds: readonly Feed[];
  private readonly entry = new ByteWriter();
  /** The slot of the last row, and the feeds that want it. */
  private slot = -1;
  private wanting: readonly Feed[] = [];

  /** Every row gets `version`. `databases` returns the number that clients use for each physical database. */
  constructor(options: {
    backup: string;
    version: Version;
    replicas: readonly Replica[];
    databases: () => Uint8Array | undefined;
  }) {
    this.backup = options.backup;
    this.version = options.version;
    this.databases = options.databases;
    this.feeds = options.replicas.map((replica) => new Feed(replica));
  }

  copy(source: RowSource): Promise<void> | undefined {
    const { head } = source;
    const key = source.key as Uint8Array;
    const row = this.nameOf(key);
    if (isInSystem(row) && (isJournalRow(row) || OF_FORMER_CLUSTER.includes(row.slice(3)))) return undefined;
    if (slotOfHead(key) !== this.slot) {
      this.slot = slotOfHead(key);
      this.wanting = this.feeds.filter(({ replica }) => replica.wants(this.slot));
    }
    if (!isInSystem(row) && !isAbsentType(head.type)) this.keys++;
    const state: RowState = {
      type: head.type,
      expiresAtMs: head.expiresAtMs,
      modified: this.version,
      siblings: (head.flags & headFlag.SIBLINGS) !== 0,
      value: (head.bytes as Uint8Array).subarray(head.valueStart, head.valueEnd),
    };
    if ((head.flags & headFlag.CELLS) !== 0) return this.copyCollection(source, row, state);
    if ((head.flags & headFlag.APART) !== 0) return this.copyLongValue(source, row, state);
    return this.add({ kind: 'row', row, state });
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

  private nameOf(key: Uint8Array): RowName {
    const row = latin1(key);
    const database = this.databases()?.[key[2] as number] ?? key[2];
    return database === key[2] ? row : row.slice(0, 2) + String.fromCharCode(database as number) + row.slice(3);
  }

  private async copyLongValue(source: RowSource, row: RowName, state: RowState): Promise<void> {
    const key = source.key as Uint8Array;
    const { apartLength } = source.head;
    if (apartLength > MAX_STATE_BYTES) {
      const limit = `a cluster cannot replicate more than ${bytesText(MAX_STATE_BYTES)} in one piece`;
      throw new Error(`the key ${printable(keyOfHead(key))} has ${bytesText(apartLength)}, and ${limit}`);
    }
    const element = await readNow(source.store, elementKey(key, key.length));
    if (element === undefined) throw new Error('the value of a long string is missing from the backup');
    await this.add({ kind: 'row', row, state: { ...state, value: element.subarray(ELEMENT_HEADER) } });
  }

  private async copyCollection(source: RowSource, row: RowName, state: RowState): Promise<void> {
    const key = source.key as Uint8Array;
    const [lower, upper] = cellRange(key, key.length, source.head.generation);
    const value = state.value.subarray(0, readCollectionHead(state.value).end);
    await this.add({ kind: 'collection', row, state: { ...state, value } });
    // The lower bound ends with the tag, which precedes the element's key in each cell.
    await source.cells(lower, upper, (cell, stored) =>
      this.add({
        kind: 'element',
        tag: cell[lower.length - 1] as number,
        key: cell.subarray(lower.length),
        value: stored.subarray(ELEMENT_HEADER),
      }),
    );
    await this.add({ kind: 'end' });
  }

  private add(entry: ChunkEntry): Promise<void> | undefined {
    writeEntry(this.entry.clear(), entry);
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
    return feed.send('LOAD', this.backup, String(this.version.stamp), chunk);
  }
}
