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

export const largeValueMutants = {
  keepsRemovedElements: {
    why: 'a replica applies a delta to a used collection although it has missed earlier changes',
    file: 'repl/replica/accept-requests.js',
    find: 'acceptor.accept(row, ballot, next, rows.floor, base)',
    replace:
      'acceptor.accept(row, ballot, next, rows.floor, rows.isInCells && !copies?.uploads?.at(row, base ?? ballot) ? undefined : base)',
    nodes: 3,
    swarm: { ...copying, companies: ['churn'] },
    seed: 4,
  },
  losesUploadedPiece: {
    why: 'a replica stores the first piece in the third part of each upload as zeros',
    file: 'repl/replica/uploads.js',
    find: 'cells.add(tag, element, value);',
    replace: 'cells.add(tag, element, part.number === 2 && value === part.elements[0].value ? EMPTY : value);',
    nodes: 3,
    swarm: { ...copying, companies: ['pieces'] },
    seed: 3,
  },
  collectsUploads: {
    why: 'after a restart the garbage collector deletes the pieces of an upload that a committed transaction needs',
    file: 'repl/replica/uploads.js',
    find: 'this.options.keyspace.spareCells(upload, slotOfRow(upload.row));',
    replace: '',
    nodes: 5,
    swarm: {},
    schedule: 'crashBeforeInstall',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Mutant>>;
