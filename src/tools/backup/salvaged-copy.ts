/**
 * Completes the copy of a node that has sent damaged files, for `--force`. Their readable records go into new tables,
 * as in `kvorum repair`. One more table deletes every affected row, so that a restore finds neither an older value nor
 * a part of a collection in this copy. All files of the backup are thus intact, and a restore needs to know nothing.
 */

import { dirname } from 'node:path';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { kind } from '../../engine/log/record.ts';
import { type Placed, Version } from '../../engine/manifest/version.ts';
import { tablePath, type TableMeta } from '../../engine/table/format.ts';
import { defaultTableFormat, TableWriter } from '../../engine/table/writer.ts';
import type { Clock } from '../../env/env.ts';
import { slotOfHead } from '../../keyspace/rows/row-key.ts';
import { maxOf } from '../../util/arrays.ts';
import { EMPTY } from '../../util/bytes.ts';
import { type Losses, mayHaveLostMarkers, visitAffectedRows } from '../damage/affected-rows.ts';
import { LOST_MARKERS, rowText } from '../damage/loss-report.ts';
import { StoreSalvage } from '../damage/store-salvage.ts';
import { noProgress } from '../progress.ts';
import { dataFiles, type ToolParts } from '../tool.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { TableFiles, tableFileName } from './table-files.ts';
import type { TakenTables } from './taken-tables.ts';

/** The backup's list names so many keys of a node. The command prints all. */
const MAX_NOTES = 100;

/** What the copy of a node lacks. */
export interface Omissions {
  /** The copy does not count as a replica of these slots. */
  readonly slots: Set<number>;
  /** Lines for the operator. */
  readonly notes: string[];
}

type SalvageParts = Pick<ToolParts, 'disk' | 'print'> & { readonly clock: Clock };

export class SalvagedCopy {
  readonly omissions: Omissions = { slots: new Set(), notes: [] };
  private readonly parts: SalvageParts;
  private readonly place: BackupPlace;
  private readonly from: TakenTables;
  private readonly files: TableFiles;
  /** The place's scratch directory takes the new tables and the fetched ones, under the names that a store gives them. */
  private readonly directory: string;
  private lastNumber: number;

  constructor(parts: SalvageParts, place: BackupPlace, from: TakenTables) {
    this.parts = parts;
    this.place = place;
    this.from = from;
    this.files = new TableFiles(parts.disk);
    this.directory = dirname(place.scratch(`${TABLES}/salvaged`));
    this.lastNumber = maxOf(from.placed.map(({ table }) => table.number));
  }

  /** Returns the tables of the copy. `damaged` has the paths of the damaged files by number; the others are in the place. */
  async run(damaged: ReadonlyMap<number, string>): Promise<Placed[]> {
    const { disk } = this.parts;
    try {
      return await this.salvage(damaged);
    } finally {
      for (const number of dataFiles(disk, this.directory).tables) disk.unlink(tablePath(this.directory, number));
    }
  }

  private async salvage(damaged: ReadonlyMap<number, string>): Promise<Placed[]> {
    const { parts, place, from, files, directory } = this;
    const nameOf = (table: TableMeta): string => `${TABLES}/${tableFileName(from.node, table)}`;
    const pathOf = ({ number }: TableMeta): string => tablePath(directory, number);
    const salvage = new StoreSalvage({
      disk: files,
      directory: files.directory,
      target: { disk: parts.disk, directory },
      createdMs: parts.clock.wallMs(),
      takeNumber: () => ++this.lastNumber,
      print: (line) => this.print(line),
      progress: noProgress,
    });
    for (const { table } of from.placed) {
      const path = damaged.get(table.number);
      if (path === undefined && table.isBlobFile) salvage.soundFiles.add(table.number);
      else files.add(table.number, path ?? (await place.fetch(nameOf(table), pathOf(table))));
    }
    const edit = salvage.replaceDamaged(from.placed);
    for (const { table } of edit.added) files.add(table.number, pathOf(table));
    const version = Version.of(from.placed).with(edit);
    this.omitRanges(salvage.losses);
    const deletions = this.omitRows(version, salvage.losses);
    for (const { table } of [...edit.added, ...deletions]) await place.put(nameOf(table), pathOf(table));
    return [...deletions, ...version.placed()];
  }

  private omitRanges(losses: Losses): void {
    const omit = (first: number, last: number, why: string): void => {
      for (let slot = first; slot <= last; slot++) this.omissions.slots.add(slot);
      if (first <= last) this.note(why);
    };
    if (mayHaveLostMarkers(losses)) omit(0, SLOT_COUNT - 1, LOST_MARKERS);
    for (const { lower, upper } of losses.ranges.filter(({ areKeysKnown }) => !areKeysKnown)) {
      const last = Math.min(slotOfHead(upper), SLOT_COUNT - 1);
      omit(slotOfHead(lower), last, `left out: unknown keys of the slots ${slotOfHead(lower)} to ${last}`);
    }
  }

  /** Returns the table that deletes the affected rows, if there are any. */
  private omitRows(version: Version, losses: Losses): Placed[] {
    const { files, directory } = this;
    const { disk, clock } = this.parts;
    const sequence = maxOf(this.from.placed.map(({ table }) => table.maxSequence)) + 1;
    const number = ++this.lastNumber;
    const writer = new TableWriter({ disk, directory, number, format: defaultTableFormat, createdMs: clock.wallMs() });
    let table: TableMeta | undefined;
    try {
      visitAffectedRows({ disk: files, directory: files.directory, version }, losses, (row) => {
        writer.add(row, 0, row.length, kind.DELETE, sequence, EMPTY, 0, 0);
        this.omissions.slots.add(slotOfHead(row));
        this.note(`left out: ${rowText(row)}`);
      });
      if (!writer.isEmpty) table = writer.finish();
    } finally {
      if (table === undefined) writer.abandon();
    }
    return table === undefined ? [] : [{ level: 0, table }];
  }

  private note(line: string): void {
    const { notes } = this.omissions;
    this.print(line);
    if (notes.length <= MAX_NOTES) notes.push(notes.length < MAX_NOTES ? line : 'left out: further keys');
  }

  private print(line: string): void {
    this.parts.print(`${this.from.connection.address}: ${line}`);
  }
}
