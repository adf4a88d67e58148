/** Random vectors for tests. */

import { Prng } from '../sim/prng.ts';

/** Returns a source of FP32 blobs that, like embeddings, vary in fewer directions than they have dimensions. */
export function vectorSource(dimensions: number, directions = 8): () => Uint8Array {
  const random = new Prng(dimensions);
  const draw = (): number[] => Array.from({ length: directions }, () => random.next() - random.next());
  const basis = Array.from({ length: dimensions }, draw);
  return () => {
    const weights = draw();
    const values = basis.map((row) => row.reduce((sum, value, i) => sum + value * (weights[i] as number), 0));
    return new Uint8Array(Float32Array.from(values).buffer);
  };
}

/** Returns the share of the ten nearest elements that VSIM finds with these options. */
export async function recallOf(
  search: (...words: (string | Uint8Array)[]) => Promise<unknown>,
  next: () => Uint8Array,
  options: readonly string[] = [],
): Promise<number> {
  let found = 0;
  for (let i = 0; i < 20; i++) {
    const query = ['FP32', next(), ...options];
    const truth = (await search(...query, 'TRUTH')) as string[];
    found += ((await search(...query)) as string[]).filter((name) => truth.includes(name)).length;
  }
  return found / 200;
}
