/**
 * The archiver's regular check of its target: the keyring, the catalog, and the existence of every file.
 *
 * Invariant: each file that a window needs was seen or written after the last check began. So a check begins between
 * two commits, and excludes pruning and the admission of a base.
 */

import { messageOf, monotonicMs } from '../../env/env.ts';
import { ForeignKeyring } from '../backup/keyring.ts';
import { TABLES } from '../backup/place.ts';
import { BASES, SETTINGS } from './archive-files.ts';
import type { ArchiveWriter } from './archive-writer.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import type { Base, Track } from './catalog.ts';
import { applyLosses, findLosses, lostFilesOf } from './losses.ts';
import { lossText } from './show-archive.ts';

/** A large archive is checked less often, so that its checks cost about one request a second. */
const MS_PER_REQUEST = 1_000;
const MIN_INTERVAL_MS = 10_000;
const MAX_INTERVAL_MS = 3_600_000;

export class Checker {
  /** Set while a check runs beside the rounds. It never rejects. */
  checking: Promise<void> | undefined = undefined;
  private readonly parts: ArchiverParts;
  private readonly writer: ArchiveWriter;
  private readonly confirmKeyring: () => Promise<void>;
  private dueMs = 0;
  private admissions = 0;
  private intactFrom = 0;
  private lost: ReadonlySet<string> | undefined = undefined;
  private failure: unknown = undefined;

  constructor(parts: ArchiverParts, writer: ArchiveWriter, confirmKeyring: () => Promise<void>) {
    this.parts = parts;
    this.writer = writer;
    this.confirmKeyring = confirmKeyring;
  }

  /** Throws if an earlier check has found that archiving is pointless. */
  beginIfDue(): void {
    const { env, print } = this.parts;
    if (this.failure instanceof ForeignKeyring) throw this.failure;
    if (this.checking !== undefined || this.admissions > 0 || monotonicMs(env.clock) < this.dueMs) return;
    this.checking = this.check()
      .catch((error: unknown) => {
        if (messageOf(error) !== messageOf(this.failure)) print(`THE ARCHIVE CANNOT BE CHECKED: ${messageOf(error)}`);
        this.failure = error;
        this.dueMs = monotonicMs(env.clock) + MIN_INTERVAL_MS;
      })
      .finally(() => (this.checking = undefined));
  }

  /** The next commit stores the result. */
  async check(): Promise<void> {
    const { env, print } = this.parts;
    const { catalog, files, settings, stored } = this.writer;
    const atMs = Math.floor(env.clock.wallMs());
    // Each of these notes at once what has been stored so far. None may outlive the check.
    const looks = [
      this.confirmKeyring(),
      stored.readBack(),
      settings.compare(catalog),
      findLosses(files, catalog),
    ] as const;
    await Promise.allSettled(looks);
    const [, , rewritten, losses] = await Promise.all(looks);
    for (const name of rewritten) print(`the file ${SETTINGS}/${name} of the archive is missing; writing it again`);
    applyLosses(catalog, losses);
    settings.setWindows(catalog);
    this.record(atMs, new Set([...losses.files, ...catalog.lostSettings.map((name) => `${SETTINGS}/${name}`)]));
    if (this.failure !== undefined) print('the archive can be checked again');
    this.failure = undefined;
    this.intactFrom = losses.intactFrom;
    const intervalMs = Math.max(MIN_INTERVAL_MS, Math.min(MAX_INTERVAL_MS, losses.requests * MS_PER_REQUEST));
    this.dueMs = monotonicMs(env.clock) + intervalMs;
  }

  /** Adds a base to its track. Rejects if the target has lost a part of it while it was being copied. */
  async admit(track: Track, base: Base): Promise<void> {
    const { files, catalog } = this.writer;
    this.admissions++;
    try {
      await this.checking;
      const lost = await lostFilesOf(files, base, await files.place.names(BASES), await files.place.list(TABLES));
      if (lost.length > 0 || base.firstSegment < this.intactFrom)
        throw new Error(`the target has lost ${lost[0] ?? 'a segment'} in the meantime`);
      // The copy may have brought back SSTables of earlier bases.
      if (track.bases.at(-1)?.lastCut !== undefined || catalog.lostSettings.length > 0) this.dueMs = 0;
      track.bases.push(base);
    } finally {
      this.admissions--;
    }
  }

  private record(atMs: number, lost: ReadonlySet<string>): void {
    const { catalog } = this.writer;
    const before = catalog.check;
    const hasUnreported = [...lost].some((name) => this.lost?.has(name) !== true);
    const isNew = this.lost === undefined ? lost.size > before.lostFiles : hasUnreported;
    if (hasUnreported) this.parts.print(lossText(lost));
    if (lost.size === 0 && before.lostFiles > 0) this.parts.print('the archive has all its files again');
    catalog.check = { atMs, lostFiles: lost.size, lastLossMs: isNew ? atMs : before.lastLossMs };
    this.lost = lost;
  }
}
