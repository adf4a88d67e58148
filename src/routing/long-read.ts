/**
 * Reads a large collection in slices, with other work in between, as dispatch.ts does on a standalone node. Otherwise a
 * long HGETALL would block the event loop until other nodes consider this one down.
 *
 * A reply must show one version of each key. Neither a whole state nor a snapshot (`RowCommand.cells`) ever changes.
 * Without a snapshot, the elements of a large collection are read from this node's store, which is known to have the
 * right version only in the first tick. Cursors that are opened later, for example for random sampling, may see a newer
 * version. `isOfOneMoment` is then false, and the caller must check whether the key has changed.
 */

import { GivenRows } from '../keyspace/state/given-rows.ts';
import { View } from '../keyspace/rows/view.ts';
import type { AnyCommand, ClientContext } from '../dispatch/client.ts';
import { countLookups } from '../dispatch/effects/collector.ts';
import { Run } from '../dispatch/effects/run.ts';
import type { HandlingServer, RowCommand, States } from './row-handler.ts';
import { asFault, checkReply } from '../dispatch/handler-faults.ts';
import { overTicks } from '../commands/sliced.ts';

export interface LongRead {
  /** Its reply refers to no shared memory. Its time includes work for other clients, as on a standalone node. */
  readonly run: Run;
  /**
   * Whether the whole read saw the store as it was in the read's first tick. If not, the key may have changed
   * meanwhile.
   */
  readonly isOfOneMoment: boolean;
}

/**
 * Runs a large read over several ticks, starting during this call. Requires: `RowHandler.isLong` is true for the read.
 * Rejects with whatever the handler throws. After a `Miss`, the caller must start the read again.
 */
export async function readInSlices(
  { keyspace, env }: HandlingServer,
  call: RowCommand,
  context: ClientContext,
  states: States,
): Promise<LongRead> {
  const given = new GivenRows();
  given.cells = call.cells;
  for (const [row, state] of states) given.give(row, state);
  // The read needs its own view, because the view of `RowHandler` serves other commands between the slices.
  const view = new View(keyspace, keyspace.store, given);
  view.begin(call.database, env.clock.wallMs());
  view.mayStream = call.mayStream === true;
  const runSliced = call.command.runSliced as NonNullable<AnyCommand['runSliced']>;
  const startUs = env.clock.monotonicUs();
  try {
    const slices = runSliced(view, call.args.copy(), context);
    const first = slices.next();
    const { sequenceSeen } = view;
    const reply = first.done === true ? first.value : await overTicks(slices, first.value, env.timers);
    checkReply(reply);
    const run = new Run(reply);
    countLookups(run, view, call.command);
    run.workUs = env.clock.monotonicUs() - startUs;
    return { run, isOfOneMoment: view.sequenceSeen === sequenceSeen };
  } catch (thrown) {
    throw asFault(thrown, call.command.name, env.log);
  }
}
