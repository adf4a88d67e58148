/** The commands for a vector set. VADD quantizes a vector again, so the follower's may differ by one rounding step. */

import { ENTRY } from '../../../commands/vector-sets/layout.ts';
import { lengthOf, numbersIn } from '../../../commands/vector-sets/space.ts';
import type { VectorSet } from '../../../commands/vector-sets/vector-set-row.ts';
import { copyOf, EMPTY } from '../../../util/bytes.ts';
import type { Patch } from './patch.ts';

const LEAF_BYTES = 4;

const OPTIONS = { f32: 'NOQUANT', int8: 'Q8', bin: 'BIN' } as const;

/** Returns false if VADD cannot make the vectors: they are reduced, or not finite. Throws `Miss` and `DamagedError`. */
export function patchVectorSet(patch: Patch, set: VectorSet): boolean {
  const { space, shape } = set.layout;
  if (shape.inputDimensions > 0) return false;
  const byName = new Map(patch.cells([ENTRY], LEAF_BYTES).map((cell) => [cell.name.slice(1 + LEAF_BYTES), cell]));
  const removed: Uint8Array[] = [];
  let areFinite = true;
  patch.each([...byName.values()], ({ key }) => {
    const name = key.subarray(LEAF_BYTES);
    const element = set.get(name);
    if (element === undefined) {
      removed.push(name);
      return;
    }
    const direction = space.direction(numbersIn(space.pack(element)));
    const scale = element.norm / (lengthOf(direction) || 1);
    const values = new Uint8Array(4 * direction.length);
    const numbers = numbersIn(values);
    for (const [i, value] of direction.entries()) numbers.setFloat32(4 * i, value * scale, true);
    areFinite &&= Number.isFinite(scale);
    patch.count(values.length + (element.attributes?.length ?? 0));
    patch.add('VADD', ['FP32', values, name, OPTIONS[shape.quantization], 'M', shape.m]);
    patch.add('VSETATTR', [name, copyOf(element.attributes ?? EMPTY)]);
  });
  for (const name of removed) patch.add('VREM', [name]);
  return areFinite;
}
