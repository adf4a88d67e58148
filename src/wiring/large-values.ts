/** Sends large values to other nodes in parts, and fetches them (docs/design/large-values.md). */

import { sleep, tickEnd } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { ANSWER_PART, LongAnswers } from '../routing/long-answers.ts';
import { STREAM, RemoteStreams } from '../routing/remote-streams.ts';
import type { TransferDeps } from '../routing/write-in-parts.ts';
import { RUNNING, RunningWrites } from '../routing/running-writes.ts';
import { WritePace } from '../dispatch/write-pace.ts';
import { coordinatorModule } from './coordinator.ts';
import { replicaModule } from './replica.ts';
import { answerCells, CELLS } from '../repl/transactions/cell-message.ts';

/** How long a transaction waits before it looks again for a copy that is not ready. */
const COPY_WAIT_MS = 5;

export const largeValuesModule = defineClusterModule({
  name: 'large-values',
  needs: { replica: replicaModule, coordinator: coordinatorModule },
  methods: [STREAM, ANSWER_PART, CELLS, RUNNING],
  create({ env, config, peers, keeper, server }, needs) {
    const { replica, copies, uploads } = needs.replica;
    const { keyspace } = server;
    const requestTimeoutMs = (): number => config.get('request-timeout');
    const running = new RunningWrites({ env, peers, requestTimeoutMs });
    const pace = new WritePace(keyspace.store, env.timers);
    const { coordinator } = needs.coordinator;
    const transfers: TransferDeps = {
      env,
      peers,
      view: keeper,
      keyspace,
      running,
      requestTimeoutMs,
      rest: () => pace.rest(),
      losses: (head) => keyspace.losses(head),
      adopt: (upload) => uploads.adopt(upload),
      nowMs: () => coordinator.nowMs(),
      limit: () => copies.limit,
      fetch: async (row, version, onPart, isOverdue) => {
        const slot = slotOfRow(row);
        // A replica that is not behind gets the transaction's lock in a moment. And a node that is deleting slots which
        // it does not own might delete a copy too.
        const waits = replica.isThere(slot) ? !isOverdue && !copies.isBehind(slot) : replica.slotsToDrop > 0;
        const { rowsCopied } = copies.counts;
        await (waits ? sleep(env.timers, COPY_WAIT_MS) : copies.bring(row, version, onPart));
        return !waits && copies.counts.rowsCopied > rowsCopied;
      },
      fetched: (row) => copies.fetched(row),
    };
    const keeping = { peers, self: () => keeper.self, firstNumber: coordinator.newestStamp };
    const streams = new RemoteStreams({ jobs: env.jobs, ...keeping });
    const longAnswers = new LongAnswers({ timers: env.timers, view: keeper, ...keeping });
    peers.serve(ANSWER_PART, (request) => longAnswers.part(request));
    peers.hear(RUNNING, (notice) => running.hear(notice));
    peers.serve(STREAM, (request) => streams.answer(request));
    peers.serve(CELLS, (request) => answerCells(replica, request, () => tickEnd(env.timers)));
    const stop = (): void => {
      streams.close();
      longAnswers.close();
    };
    return { transfers, streams, longAnswers, stop };
  },
});
