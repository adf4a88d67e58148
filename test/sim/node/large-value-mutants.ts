/** Wrong products (mutants.ts) that lose or tear parts of large values. */

import type { Mutant } from './mutants.ts';

/** Replicas that miss changes of large values, and copy them while further changes arrive. */
const copying = {
  cuts: true,
  cutMs: 200,
  troubleMs: 30,
  joins: false,
  keys: ['counter'],
  clients: 1,
  sessions: 0,
  copyThreshold: 0,
  thinkMs: 5,
} as const;

const SKIPS_CHANGES = {
  file: 'repl/owner/owner-rows.js',
  find: 'for (const earlier of from?.changes ?? [])',
  replace: 'for (const earlier of [])',
} as const;

export const largeValueMutants = {
  keepsStalePieces: {
    why: 'a replica that catches up on a large string skips the changes that it has missed, which tears the string',
    ...SKIPS_CHANGES,
    nodes: 3,
    swarm: { ...copying, companies: ['pieces'] },
    seed: 1,
  },
  keepsRemovedElements: {
    why: 'a replica that catches up on a used collection skips the changes that it has missed',
    ...SKIPS_CHANGES,
    nodes: 3,
    swarm: { ...copying, companies: ['churn'] },
    seed: 1,
  },
  collectsUploads: {
    why: 'after a restart the garbage collector deletes the pieces of an upload that a committed transaction needs',
    file: 'repl/owner/uploads.js',
    find: 'this.options.keyspace.spareCells(upload);',
    replace: '',
    nodes: 5,
    swarm: {},
    schedule: 'crashBeforeInstall',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Mutant>>;
