/** Keeps the keys of the prefixes with the policy ORDERED in one order, and reports how far that has come. */

import { Failed, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { MapReply, type Reply } from '../../commands/reply.ts';
import { defineModule } from '../../kernel/module.ts';
import { RANGE } from '../../routing/scans/range-message.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { ADMIN, plainRow } from '../../admin/server-row.ts';
import { minOf } from '../../util/arrays.ts';
import { bytesOf } from '../../util/bytes.ts';
import { replicaModule } from '../../wiring/replica.ts';
import { ReplicaRange } from './replica-range.ts';
import { Upkeep } from './upkeep.ts';

const ORDER_PROGRESS = method({
  name: 'ORDER_PROGRESS',
  number: 193,
  since: '53a3ffc2',
  needs: 'ordered-prefixes',
  route: 'any → all',
  purpose: 'report how far the backfills of ordered prefixes have come',
  request: wire.list(wire.name),
  answer: wire.list(wire.f64),
});

export const orderModule = defineModule({
  name: 'order',
  needs: { replica: replicaModule },
  methods: [RANGE, ORDER_PROGRESS],
  create({ env, config, server: { keyspace }, peers, cluster }, needs) {
    const { order } = keyspace;
    const upkeep = new Upkeep(env, keyspace, () => config.get('index-backfill-rate'));
    const replica = needs.replica?.replica;
    const ranges = cluster && replica && new ReplicaRange({ timers: env.timers, view: cluster.keeper, replica, order });
    peers.serve(RANGE, (request, { epoch }) => ranges?.answer(request, epoch) ?? new Failed('this node is no replica'));
    peers.serve(ORDER_PROGRESS, (prefixes) => prefixes.map((prefix) => order.progressOf(prefix)));
    const progress = (): number => Math.min(1, minOf(upkeep.prefixes.map((prefix) => order.progressOf(prefix))));
    return {
      start: () => upkeep.start(),
      async describe(): Promise<Reply> {
        const { prefixes } = upkeep;
        const answers = await peers.askAll(ORDER_PROGRESS, prefixes);
        const nodes = cluster?.keeper.topology?.members.length ?? 1;
        return prefixes.map((prefix, i) => {
          const shares = answers.map((answer) => answer[i] ?? 0);
          return new MapReply([
            ['prefix', bytesOf(prefix)],
            ['percent', Math.floor(100 * minOf(shares))],
            ['nodes', nodes],
            ['ready', shares.filter((share) => share === 1).length],
          ]);
        });
      },
      info: () => [
        ['ordered_prefixes', upkeep.prefixes.length],
        ['order_backfill_percent', Math.floor(100 * progress())],
        ['order_stale_slots', order.stale.count],
      ],
      metrics: () => [
        single('kvorum_order_backfill_ratio', 'gauge', progress(), 'The lowest progress of any ordered prefix.'),
      ],
    };
  },
  commands: (parts) => [
    plainRow('server', {
      name: 'kv.rangeinfo',
      arity: 1,
      flags: ADMIN,
      since: '0.4.0',
      summary: 'Returns the ordered prefixes, and how far the nodes are with ordering their existing keys.',
      run: () => parts().describe(),
    }),
  ],
});
