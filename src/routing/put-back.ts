/** Puts elements back that a blocking pop has taken for a client that has gone meanwhile (cluster-waits.ts). */

import { Args } from '../commands/args.ts';
import { NO_QUORUM, NOT_JOINED, OVERLOADED, readFailureText, UNREAD } from '../commands/errors-cluster.ts';
import { WRONG_TYPE } from '../commands/errors.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import type { Waiter } from '../dispatch/blocking/blocked-clients.ts';
import type { Client } from '../dispatch/client.ts';
import { NOTHING_BEYOND } from '../dispatch/cluster/cluster-levels.ts';
import { Run } from '../dispatch/effects/run.ts';
import { sleep } from '../env/env.ts';
import { markOfState } from '../keyspace/state/given-rows.ts';
import { QUORUM } from '../repl/coordinator/level.ts';
import type { ClusterRunner } from './cluster-runner.ts';

/** How often, and at which interval, putting an element back is tried. */
const TRIES = 20;
const WAIT_MS = 500;

/** Errors after which nothing has happened, and which may be gone at the next try. */
const PASSING: ReadonlySet<string> = new Set([NO_QUORUM, UNREAD, OVERLOADED, NOT_JOINED, WRONG_TYPE]);

export function isPassing(reply: ErrorReply): boolean {
  return PASSING.has(reply.message);
}

/** `taken` is the run that has popped from the key in argument `at`. */
export async function putBack(
  runs: ClusterRunner,
  { client, args, blocks }: Waiter,
  at: number,
  taken: Run,
  isStopping: () => boolean,
): Promise<void> {
  const push = blocks.undo?.(args, at, taken.reply);
  if (push === undefined) return;
  const { log, timers } = runs.server.env;
  const key = args.text(at);
  const row = runs.rowAt(client.database, args, at);
  const deadlineMs = taken.written.find((written) => written.row === row)?.lostDeadlineMs ?? 0;
  for (let tries = 0; tries < TRIES; tries++) {
    const reply = await (deadlineMs === 0 ? runs.runUncounted(client, push) : recreate(runs, client, push, deadlineMs));
    if (!(reply instanceof ErrorReply)) return;
    if (!isPassing(reply) || isStopping()) {
      log.error('an element popped for a disconnected client may not have been pushed back', {
        key,
        reason: reply.message,
      });
      return;
    }
    await sleep(timers, WAIT_MS);
  }
  log.error('failed to push back an element that was popped for a disconnected client', { key, tries: TRIES });
}

/**
 * The pop has deleted a key that had a deadline. If the push creates the key again, it gets that deadline in the same
 * write. A key that another client has created meanwhile keeps its own.
 */
async function recreate(runs: ClusterRunner, client: Client, push: Args, deadlineMs: number): Promise<Reply> {
  const { database } = client;
  const { env, publisher } = runs.server;
  const row = runs.rowAt(database, push, 1);
  const calls = [push, Args.of('pexpireat', push.at(1), String(deadlineMs))].map((args) => ({
    command: runs.commandOf(args),
    args,
    database,
  }));
  for (;;) {
    const read = await runs.reader.readLater(row, { level: QUORUM, deadlineMs: runs.deadlineMs(), elements: 'none' });
    if (read.kind !== 'done') return new ErrorReply(readFailureText(read.kind));
    const nowMs = env.clock.wallMs();
    if (deadlineMs <= nowMs) return null;
    const mark = markOfState(read.state, nowMs);
    if (mark.live) return runs.runUncounted(client, push);
    const sinceUs = env.clock.monotonicUs();
    const ran = await runs.several.execPart(
      client,
      { rows: new Map([[row, [mark]]]), calls, places: [] },
      NOTHING_BEYOND,
    );
    if (ran instanceof Run && ran.reply instanceof ErrorReply) return ran.reply;
    if (ran instanceof Run) continue;
    for (const [i, { command, args }] of calls.entries())
      void publisher.publish(client, command, args, ran[i] as Run, sinceUs);
    return null;
  }
}
