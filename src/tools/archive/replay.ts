/** Turns archived records into SSTables of level 0 that lie above those of a base, as the node's own flushes would. */

import { flushNumbers, runFlush } from '../../engine/compaction/flush.ts';
import { fromWire } from '../../engine/compaction/table-wire.ts';
import { Arena } from '../../engine/log/arena.ts';
import { kind, recordAt } from '../../engine/log/record.ts';
import { WriteBatch } from '../../engine/log/write-batch.ts';
import { arenaCapacity, Memtable } from '../../engine/memtable/memtable.ts';
import { newSecret } from '../../engine/open.ts';
import { tablePath } from '../../engine/table/format.ts';
import { defaultTableFormat } from '../../engine/table/writer.ts';
import type { Env } from '../../env/env.ts';
import { maxOf } from '../../util/arrays.ts';
import { type ListedTable, listedTable, placedOf } from '../backup/backup-list.ts';
import { wordsOf } from './wal-reader.ts';

export interface ReplayOptions {
  readonly env: Pick<Env, 'disk' | 'random'>;
  /** A new directory for the SSTables. */
  readonly directory: string;
  readonly base: readonly ListedTable[];
  /** It is above all sequences in the base. */
  readonly sequence: number;
  readonly memtableBytes: number;
}

export class Replay {
  private readonly options: ReplayOptions;
  private readonly tables: ListedTable[];
  private readonly batch = new WriteBatch();
  private memtable: Memtable;
  private nextNumber: number;

  constructor(options: ReplayOptions) {
    this.options = options;
    this.tables = [...options.base];
    this.nextNumber =
      1 +
      maxOf(
        options.base.map((listed) => placedOf(listed).table.number),
        0,
      );
    this.memtable = this.newMemtable(arenaCapacity(options.memtableBytes, 0), options.sequence);
    options.env.disk.makeDirectory(options.directory);
  }

  add(records: Uint8Array): void {
    const { batch } = this;
    const bytes = records.byteOffset % 4 === 0 ? records : new Uint8Array(records);
    const words = wordsOf(bytes);
    for (let at = 0; at < bytes.length;) {
      const record = recordAt(words, at);
      const key = bytes.subarray(record.keyStart, record.keyEnd);
      const value = bytes.subarray(record.keyEnd, record.valueEnd);
      batch.clear();
      if (record.kind === kind.PUT) batch.put(key, value);
      else if (record.kind === kind.DELETE) batch.delete(key);
      else batch.deleteRange(key, value);
      if (!this.memtable.hasRoom(batch.byteLength, batch.count)) this.flush();
      this.memtable.append(batch);
      at = record.end;
    }
  }

  /** Returns the SSTables of the base, and the new ones. */
  finish(): ListedTable[] {
    this.flush();
    return this.tables;
  }

  private flush(): void {
    const { env, directory } = this.options;
    const { arena } = this.memtable;
    if (arena.recordCount === 0) return;
    arena.closeGroup(0, 0);
    const { buffer, end, recordCount, firstSequence } = arena;
    const output = {
      directory,
      firstNumber: this.nextNumber,
      numbers: flushNumbers(end),
      format: defaultTableFormat,
      createdMs: 0,
    };
    const job = { kind: 'flush', buffer, end, recordCount, firstSequence, snapshots: [], ...output } as const;
    for (const table of runFlush(job, env.disk, () => false, undefined).added.map(fromWire))
      this.tables.push({ ...listedTable(tablePath(directory, table.number), { level: 0, table }), isLocal: true });
    this.nextNumber += output.numbers;
    this.memtable = this.newMemtable(buffer, arena.lastSequence + 1);
  }

  private newMemtable(memory: number | SharedArrayBuffer, sequence: number): Memtable {
    const { env, memtableBytes } = this.options;
    return new Memtable(new Arena(memory, 0, 0, sequence), memtableBytes, newSecret(env.random));
  }
}
