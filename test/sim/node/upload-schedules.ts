/** Directed schedules (schedules.ts) for values that are uploaded to their replicas in parts. */

import { must } from '../../../src/util/assert.ts';
import type { ClusterTransactions } from '../../../src/routing/cluster-transactions.ts';
import { clusterOf, partsOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { Stage } from './stage.ts';
import { replicaModule } from '../../../src/wiring/replica.ts';

export const KEY = 'large';

/** A string of 10 kB in which every piece is different. */
export function largeValue(name: string): string {
  return Array.from({ length: 1_000 }, (_, i) => `${name}${i}`.padEnd(10, '.')).join('');
}

/** Five nodes that upload values above 2 kB. Returns the replicas of KEY, and a node that is none. */
export async function stageForUploads(seed: number): Promise<{ stage: Stage; replicas: number[]; stranger: number }> {
  const stage = await Stage.open({ nodes: 5, seed, copyThreshold: 500, hasSmallPieces: true });
  const replicas = stage.replicasOf(KEY);
  const stranger = stage.machines.findIndex((_, index) => !replicas.includes(index));
  // The first long string switches the feature on.
  await stage.ask(stranger, 'SETRANGE', KEY, '5000', 'old');
  await stage.loop.advance(500);
  return { stage, replicas, stranger };
}

/** The number of uploads that this machine's node keeps. */
export function uploadsAt({ node }: Machine): number {
  const { uploads } = partsOf(must(node, 'it serves'), replicaModule);
  return uploads.count;
}

/**
 * A transaction commits an upload, and then its node and all replicas of the key die before the value is installed. The
 * replicas must still have the upload when they are back, and must finish the transaction.
 */
export async function crashBeforeInstall(seed: number): Promise<string | undefined> {
  const { stage, replicas, stranger } = await stageForUploads(seed);
  const dying = [stranger, ...replicas].map((index) => stage.machines[index] as Machine);
  const cluster = clusterOf(must(dying[0]?.node, 'it serves'));
  const { transactions } = cluster as unknown as { transactions: ClusterTransactions };
  const change = transactions.change.bind(transactions);
  let isCommitted = false;
  transactions.change = (row, op, deadlineMs) => {
    isCommitted ||= op.kind === 'apply' && op.write !== undefined;
    return isCommitted ? new Promise(() => {}) : change(row, op, deadlineMs);
  };
  void stage.begin(stranger, 'SET', KEY, largeValue('new'));
  await stage.until(() => isCommitted, 'the transaction commits');
  for (const machine of dying) machine.end('killed');
  for (const machine of dying) machine.start();
  await stage.until(() => dying.every(({ node }) => node !== undefined), 'they serve again', 10);
  await stage.until(() => dying.every((machine) => uploadsAt(machine) === 0), 'the uploads are released', 100);
  for (const index of replicas) {
    const reply = await stage.ask(index, 'GET', KEY);
    if (reply !== `$${largeValue('new')}`) return `node ${index} has ${reply?.slice(0, 100)} after the commit`;
  }
  return stage.violations[0];
}
