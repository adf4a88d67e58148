/** Moves data between this node and servers of Redis: REPLICAOF and MIGRATE. */

import { defineModule } from '../kernel/module.ts';
import { outgoingTls } from '../kernel/tls.ts';
import { evictorModule } from '../features/eviction/module.ts';
import { followingModule } from '../wiring/following.ts';
import { memberModule } from '../wiring/member/module.ts';
import { TRANSFER_CONTROL } from '../dispatch/node-services.ts';

import { DirectiveCheck, FOLLOWER_DEFAULTS } from './follow/directives.ts';
import { ReplicaOf } from './follow/replica-of.ts';

export const transferModule = defineModule({
  name: 'transfer',
  needs: { member: memberModule, following: followingModule, eviction: evictorModule },
  methods: [FOLLOWER_DEFAULTS],
  create({ env, config, server, dispatcher, hooks, peers }) {
    const directives = new DirectiveCheck(server, peers);
    const transfer = new ReplicaOf({ server, dispatcher, directives, tls: () => outgoingTls(config, env.disk) });
    hooks.provide(TRANSFER_CONTROL, transfer);
    return {
      // While the source is copied, the node has only a part of its keys. Its own clients, which make the copy, have no
      // id.
      gate: (client, _command, args) => (client.id === 0 ? undefined : transfer.refusal(args)),
      ready: () => transfer.resume(),
      stop: () => transfer.stop(),
    };
  },
});
