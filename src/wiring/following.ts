/** Lets the members agree on which of them follows a Redis server (routing/system/shared-following.ts). */

import { defineClusterModule } from '../kernel/module.ts';
import { FOLLOWER_PING, FOLLOWER_READ, FOLLOWER_PROMOTE, SharedFollowing } from '../routing/system/shared-following.ts';
import { FOLLOW_CLAIMS } from '../dispatch/following.ts';
import { runnerModule } from './runner.ts';

export const followingModule = defineClusterModule({
  name: 'following',
  needs: { runner: runnerModule },
  methods: [FOLLOWER_PING, FOLLOWER_READ, FOLLOWER_PROMOTE],
  create({ engine, server, hooks, peers, keeper }) {
    const following = new SharedFollowing({ server, view: keeper, values: engine, peers });
    hooks.provide(FOLLOW_CLAIMS, following);
    following.serve(peers);
    return { stop: () => following.close() };
  },
});
