/**
 * Finds the files that a catalog names and the target lacks, and the cuts that each base can serve without them.
 *
 * A loss removes nothing from the catalog, and each search starts afresh. So moments return when their files do.
 */

import type { ListedTable } from '../backup/backup-list.ts';
import { TABLES } from '../backup/place.ts';
import { type ArchiveFiles, BASES, ifDamaged, LOG, type Piece, SEGMENT, segmentName } from './archive-files.ts';
import { type Base, type Catalog, firstSegmentOf, type Track } from './catalog.ts';

/** A bucket lists this many objects for one request. */
const FILES_PER_LISTING = 1_000;

export interface Losses {
  readonly files: ReadonlySet<string>;
  /** The last cut of each base that a loss affects. */
  readonly lastCuts: ReadonlyMap<Base, number>;
  /** No segment from this one on is lost, whether or not a base needs it. */
  readonly intactFrom: number;
  /** About how many requests the search has cost. */
  readonly requests: number;
}

/** Requires: all segments and bases of the catalog have been stored. What is added meanwhile is not examined. */
export async function findLosses(files: ArchiveFiles, catalog: Catalog): Promise<Losses> {
  const [first, end] = [firstSegmentOf(catalog), catalog.nextSegment];
  const bases = catalog.tracks.flatMap((track) => track.bases.map((base) => ({ track, base })));
  const lists = await files.place.names(BASES);
  const sizes = await files.place.list(TABLES);
  const segments = await files.place.names(LOG);
  const isStored = (number: number): boolean => segments.has(segmentName(catalog, number).slice(LOG.length + 1));
  const holes = Array.from({ length: end - first }, (_, i) => first + i).filter((number) => !isStored(number));
  const lost = new Set(holes.map((number) => segmentName(catalog, number)));
  const lastCuts = new Map<Base, number>();
  for (const { track, base } of bases) {
    const lacking = await lostFilesOf(files, base, lists, sizes);
    for (const name of lacking) lost.add(name);
    const hole = holes.find((number) => number >= base.firstSegment);
    if (lacking.length > 0) lastCuts.set(base, base.cut);
    else if (hole !== undefined && (track.position !== undefined || hole < track.endSegment))
      lastCuts.set(base, await lastCutBefore(files, catalog, { track, base }, hole));
  }
  let intactFrom = end;
  while (isStored(intactFrom - 1)) intactFrom--;
  const requests = bases.length + lastCuts.size + (segments.size + sizes.size) / FILES_PER_LISTING;
  return { files: lost, lastCuts, intactFrom, requests };
}

export function applyLosses({ tracks }: Catalog, { lastCuts }: Losses): void {
  for (const { bases } of tracks) for (const base of bases) base.lastCut = lastCuts.get(base);
}

/** `lists` and `sizes` are what the directories of bases and tables hold. */
export async function lostFilesOf(
  files: ArchiveFiles,
  { list }: Base,
  lists: ReadonlySet<string>,
  sizes: ReadonlyMap<string, number>,
): Promise<string[]> {
  if (list === undefined) return [];
  const tables = lists.has(list) ? await files.readTables(list).catch(ifDamaged) : undefined;
  const isLost = ({ file, bytes }: ListedTable): boolean => sizes.get(file) !== bytes;
  return tables?.filter(isLost).map(({ file }) => `${TABLES}/${file}`) ?? [`${BASES}/${list}`];
}

/** Each segment ends with the last mark of every track, and a restore of that cut reads no further. */
async function lastCutBefore(
  files: ArchiveFiles,
  catalog: Catalog,
  { track, base }: { readonly track: Track; readonly base: Base },
  hole: number,
): Promise<number> {
  const bytes =
    hole > base.firstSegment ? await files.read(segmentName(catalog, hole - 1)).catch(ifDamaged) : undefined;
  const pieces: readonly Piece[] = bytes === undefined ? [] : SEGMENT.decode(bytes);
  return pieces.findLast((piece) => piece.track === track.id)?.cut ?? base.cut;
}
