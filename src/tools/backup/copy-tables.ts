/**
 * Copies the tables of all nodes to a place for backups, one node after the other and one piece at a time, so that
 * clients hardly notice. What the place has already is not sent again.
 */

import { bytesText } from '../../util/bytes.ts';
import { monotonicMs, sleep, type Clock, type Disk, type Timers, messageOf } from '../../env/env.ts';
import type { Placed } from '../../engine/manifest/version.ts';
import { type Progress } from '../tool.ts';
import { type ListedTable, listedTable } from './backup-list.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { tableFileName, verifyTableFile } from './table-files.ts';
import type { TakenTables } from './taken-tables.ts';

const CHUNK_BYTES = 1 << 20;

export interface CopyParts {
  readonly disk: Disk;
  readonly timers: Timers;
  readonly clock: Clock;
  readonly progress: Progress;
  readonly print: (line: string) => void;
  /** Bytes a second; 0: as fast as it goes. */
  readonly rate: number;
}

export interface CopiedNode {
  readonly from: TakenTables;
  readonly tables: readonly ListedTable[];
}

export class TableCopy {
  sentBytes = 0;
  private readonly parts: CopyParts;
  private readonly place: BackupPlace;
  private readonly startMs: number;

  constructor(parts: CopyParts, place: BackupPlace) {
    this.parts = parts;
    this.place = place;
    this.startMs = monotonicMs(parts.clock);
  }

  /** The nodes of which everything is there. One that is lost meanwhile is passed over; any other failure rejects. */
  async run(nodes: readonly TakenTables[]): Promise<CopiedNode[]> {
    const { progress, print } = this.parts;
    const there = new Map(await this.place.list(TABLES));
    const isThere = (node: string, { table }: Placed): boolean => there.get(tableFileName(node, table)) === table.bytes;
    const missing = nodes.flatMap(({ node, placed }) => placed.filter((each) => !isThere(node, each)));
    const bytes = missing.reduce((sum, { table }) => sum + table.bytes, 0);
    const free = this.place.freeBytes();
    if (free !== undefined && bytes > free) {
      throw new Error(`${this.place.name} has ${bytesText(free)} free, and ${bytesText(bytes)} are to be copied`);
    }
    const copied: CopiedNode[] = [];
    progress.begin('copying', bytes);
    try {
      for (const from of nodes) {
        const tables = await this.copyNode(from, (placed) => isThere(from.node, placed));
        if (typeof tables === 'string') print(`lost ${tables}`);
        else copied.push({ from, tables });
        await from.connection.call('KV.BACKUP', 'END', from.name).catch(() => undefined);
      }
    } finally {
      progress.end();
    }
    return copied;
  }

  /** Returns why the node cannot be copied, if that is its own fault. */
  private async copyNode(from: TakenTables, isThere: (placed: Placed) => boolean): Promise<ListedTable[] | string> {
    const tables: ListedTable[] = [];
    for (const placed of from.placed) {
      const file = tableFileName(from.node, placed.table);
      if (!isThere(placed)) {
        const lost = await this.copyTable(from, placed, file);
        if (lost !== undefined) return lost;
      }
      tables.push(listedTable(file, placed));
    }
    return tables;
  }

  private async copyTable(from: TakenTables, placed: Placed, file: string): Promise<string | undefined> {
    const { disk, progress } = this.parts;
    const { number, bytes } = placed.table;
    const name = `${TABLES}/${file}`;
    const scratch = this.place.scratch(name);
    const to = disk.open(scratch, 'create');
    try {
      for (let at = 0; at < bytes;) {
        let piece: unknown;
        try {
          piece = await from.connection.read(
            'KV.BACKUP',
            'READ',
            from.name,
            String(number),
            String(at),
            String(CHUNK_BYTES),
          );
        } catch (error) {
          return messageOf(error);
        }
        if (!(piece instanceof Uint8Array) || piece.length === 0)
          return `${from.connection.address}: table ${number} is truncated`;
        await to.write(piece, at);
        at += piece.length;
        this.sentBytes += piece.length;
        progress.advance(piece.length);
        await this.slowDown();
      }
      await to.sync();
    } finally {
      to.close();
    }
    try {
      verifyTableFile(disk, scratch, placed);
    } catch (error) {
      return `${from.connection.address}: ${messageOf(error)}`;
    }
    await this.place.put(name, scratch);
    return undefined;
  }

  private async slowDown(): Promise<void> {
    const { rate, clock, timers } = this.parts;
    if (rate === 0) return;
    const aheadMs = (this.sentBytes / rate) * 1000 - (monotonicMs(clock) - this.startMs);
    if (aheadMs > 0) await sleep(timers, aheadMs);
  }
}
