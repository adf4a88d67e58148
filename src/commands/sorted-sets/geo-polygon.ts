/** The polygons of GEOSEARCH BYPOLYGON. As in Valkey, an edge is a straight line in longitude and latitude. */

import { maxOf, minOf } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';
import { type Area, type Place, radians } from './geo-hash.ts';

/** The work to test a place against one edge. */
const EDGE_COST = 5;

export interface Polygon {
  readonly kind: 'polygon';
  readonly vertices: readonly Place[];
  readonly bounds: Area;
}

export function polygonOf(vertices: readonly Place[]): Polygon {
  const longitudes = vertices.map(({ longitude }) => longitude);
  const latitudes = vertices.map(({ latitude }) => latitude);
  const bounds = { west: minOf(longitudes), east: maxOf(longitudes), south: minOf(latitudes), north: maxOf(latitudes) };
  return { kind: 'polygon', vertices, bounds };
}

/** Returns the mean of the vertices on the sphere, from which distances are measured. */
export function centreOf({ vertices }: Polygon): Place {
  let [x, y, z] = [0, 0, 0];
  for (const { longitude, latitude } of vertices) {
    x += Math.cos(radians(latitude)) * Math.cos(radians(longitude));
    y += Math.cos(radians(latitude)) * Math.sin(radians(longitude));
    z += Math.sin(radians(latitude));
  }
  return { longitude: Math.atan2(y, x) / radians(1), latitude: Math.atan2(z, Math.hypot(x, y)) / radians(1) };
}

/** A place is inside if a ray from it to the east crosses an odd number of edges. */
export function contains({ vertices, bounds }: Polygon, { longitude, latitude }: Place): boolean {
  if (longitude < bounds.west || longitude > bounds.east || latitude < bounds.south || latitude > bounds.north)
    return false;
  budget.spend(vertices.length * EDGE_COST);
  let isInside = false;
  let from = vertices.at(-1) as Place;
  for (const to of vertices) {
    if (from.latitude > latitude !== to.latitude > latitude) {
      const share = (latitude - to.latitude) / (from.latitude - to.latitude);
      if (longitude < to.longitude + share * (from.longitude - to.longitude)) isInside = !isInside;
    }
    from = to;
  }
  return isInside;
}
