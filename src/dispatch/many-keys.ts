/**
 * Runs a command with very many keys on a standalone node, one part in each tick (commands/by-key.ts). All parts share a view,
 * which is protected as that of a paused script is: other commands are ordered before it, or wait (keyspace/rows/paused-view.ts).
 */

import type { Args } from '../commands/args.ts';
import { partsByKey, replyOfParts } from '../commands/by-key.ts';
import { ownBytes, type Reply } from '../commands/reply.ts';
import { keyIndexes } from '../commands/table.ts';
import { tickEnd } from '../env/env.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import { PausedView } from '../keyspace/rows/paused-view.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { AnyCommand } from './client.ts';
import { joinedRun, Run } from './effects/run.ts';
import { asFault, checkArguments, checkReply } from './handler-faults.ts';
import { budget, OutOfMemory } from '../util/budget.ts';
import type { Server } from './server-state.ts';

/** Parts between two measurements of the heap. Each is too short for one of its own. */
const CHECK_PARTS = 8;

export interface ManyKeys<T> {
  readonly command: AnyCommand;
  readonly args: Args;
  /** A view that has begun, and that no other command uses. */
  readonly view: View;
  runPart(run: Run, part: Args): Reply;
  /** Commits the view. It is called again after a `Miss`. */
  finish(run: Run): T;
}

/** Requires: no script is paused. */
export async function runManyKeys<T>(server: Server, many: ManyKeys<T>): Promise<T> {
  const { busy, keyspace, env } = server;
  const { command, args, view } = many;
  const paused = new PausedView(view, () => busy.whenWoken());
  /** Waits, and then runs `work` in one piece. Only during that is the view not protected, since it would stop itself. */
  const step = async <R>(work: () => R, onMiss?: () => void): Promise<R> => {
    for (let until = tickEnd(env.timers); ;) {
      await until;
      busy.checkGoOn();
      keyspace.paused = undefined;
      try {
        return work();
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        onMiss?.();
        until = thrown.load();
      } finally {
        keyspace.paused = paused;
      }
    }
  };
  const letGo = keyspace.store.keepFound();
  busy.beginPlain();
  try {
    checkArguments(args);
    const runs: Run[] = [];
    let replyBytes = 0;
    for (const part of partsByKey(command, args)) {
      const keys = keyIndexes(command, part).map((i) => part.at(i));
      const runPart = (): Run => {
        // A part must not miss after it has staged something.
        for (const key of keys) view.rowWithoutValue(key, 0, key.length);
        const run = new Run();
        const reply = many.runPart(run, part);
        replyBytes = checkReply(reply, replyBytes);
        run.reply = ownBytes(reply);
        return run;
      };
      if (runs.push(await step(runPart, () => view.readAhead(keys))) % CHECK_PARTS === 0) budget.check();
    }
    const run = joinedRun(replyOfParts(command, runs), runs);
    return await step(() => many.finish(run));
  } catch (thrown) {
    throw thrown instanceof OutOfMemory ? asFault(thrown, command.name, env.log) : thrown;
  } finally {
    keyspace.paused = undefined;
    letGo();
    busy.end();
  }
}
