/** Brings the slots that transactions use together into one replica set, and names the prefixes for which that cannot work. */

import { single } from '../../admin/metrics/exposition.ts';
import { ADMIN, plainRow } from '../../admin/server-row.ts';
import { MapReply } from '../../commands/reply.ts';
import { mayRead } from '../../dispatch/acl/key-access.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { USED_TOGETHER } from '../../routing/used-together.ts';
import { bytesOf } from '../../util/bytes.ts';
import { movesModule } from '../../wiring/moves/module.ts';
import { topologyModule } from '../../wiring/topology/module.ts';
import { FOOTPRINTS, Gatherer } from './gatherer.ts';
import { gatherLimits } from './limits.ts';

export const gatheringModule = defineClusterModule({
  name: 'gathering',
  needs: { moves: movesModule, topology: topologyModule },
  methods: [FOOTPRINTS],
  create(kernel, { moves, topology: { register } }) {
    const { hooks, jobs, server } = kernel;
    const isAtRest = (): boolean => moves.rebalancer.isBalanced && server.restore?.isOn !== true;
    const gatherer = new Gatherer({ kernel, register, isAtRest, measure: moves.measure });
    hooks.provide(USED_TOGETHER, gatherer);
    jobs.every({ name: 'gathering', intervalMs: () => gatherLimits.windowMs, isDetached: true }, () =>
      gatherer.endWindow(),
    );
    return {
      prefixes: gatherer.prefixes,
      metrics: () => [
        single(
          'kvorum_gathered_slots_total',
          'counter',
          gatherer.gatheredSlots,
          'Slots that this node has begun to gather as the rebalancer.',
        ),
      ],
    };
  },
  commands: (parts) => [
    plainRow('server', {
      name: 'kv.untagged',
      arity: 1,
      flags: ADMIN,
      since: '0.6.0',
      summary: 'Returns the prefixes whose keys need a hash tag, by the transactions of this node.',
      run: (_view, _args, { client }) =>
        parts()
          .prefixes.found.filter(({ example }) => mayRead(client, 'kv.untagged', example))
          .map(
            ({ prefix, perSecond }) =>
              new MapReply([
                ['prefix', bytesOf(prefix)],
                ['per-second', Math.round(perSecond)],
              ]),
          ),
    }),
  ],
});
