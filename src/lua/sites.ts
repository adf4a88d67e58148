/**
 * Sites: the places in a chunk where an error may be raised. Compiled code leaves the number of a site in `run.site`
 * before it calls something, which costs one store, and passes it along where an operator leaves the fast path; line
 * and names are looked up only when there is an error.
 *
 * Numbers are given out in blocks. A chunk that is no longer in use gives its blocks back.
 */

/** What an operand is called in messages: `global 'x'`. */
export interface Operand {
  readonly what: 'global' | 'local' | 'upvalue' | 'field' | 'method' | 'generator';
  readonly name: string;
}

/** The function that a `for … in` calls: only library functions call it so. */
export const GENERATOR: Operand = { what: 'generator', name: '(for generator)' };

export interface Site {
  readonly line: number;
  /** The callee of a call, or the operands of an operator. */
  readonly operands: readonly (Operand | undefined)[];
  readonly isCall: boolean;
}

/** The sites of one chunk. */
export class Sites {
  /** How errors show the chunk: `user_script`, `[string "return x"]`. */
  readonly chunkName: string;
  /** The name that it was given: `@user_script`. */
  readonly source: string;
  readonly first: number;
  readonly list: Site[] = [];

  constructor(chunkName: string, source: string) {
    this.chunkName = chunkName;
    this.source = source;
    this.first = nextBlock * BLOCK;
  }

  /** Returns the number of a new site. */
  add(line: number, operands: Site['operands'] = [], isCall = false): number {
    return this.first + this.list.push({ line, operands, isCall }) - 1;
  }

  /** To be called when all have been added, before any other `Sites` is made. */
  keep(): void {
    const end = nextBlock + Math.max(Math.ceil(this.list.length / BLOCK), 1);
    const reference = new WeakRef(this);
    for (let block = nextBlock; block < end; block++) blocks.set(block, reference);
    gone.register(this, [nextBlock, end]);
    nextBlock = end < MAX_BLOCKS ? end : 1;
    // After a wrap-around, old chunks may still be in use.
    while (blocks.get(nextBlock)?.deref() !== undefined) nextBlock++;
  }
}

const BLOCK = 64;

/** Numbers stay below 2^30, which V8 keeps without a box. */
const MAX_BLOCKS = 2 ** 24 - 2 ** 16;

/** Block 0 is for calls that come from no chunk. */
let nextBlock = 1;
const blocks = new Map<number, WeakRef<Sites>>();
const gone = new FinalizationRegistry<readonly [number, number]>(([from, to]) => {
  for (let block = from; block < to; block++) if (blocks.get(block)?.deref() === undefined) blocks.delete(block);
});

/** The site of a call from a library. Errors there have no source position. */
export const NO_SITE = 0;

export function sitesOf(site: number): Sites | undefined {
  return site === NO_SITE ? undefined : blocks.get(Math.floor(site / BLOCK))?.deref();
}

export function siteAt(site: number): Site | undefined {
  const sites = sitesOf(site);
  return sites?.list[site - sites.first];
}

/** `user_script:1: `, or nothing. */
export function placeText(site: number): string {
  const sites = sitesOf(site);
  return sites === undefined ? '' : `${sites.chunkName}:${sites.list[site - sites.first]?.line}: `;
}

/** Room for the name of a chunk in errors, and in those of its syntax. */
const SHOWN = 60;
export const SHOWN_IN_SYNTAX = 80;

/** How Lua shows a chunk of this name: `=name` and `@file` without the sign, other texts as `[string "…"]`. */
export function shownName(given: string, most = SHOWN): string {
  const [source = ''] = given.split('\0', 1);
  if (source.startsWith('=')) return source.slice(1, most);
  if (source.startsWith('@')) {
    const file = source.slice(1);
    const room = most - 8;
    return file.length > room ? `...${file.slice(file.length - room)}` : file;
  }
  const [line = ''] = source.split(/[\r\n]/, 1);
  const room = most - 17;
  const isCut = line.length < source.length || line.length > room;
  return `[string "${isCut ? `${line.slice(0, room)}...` : line}"]`;
}
