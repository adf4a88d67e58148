/** The WebAssembly instance of kernels.wat, and the layout of its memory. A thread creates it when it first needs it. */

import { KERNELS_BASE64 } from './kernels-binary.ts';

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly widen: (from: number, to: number, count: number) => void;
  readonly squaredDistance: (a: number, b: number, groups: number) => number;
  readonly innerProduct: (a: number, b: number, groups: number) => number;
  readonly mix: (from: number, to: number, bytes: number, seed: number) => void;
  readonly distances: (point: number, others: number, bytes: number, count: number, to: number) => void;
  readonly subtract: (point: number, other: number, bytes: number, weight: number) => number;
  readonly toPlanes: (point: number, bytes: number, scale: number, to: number) => void;
  readonly select: (ids: number, count: number, bits: number, to: number) => number;
  readonly estimate: (
    planes: number,
    words: number,
    codes: number,
    places: number,
    count: number,
    to: number,
    perOffset: number,
    perFactor: number,
    perMismatch: number,
    limit: number,
  ) => number;
}

/** TypeScript declares this global only together with those of browsers. */
declare const WebAssembly: {
  readonly Module: new (binary: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: Exports };
};

export interface Kernels extends Exports {
  readonly integers: Int32Array;
  readonly floats: Float32Array;
  readonly doubles: Float64Array;
}

export const MAX_ELEMENTS = 65_536;
export const MAX_CENTROID_BYTES = 2 * 2 ** 20;
export const BITSET_AREA_BYTES = 2 ** 20;

/** The surplus holds padding, and keeps the areas from competing for the same sets of the processor's cache. */
const AREA_BYTES = 8 * MAX_ELEMENTS + 832;
const areaAt = (number: number): number => 64 + number * AREA_BYTES;

/**
 * Addresses. `QUERY` belongs to exact.ts, `CENTROIDS` to centroids.ts and `BITSETS` to bitsets.ts. Any call may overwrite
 * the others.
 */
export const memoryArea = {
  FIRST: areaAt(0),
  SECOND: areaAt(1),
  THIRD: areaAt(2),
  RESULTS: areaAt(3),
  QUERY: areaAt(4),
  CENTROIDS: areaAt(5),
  BITSETS: areaAt(5) + MAX_CENTROID_BYTES,
} as const;

let instance: Kernels | undefined;

export function kernels(): Kernels {
  return (instance ??= instantiate());
}

function instantiate(): Kernels {
  const { exports } = new WebAssembly.Instance(new WebAssembly.Module(Buffer.from(KERNELS_BASE64, 'base64')));
  const { buffer } = exports.memory;
  return {
    ...exports,
    integers: new Int32Array(buffer),
    floats: new Float32Array(buffer),
    doubles: new Float64Array(buffer),
  };
}
