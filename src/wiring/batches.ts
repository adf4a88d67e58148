/** Reads and writes many registers at one moment, for pipelined commands (repl/batch/). */

import { defineClusterModule } from '../kernel/module.ts';
import { CLAIM, COMMIT, decodeCommit } from '../repl/batch/batch-message.ts';
import { BatchProposer } from '../repl/batch/batch-proposer.ts';
import { BatchReplica } from '../repl/batch/batch-replica.ts';
import { OFFER_SETTLED, OFFER_TAKEN, OFFERS_STORED } from '../repl/batch/served-offers.ts';
import { WriteMarks } from '../repl/batch/write-marks.ts';
import { readU32 } from '../util/big-endian.ts';
import { coordinatorModule } from './coordinator.ts';
import { feedsModule } from './feeds.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';
import { PackedRows } from '../repl/batch/packed-rows.ts';
import { TAKE_OVER } from '../repl/batch/take-over.ts';
import { slotRanges } from '../repl/replica/slot-list.ts';

export const batchesModule = defineClusterModule({
  name: 'batches',
  needs: { replica: replicaModule, coordinator: coordinatorModule, repair: repairModule, feeds: feedsModule },
  methods: [CLAIM, COMMIT, TAKE_OVER, OFFER_TAKEN, OFFERS_STORED, OFFER_SETTLED],
  create({ env, identity, state, peers, bus, keeper: view }, needs) {
    const { replica } = needs.replica;
    const { coordinator, outcomes } = needs.coordinator;
    const { interest } = needs.feeds;
    const marks = new WriteMarks(readU32(env.random.bytes(4), 0));
    state.listen(marks);
    const batchReplica = new BatchReplica({
      timers: env.timers,
      view,
      peers,
      bus,
      replica,
      hlc: identity.hlc,
      marks,
      packed: new PackedRows(),
      isWriting: (row) => coordinator.isWriting(row),
      gateOf: (slot) => coordinator.leases?.gateOf(slot),
      changed: (row, state) => interest.noteChange(row, state),
    });
    const batches = new BatchProposer({
      env,
      view,
      bus,
      coordinator,
      replica: batchReplica,
      edges: outcomes.edges,
      giveUp: (target, slot) => needs.repair.entropy.suspect(target, slotRanges([slot])),
    });
    peers.serveBytes(CLAIM, ({ message }, answer) => batchReplica.serve(message.payload, message.epoch, answer));
    peers.serveBytes(COMMIT, ({ message }, answer) => batchReplica.commit(decodeCommit(message.payload), answer));
    peers.serve(TAKE_OVER, ({ id, step }) => batchReplica.takeOvers.answer(id, step));
    peers.serve(OFFER_TAKEN, ({ id, replica: asked }) => batchReplica.offers.answer(asked, id));
    peers.hear(OFFERS_STORED, (ids, from) => batchReplica.offers.hear(ids, from));
    peers.hear(OFFER_SETTLED, (id) => batchReplica.offers.resume(id));
    return { batches, stop: () => batches.close() };
  },
});
