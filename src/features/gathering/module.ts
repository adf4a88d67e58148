/** Brings the slots that transactions use together into one replica set, and names the prefixes for which that cannot work. */

import { single } from '../../admin/metrics/exposition.ts';
import { ADMIN, plainRow } from '../../admin/server-row.ts';
import { Args } from '../../commands/args.ts';
import { MapReply } from '../../commands/reply.ts';
import { permits } from '../../dispatch/acl/access.ts';
import { mayRead } from '../../dispatch/acl/key-access.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { USED_TOGETHER } from '../../routing/used-together.ts';
import { bytesOf } from '../../util/bytes.ts';
import { movesModule } from '../../wiring/moves/module.ts';
import { replicaModule } from '../../wiring/replica.ts';
import { topologyModule } from '../../wiring/topology/module.ts';
import { FOOTPRINTS, Gatherer } from './gatherer.ts';
import { HEAVY_SLOTS, HeavySlots } from './heavy-slots.ts';
import { reportIntervalMs } from './limits.ts';
import type { UntaggedPrefix } from './untagged-prefixes.ts';

const UNTAGGED = 'kv.untagged';

function mayAsk(server: Server, client: Client): boolean {
  const command = server.findCommand(UNTAGGED);
  return (
    command !== undefined && permits(server.config, client, { name: UNTAGGED, command, args: Args.ofList([UNTAGGED]) })
  );
}

export const gatheringModule = defineClusterModule({
  name: 'gathering',
  needs: { moves: movesModule, replica: replicaModule, topology: topologyModule },
  methods: [FOOTPRINTS, HEAVY_SLOTS],
  create(kernel, { moves, replica: { copies }, topology: { register } }) {
    const { hooks, jobs, peers, server } = kernel;
    const isAtRest = (): boolean => moves.rebalancer.isBalanced && server.restore?.isOn !== true;
    const gatherer = new Gatherer({ kernel, register, isAtRest, measure: moves.measure });
    const heavy = new HeavySlots(copies.deltas, kernel.env.clock);
    peers.serve(HEAVY_SLOTS, (slots) => heavy.among(slots));
    hooks.provide(USED_TOGETHER, {
      note: (rows) => gatherer.note(rows),
      noteCollection: (slot, extent) => heavy.noteCollection(slot, extent),
    });
    jobs.every({ name: 'gathering', intervalMs: reportIntervalMs, isDetached: true }, () => gatherer.tick());
    const shownTo = (client: Client): UntaggedPrefix[] =>
      gatherer.prefixes.found.filter(({ example }) => mayRead(client, UNTAGGED, example));
    return {
      shownTo,
      // Tools send KV.UNTAGGED only if this is not 0, so a user that lacks the command leaves nothing in ACL LOG.
      info: (client) => [
        ['untagged_prefixes', client !== undefined && mayAsk(server, client) ? shownTo(client).length : 0],
      ],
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
      name: UNTAGGED,
      arity: 1,
      flags: ADMIN,
      since: '0.6.0',
      summary: 'Returns the prefixes whose keys need a hash tag, by the transactions of this node.',
      run: (_view, _args, { client }) =>
        parts()
          .shownTo(client)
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
