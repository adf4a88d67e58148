/** Broken versions of linked centres, which the simulation must catch. ../node/mutant-loader.ts applies them. */

import type { Patch } from '../node/mutant-loader.ts';
import type { Setting } from './scene.ts';

export interface LinkMutant extends Patch {
  /** What is broken, and what it costs. */
  readonly why: string;
  /** Overrides what a seed has drawn, to favour the mutant. */
  readonly setting?: Partial<Setting>;
}

/** No mutant needs a cluster or a large set, which take most of a run's time. */
export const HUNT_SETTING: Partial<Setting> = { hasCluster: false, hasLargeSet: false };

export const linkMutants: Readonly<Record<string, LinkMutant>> = {
  noRuns: {
    why: 'entries are merged as if a centre had only one run, so an old cut is subtracted from new additions',
    file: 'links/crdt/entries.js',
    find: 'if (a.run !== b.run)',
    replace: 'if (false)',
  },
  noRefusal: {
    why: 'a state from below the floor is merged, and brings back an entry whose cut has been removed',
    file: 'keyspace/rows/centre.js',
    find: ' && agreed >= floor',
    replace: '',
    setting: { hasProxies: true, losesCentre: false, compareSeconds: 3 },
  },
  gracePeriod: {
    why: 'the floor follows the clock instead of the proof, so cuts are removed while a centre still lacks them',
    file: 'links/floor-core.js',
    find: 'return withProgress(record, { agreed, floor });',
    replace: 'return withProgress(record, { agreed: promised, floor: Math.max(floor, promised - 4000 * 2048) });',
  },
  noComparison: {
    why: 'a new generation compares nothing, so a new centre stays empty',
    file: 'links/comparison.js',
    find: 'nextSlot: 0',
    replace: 'nextSlot: SLOT_COUNT',
    setting: { centres: 3, losesCentre: true },
  },
};
