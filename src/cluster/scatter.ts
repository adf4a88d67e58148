/**
 * The settings by which placement chooses replica sets (replica-sets.ts). The topology document stores them only with the
 * feature `scatter-width`. Until then the cluster's id implies them, so a new cluster needs no format that a release lacks.
 * Big-endian:
 *
 * ```
 * u16 width | u16 places, each: u32 member id, u32 place
 * ```
 */

import type { ByteReader, ByteWriter } from '../util/byte-cursor.ts';
import { isFoundedNarrow } from './cluster-id.ts';
import type { MemberId } from './member.ts';

export const MAX_SCATTER_WIDTH = 1_024;

export interface Scatter {
  /** With how many other machines a machine should share slots, or 0 for any number. */
  readonly width: number;
  /** The place in the rings of each machine that has replaced another, by its first member. Any other's place is its id. */
  readonly places: ReadonlyMap<MemberId, number>;
}

/** The default of a new cluster. With three replicas or more it is one ring. */
export const NARROW: Scatter = { width: 4, places: new Map() };

const UNLIMITED: Scatter = { width: 0, places: new Map() };

export function defaultScatterOf(clusterId: string): Scatter {
  return isFoundedNarrow(clusterId) ? NARROW : UNLIMITED;
}

export function placeOf({ places }: Scatter, { id }: { readonly id: MemberId }): number {
  return places.get(id) ?? id;
}

export function writeScatter(writer: ByteWriter, { width, places }: Scatter): void {
  writer.u16(width).u16(places.size);
  for (const [id, place] of places) writer.u32(id).u32(place);
}

/** Throws `DamagedError`. */
export function readScatter(reader: ByteReader): Scatter {
  const width = reader.u16();
  return { width, places: new Map(Array.from({ length: reader.u16() }, () => [reader.u32(), reader.u32()])) };
}
