/** Records the highest number of clients. */

import { method } from '../../src/cluster/rpc.ts';
import { wire } from '../../src/util/wire.ts';
import { OK } from '../../src/commands/reply.ts';
import { defineModule } from '../../src/kernel/module.ts';
import { single } from '../../src/admin/metrics/exposition.ts';
import { int64Of } from '../../src/commands/number.ts';
import { plainRow, ADMIN } from '../../src/admin/server-row.ts';

const PEAK = method({
  name: 'PEAK',
  number: 250,
  since: 'next',
  route: 'any → all',
  purpose: 'report the highest number of clients',
  request: wire.nothing,
  answer: wire.u32,
});

export const peakModule = defineModule({
  name: 'peak',
  methods: [PEAK],
  create({ env, server, jobs, peers, shared }) {
    const warnAbove = shared.json('peak-warning', 1_000);
    let peak = 0;
    jobs.every({ name: 'peak', intervalMs: 1_000 }, () => {
      if (server.clients.size <= peak) return;
      peak = server.clients.size;
      if (peak > (warnAbove.known ?? Infinity)) env.log.warn('this node has more clients than ever', { peak });
    });
    peers.serve(PEAK, () => peak);
    return {
      warnAbove,
      peaks: () => peers.askAll(PEAK, null),
      info: () => [['peak_clients', peak]],
      metrics: () => [single('kvorum_peak_clients', 'gauge', peak, 'The highest number of clients.')],
    };
  },
  commands: (parts) => [
    plainRow('server', {
      name: 'kv.peaks',
      arity: 1,
      flags: ADMIN,
      since: '0.7.0',
      summary: 'Returns the highest number of clients of each reachable node.',
      run: () => parts().peaks(),
    }),
    plainRow('server', {
      name: 'kv.peakwarning',
      arity: 2,
      syntax: 'clients',
      flags: ADMIN,
      since: '0.7.0',
      summary: 'Sets above how many clients the nodes log a warning.',
      async run(_view, args) {
        const clients = Number(int64Of(args, 1));
        await parts().warnAbove.change(() => clients);
        return OK;
      },
    }),
  ],
});
