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

interface Arc {
  readonly first: number;
  slots: number;
  readonly opacity: number;
}

function arcsOf(ranges: readonly Range[]): Arc[] {
  const held = new Uint8Array(SLOTS);
  for (const [first, last] of ranges) held.fill(1, first, last + 1);
  const arcs: Arc[] = [];
  for (let first = 0; first < SLOTS; first += SECTOR_SLOTS) {
    const count = held.subarray(first, first + SECTOR_SLOTS).reduce((sum, one) => sum + one, 0);
    const opacity = Math.ceil((SHADES * count) / SECTOR_SLOTS) / SHADES;
    const previous = arcs.at(-1);
    if (previous?.opacity === opacity) previous.slots += SECTOR_SLOTS;
    else arcs.push({ first, slots: SECTOR_SLOTS, opacity });
  }
  return arcs.filter(({ opacity }) => opacity > 0);
}

interface ArcsProps {
  readonly ranges: readonly Range[];
  readonly radius: number;
  readonly width: number;
}

function Arcs({ ranges, radius, width }: ArcsProps): VNode {
  const arcs = useMemo(() => arcsOf(ranges), [ranges]);
  const perSlot = (2 * Math.PI * radius) / SLOTS;
  return (
    <g stroke-width={width}>
      {arcs.map(({ first, slots, opacity }) => (
        <circle
          key={first}
          r={radius}
          opacity={opacity}
          stroke-dasharray={`${slots * perSlot} ${SLOTS * perSlot}`}
          transform={`rotate(${angleOf(first)})`}
        />
      ))}
    </g>
  );
}

/** Slot 0 is at the top. */
function angleOf(slot: number): number {
  return (360 * slot) / SLOTS - 90;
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
      {slot !== undefined && <line x1={INNER_RADIUS - 5} x2={100} transform={`rotate(${angleOf(slot)})`} />}
      <text class="figure" y={2}>
        {countText(slot ?? SLOTS)}
      </text>
      <text y={15}>{slot === undefined ? `slots × ${copies}` : 'slot'}</text>
    </svg>
  );
}
