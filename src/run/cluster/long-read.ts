/**
 * Reads of many elements in a cluster: made in slices with turns of others in between, as on a single node
 * (dispatch.ts). Otherwise a long HGETALL would hold the event loop until other nodes take this one for dead.
 *
 * A reply must show one version of each row. A state that was sent here whole never changes. The elements of a delta
 * are cells of this node's store, which has the right version only in the turn in which that was checked: walks that
 * are opened in this turn, by the first slice, go on to show it. What is opened later may be newer (random draws open
 * a walk each); the result says so, and the caller must look whether the row has changed.
 */

import { GivenRows } from '../../keyspace/state/given-rows.ts';
import { View } from '../../keyspace/rows/view.ts';
import type { AnyCommand, ClientContext } from '../client.ts';
import type { Reply } from '../../commands/reply.ts';
import type { HandlingServer, RowCommand, States } from './row-handler.ts';
import { asFault, checkReply } from '../handler-faults.ts';
import { overTurns } from '../../commands/sliced.ts';

export interface LongRead {
  /** In memory of its own. */
  readonly reply: Reply;
  /** The rows that it has looked up. */
  readonly view: View;
  /** Whether all cells were read as they were in the first slice. */
  readonly isOfOneMoment: boolean;
}

/**
 * Runs a read for which `RowHandler.isLong` holds; the first slice runs within the call. Rejects as handlers throw, with
 * `Miss` too: it must then begin again.
 */
export async function readInSlices(
  { keyspace, env }: HandlingServer,
  call: RowCommand,
  context: ClientContext,
  states: States,
): Promise<LongRead> {
  const given = new GivenRows();
  for (const [row, state] of states) given.give(row, state);
  // The handler's own view serves the next command already.
  const view = new View(keyspace, keyspace.store, given);
  view.begin(call.database, env.clock.wallMs());
  const runSliced = call.command.runSliced as NonNullable<AnyCommand['runSliced']>;
  try {
    const slices = runSliced(view, call.args.copy(), context);
    const first = slices.next();
    const { sequenceSeen } = view;
    const reply = first.done === true ? first.value : await overTurns(slices, first.value, env.timers);
    checkReply(reply);
    return { reply, view, isOfOneMoment: view.sequenceSeen === sequenceSeen };
  } catch (thrown) {
    throw asFault(thrown, call.command.name, env.log);
  }
}
