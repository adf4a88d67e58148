/**
 * The copy of a manifest of version 1 or 2 (copy.ts). Each change rewrites all tables or all values.
 *
 * ```
 * table-list-0, table-list-1      slot file "KVORLST" (slot-file.ts): counters and tables (manifest/content.ts)
 * named-values-0, named-values-1  slot file "KVORVAL": the named values
 * ```
 *
 * After a change that the manifest has refused, the other file of the pair is still right, and the next change
 * overwrites the wrong one.
 */

import { compareBytes, EMPTY } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import type { CopyWriter, ReadCopy } from './copy-format.ts';
import { applyEdit, type ManifestState, type ManifestStore } from './manifest.ts';
import { readState, readValues, writeState, writeValues, type NamedValues } from './content.ts';
import { readSlots, SlotFile, type Slot } from './slot-file.ts';
import { VarintReader, VarintWriter } from '../varint.ts';

const TABLES = { name: 'table-list', magic: 'KVORLST' } as const;
const VALUES = { name: 'named-values', magic: 'KVORVAL' } as const;

export const WHOLE_COPY_NAMES: readonly string[] = [TABLES, VALUES].flatMap(({ name }) => [`${name}-0`, `${name}-1`]);

/** Makes the copy equal to `main`, unless that is empty. */
export async function openWholeCopy(disk: Disk, directory: string, main: ManifestStore): Promise<CopyWriter> {
  const tables = SlotFile.open(disk, `${directory}/${TABLES.name}`, TABLES.magic);
  const values = SlotFile.open(disk, `${directory}/${VALUES.name}`, VALUES.magic);
  for (const { kind, content } of main.state.oldestWal === 0 ? [] : contentsOf(main)) {
    if (!isWritten(disk, directory, kind, content)) await replace(kind === TABLES ? tables : values, content);
  }
  return {
    commit: (edit, apply) => replace(tables, encodeState(applyEdit(main.state, edit)), apply),
    setValues: (all, apply) => replace(values, encodeValues(all), apply),
    close() {},
  };
}

async function replace(file: SlotFile, content: Uint8Array, apply?: () => Promise<void>): Promise<void> {
  await file.write(content);
  await apply?.();
  file.keep();
}

type CopyKind = typeof TABLES | typeof VALUES;

function contentsOf({ state, values }: ManifestStore): readonly { kind: CopyKind; content: Uint8Array }[] {
  return [
    { kind: TABLES, content: encodeState(state) },
    { kind: VALUES, content: encodeValues(values) },
  ];
}

/** Whether this is what counts in a pair of files of which neither is damaged. */
function isWritten(disk: Disk, directory: string, { name, magic }: CopyKind, content: Uint8Array): boolean {
  const slots = readSlots(disk, `${directory}/${name}`, magic);
  const written = newestOf(slots)[0]?.content ?? EMPTY;
  return compareBytes(written, content) === 0 && !slots.some(isDamaged);
}

/** Whether the copy in a directory is complete and equal to this manifest. */
export function isWholeCopyOf(disk: Disk, directory: string, manifest: ManifestStore): boolean {
  return contentsOf(manifest).every(({ kind, content }) => isWritten(disk, directory, kind, content));
}

function encodeState(state: ManifestState): Uint8Array {
  const writer = new VarintWriter();
  writeState(writer, state);
  return writer.finish();
}

/** No values are no bytes, as in files that were never written. */
function encodeValues(values: NamedValues): Uint8Array {
  if (values.size === 0) return EMPTY;
  const writer = new VarintWriter();
  writeValues(writer, new Map([...values].sort(([a], [b]) => (a < b ? -1 : 1))));
  return writer.finish();
}

function isDamaged(slot: Slot): boolean {
  return slot.state === 'damaged';
}

/** The valid ones, newest first. */
function newestOf(slots: readonly Slot[]): Slot[] {
  return slots.filter((slot) => slot.state === 'valid').sort((a, b) => b.generation - a.generation);
}

export function readWholeCopy(disk: Disk, directory: string): ReadCopy {
  const tables = readSlots(disk, `${directory}/${TABLES.name}`, TABLES.magic);
  const values = newestOf(readSlots(disk, `${directory}/${VALUES.name}`, VALUES.magic))[0]?.content ?? EMPTY;
  return {
    states: newestOf(tables).map((slot) => readState(new VarintReader(slot.content), `${directory}/${TABLES.name}`)),
    values: values.length === 0 ? new Map() : readValues(new VarintReader(values)),
    isDamaged: tables.some(isDamaged),
  };
}
