/**
 * Builds the HNSW graph that Redis expects in a dumped vector set, since it builds none while loading.
 *
 * Each layer is the union of several paths through all its nodes. A path visits the groups of a new rough clustering, and
 * within a group always goes to the nearest node that it has no link to yet. So a layer is connected, its links are mutual
 * and mostly short, and a node gets at most two from each path.
 */

import { encodeNode, type GraphElement, roomForLinks, type VectorElement } from './rdb-form.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { Sliced } from '../sliced.ts';
import { Clustering, type Point } from './clustering.ts';
import type { Layout } from './layout.ts';
import { numbersIn, type Space } from './space.ts';

const MAX_PATHS = 12;
const GROUP_SIZE = 64;

/** One in this many nodes of a layer is also in the next. */
const LAYER_RATIO = 4;

/** The work of making or encoding a node. */
const NODE_COST = 5_000;

interface Node extends Point {
  readonly index: number;
  readonly layers: number[][];
}

export function* withGraph({ space, shape }: Layout, elements: readonly VectorElement[]): Sliced<GraphElement[]> {
  const pacer = new Pacer();
  const clustering = new Clustering(space, 1);
  const nodes: Node[] = [];
  for (const [index, element] of elements.entries()) {
    const layers: number[][] = [[]];
    for (let rank = index + 1; rank % LAYER_RATIO === 0; rank /= LAYER_RATIO) layers.push([]);
    nodes.push({ index, vector: numbersIn(space.pack(element)), layers });
    budget.spend(NODE_COST + space.packedBytes);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  for (let layer = 0, members = nodes; members.length > 1; layer++) {
    const paths = Math.min(MAX_PATHS, roomForLinks(shape.m, layer) >> 1);
    for (let i = 0; i < paths; i++) yield* addPath(space, yield* clustering.groups(members, GROUP_SIZE), layer, pacer);
    members = members.filter(({ layers }) => layers.length > layer + 1);
  }
  const linked: GraphElement[] = [];
  for (const { index, layers } of nodes) {
    linked.push({ ...(elements[index] as VectorElement), node: encodeNode(index, layers, shape.m) });
    budget.spend(NODE_COST);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return linked;
}

function* addPath(space: Space, groups: readonly (readonly Node[])[], layer: number, pacer: Pacer): Sliced<void> {
  const probe = new Float64Array(space.dimensions);
  let last: Node | undefined;
  for (const group of groups) {
    const left = [...group];
    last ??= left.pop() as Node;
    while (left.length > 0) {
      const links = last.layers[layer] as number[];
      space.direction(last.vector, probe.fill(0));
      let [nearest, best] = [0, -Infinity];
      for (let i = 0; i < left.length; i++) {
        const { index, vector } = left[i] as Node;
        const cosine = links.includes(index) ? -Infinity : space.dot(probe, vector);
        if (cosine > best) [nearest, best] = [i, cosine];
      }
      const [next] = left.splice(nearest, 1) as [Node];
      if (best > -Infinity) {
        links.push(next.index);
        next.layers[layer]?.push(last.index);
      }
      last = next;
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
  }
}
