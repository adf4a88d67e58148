/**
 * Shapes on the map, and the grid cells that cover them; chosen as Redis does, since they decide the order
 * of replies.
 */

import {
  areaOf,
  type Cell,
  cellOf,
  degreesOf,
  distanceOf,
  latitudeDistanceOf,
  MAX_STEP,
  neighbour,
  type Place,
  radians,
  stepFor,
} from './geo-hash.ts';
import { contains, type Polygon } from './geo-polygon.ts';

/** Lengths in metres. */
export type Shape =
  | Polygon
  | { readonly kind: 'circle'; readonly radius: number }
  | { readonly kind: 'box'; readonly width: number; readonly height: number };

/** Distance in metres from `centre` to a place in the shape around it. Returns undefined if it is outside. */
export function distanceWithin(shape: Shape, centre: Place, place: Place): number | undefined {
  if (shape.kind === 'polygon') return contains(shape, place) ? distanceOf(centre, place) : undefined;
  if (shape.kind === 'circle') {
    const distance = distanceOf(centre, place);
    return distance > shape.radius ? undefined : distance;
  }
  if (latitudeDistanceOf(place.latitude, centre.latitude) > shape.height / 2) return undefined;
  const across = distanceOf(place, { longitude: centre.longitude, latitude: place.latitude });
  return across > shape.width / 2 ? undefined : distanceOf(centre, place);
}

interface Bounds {
  readonly west: number;
  readonly east: number;
  readonly south: number;
  readonly north: number;
}

function boundsOf(shape: Exclude<Shape, Polygon>, { longitude, latitude }: Place): Bounds {
  const [width, height] = shape.kind === 'circle' ? [shape.radius, shape.radius] : [shape.width / 2, shape.height / 2];
  const up = degreesOf(height);
  // A degree of longitude is shortest at the edge nearer to the pole.
  const edge = latitude < 0 ? latitude - up : latitude + up;
  const across = degreesOf(width) / Math.cos(radians(edge));
  return { west: longitude - across, east: longitude + across, south: latitude - up, north: latitude + up };
}

/** Offsets east and north of the nine cells, in search order. */
const AROUND: readonly (readonly [east: number, north: number])[] = [
  [0, 0],
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
  [1, 1],
  [-1, 1],
  [1, -1],
  [-1, -1],
];

/** The cells that cover a shape around `centre`, in search order and without overlap. */
export function cellsAround(shape: Shape, centre: Place): Cell[] {
  if (shape.kind === 'polygon') return cellsOver(shape.bounds);
  const bounds = boundsOf(shape, centre);
  const radius = shape.kind === 'circle' ? shape.radius : Math.hypot(shape.width / 2, shape.height / 2);
  let step = stepFor(radius, centre.latitude);
  let middle = cellOf(centre, step);
  if (step > 1 && !reaches(middle, bounds)) {
    step--;
    middle = cellOf(centre, step);
  }
  const area = areaOf(middle);
  const cells: Cell[] = [];
  for (const [east, north] of AROUND) {
    if (step >= 2) {
      if (north < 0 && area.south < bounds.south) continue;
      if (north > 0 && area.north > bounds.north) continue;
      if (east < 0 && area.west < bounds.west) continue;
      if (east > 0 && area.east > bounds.east) continue;
    }
    const cell = neighbour(middle, east, north);
    // On a coarse grid several neighbours are the same cell.
    if (!cells.some((each) => each.column === cell.column && each.row === cell.row)) cells.push(cell);
  }
  return cells;
}

/** Returns the cells of the finest grid on which three by three of them cover the bounds. */
function cellsOver({ west, east, south, north }: Bounds): Cell[] {
  for (let step = MAX_STEP; ; step--) {
    const low = cellOf({ longitude: west, latitude: south }, step);
    const high = cellOf({ longitude: east, latitude: north }, step);
    if (high.column - low.column > 2 || high.row - low.row > 2) continue;
    const cells: Cell[] = [];
    for (let row = low.row; row <= high.row; row++)
      for (let column = low.column; column <= high.column; column++) cells.push({ column, row, step });
    return cells;
  }
}

/** Whether the cells around the middle one reach beyond the bounds. */
function reaches(middle: Cell, bounds: Bounds): boolean {
  return (
    areaOf(neighbour(middle, 0, 1)).north >= bounds.north &&
    areaOf(neighbour(middle, 0, -1)).south <= bounds.south &&
    areaOf(neighbour(middle, 1, 0)).east >= bounds.east &&
    areaOf(neighbour(middle, -1, 0)).west <= bounds.west
  );
}
