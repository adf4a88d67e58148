/**
 * Lists the leaves of a tree of partitions, roughly from the nearest to the farthest. It is a beam search that can go on
 * until every leaf was listed: a partition is taken from a level only while `width` others compete with it, or all that
 * are left.
 */

import { Heap } from '../../util/heap.ts';
import { ID_BYTES, type Layout } from './layout.ts';
import { numbersIn } from './space.ts';

export interface NearPartition {
  readonly id: number;
  readonly cosine: number;
  /** Its branch, and where its centroid is in that branch. Both are 0 for the root. */
  readonly parent: number;
  readonly offset: number;
}

export class NearestLeaves {
  private readonly layout: Layout;
  private readonly readBranch: (id: number) => Uint8Array;
  private readonly probe: Float64Array;
  private readonly width: number;
  /** The candidates of each level, from the leaves up. */
  private readonly levels: Heap<NearPartition>[];

  constructor(layout: Layout, readBranch: (id: number) => Uint8Array, probe: Float64Array, width: number) {
    this.layout = layout;
    this.readBranch = readBranch;
    this.probe = probe;
    this.width = width;
    this.levels = Array.from({ length: layout.height + 1 }, () => new Heap<NearPartition>(nearerFirst));
    this.levels[layout.height]?.push({ id: layout.root, cosine: 1, parent: 0, offset: 0 });
  }

  /** Throws `Miss`, unless `widen` has just returned false. */
  next(): NearPartition | undefined {
    while (this.widen());
    return this.levels[0]?.pop();
  }

  /** Reads one more branch. Returns false if `next` needs none. After a `Miss` it can be called again. */
  widen(level = 0): boolean {
    const candidates = this.levels[level] as Heap<NearPartition>;
    const above = this.levels[level + 1];
    if (above === undefined || candidates.size >= this.width) return false;
    if (this.widen(level + 1)) return true;
    const parent = above.top?.id;
    if (parent === undefined) return false;
    const branch = numbersIn(this.readBranch(parent));
    above.pop();
    const { centroids, childBytes } = this.layout;
    for (let offset = 0; offset < branch.byteLength; offset += childBytes) {
      const id = branch.getUint32(offset + childBytes - ID_BYTES);
      candidates.push({ id, cosine: centroids.dot(this.probe, branch, offset), parent, offset });
    }
    return true;
  }
}

function nearerFirst(a: NearPartition, b: NearPartition): number {
  return b.cosine - a.cosine;
}
