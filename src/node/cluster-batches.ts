/** Wires up the batches of pipelined commands (docs/design/batches.md). */

import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import { ByteReader } from '../cluster/byte-cursor.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { decodeCommit } from '../repl/batch/batch-message.ts';
import { BatchProposer } from '../repl/batch/batch-proposer.ts';
import { BatchReplica } from '../repl/batch/batch-replica.ts';
import type { RowInterest } from '../repl/feeds/row-interest.ts';
import type { ClusterRunner } from '../run/cluster/cluster-runner.ts';
import { readEvents } from '../run/cluster/pipeline/batch-events.ts';
import { EMPTY } from '../util/bytes.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { ClusterRows, NodeStorage } from './cluster-rows.ts';

export function newBatches(
  { env, identity }: NodeStorage,
  { replica, coordinator, outcomes, repair }: ClusterRows,
  { view, bus, interest }: { view: ClusterView; bus: Bus; interest: RowInterest },
): BatchProposer {
  const batchReplica = new BatchReplica({
    timers: env.timers,
    replica,
    hlc: identity.hlc,
    isWriting: (row) => coordinator.isWriting(row),
    awaitsLease: (slot) => coordinator.leases?.keeps(slot) === true,
    changed: (row, state) => interest.noteChange(row, state),
  });
  return new BatchProposer({
    env,
    view,
    bus,
    coordinator,
    replica: batchReplica,
    edges: outcomes.edges,
    giveUp: (target, slot) => repair.suspect(target, [slot]),
  });
}

export function serveBatches(calls: MemberCalls, { deps: { replica } }: BatchProposer, run: ClusterRunner): void {
  calls.serve(busMethod.CLAIM, ({ message }, answer) => replica.serve(message.payload, message.epoch, answer));
  calls.serve(busMethod.COMMIT, ({ message }, answer) => replica.commit(decodeCommit(message.payload), answer));
  calls.serve(busMethod.EVALUATE, ({ message }, answer) => void run.evaluate(message.payload).then(answer));
  calls.serve(busMethod.CHAIN, ({ message }, answer) => run.chain?.serve(message.payload, answer));
  calls.serve(busMethod.BATCH_EVENTS, ({ message }, answer) => {
    run.handler.publish(readEvents(new ByteReader(message.payload)));
    answer(EMPTY);
  });
}
