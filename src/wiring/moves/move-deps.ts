/** Builds the dependencies of slot moves (repl/moves/slot-move.ts). */

import type { Env } from '../../env/env.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { BulkCopy } from '../../repl/moves/bulk-copy.ts';
import { ChosenCopies, movedBytes } from '../../repl/moves/chosen-copies.ts';
import { MovePace } from '../../repl/moves/move-pace.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import type { SlotMoveDeps } from '../../repl/moves/slot-move.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import type { Peers } from '../../cluster/peers.ts';
import { hasMovingLeases } from '../../cluster/staying-replicas.ts';

/** The timeout of a no-op write of a row in a moving slot. The move retries it afterwards. */
const SETTLE_TIMEOUT_MS = 5_000;

export function moveDeps(options: {
  env: Env;
  keeper: TopologyKeeper;
  coordinator: Coordinator;
  replica: Replica;
  peers: Peers;
  repair: Pick<SlotMoveDeps, 'askTrees'>;
  /** Called with the bytes that were sent to the new replicas of a slot. */
  copied: (slot: number, bytes: number) => void;
}): SlotMoveDeps {
  const { env, keeper, coordinator, replica, peers, copied } = options;
  const pace = new MovePace(env, () => keeper.topology?.steering.limit ?? 0);
  const sent = (row: RowName, bytes: number): void => {
    pace.spend(bytes);
    copied(slotOfRow(row), bytes);
  };
  const copies = new ChosenCopies({ view: keeper, coordinator, replica, sent });
  const bulk = new BulkCopy({ env, view: keeper, pace, peers, copied });
  return {
    env,
    pace,
    peers,
    askTrees: (replica, request) => options.repair.askTrees(replica, request),
    copyInBulk: (job) => bulk.run(job),
    copy: (row, copy, epoch, done) => {
      if (keeper.epoch < epoch) done(false);
      else copies.send(row, copy, done);
    },
    settle: (row, epoch, done) => {
      if (keeper.epoch < epoch) {
        done(false);
        return;
      }
      // A no-op write, which brings the row to a majority of the incoming replicas.
      const deadlineMs = coordinator.nowMs() + SETTLE_TIMEOUT_MS;
      const { current, incoming } = keeper.replicas(slotOfRow(row));
      const written = (state: Uint8Array | undefined): void => {
        sent(row, movedBytes(row, state) * incoming.filter((id) => !current.includes(id)).length);
        done(true);
      };
      if (hasMovingLeases(keeper))
        coordinator.rewrite(row, deadlineMs, (outcome) =>
          outcome.kind === 'done' ? written(outcome.state) : done(false),
        );
      // A leaseholder of an earlier release may leave a large collection out of its entry, so it is not asked.
      else
        coordinator.changeHead(
          row,
          (state) => ({ state, reply: state }),
          deadlineMs,
          (outcome) => (outcome.kind === 'done' ? written(outcome.reply) : done(false)),
        );
    },
  };
}
