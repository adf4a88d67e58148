/** Wrong ways to merge siblings, each with a seed of sibling-scene.ts that catches it. */

import type { Patch } from './mutant-loader.ts';

export const siblingMutants = {
  deliversSiblingTwice: {
    why: 'a pending write that is delivered again adds its value again, even if that has been superseded',
    file: 'keyspace/versions/pending-siblings.js',
    find: 'const merged = mergeSiblings(row, siblings);',
    replace:
      'const merged = mergeSiblings({ ...row, vector: row.vector.filter((each) => each.actor !== newest.actor) }, siblings);',
    seed: 1,
  },
  forgetsDeletedSiblings: {
    why: 'a tombstone does not keep the causal context',
    file: 'keyspace/state/sibling-state.js',
    find: 'if (!isLive && !siblings.takesMerges)',
    replace: 'if (!isLive)',
    seed: 1,
  },
  coversUnseenDots: {
    why: 'the context from a pending KV.SET covers all earlier writes of its node',
    file: 'routing/pending-run.js',
    find: '{ vector: context.vector, dots: [dot] }',
    replace: '{ vector: [dot], dots: [] }',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Patch & { readonly why: string; readonly seed: number }>>;
