/** Decides which cuts can be restored: those at which the archive has a majority of the replicas of every slot. */

import { stretchesOf } from '../../cluster/slot-stretches.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { NODE_SETTINGS } from '../../keyspace/rows/cut-mark.ts';
import { must } from '../../util/assert.ts';
import { type Base, baseAt, type Catalog, type CutRange, type Track } from './catalog.ts';

/** What matters here of a topology. A standalone node has epoch 0, and needs nobody else. */
export interface Placement {
  readonly cluster: string;
  readonly epoch: number;
  /** The distinct sets of replicas, by identity. A slot that is moving has two. */
  readonly replicaSets: readonly (readonly string[])[];
  /** The client address of each member, by identity. */
  readonly addresses?: ReadonlyMap<string, string>;
}

export function placementOf(settings: Uint8Array): Placement {
  const { topology } = NODE_SETTINGS.decode(settings);
  if (topology.length === 0) return { cluster: '', epoch: 0, replicaSets: [] };
  const { clusterId, epoch, members, slots } = decodeTopology(topology);
  const names = new Map(members.map(({ id, identity }) => [id, identity]));
  const all = stretchesOf(slots).flatMap(({ entry: { replicas } }) => [replicas.current, replicas.incoming]);
  const distinct = new Map(
    all.filter((ids) => ids.length > 0).map((ids) => [ids.toSorted((a, b) => a - b).join(), ids]),
  );
  return {
    cluster: clusterId,
    epoch,
    replicaSets: [...distinct.values()].map((ids) => ids.map((id) => names.get(id) ?? '')),
    addresses: new Map(members.map((member) => [member.identity, formatHostPort(member)])),
  };
}

/** A node's part of a cut. */
export interface Share {
  readonly track: Track;
  readonly base: Base;
  readonly settings: string;
}

/** Returns one share for each node that the archive has at this cut. */
export function sharesAt({ tracks, lostSettings }: Catalog, cut: number): Share[] {
  const shares = new Map<string, Share>();
  for (const track of tracks) {
    const base = baseAt(track, cut);
    const span = track.spans.findLast(({ from }) => from <= cut);
    if (base !== undefined && span !== undefined && cut <= span.to && !lostSettings.includes(span.settings))
      shares.set(track.node, { track, base, settings: span.settings });
  }
  return [...shares.values()];
}

/** `placements` has the placement for each name of settings in the catalog. */
export function windowsOf(catalog: Catalog, placements: ReadonlyMap<string, Placement>): CutRange[] {
  const changes = catalog.tracks.flatMap(({ spans, bases }) => [
    ...spans.flatMap(({ from, to }) => [from, to + 1]),
    ...bases.flatMap(({ cut, lastCut = cut }) => [cut + 1, lastCut + 1]),
  ]);
  const edges = [...new Set(changes.map((cut) => Math.max(cut, catalog.horizon)))].sort((a, b) => a - b);
  const windows: CutRange[] = [];
  for (const [i, from] of edges.slice(0, -1).entries()) {
    if (!isComplete(sharesAt(catalog, from), placements)) continue;
    const [last, to] = [windows.at(-1), (edges[i + 1] as number) - 1];
    if (last?.to === from - 1) last.to = to;
    else windows.push({ from, to });
  }
  return windows;
}

function isComplete(shares: readonly Share[], placements: ReadonlyMap<string, Placement>): boolean {
  const nodes = new Set(shares.map(({ track }) => track.node));
  const [newest] = shares
    .map(({ settings }) => must(placements.get(settings), 'the settings of a span are loaded'))
    .sort((a, b) => b.epoch - a.epoch);
  return newest?.replicaSets.every((set) => 2 * set.filter((node) => nodes.has(node)).length > set.length) === true;
}

/**
 * Returns the address of each node that was a replica at a time for which its WAL has not been read, by identity. Such a
 * node may have left the cluster while no archiver was running.
 */
export function unreadReplicas({ tracks }: Catalog, placements: ReadonlyMap<string, Placement>): Map<string, string> {
  const lastTracks = new Map(tracks.map((track) => [track.node, track]));
  const unread = new Map<string, string>();
  for (const { epoch, replicaSets, addresses } of placements.values()) {
    for (const node of new Set(replicaSets.flat())) {
      const track = lastTracks.get(node);
      const address = track?.address ?? addresses?.get(node);
      const readEpoch = placements.get(track?.mark?.settings ?? '')?.epoch ?? 0;
      if (address !== undefined && readEpoch <= epoch) unread.set(node, address);
    }
  }
  return unread;
}

/** Each gap is given by the last cut before it and the first one after it. */
export function gapsOf({ windows }: Catalog): CutRange[] {
  return windows.slice(1).map(({ from }, i) => ({ from: (windows[i] as CutRange).to, to: from }));
}
