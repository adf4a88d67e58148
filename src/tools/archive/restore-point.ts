/** Makes one cut of an archive look like a snapshot: for each node, its base and the replayed log up to the cut. */

import { CUT_MS, NODE_SETTINGS } from '../../keyspace/rows/cut-mark.ts';
import { crc32c } from '@node-rs/crc32';
import { maxOf, minOf } from '../../util/arrays.ts';
import { must } from '../../util/assert.ts';
import type { BackupList } from '../backup/backup-list.ts';
import type { RestoreParts } from '../backup/restore-parts.ts';
import { counted } from '../tool.ts';
import { type ArchiveFiles, SETTINGS } from './archive-files.ts';
import type { Catalog } from './catalog.ts';
import { checkedCatalog } from './checked-catalog.ts';
import { gapsOf, placementOf, type Share, sharesAt } from './coverage.ts';
import { Replay } from './replay.ts';
import { cutText, gapText, lossText } from './show-archive.ts';

/** The memtables of all nodes share this much memory, within the bounds for one. */
const REPLAY_BYTES = 512 << 20;
const MIN_MEMTABLE_BYTES = 8 << 20;
const MAX_MEMTABLE_BYTES = 64 << 20;

/** A time in ms since 1970, or the last one that was archived. */
export type RestoreTime = number | 'latest';

/** The list refers to files in `directory`, which the caller removes. Rejects with an error for the operator. */
export async function restorePoint(
  files: ArchiveFiles,
  time: RestoreTime,
  directory: string,
  { env, print }: RestoreParts,
): Promise<{ name: string; list: BackupList }> {
  const { catalog, lost } = await checkedCatalog(files);
  if (lost.size > 0) print(lossText(lost));
  const cut = cutAt(catalog, time);
  const shares = sharesAt(catalog, cut);
  print(`the archive at ${cutText(cut)}, ${counted(shares.length, 'node')}`);
  const memtableBytes = Math.max(
    MIN_MEMTABLE_BYTES,
    Math.min(MAX_MEMTABLE_BYTES, Math.floor(REPLAY_BYTES / shares.length)),
  );
  const nodes = [];
  for (const share of shares) {
    const { list, sequence } = share.base;
    const base = list === undefined ? [] : await files.readTables(list);
    const replay = new Replay({ env, directory: `${directory}/${share.track.id}`, base, sequence, memtableBytes });
    const settings = await files.read(`${SETTINGS}/${share.settings}`);
    nodes.push({ ...share, ...NODE_SETTINGS.decode(settings), epoch: placementOf(settings).epoch, replay });
  }
  await replayLog(files, catalog, cut, nodes);
  const { topology, others } = must(nodes.toSorted((a, b) => b.epoch - a.epoch)[0], 'a cut in a window has a node');
  const list: BackupList = {
    moment: cut * CUT_MS,
    heldMs: 0,
    sentBytes: 0,
    unsureSlots: 0,
    nodes: nodes.map(({ track: { node, address, clockCeiling }, others: { features, keepsRedisRule }, replay }) => ({
      node,
      address,
      version: '',
      clockCeiling,
      features,
      keepsRedisRule,
      tables: replay.finish(),
    })),
    ...(topology.length === 0 ? { policies: others.policies } : { topology: Buffer.from(topology).toString('base64') }),
  };
  // Other nodes may decide an open transaction differently, so an interrupted restore must not continue with them.
  const digest = crc32c(shares.map(({ track }) => track.id).join()).toString(16);
  return { name: `${new Date(list.moment).toISOString()}/${digest}`, list };
}

function cutAt(catalog: Catalog, time: RestoreTime): number {
  const [first, last] = [catalog.windows[0], catalog.windows.at(-1)];
  if (first === undefined || last === undefined) throw new Error('the archive cannot restore any moment yet');
  // A loss must not silently turn `latest` into an earlier moment.
  const cut = time === 'latest' ? catalog.newestCut : Math.ceil(time / CUT_MS);
  if (cut < first.from || cut > last.to)
    throw new Error(
      `${cutText(cut)} is not in the archive, which reaches from ${cutText(first.from)} to ${cutText(last.to)}`,
    );
  const gap = gapsOf(catalog).find(({ from, to }) => from < cut && cut < to);
  if (gap !== undefined) throw new Error(gapText(gap));
  return cut;
}

async function replayLog(
  files: ArchiveFiles,
  catalog: Catalog,
  cut: number,
  nodes: readonly (Share & { readonly replay: Replay })[],
): Promise<void> {
  const open = new Map(nodes.map((node) => [node.track.id, node]));
  // The segments between the end of one node's log and the base of the next are not needed, and may be lost.
  const needs = (number: number): boolean => [...open.values()].some(({ base }) => base.firstSegment <= number);
  const closeBefore = (number: number): void => {
    for (const { track, base } of open.values())
      if (track.endSegment <= Math.max(number, base.firstSegment)) open.delete(track.id);
  };
  closeBefore(0);
  while (open.size > 0) {
    let number = minOf([...open.values()].map(({ base }) => base.firstSegment));
    for await (const pieces of files.segments(catalog, number, maxOf(nodes.map(({ track }) => track.endSegment)))) {
      for (const piece of pieces) {
        if (piece.cut >= cut) open.delete(piece.track);
        const node = open.get(piece.track);
        if (node !== undefined && piece.wal >= node.base.wal) node.replay.add(piece.records);
      }
      closeBefore(++number);
      if (!needs(number)) break;
    }
  }
}
