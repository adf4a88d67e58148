/** What may still exceed the bounds, and why. docs/limits.md lists the same. An entry that excuses nothing fails the walk. */

import type { Way } from './heavy-scene.ts';

export interface Stopper {
  /** Each pattern is matched against the case, and must excuse something. */
  readonly cases: readonly RegExp[];
  /** The default is every way. */
  readonly ways?: readonly Way[];
  /** `home` is the client's node. */
  readonly stops: 'home' | 'any node';
  readonly why: string;
}

export const STOPPERS: readonly Stopper[] = [
  {
    cases: [/./],
    ways: ['multi', 'script'],
    stops: 'home',
    why: 'The commands of an EXEC or a script see one another, so some of them run in one tick.',
  },
  {
    cases: [/^(?:MSETNX|MSETEX|PFMERGE|PFCOUNT|LMPOP|BLPOP|BRPOP|WATCH) .*\[@/],
    stops: 'home',
    why: 'What they do with one key depends on all the others.',
  },
  {
    cases: [/^(?:ARSET|ARRING|BF\.(?:MADD|INSERT)|CF\.INSERT(?:NX)?|TOPK\.(?:ADD|INCRBY)) .*\[/],
    stops: 'home',
    why: 'They have no slices. With very many items they leave their usual path.',
  },
  {
    cases: [/^(?:DIGEST|FT\.DICTDUMP|XINFO STREAM|MEMORY USAGE|TOPK\.QUERY) /],
    stops: 'any node',
    why: 'These rare reads have no slices. They run at one replica of their key.',
  },
  {
    cases: [/^GEORADIUS(?:BYMEMBER)? /],
    stops: 'home',
    why: 'They count as writes, so a cluster runs them under locks.',
  },
  {
    cases: [/^(?:APPEND|SETRANGE) /, /^DELEX .* IFDNE /, /^(?:ARDELRANGE|ARRING) /, /^SORT .* BY /],
    stops: 'any node',
    why: 'They have no slices, and their few arguments do not show the coordinator that they are long.',
  },
  {
    cases: [/^Z(?:UNION|INTER|DIFF)STORE /],
    stops: 'any node',
    why: 'A replica sends the cells that a transaction at another node reads in slices of 256 KiB, however small they are.',
  },
  {
    cases: [/^SUNION \[/],
    stops: 'any node',
    why: 'Each replica reads its keys of such a read for one request.',
  },
];
