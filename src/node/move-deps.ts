/** Builds the dependencies of slot moves (repl/moves/slot-move.ts). */

import type { Env } from '../env/env.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { ChosenCopies } from '../repl/moves/chosen-copies.ts';
import { MovePace } from '../repl/moves/move-pace.ts';
import type { Owner } from '../repl/owner/owner.ts';
import type { SlotMoveDeps } from '../repl/moves/slot-move.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

/** The timeout of a no-op write of a row in a moving slot. The move retries it afterwards. */
const SETTLE_TIMEOUT_MS = 5_000;

export function moveDeps(options: {
  env: Env;
  keeper: TopologyKeeper;
  coordinator: Coordinator;
  owner: Owner;
  ask: SlotMoveDeps['ask'];
  repair: Pick<SlotMoveDeps, 'askTrees'>;
}): SlotMoveDeps {
  const { env, keeper, coordinator, ask } = options;
  const copies = new ChosenCopies(options);
  return {
    env,
    pace: new MovePace(env),
    ask,
    askTrees: (owner, request) => options.repair.askTrees(owner, request),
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
      const same = (state: Uint8Array | undefined): { state: typeof state; reply: undefined } => ({
        state,
        reply: undefined,
      });
      coordinator.changeHead(row, same, deadlineMs, (outcome) => done(outcome.kind === 'done'));
    },
  };
}
