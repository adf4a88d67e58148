/**
 * Collects what the followers read, and commits it to the target.
 *
 * Invariants: a file is stored before the first catalog that names it, and removed after the first that does not. So
 * the archiver may be killed at any time.
 */

import { retryMs } from '../../background/retry.ts';
import { messageOf, sleep } from '../../env/env.ts';
import { CUT_MS, type CutMark, MAX_SKEW_MS } from '../../keyspace/rows/cut-mark.ts';
import type { Readers } from '../backup/readers.ts';
import { type ArchiveFiles, type Piece, SEGMENT, segmentName } from './archive-files.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import { addMark, type Catalog, listNamesOf, prune, settingsNamesOf, type Track } from './catalog.ts';
import { KnownSettings } from './known-settings.ts';
import { CatalogChanged, type StoredCatalog } from './stored-catalog.ts';
import { Sweeper } from './sweeper.ts';
import { BrokenTrack, type WalCursor, type WalPage } from './wal-reader.ts';

export class ArchiveWriter {
  /** Part of the names of its files. */
  readonly name: string;
  /** It is ahead of the stored one by what has been added since the last commit. */
  readonly catalog: Catalog;
  readonly files: ArchiveFiles;
  readonly stored: StoredCatalog;
  /** The first check loads those that are stored. */
  readonly settings: KnownSettings;
  readonly sweeper: Sweeper;
  private readonly parts: ArchiverParts;
  private readonly pieces: Piece[] = [];

  constructor(parts: ArchiverParts, files: ArchiveFiles, stored: StoredCatalog, readers: Readers) {
    this.parts = parts;
    this.files = files;
    this.stored = stored;
    this.settings = new KnownSettings(files);
    this.sweeper = new Sweeper(parts, files, readers);
    this.name = Buffer.from(parts.env.random.bytes(4)).toString('hex');
    this.catalog = structuredClone(stored.catalog);
    this.catalog.writers.push({ name: this.name, firstSegment: this.catalog.nextSegment });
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
   * be restored, which requires that no base is being copied and no check is running.
   */
  async commit(keepMs: number | undefined): Promise<Catalog> {
    const { catalog, files, settings, sweeper } = this;
    const mayPrune = keepMs !== undefined && sweeper.sweeping === undefined;
    const swept = mayPrune && sweeper.isUnfinished ? this.finishSweep() : undefined;
    const horizon = (catalog.windows.at(-1)?.to ?? 0) - Math.ceil((keepMs ?? Infinity) / CUT_MS);
    const isPruned = mayPrune && horizon > 0 && prune(catalog, horizon);
    settings.setWindows(catalog);
    const writes = settings.takeUnstored();
    if (this.pieces.length > 0) writes.set(segmentName(catalog, catalog.nextSegment++), this.takeSegment());
    const next = structuredClone(catalog);
    await swept;
    await this.insist(async () => {
      for (const [name, bytes] of writes) {
        await files.write(name, bytes);
        writes.delete(name);
      }
      await this.stored.replace(next, this.parts.print);
    });
    if (isPruned) sweeper.begin(next);
    return next;
  }

  private finishSweep(): Promise<void> {
    const used = new Set([...settingsNamesOf(this.stored.catalog), ...settingsNamesOf(this.catalog)]);
    this.settings.keepOnly(used);
    return this.sweeper.finish(listNamesOf(this.catalog), used);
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
    const settings = mark.settings.length > 0 ? this.settings.add(mark.settings) : before?.settings;
    // The track of a node that joins may begin before the mark that has its first topology.
    if (settings === undefined) return;
    if (mark.sinceMs !== (before ?? mark).sinceMs) throw new BrokenTrack('archiving was stopped for a while');
    const cluster = this.settings.placements.get(settings)?.cluster;
    // Before it joined, a node may have been a cluster of its own. If the settings are lost, the last mark tells.
    const isMember = cluster === undefined ? before?.isSound === true : [this.catalog.cluster, ''].includes(cluster);
    addMark(track, { ...mark, isSound: mark.isSound && isMember, settings });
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
    for (let reported = ''; ; await sleep(env.timers, 2 * retryMs.OUTAGE)) {
      try {
        await write();
        if (reported !== '') print('the target can be written again');
        return;
      } catch (error) {
        if (signal.aborted || error instanceof CatalogChanged) throw error;
        if (reported !== messageOf(error)) print(`THE ARCHIVE CANNOT BE WRITTEN; retrying: ${messageOf(error)}`);
        reported = messageOf(error);
      }
    }
  }
}
