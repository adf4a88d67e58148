/** Finds the damaged files of a store, and writes tables with their readable records. It changes no existing file. */

import { referencedFiles } from '../../engine/blob/reference.ts';
import type { Placed, VersionEdit } from '../../engine/manifest/version.ts';
import { readProperties } from '../../engine/table/describe.ts';
import { tableName, type TableMeta } from '../../engine/table/format.ts';
import { type LostKeys, type SalvageOptions, salvageTable } from '../../engine/table/salvage.ts';
import { verifyTable } from '../../engine/table/scan.ts';
import { messageOf } from '../../env/env.ts';
import { concatBytes } from '../../util/bytes.ts';
import { counted, printable, type ToolParts } from '../tool.ts';
import { type Losses, recordName } from './affected-rows.ts';

export interface StoreSalvageOptions
  extends Pick<ToolParts, 'print' | 'progress'>, Pick<SalvageOptions, 'disk' | 'directory' | 'target' | 'createdMs'> {
  /** Returns an unused number for a new table. */
  readonly takeNumber: () => number;
}

export class StoreSalvage {
  /** The blob files that have been verified. References to any other file are resolved or become tombstones. */
  readonly soundFiles = new Set<number>();
  /** What `replaceDamaged` could not save. */
  readonly losses: Losses = { ranges: [], values: new Set() };
  readonly #options: StoreSalvageOptions;

  constructor(options: StoreSalvageOptions) {
    this.#options = options;
  }

  /** Reads all these files, and returns the edit that replaces the damaged ones. */
  replaceDamaged(placed: readonly Placed[]): Pick<VersionEdit, 'added' | 'removed'> {
    const damaged = this.#findDamaged(placed);
    const added = damaged.flatMap(({ level, table }) => {
      const saved = table.isBlobFile ? undefined : this.salvage(table.number, table);
      return saved === undefined ? [] : [{ level, table: saved }];
    });
    return { added, removed: damaged.map(({ table }) => table.number) };
  }

  #findDamaged(placed: readonly Placed[]): Placed[] {
    const { progress, print } = this.#options;
    progress.begin(
      'tables',
      placed.reduce((sum, { table }) => sum + table.bytes, 0),
    );
    const damaged: Placed[] = [];
    const isBlobFile = ({ table }: Placed): number => Number(table.isBlobFile === true);
    for (const each of placed.toSorted((a, b) => isBlobFile(b) - isBlobFile(a))) {
      try {
        this.verify(each.table);
      } catch (error) {
        print(`found: ${messageOf(error)}`);
        damaged.push(each);
      }
      progress.advance(each.table.bytes);
    }
    progress.end();
    return damaged;
  }

  /** Throws if the file has to be replaced. Requires: the blob files come first. */
  verify(table: TableMeta): void {
    if (this.soundFiles.has(table.number)) return;
    const { disk, directory } = this.#options;
    verifyTable(disk, directory, table);
    if (table.isBlobFile) this.soundFiles.add(table.number);
    const files = referencedFiles(readProperties(disk, directory, table.number));
    const unsound = files.find((file) => !this.soundFiles.has(file));
    if (unsound !== undefined)
      throw new Error(`table ${tableName(table.number)} refers to ${tableName(unsound)}, which is damaged or missing`);
  }

  /** Returns the new table, or undefined if nothing is readable. `listed` is what the manifest, if any, says of the table. */
  salvage(number: number, listed?: TableMeta): TableMeta | undefined {
    const { print, takeNumber } = this.#options;
    const { meta, lost, filter } = salvageTable({
      ...this.#options,
      ...(listed && { rangeTombstones: listed.rangeTombstones }),
      number,
      newNumber: takeNumber(),
      damagedFiles: { has: (file) => !this.soundFiles.has(file) },
      onLostValue: (key, sequence) => void this.losses.values.add(recordName(key, sequence)),
    });
    for (const keys of lost) {
      print(`lost: ${tableName(number)}, ${lostText(keys)}`);
      if (listed === undefined) continue;
      const { after, upTo, what } = keys;
      this.losses.ranges.push({
        lower: after ?? listed.lower,
        upper: upTo === undefined ? listed.upper : concatBytes(upTo, Uint8Array.of(0)),
        areKeysKnown: what === 'values',
        maxSequence: listed.maxSequence,
        filter,
      });
    }
    if (meta !== undefined) print(`kept: ${counted(meta.records, 'record')}, now in ${tableName(meta.number)}`);
    return meta;
  }
}

function lostText({ after, upTo, what, why }: LostKeys): string {
  if (what === 'range tombstones') return `all range tombstones: ${why}`;
  if (upTo === undefined) return `everything: ${why}`;
  if (what === 'values') return `values of keys from ${printable(after ?? upTo)} to ${printable(upTo)}: ${why}`;
  const from = after === undefined ? 'keys' : `keys after ${printable(after)}`;
  return `${from} up to ${printable(upTo)}: ${why}`;
}
