/**
 * Collects what the followers read, and commits it to the target.
 *
 * Invariants: a file is stored before the first catalog that names it, and removed after the first that does not. So
 * the archiver may be killed at any time.
 */

import { createHash } from 'node:crypto';
import { type Env, messageOf, sleep } from '../../env/env.ts';
import { CUT_MS, type CutMark, MAX_SKEW_MS } from '../../keyspace/rows/cut-mark.ts';
import { TABLES } from '../backup/place.ts';
import { type ArchiveFiles, BASES, LOG, type Piece, SEGMENT, segmentName, SETTINGS } from './archive-files.ts';
import {
  addMark,
  type Catalog,
  firstSegmentOf,
  listNamesOf,
  newCatalog,
  prune,
  settingsNamesOf,
  type Track,
} from './catalog.ts';
import { type Placement, placementOf, windowsOf } from './coverage.ts';
import { BrokenTrack, type WalCursor, type WalPage } from './wal-reader.ts';

const RETRY_MS = 2_000;

export interface ArchiverParts {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'disk' | 'network'>;
  readonly signal: { readonly aborted: boolean };
  readonly print: (line: string) => void;
}

export class ArchiveWriter {
  /** The name of this process. */
  readonly name: string;
  /** It is ahead of the stored one by what has been added since the last commit. */
  readonly catalog: Catalog;
  readonly files: ArchiveFiles;
  /** A new base reuses SSTables, so it must wait until this has resolved. */
  tablesRemoved: Promise<void> = Promise.resolve();
  /** Set while old files are being removed. */
  removing: Promise<void> | undefined = undefined;
  private readonly parts: ArchiverParts;
  private readonly placements = new Map<string, Placement>();
  private readonly newSettings = new Map<string, Uint8Array>();
  private readonly pieces: Piece[] = [];

  static async open(parts: ArchiverParts, files: ArchiveFiles): Promise<ArchiveWriter> {
    const stored = await files.readCatalog();
    if (stored === undefined && (await files.place.list(SETTINGS)).size > 0)
      throw new Error(`the catalog of the archive in ${files.place.name} is missing: put it back, or use a new target`);
    const catalog = stored ?? newCatalog(Buffer.from(parts.env.random.bytes(6)).readUIntBE(0, 6));
    // No node may learn a number that a crash could lose.
    if (stored === undefined) await files.writeCatalog(catalog);
    const writer = new ArchiveWriter(parts, files, catalog);
    for (const name of settingsNamesOf(catalog))
      writer.placements.set(name, placementOf(await files.read(`${SETTINGS}/${name}`)));
    return writer;
  }

  private constructor(parts: ArchiverParts, files: ArchiveFiles, catalog: Catalog) {
    this.parts = parts;
    this.files = files;
    this.catalog = catalog;
    this.name = Buffer.from(parts.env.random.bytes(4)).toString('hex');
    catalog.writers.push({ name: this.name, firstSegment: catalog.nextSegment });
  }

  addTrack(node: string, address: string, { position, sequence }: WalCursor): Track {
    const empty = { mark: undefined, clockCeiling: 0, logBytes: 0, endSegment: 0, bases: [], spans: [] };
    const track = { id: this.catalog.nextTrack++, node, address, position, sequence, ...empty };
    this.catalog.tracks.push(track);
    return track;
  }

  /** Throws `BrokenTrack`. What precedes the offending mark stays valid. */
  addPage(track: Track, { position, sequence, entries, clockCeiling }: WalPage): void {
    const records: Uint8Array[] = [];
    track.clockCeiling = Math.max(track.clockCeiling, clockCeiling);
    for (const entry of entries) {
      if (entry instanceof Uint8Array) records.push(entry);
      else {
        this.addRecords(track, position.wal, records.splice(0));
        this.takeMark(track, entry);
      }
    }
    this.addRecords(track, position.wal, records);
    track.position = position;
    track.sequence = sequence;
  }

  /**
   * Returns the catalog as it was stored. With `keepMs`, it also prunes what is that much older than the last cut that can
   * be restored, which requires that no base is being copied.
   */
  async commit(keepMs: number | undefined): Promise<Catalog> {
    const { catalog, files } = this;
    const horizon = (catalog.windows.at(-1)?.to ?? 0) - Math.ceil((keepMs ?? Infinity) / CUT_MS);
    const isPruned = horizon > 0 && this.removing === undefined && prune(catalog, horizon);
    catalog.windows = windowsOf(catalog, this.placements);
    const writes = new Map([...this.newSettings].map(([name, bytes]) => [`${SETTINGS}/${name}`, bytes]));
    this.newSettings.clear();
    if (this.pieces.length > 0) writes.set(segmentName(catalog, catalog.nextSegment++), this.takeSegment());
    const stored = structuredClone(catalog);
    const written = this.insist(async () => {
      for (const [name, bytes] of writes) await files.write(name, bytes);
      await files.writeCatalog(stored);
    });
    if (isPruned) this.removeUnused(stored, written);
    await written;
    if (isPruned) await this.removeSettings(stored).catch((error: unknown) => this.reportRemoval(error));
    return stored;
  }

  private addRecords(track: Track, wal: number, parts: readonly Uint8Array[]): void {
    if (parts.length === 0) return;
    const records = Buffer.concat(parts);
    this.pieces.push({ track: track.id, wal, cut: track.mark?.cut ?? 0, records });
    track.logBytes += records.length;
    track.endSegment = this.catalog.nextSegment + 1;
  }

  private takeMark(track: Track, mark: CutMark): void {
    const before = track.mark;
    if (mark.cut < (before?.cut ?? 0) || mark.cut * CUT_MS > this.parts.env.clock.wallMs() + 2 * MAX_SKEW_MS)
      throw new BrokenTrack('its clock has jumped');
    const settings = mark.settings.length > 0 ? this.addSettings(mark.settings) : before?.settings;
    if (settings === undefined || mark.sinceMs !== (before ?? mark).sinceMs)
      throw new BrokenTrack('archiving was stopped for a while');
    const cluster = this.placements.get(settings)?.cluster;
    // Before it joined, a node may have been a cluster of its own.
    const isSound = mark.isSound && (cluster === '' || cluster === this.catalog.cluster);
    addMark(track, { ...mark, isSound, settings });
  }

  private addSettings(bytes: Uint8Array): string {
    const name = createHash('sha256').update(bytes).digest('hex').slice(0, 20);
    if (!this.placements.has(name)) {
      this.placements.set(name, placementOf(bytes));
      this.newSettings.set(name, bytes);
    }
    return name;
  }

  /** The last mark of each track tells a restore that it need not read on, even if that node is idle. */
  private takeSegment(): Uint8Array {
    const marks = this.catalog.tracks.map(({ id, mark }) => ({
      track: id,
      wal: 0,
      cut: mark?.cut ?? 0,
      records: new Uint8Array(0),
    }));
    return SEGMENT.encode([...this.pieces.splice(0), ...marks]);
  }

  /** While the target fails, nothing more is read, and the nodes retain their WAL. */
  private async insist(write: () => Promise<void>): Promise<void> {
    const { env, signal, print } = this.parts;
    for (let reported = ''; ; await sleep(env.timers, RETRY_MS)) {
      try {
        await write();
        if (reported !== '') print('the target can be written again');
        return;
      } catch (error) {
        if (signal.aborted) throw error;
        if (reported !== messageOf(error)) print(`THE ARCHIVE CANNOT BE WRITTEN; retrying: ${messageOf(error)}`);
        reported = messageOf(error);
      }
    }
  }

  /** A day has many segments, so this runs beside the rounds. The next pruning removes whatever it leaves. */
  private removeUnused(stored: Catalog, written: Promise<void>): void {
    const tables = written.then(async () => {
      const lists = listNamesOf(stored);
      const used = new Set<string>();
      for (const list of lists) for (const { file } of await this.files.readTables(list)) used.add(file);
      await this.removeFrom(BASES, (name) => !lists.includes(name));
      await this.removeFrom(TABLES, (name) => !used.has(name));
    });
    const first = firstSegmentOf(stored);
    this.tablesRemoved = tables.catch(() => undefined);
    this.removing = tables
      .then(() => this.removeFrom(LOG, (name) => Number.parseInt(name, 10) < first))
      .catch((error: unknown) => this.reportRemoval(error))
      .finally(() => (this.removing = undefined));
  }

  /** A node may return to earlier settings, so this runs between two commits, and the next one stores them again. */
  private async removeSettings(stored: Catalog): Promise<void> {
    const used = new Set([...settingsNamesOf(stored), ...settingsNamesOf(this.catalog)]);
    for (const name of this.placements.keys()) if (!used.has(name)) this.placements.delete(name);
    await this.removeFrom(SETTINGS, (name) => !used.has(name));
  }

  private async removeFrom(directory: string, isUnused: (name: string) => boolean): Promise<void> {
    const { place } = this.files;
    for (const name of (await place.list(directory)).keys())
      if (isUnused(name) && !this.parts.signal.aborted) await place.remove(`${directory}/${name}`);
  }

  private reportRemoval(error: unknown): void {
    this.parts.print(`failed to remove old files: ${messageOf(error)}`);
  }
}
