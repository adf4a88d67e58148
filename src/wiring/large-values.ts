/** Sends large values to other nodes in parts, and fetches them (docs/design/large-values.md). */

import { sleep, tickEnd } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { STREAM, RemoteStreams } from '../routing/remote-streams.ts';
import type { TransferDeps } from '../routing/value-transfers.ts';
import { coordinatorModule } from './coordinator.ts';
import { replicaModule } from './replica.ts';
import { answerCells, CELLS } from '../repl/transactions/cell-message.ts';

/** How long a transaction waits before it looks again for a copy that is not ready. */
const COPY_WAIT_MS = 5;

export const largeValuesModule = defineClusterModule({
  name: 'large-values',
  needs: { replica: replicaModule, coordinator: coordinatorModule },
  methods: [STREAM, CELLS],
  create({ env, peers, keeper }, needs) {
    const { replica, copies } = needs.replica;
    const { coordinator } = needs.coordinator;
    const transfers: TransferDeps = {
      env,
      peers,
      view: keeper,
      nowMs: () => coordinator.nowMs(),
      limit: () => copies.limit,
      fetch: async (row, version) => {
        const slot = slotOfRow(row);
        // A replica that is not behind gets the transaction's lock in a moment. And a node that is deleting slots which
        // it does not own might delete a copy too.
        const waits = replica.isThere(slot) ? !copies.isBehind(slot) : replica.slotsToDrop > 0;
        const { rowsCopied } = copies.counts;
        await (waits ? sleep(env.timers, COPY_WAIT_MS) : copies.bring(row, version));
        return !waits && copies.counts.rowsCopied > rowsCopied;
      },
      fetched: (row) => copies.fetched(row),
    };
    const streams = new RemoteStreams({
      jobs: env.jobs,
      peers,
      self: () => keeper.self,
      firstNumber: coordinator.newestStamp,
    });
    peers.serve(STREAM, (request) => streams.answer(request));
    peers.serve(CELLS, (request) => answerCells(replica, request, () => tickEnd(env.timers)));
    return { transfers, streams, stop: () => streams.close() };
  },
});
