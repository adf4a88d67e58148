/** Points on the Earth, and circles around them. */

import { parseNumber } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { GeoNode, GeoPoint } from './query.ts';

/** The radius of the Earth and the highest latitude, as for GEOADD. */
const EARTH_METRES = 6372797.560856;
const MAX_LATITUDE = 85.05112878;

const RADIANS = Math.PI / 180;

const UNIT_METRES: Readonly<Record<GeoNode['unit'], number>> = { m: 1, km: 1000, mi: 1609.34, ft: 0.3048 };

export function isUnit(word: string): word is GeoNode['unit'] {
  return Object.hasOwn(UNIT_METRES, word);
}

export function isOnMap({ longitude, latitude }: GeoPoint): boolean {
  return Math.abs(longitude) <= 180 && Math.abs(latitude) <= MAX_LATITUDE;
}

/** Parses `longitude,latitude`, where a space may stand for the comma. */
export function parsePoint(text: ByteText): GeoPoint | undefined {
  const parts = text.trim().split(/[, ] */, 3);
  const [longitude, latitude] = parts.map(parseNumber);
  if (parts.length !== 2 || longitude === undefined || latitude === undefined) return undefined;
  const point = { longitude, latitude };
  return isOnMap(point) ? point : undefined;
}

/** The radius as an angle at the center of the Earth, in radians. */
function angleOf({ radius, unit }: GeoNode): number {
  return (radius * UNIT_METRES[unit]) / EARTH_METRES;
}

/** The distance as an angle at the center of the Earth, by the haversine formula. */
function angleBetween(a: GeoPoint, b: GeoPoint): number {
  const north = Math.sin(((b.latitude - a.latitude) * RADIANS) / 2);
  const east = Math.sin(((b.longitude - a.longitude) * RADIANS) / 2);
  const haversine = north ** 2 + Math.cos(a.latitude * RADIANS) * Math.cos(b.latitude * RADIANS) * east ** 2;
  return 2 * Math.asin(Math.sqrt(Math.min(haversine, 1)));
}

export function metresBetween(a: GeoPoint, b: GeoPoint): number {
  return angleBetween(a, b) * EARTH_METRES;
}

export function isInCircle(circle: GeoNode, point: GeoPoint): boolean {
  return angleBetween(circle.center, point) <= angleOf(circle);
}

/** More than any rounding error of `isInCircle`, in degrees. */
const MARGIN = 1e-6;

/** How far the circle extends from its center, in degrees. The longitude is 180 if it contains a pole. */
export function extentOf(circle: GeoNode): GeoPoint {
  const angle = angleOf(circle);
  const latitude = angle / RADIANS + MARGIN;
  if (Math.abs(circle.center.latitude) + latitude >= 90) return { longitude: 180, latitude };
  const longitude = Math.asin(Math.sin(angle) / Math.cos(circle.center.latitude * RADIANS)) / RADIANS + MARGIN;
  return { longitude, latitude };
}
