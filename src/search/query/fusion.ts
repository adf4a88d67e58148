/** Combines the matches of FT.HYBRID's text query and vector query into one ranking. */

import { type ByteText, compareText } from '../../util/byte-text.ts';
import type { DistanceMetric } from './definition.ts';

/** Reciprocal rank fusion (Cormack et al., 2009), or a weighted sum of the scores. */
export type Fusion =
  | { readonly method: 'RRF'; readonly constant: number }
  | { readonly method: 'LINEAR'; readonly weights: readonly number[] };

interface Scored {
  readonly key: ByteText;
  readonly score: number;
}

export interface Fused<Hit> {
  readonly hit: Hit;
  score: number;
  /** Its score in each ranking, or undefined where it is absent. */
  readonly parts: (number | undefined)[];
}

/** Each ranking has its best match first, and so has the result. */
export function fuse<Hit extends Scored>(fusion: Fusion, rankings: readonly (readonly Hit[])[]): Fused<Hit>[] {
  const byKey = new Map<ByteText, Fused<Hit>>();
  for (const [part, hits] of rankings.entries()) {
    for (const [place, hit] of hits.entries()) {
      const fused = byKey.get(hit.key) ?? { hit, score: 0, parts: [] };
      byKey.set(hit.key, fused);
      fused.parts[part] = hit.score;
      fused.score +=
        fusion.method === 'RRF' ? 1 / (fusion.constant + place + 1) : hit.score * (fusion.weights[part] ?? 0);
    }
  }
  return [...byKey.values()].sort((a, b) => b.score - a.score || compareText(a.hit.key, b.hit.key));
}

/** Turns a distance into a score, which is 1 for the nearest possible vector of unit length. */
export function similarityOf(metric: DistanceMetric, distance: number): number {
  return metric === 'L2' ? 1 / (1 + distance) : 1 - distance / 2;
}
