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
];
