/** Counts keys by their prefixes, in bounded memory. */

const MAX_DEPTH = 6;
const MAX_CHILDREN = 200;
const MAX_PREFIX_BYTES = 256;

/** Each level has a limit of its own, so that ids deep in the tree leave room for new prefixes at its top. */
const MAX_PER_LEVEL = 5_000;

export interface Branch {
  /** It ends with the separator, except at the root. */
  readonly prefix: string;
  keys: number;
  /** The keys with a longer prefix for which there was no room. */
  unlisted: number;
  readonly children: Map<string, Branch>;
}

export class PrefixTree {
  readonly root = newBranch('');
  private readonly separator: string;
  private readonly levelSizes: number[] = [];

  constructor(separator: string) {
    this.separator = separator;
  }

  add(key: string): void {
    let branch: Branch | undefined = this.root;
    for (let depth = 0; branch !== undefined; depth++) {
      branch.keys++;
      const at: number = key.indexOf(this.separator, branch.prefix.length);
      if (at < 0) return;
      const prefix: string = key.slice(0, at + this.separator.length);
      branch = branch.children.get(prefix) ?? this.grow(branch, prefix, depth);
    }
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

function newBranch(prefix: string): Branch {
  return { prefix, keys: 0, unlisted: 0, children: new Map() };
}
