/** Answers the requests for this node's copies of rows (repl/replica/replica-endpoint.ts). */

import { defineClusterModule } from '../kernel/module.ts';
import { actorOf } from '../keyspace/versions/version.ts';
import { REPLICA } from '../repl/register/replica-codec.ts';
import { CountSums } from '../repl/replica/count-sums.ts';
import { CLIENT_LIST, CLIENT_COUNT, COUNT_SUMS, serveClientLists } from '../repl/replica/client-lists.ts';
import { DELTAS } from '../repl/replica/delta-source.ts';
import { COPY } from '../repl/replica/copy-source.ts';
import { MOVE } from '../repl/replica/move-message.ts';
import { RECALL, RECALL_HELD } from '../repl/replica/recall-message.ts';
import { ReplicaEndpoint } from '../repl/replica/replica-endpoint.ts';
import { LIST, COUNT } from '../repl/replica/slot-list.ts';
import { eventualModule } from './eventual.ts';
import { replicaModule } from './replica.ts';

export const replicaEndpointModule = defineClusterModule({
  name: 'replica-endpoint',
  needs: { replica: replicaModule, eventual: eventualModule },
  methods: [REPLICA, MOVE, LIST, COUNT, CLIENT_LIST, CLIENT_COUNT, COUNT_SUMS, RECALL, RECALL_HELD, COPY, DELTAS],
  create({ env, engine, state, peers, bus, keeper }, needs) {
    const { replica, trees } = needs.replica;
    const endpoint = new ReplicaEndpoint({
      env,
      replica,
      parked: needs.eventual.parked,
      store: engine,
      state,
      view: keeper,
      heard: (from, epoch) => keeper.heard(from, epoch),
    });
    endpoint.serve(peers, bus);
    const sums = new CountSums(state.counts, trees, actorOf(peers.self));
    serveClientLists(peers, { replica, trees, sums, locked: state.locked, queries: endpoint.queries });
    return { endpoint };
  },
});
