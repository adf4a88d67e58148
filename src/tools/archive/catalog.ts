/** The catalog says what an archive holds. A file that it does not name is not part of the archive. */

import type { WalPosition } from '../../engine/log/retention.ts';
import type { CutMark } from '../../keyspace/rows/cut-mark.ts';
import { parseShaped } from '../../util/json-shape.ts';

/** The cuts from `from` to `to`, both included. */
export interface CutRange {
  readonly from: number;
  to: number;
}

/** Cuts at which a node counts as a replica, and the file with the settings that it had at them. */
export interface Span extends CutRange {
  readonly settings: string;
}

/** The SSTables with all records of a node before one of its WALs. */
export interface Base {
  /** It serves the cuts after this one. */
  readonly cut: number;
  readonly wal: number;
  readonly sequence: number;
  /** No earlier segment has records that follow the base. */
  readonly firstSegment: number;
  /** The file that lists the SSTables. It is absent if the base is an empty store. */
  readonly list?: string;
  readonly bytes: number;
  /** The track's `logBytes` when the base was taken. */
  readonly logBytes: number;
  /** Set while the target lacks a file that the cuts after this one need (losses.ts). */
  lastCut?: number | undefined;
}

/** An unbroken part of one node's WAL. */
export interface Track {
  readonly id: number;
  readonly node: string;
  address: string;
  /** Where reading continues. Undefined once the track has ended. */
  position: WalPosition | undefined;
  /** The sequence of the record at that position. */
  sequence: number;
  /** The last mark, with the name of the settings in force. */
  mark: (Omit<CutMark, 'settings'> & { readonly settings: string }) | undefined;
  clockCeiling: number;
  logBytes: number;
  /** The segment after the last one that has records of this track. */
  endSegment: number;
  bases: Base[];
  spans: Span[];
}

export interface Catalog {
  /** The number under which the nodes know the archive. */
  readonly id: number;
  /** Empty for a standalone server. */
  cluster: string;
  nextTrack: number;
  nextSegment: number;
  /** The processes that have written the segments, each from its first one on. */
  writers: { readonly name: string; readonly firstSegment: number }[];
  /** Earlier cuts have been pruned. */
  horizon: number;
  tracks: Track[];
  /** The cuts that can be restored, in order. Between two of these ranges is a gap. */
  windows: CutRange[];
  /** The end of the last window, unless the target has lost files. */
  newestCut: number;
  /** The settings whose file is lost. Their spans do not count. */
  lostSettings: string[];
  /** When the last check began, what it found, and when one last found a new loss. The times are in ms since 1970. */
  check: { readonly atMs: number; readonly lostFiles: number; readonly lastLossMs: number };
}

export function newCatalog(id: number): Catalog {
  const unchecked = { newestCut: 0, lostSettings: [], check: { atMs: 0, lostFiles: 0, lastLossMs: 0 } };
  return {
    id,
    cluster: '',
    nextTrack: 1,
    nextSegment: 1,
    writers: [],
    horizon: 0,
    tracks: [],
    windows: [],
    ...unchecked,
  };
}

const RANGE = { from: 0, to: 0 };
const BASE = { cut: 0, wal: 0, sequence: 0, firstSegment: 0 };
const TRACK = { id: 0, node: '', sequence: 0, endSegment: 0, bases: [BASE], spans: [{ ...RANGE, settings: '' }] };
const SHAPE = {
  id: 0,
  nextTrack: 0,
  nextSegment: 0,
  horizon: 0,
  writers: [{ name: '', firstSegment: 0 }],
  tracks: [TRACK],
  windows: [RANGE],
};

/** Returns undefined if the text is no catalog. Release 53a3ffc2 neither writes nor updates the fields of checks. */
export function parseCatalog(json: string): Catalog | undefined {
  const stored = parseShaped(json, SHAPE) as Partial<Catalog> | undefined;
  if (stored === undefined) return undefined;
  const catalog = { ...newCatalog(0), ...stored };
  return { ...catalog, newestCut: Math.max(catalog.newestCut, catalog.windows.at(-1)?.to ?? 0) };
}

/** Returns the newest base from which this cut can be replayed. */
export function baseAt({ bases }: Track, cut: number): Base | undefined {
  return bases.findLast((base) => base.cut < cut && cut <= (base.lastCut ?? Infinity));
}

/** A mark completes the cuts since the previous one. The node may have lost writes in between, unless both are sound. */
export function addMark(track: Track, mark: NonNullable<Track['mark']>): void {
  const before = track.mark;
  track.mark = mark;
  if (before === undefined || mark.cut === before.cut || !before.isSound || !mark.isSound) return;
  const last = track.spans.at(-1);
  if (last?.to === before.cut && last.settings === before.settings) last.to = mark.cut;
  else track.spans.push({ from: before.cut + 1, to: mark.cut, settings: before.settings });
}

/** Forgets the bases and tracks that no cut from `horizon` on needs. Returns false if there are none. */
export function prune(catalog: Catalog, horizon: number): boolean {
  const isOver = ({ mark, position }: Track): boolean =>
    mark === undefined ? position === undefined : mark.cut < horizon;
  const oldBases = (track: Track): number => {
    const kept = baseAt(track, horizon) ?? track.bases.findLast(({ cut }) => cut < horizon);
    return kept === undefined ? 0 : track.bases.indexOf(kept);
  };
  if (!catalog.tracks.some((track) => isOver(track) || oldBases(track) > 0)) return false;
  catalog.horizon = Math.max(catalog.horizon, horizon);
  for (const track of catalog.tracks.filter(isOver)) track.position = undefined;
  catalog.tracks = catalog.tracks.filter((track) => !isOver(track));
  for (const track of catalog.tracks) {
    track.bases = track.bases.slice(oldBases(track));
    track.spans = track.spans.filter(({ to }) => to >= horizon);
  }
  const first = firstSegmentOf(catalog);
  catalog.writers = catalog.writers.filter((_, i, all) => (all[i + 1]?.firstSegment ?? Infinity) > first);
  return true;
}

export function firstSegmentOf({ tracks, nextSegment }: Catalog): number {
  return tracks.reduce((first, { bases }) => Math.min(first, bases[0]?.firstSegment ?? first), nextSegment);
}

export function settingsNamesOf({ tracks }: Catalog): Set<string> {
  const users = tracks.flatMap(({ spans, mark }) => (mark === undefined ? spans : [...spans, mark]));
  return new Set(users.map(({ settings }) => settings));
}

export function listNamesOf({ tracks }: Catalog): string[] {
  return tracks.flatMap(({ bases }) => bases.flatMap(({ list }) => list ?? []));
}
