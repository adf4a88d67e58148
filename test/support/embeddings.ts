/**
 * Random vectors that resemble embeddings of text. Each is the sum of a direction that all share, a main topic, a part of
 * a second topic, and noise as strong as a topic. So the clusters overlap, and many neighbours are almost equally near.
 * Some topics are far more common than others, and the variance of the elements falls by a power law.
 */

import { Prng } from '../sim/prng.ts';

export class Embeddings {
  private readonly seed: number;
  private readonly scales: Float32Array;
  private readonly shared: Float32Array;
  private readonly topics: readonly Float32Array[];

  constructor({ dimensions, topics, seed }: Record<'dimensions' | 'topics' | 'seed', number>) {
    const random = new Prng(seed).split('topics');
    const direction = (): Float32Array => Float32Array.from({ length: dimensions }, () => random.next() - 0.5);
    this.seed = random.below(2 ** 30);
    this.scales = Float32Array.from({ length: dimensions }, (_, i) => (i + 4) ** -0.5);
    this.shared = direction();
    this.topics = Array.from({ length: topics }, direction);
  }

  /** The same number always gives the same vector. */
  at(number: number): Float32Array {
    const { scales, shared, topics } = this;
    const random = new Prng(this.seed + number);
    const topic = (): Float32Array => topics[Math.floor(topics.length * random.next() ** 2)] as Float32Array;
    const [main, second, weight] = [topic(), topic(), random.next()];
    const vector = new Float32Array(scales.length);
    for (let i = 0; i < vector.length; i++) {
      const sum = (shared[i] as number) + (main[i] as number) + weight * (second[i] as number) + random.next() - 0.5;
      vector[i] = sum * (scales[i] as number);
    }
    return vector;
  }
}
