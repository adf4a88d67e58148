/**
 * A manifest with a second copy in plain files beside the tables, for `kvorum repair`. Without it a lost manifest
 * could only be guessed from the tables, including those that compaction has just dropped.
 *
 * ```
 * table-list-0, table-list-1      slot file "KVORLST" (slot-file.ts): counters and tables (manifest/content.ts)
 * named-values-0, named-values-1  slot file "KVORVAL": the named values
 * ```
 *
 * Every change is made durable in the copy first. So the copy equals the manifest or is one change ahead; both are
 * complete and valid stores, since files are made durable before a change names them, and removed only after the
 * change has succeeded in both. A change that the manifest then refuses (the disk is full) leaves a copy that may
 * name files which are gone again; the other file of the pair is still right, and the next change overwrites the
 * wrong one.
 *
 * The exception are *frequent* values, which a repair can do without. They reach the copy with the next other value, or when the
 * store is closed: the copy is written as a whole, and in a cluster it holds hundreds of kilobytes.
 *
 * When a store is opened the copy is made equal to the manifest before anything is removed; except if the manifest is
 * empty, since it may have lost its contents.
 */

import { compareBytes, EMPTY } from '../../util/bytes.ts';
import { DiskError, type Disk } from '../../env/env.ts';
import { applyEdit, type ManifestState, type ManifestStore } from './manifest.ts';
import { readState, readValues, writeState, writeValues, type NamedValues } from './content.ts';
import { readSlots, SlotFile, type Slot } from './slot-file.ts';
import { VarintReader, VarintWriter } from '../varint.ts';
import type { VersionEdit } from './version.ts';

const TABLES = { name: 'table-list', magic: 'KVORLST' } as const;
const VALUES = { name: 'named-values', magic: 'KVORVAL' } as const;

export class CopiedManifest implements ManifestStore {
  readonly #main: ManifestStore;
  readonly #tables: SlotFile;
  readonly #values: SlotFile;
  readonly #frequent: readonly string[];
  /** The copy lacks the last change of a frequent value. */
  #isBehind = false;
  /** The change that is being made; the next one waits for it. */
  #running: Promise<void> = Promise.resolve();
  #failure: unknown;

  /** Takes over `main`, which is closed when this rejects. */
  static async open(
    disk: Disk,
    directory: string,
    main: ManifestStore,
    frequent: readonly string[] = [],
  ): Promise<ManifestStore> {
    try {
      const tables = SlotFile.open(disk, `${directory}/${TABLES.name}`, TABLES.magic);
      const values = SlotFile.open(disk, `${directory}/${VALUES.name}`, VALUES.magic);
      const manifest = new CopiedManifest(main, { tables, values }, frequent);
      if (main.state.oldestWal !== 0) await manifest.#renew(disk, directory);
      return manifest;
    } catch (error) {
      await main.close();
      throw error;
    }
  }

  private constructor(
    main: ManifestStore,
    { tables, values }: Record<'tables' | 'values', SlotFile>,
    frequent: readonly string[],
  ) {
    this.#main = main;
    this.#tables = tables;
    this.#values = values;
    this.#frequent = frequent;
  }

  get state(): ManifestState {
    return this.#main.state;
  }

  get values(): NamedValues {
    return this.#main.values;
  }

  getValue(name: string): Uint8Array | undefined {
    return this.#main.getValue(name);
  }

  commit(edit: VersionEdit): Promise<void> {
    return this.#change(async () => {
      await this.#tables.write(encodeState(applyEdit(this.#main.state, edit)));
      await this.#main.commit(edit);
      this.#tables.keep();
    });
  }

  setValue(name: string, value: Uint8Array): Promise<void> {
    const own = value.slice();
    return this.#change(async () => {
      const isCopied = !this.#frequent.includes(name);
      if (isCopied) await this.#values.write(encodeValues(new Map(this.values).set(name, own)));
      await this.#main.setValue(name, own);
      if (isCopied) this.#values.keep();
      this.#isBehind = !isCopied;
    });
  }

  /** Only frequent values can be set this way. */
  setValueNow(name: string, value: Uint8Array): boolean {
    const isSet = this.#frequent.includes(name) && this.#failure === undefined && this.#main.setValueNow(name, value);
    this.#isBehind ||= isSet;
    return isSet;
  }

  async close(): Promise<void> {
    await this.#running;
    try {
      if (this.#isBehind && this.#failure === undefined) await this.#values.write(encodeValues(this.values));
    } catch (error) {
      // The next start renews the copy.
      if (!(error instanceof DiskError)) throw error;
    } finally {
      this.#isBehind = false;
      await this.#main.close();
    }
  }

  /** Makes the copy equal to the manifest. */
  async #renew(disk: Disk, directory: string): Promise<void> {
    for (const { kind, content } of contentsOf(this.#main)) {
      if (isWritten(disk, directory, kind, content)) continue;
      const file = kind === TABLES ? this.#tables : this.#values;
      await file.write(content);
      file.keep();
    }
  }

  #change(change: () => Promise<void>): Promise<void> {
    const run = this.#running.then(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      try {
        await change();
      } catch (error) {
        // A disk error other than a full disk: the content of the copy is unknown now.
        if (error instanceof DiskError && error.code !== 'ENOSPC') this.#failure = error;
        throw error;
      }
    });
    this.#running = run.catch(() => {});
    return run;
  }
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
export function isCopyOf(disk: Disk, directory: string, manifest: ManifestStore): boolean {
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

/** The copy in a directory, newest state first; for a lost manifest. */
export interface ReadCopy {
  readonly states: readonly ManifestState[];
  readonly values: NamedValues;
  /** One of the files is damaged: torn by a crash, or the newer one has rotted away. */
  readonly isDamaged: boolean;
}

export function readCopy(disk: Disk, directory: string): ReadCopy {
  const tables = readSlots(disk, `${directory}/${TABLES.name}`, TABLES.magic);
  const values = newestOf(readSlots(disk, `${directory}/${VALUES.name}`, VALUES.magic))[0]?.content ?? EMPTY;
  return {
    states: newestOf(tables).map((slot) => readState(new VarintReader(slot.content), `${directory}/${TABLES.name}`)),
    values: values.length === 0 ? new Map() : readValues(new VarintReader(values)),
    isDamaged: tables.some(isDamaged),
  };
}

/** Whether a file name is one of the copy's. */
export function isCopyName(name: string): boolean {
  return [TABLES, VALUES].some(({ name: own }) => name === `${own}-0` || name === `${own}-1`);
}
