/** Wrong products (mutants.ts) in which a node that may have lost writes recovers badly. */

import type { Mutant } from './mutants.ts';

export const recoveryMutants = {
  staysStuckAfterPowerLoss: {
    why: 'a recovering owner waits until pending entries of journals are written, which needs its own vote',
    file: 'repl/recovery/slot-recovery.js',
    find: 'answers[at] === undefined ? RECALL : RECALL_HELD',
    replace: 'RECALL',
    nodes: 3,
    swarm: {},
    schedule: 'powerLossWithJournal',
    seed: 2,
  },
  finishesRecoveryAtStop: {
    why: 'a clean stop marks a recovery as finished, and the next run votes without acknowledged writes',
    file: 'repl/recovery/slot-recovery.js',
    find: 'await new Promise(() => undefined);',
    replace: 'return;',
    nodes: 3,
    swarm: {},
    schedule: 'stopDuringRecovery',
    seed: 1,
  },
  missesYoungSnapshot: {
    why: 'a node ignores how far the other members saw it write, so a young snapshot votes without acknowledged writes',
    file: 'wiring/rollback/rollback-check.js',
    find: 'this.own.lacks(progress)',
    replace: 'false',
    nodes: 3,
    swarm: {},
    schedule: 'youngSnapshot',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Mutant>>;
