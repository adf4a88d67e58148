/** The ring of slots, with a track for each member that is coloured where the member is a replica. */

import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Value } from '../../src/console/api.ts';
import { countText } from '../lib/format.ts';
import { type Loaded, useLoad } from '../lib/hooks.ts';
import { mapsIn, numberIn, pairsIn } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { type Cluster, numberOf } from './cluster-state.ts';

export const SLOTS = 16_384;

/** A sector is the finest detail that is drawn. The more of its slots a member holds, the stronger is its colour. */
const SECTOR_SLOTS = 64;
const SHADES = 4;

const OUTER_RADIUS = 96;
const INNER_RADIUS = 44;
const MAX_TRACK_WIDTH = 14;

export type Range = readonly [first: number, last: number];

export interface Holdings {
  readonly slots: readonly Range[];
  readonly incoming: readonly Range[];
}

/** By member number. */
export type RingMap = ReadonlyMap<number, Holdings>;

export function useRing({ cluster, isStandalone }: Cluster): Loaded<RingMap> {
  const rangesIn = (value: Value): Range[] => pairsIn(value).map(([first, last]) => [numberIn(first), numberIn(last)]);
  const load = async (): Promise<RingMap> => {
    if (isStandalone) return new Map([[0, { slots: [[0, SLOTS - 1]], incoming: [] }]]);
    const members = mapsIn(await call(['KV.RING']));
    return new Map(
      members.map((map) => [
        map.number('member'),
        { slots: rangesIn(map.get('slots')), incoming: rangesIn(map.get('incoming')) },
      ]),
    );
  };
  return useLoad(load, [cluster['cluster_current_epoch']]);
}

export function covers(ranges: readonly Range[], slot: number): boolean {
  return ranges.some(([first, last]) => first <= slot && slot <= last);
}

/** Slot 0 is at the top. */
function pointAt(slot: number, radius: number): string {
  const angle = (2 * Math.PI * slot) / SLOTS;
  return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
}

/** One path for each shade, the lightest first. A sector is so short that a line can stand for its arc. */
function pathsOf(ranges: readonly Range[], radius: number): string[] {
  const held = new Uint8Array(SLOTS);
  for (const [first, last] of ranges) held.fill(1, first, last + 1);
  const paths = Array.from({ length: SHADES + 1 }, () => '');
  let previous = 0;
  for (let first = 0; first < SLOTS; first += SECTOR_SLOTS) {
    const count = held.subarray(first, first + SECTOR_SLOTS).reduce((sum, one) => sum + one, 0);
    const shade = Math.ceil((SHADES * count) / SECTOR_SLOTS);
    paths[shade] +=
      `${shade === previous ? '' : `M${pointAt(first, radius)}`}L${pointAt(first + SECTOR_SLOTS, radius)}`;
    previous = shade;
  }
  return paths.slice(1);
}

function Arcs({ ranges, radius, width }: { ranges: readonly Range[]; radius: number; width: number }): VNode {
  const paths = useMemo(() => pathsOf(ranges, radius), [ranges, radius]);
  return (
    <g stroke-width={width}>
      {paths.map((path, i) => (
        <path key={i} d={path} opacity={(i + 1) / SHADES} />
      ))}
    </g>
  );
}

interface RingProps {
  readonly cluster: Cluster;
  readonly ring: RingMap;
  /** The slot that the needle points at. */
  readonly slot?: number | undefined;
}

export function Ring({ cluster: { nodes, cluster }, ring, slot }: RingProps): VNode {
  const step = Math.min(MAX_TRACK_WIDTH, (OUTER_RADIUS - INNER_RADIUS) / nodes.length);
  const copies = Math.min(nodes.length, numberOf(cluster, 'cluster_replicas') || 1);
  return (
    <svg class="ring" viewBox="-100 -100 200 200" role="img" aria-label="The slots of each node">
      {nodes.map(({ number, address, color, state }, i) => {
        const { slots = [], incoming = [] } = ring.get(number) ?? {};
        const radius = OUTER_RADIUS - (i + 0.5) * step;
        return (
          <g key={number} fill="none" stroke={color}>
            <title>{`${address} is ${state}`}</title>
            <circle class="track" r={radius} stroke-width={0.78 * step} />
            <Arcs ranges={slots} radius={radius} width={0.78 * step} />
            <Arcs ranges={incoming} radius={radius} width={0.22 * step} />
          </g>
        );
      })}
      {slot !== undefined && <path class="needle" d={`M${pointAt(slot, INNER_RADIUS - 5)}L${pointAt(slot, 100)}`} />}
      <text class="figure" y={2}>
        {countText(slot ?? SLOTS)}
      </text>
      <text y={15}>{slot === undefined ? `slots × ${copies}` : 'slot'}</text>
    </svg>
  );
}
