/** Plans which slots move to other replicas (repl/topology/rebalancer.ts), and moves them (repl/moves/). */

import { Failed } from '../../cluster/rpc.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { BULK_COPY } from '../../repl/moves/bulk-message.ts';
import { BULK_PART, BULK_RUN_PART } from '../../repl/moves/bulk-part.ts';
import { BulkSource } from '../../repl/moves/bulk-source.ts';
import { BulkTarget } from '../../repl/moves/bulk-target.ts';
import { SlotMoves } from '../../repl/moves/slot-moves.ts';
import { SLOT_SIZES, SlotSizes } from '../../repl/moves/slot-sizes.ts';
import { RebalanceControl } from '../../repl/topology/rebalance-control.ts';
import { RebalanceProgress } from '../../repl/topology/rebalance-progress.ts';
import { REBALANCE, REBALANCE_NEWS } from '../../repl/topology/rebalance-report.ts';
import { Rebalancer } from '../../repl/topology/rebalancer.ts';
import { coordinatorModule } from '../coordinator.ts';
import { memberModule } from '../member/module.ts';
import { repairModule } from '../repair.ts';
import { replicaModule } from '../replica.ts';
import { topologyModule } from '../topology/module.ts';
import { moveDeps } from './move-deps.ts';

const CANNOT_SEND = new Failed('this node cannot send these slots now');
const CANNOT_STORE = new Failed('this node cannot store these keys now');

export const movesModule = defineClusterModule({
  name: 'moves',
  needs: {
    member: memberModule,
    replica: replicaModule,
    coordinator: coordinatorModule,
    repair: repairModule,
    topology: topologyModule,
  },
  methods: [BULK_COPY, BULK_PART, BULK_RUN_PART, SLOT_SIZES, REBALANCE, REBALANCE_NEWS],
  create({ env, engine: store, state, identity, server, peers, keeper }, needs) {
    const { replica, trees } = needs.replica;
    const { coordinator } = needs.coordinator;
    const { register } = needs.topology;
    const { repair } = needs;
    const { keyspace } = server;
    const progress = new RebalanceProgress({ env, keeper, peers });
    const ends = { env, view: keeper, store, replica, trees, know: repair.know };
    const source = new BulkSource({ ...ends, state, peers, newId: () => identity.hlc.next() });
    const target = new BulkTarget({ ...ends, keyspace, ingestion: store.ingestion });
    const copied = (slot: number, bytes: number): void => progress.copied(slot, bytes);
    const deps = moveDeps({ env, keeper, coordinator, replica, repair, peers, copied });
    const moves = new SlotMoves({ env, view: keeper, deps });
    const sizes = new SlotSizes({ timers: env.timers, store, state, view: keeper, replica, peers });
    peers.serve(BULK_COPY, async (request, { epoch }) => (await source.answer(request, epoch)) ?? CANNOT_SEND);
    peers.serve(BULK_PART, async (part, { from, epoch }) =>
      (await target.take(from, part, epoch, false)) === undefined ? CANNOT_STORE : null,
    );
    peers.serve(
      BULK_RUN_PART,
      async (part, { from, epoch }) => (await target.take(from, part, epoch, true)) ?? CANNOT_STORE,
    );
    peers.serve(SLOT_SIZES, (slots) => sizes.answer(slots));
    peers.serve(REBALANCE, progress.onRequest);
    peers.hear(REBALANCE_NEWS, progress.onNotice);
    const measure = (): Promise<Float64Array> => sizes.measure();
    const rebalancer = new Rebalancer({
      env,
      keeper,
      register,
      measure,
      runMove: (slot) => moves.run(slot),
      looked: (outlook) => progress.looked(outlook),
    });
    const { features } = keyspace;
    return {
      rebalancer,
      measure,
      rebalance: new RebalanceControl({ env, keeper, register, features, progress, planning: { env, measure } }),
      stop() {
        rebalancer.close();
        moves.close();
        source.close();
        target.close();
      },
    };
  },
});
