/** Under `emulate-standalone`, hides the cluster from clients that probe for one, and fails health checks without a majority. */

import { NO_CLUSTER } from '../commands/errors-cluster.ts';
import { ErrorReply } from '../commands/reply.ts';
import { defineModule } from '../kernel/module.ts';
import { isEmulatedFor, LOADING } from '../dispatch/emulation.ts';

const PROBES: ReadonlySet<string> = new Set(['info', 'nodes', 'shards', 'slots']);

export const emulationModule = defineModule({
  name: 'emulation',
  create({ config, server }) {
    let isOn = false;
    config.follow('emulate-standalone', (value) => {
      isOn = value;
    });
    const lacksMajority = (): boolean => server.cluster?.hasMajority === false;
    return {
      gate(client, { name, doc }) {
        if (!isOn || !isEmulatedFor(client, config)) return undefined;
        if (doc.group === 'cluster' && PROBES.has(name)) return new ErrorReply(NO_CLUSTER);
        return name === 'ping' && lacksMajority() ? LOADING : undefined;
      },
      whyNotReady: () => (isOn && lacksMajority() ? 'the node reaches no majority of the machines' : undefined),
    };
  },
});
