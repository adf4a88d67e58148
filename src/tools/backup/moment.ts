/**
 * Fixes one moment for all nodes of a cluster:
 *
 * ```
 * HOLD      all nodes hold back writes of their clients, and finish those that have begun
 * TAKE      each fixes what it has; the store goes on
 * RELEASE   writes go on. Each node says whether all was still for the whole time
 * ```
 *
 * A write that was acknowledged before is in what a majority of its replicas has taken, and one that a client sends
 * afterwards in none. So is a transaction: all of it, or nothing. If a node was not still for the whole time, or nodes
 * know different topologies, the same is done again. Nodes end the hold by themselves (`HOLD_MS`), should this process
 * die.
 */

import { maxOf } from '../../util/arrays.ts';
import { sleep, type Timers, messageOf } from '../../env/env.ts';
import type { NodeConnection } from './node-connection.ts';

/** For how long writes are held at most, by attempt; the last one for all further ones. */
const HOLD_MS = [250, 500, 1_000, 2_000];
const MAX_ATTEMPTS = 10;

/** Clients catch up between two attempts. */
const REST_MS = 500;

/** With so many turns, quorums of the other nodes remain, and a large cluster takes no longer than a small one. */
const FLUSH_TURNS = 3;

/** A node, as far as it is asked here. */
type Asked = Pick<NodeConnection, 'address' | 'call'>;

export interface Taken<L extends Asked = NodeConnection> {
  readonly connection: L;
  /** The name under which the node has the tables. */
  readonly name: string;
}

export interface Moment<L extends Asked = NodeConnection> {
  readonly atMs: number;
  /** The longest time for which a node has held writes. */
  readonly heldMs: number;
  readonly taken: readonly Taken<L>[];
}

/**
 * Writes the memtables out beforehand, so that little is left for the moment. A flush slows its node down. Quorums hide
 * that from clients only while the other replicas are not flushing too.
 */
export async function flushInTurns(connections: readonly Pick<NodeConnection, 'callDisk'>[]): Promise<void> {
  const size = Math.ceil(connections.length / FLUSH_TURNS);
  for (let first = 0; first < connections.length; first += size)
    await Promise.all(connections.slice(first, first + size).map((each) => each.callDisk('KV.BACKUP', 'FLUSH')));
}

/** `print`: for what the operator should know. Rejects if a node fails, or never is still. */
export async function takeMoment<L extends Asked>(
  connections: readonly L[],
  parts: { readonly timers: Timers; readonly clock: { wallMs(): number }; readonly print: (line: string) => void },
): Promise<Moment<L>> {
  let reason = '';
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    if (attempt > 0) await sleep(parts.timers, REST_MS);
    const holdMs = HOLD_MS[Math.min(attempt, HOLD_MS.length - 1)] as number;
    const tried = await tryMoment(connections, holdMs, () => parts.clock.wallMs());
    if (typeof tried !== 'string') return tried;
    reason = tried;
  }
  throw new Error(`failed to find a point in time with no write in progress: ${reason}; try again under less load`);
}

/** Returns why it did not succeed, if another attempt may. */
async function tryMoment<L extends Asked>(
  connections: readonly L[],
  holdMs: number,
  wallMs: () => number,
): Promise<Moment<L> | string> {
  const held = await Promise.allSettled(
    connections.map((connection) => connection.call('KV.BACKUP', 'HOLD', String(holdMs))),
  );
  const failed = held.find((each) => each.status === 'rejected');
  if (failed !== undefined) {
    await Promise.allSettled(connections.map((connection) => connection.call('KV.BACKUP', 'RELEASE')));
    const reason = messageOf(failed.reason);
    if (!reason.includes('TRYAGAIN')) throw failed.reason;
    return reason;
  }
  const names = await Promise.allSettled(connections.map((connection) => connection.call('KV.BACKUP', 'TAKE')));
  const atMs = wallMs();
  const answers = names.map((each) => (each.status === 'fulfilled' && Array.isArray(each.value) ? each.value : []));
  const nameOf = (i: number): string | undefined => answers[i]?.[0] as string | undefined;
  const released = await Promise.allSettled(
    connections.map((connection, i) => {
      const name = nameOf(i);
      return connection.call('KV.BACKUP', 'RELEASE', ...(name === undefined ? [] : [name]));
    }),
  );
  const taken = connections.flatMap((connection, i) => {
    const name = nameOf(i);
    return name === undefined ? [] : [{ connection, name }];
  });
  const times = released.map((each) => (each.status === 'fulfilled' && each.value !== null ? Number(each.value) : -1));
  // A slot may be about to change replicas, and each node must have the rows of those that the backup names.
  const isSettled = new Set(answers.map(([, epoch]) => epoch)).size === 1;
  if (taken.length === connections.length && times.every((us) => us >= 0) && isSettled) {
    return { atMs, heldMs: maxOf(times) / 1000, taken };
  }
  await letGo(taken);
  const broken = [...names, ...released].find((each) => each.status === 'rejected');
  if (broken !== undefined) throw broken.reason;
  const early = connections[times.findIndex((us) => us < 0)];
  return early === undefined ? 'slots are moving between nodes' : `${early.address} resumed writes too early`;
}

/** Nodes that do not answer let go by themselves. */
export async function letGo(taken: readonly Taken<Asked>[]): Promise<void> {
  await Promise.allSettled(taken.map(({ connection, name }) => connection.call('KV.BACKUP', 'END', name)));
}
