/**
 * Copies the tables of all nodes to a place for backups, one node after the other and one piece at a time, so that
 * clients hardly notice. What the place has already is not sent again.
 */

import { bytesText } from '../../util/bytes.ts';
import { monotonicMs, sleep, type Clock, type Disk, DiskError, type Timers, messageOf } from '../../env/env.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import type { Placed } from '../../engine/manifest/version.ts';
import { type Progress } from '../tool.ts';
import { type ListedTable, listedTable } from './backup-list.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { type Omissions, SalvagedCopy } from './salvaged-copy.ts';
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
  /** Whether a node with damaged files is copied without the affected keys, instead of being passed over. */
  readonly salvages?: boolean;
}

export interface CopiedNode {
  readonly from: TakenTables;
  readonly tables: readonly ListedTable[];
  /** Set if the node has sent damaged files. */
  readonly omissions?: Omissions;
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

  /** Returns the nodes that were copied. One that is lost meanwhile is passed over; any other failure rejects. */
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
        const node = await this.copyNode(from, (placed) => isThere(from.node, placed));
        if (typeof node === 'string') print(`lost ${node}`);
        else copied.push(node);
        await from.connection.call('KV.BACKUP', 'END', from.name).catch(() => undefined);
      }
    } finally {
      progress.end();
    }
    return copied;
  }

  /** Returns why the node cannot be copied, if that is its own fault. */
  private async copyNode(from: TakenTables, isThere: (placed: Placed) => boolean): Promise<CopiedNode | string> {
    const { disk, salvages } = this.parts;
    const { address } = from.connection;
    // The files that have arrived but are not in the place, by number. After the loop, these are the damaged ones.
    const unplaced = new Map<number, string>();
    try {
      for (const placed of from.placed.filter((each) => !isThere(each))) {
        const name = `${TABLES}/${tableFileName(from.node, placed.table)}`;
        const scratch = this.place.scratch(name);
        unplaced.set(placed.table.number, scratch);
        const lost = await this.download(from, placed, scratch);
        if (lost !== undefined) return lost;
        try {
          verifyTableFile(disk, scratch, placed);
        } catch (error) {
          if (!isCorruption(error)) return `${address}: ${messageOf(error)}`;
          if (salvages === true) continue;
          return `${address}: ${messageOf(error)}; a snapshot with --force keeps all that is readable`;
        }
        await this.place.put(name, scratch);
        unplaced.delete(placed.table.number);
      }
      return unplaced.size === 0 ? copyOf(from, from.placed) : await this.salvage(from, unplaced);
    } finally {
      for (const path of unplaced.values()) if (disk.exists(path)) disk.unlink(path);
    }
  }

  private async salvage(from: TakenTables, damaged: ReadonlyMap<number, string>): Promise<CopiedNode | string> {
    const copy = new SalvagedCopy(this.parts, this.place, from);
    try {
      return { ...copyOf(from, await copy.run(damaged)), omissions: copy.omissions };
    } catch (error) {
      // This machine may lack the space, and the other replicas may suffice.
      if (error instanceof DiskError) return `${from.connection.address}: ${error.message}`;
      throw error;
    }
  }

  /** Returns why the node has not sent the file. */
  private async download(from: TakenTables, placed: Placed, scratch: string): Promise<string | undefined> {
    const { disk, progress } = this.parts;
    const { number, bytes } = placed.table;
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
        // The file is truncated, which its verification reports.
        if (!(piece instanceof Uint8Array) || piece.length === 0) break;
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
    return undefined;
  }

  private async slowDown(): Promise<void> {
    const { rate, clock, timers } = this.parts;
    if (rate === 0) return;
    const aheadMs = (this.sentBytes / rate) * 1000 - (monotonicMs(clock) - this.startMs);
    if (aheadMs > 0) await sleep(timers, aheadMs);
  }
}

function copyOf(from: TakenTables, placed: readonly Placed[]): CopiedNode {
  return { from, tables: placed.map((each) => listedTable(tableFileName(from.node, each.table), each)) };
}
