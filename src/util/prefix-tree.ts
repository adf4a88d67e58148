/** Counts a sample of keys and their bytes by prefix, in bounded memory. The web console uses it too. */

const MAX_DEPTH = 6;
const MAX_CHILDREN = 200;
const MAX_PREFIX_BYTES = 256;

/** Each level has a limit of its own, so that ids deep in the tree leave room for new prefixes at its top. */
const MAX_PER_LEVEL = 5_000;

export interface Branch {
  /** It ends with the separator, except at the root. */
  readonly prefix: string;
  keys: number;
  bytes: number;
  /** The keys with a longer prefix for which there was no room. */
  unlisted: number;
  readonly children: Map<string, Branch>;
}

export class PrefixTree {
  readonly root = newBranch('');
  /** The keys of the whole database, and the time at which they were counted. */
  total = { keys: 0, atMs: 0 };
  private readonly separator: string;
  private readonly levelSizes: number[] = [];

  constructor(separator: string) {
    this.separator = separator;
  }

  add(key: string, bytes: number): void {
    let branch: Branch | undefined = this.root;
    for (let depth = 0; branch !== undefined; depth++) {
      branch.keys++;
      branch.bytes += bytes;
      const at: number = key.indexOf(this.separator, branch.prefix.length);
      if (at < 0) return;
      const prefix: string = key.slice(0, at + this.separator.length);
      branch = branch.children.get(prefix) ?? this.grow(branch, prefix, depth);
    }
  }

  /** Scales an amount of the sample up to the whole database. */
  estimate(sampled: number): number {
    return this.root.keys === 0 ? 0 : sampled * Math.max(1, this.total.keys / this.root.keys);
  }

  /**
   * Returns the bytes a second by which the branch has grown since an earlier sample. SCAN begins with the same slots
   * each time, so most of the error of the two samples cancels out.
   */
  growthOf({ prefix, bytes }: Branch, earlier: PrefixTree): number {
    const grown = this.estimate(bytes) - earlier.estimate(earlier.bytesUnder(prefix));
    return (1000 * grown) / Math.max(1, this.total.atMs - earlier.total.atMs);
  }

  private bytesUnder(prefix: string): number {
    let branch: Branch | undefined = this.root;
    while (branch !== undefined && branch.prefix !== prefix) {
      const end: number = prefix.indexOf(this.separator, branch.prefix.length) + this.separator.length;
      branch = branch.children.get(prefix.slice(0, end));
    }
    return branch?.bytes ?? 0;
  }

  private grow(parent: Branch, prefix: string, depth: number): Branch | undefined {
    const size = this.levelSizes[depth] ?? 0;
    if (
      depth >= MAX_DEPTH ||
      size >= MAX_PER_LEVEL ||
      parent.children.size >= MAX_CHILDREN ||
      prefix.length > MAX_PREFIX_BYTES
    ) {
      parent.unlisted++;
      return undefined;
    }
    const child = newBranch(prefix);
    this.levelSizes[depth] = size + 1;
    parent.children.set(prefix, child);
    return child;
  }
}

/** The largest come first. */
export function childrenOf({ children }: Branch): Branch[] {
  return [...children.values()].sort((a, b) => b.bytes - a.bytes || b.keys - a.keys || (a.prefix < b.prefix ? -1 : 1));
}

function newBranch(prefix: string): Branch {
  return { prefix, keys: 0, bytes: 0, unlisted: 0, children: new Map() };
}
