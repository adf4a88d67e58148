/** Logs what happens to the members and their slots (cluster-log.ts). */

import { defineClusterModule } from '../../kernel/module.ts';
import { repairModule } from '../repair.ts';
import { ClusterLog } from './cluster-log.ts';

export const clusterLogModule = defineClusterModule({
  name: 'cluster-log',
  needs: { repair: repairModule },
  create({ env, keeper, membership }, needs) {
    const log = new ClusterLog({ env, membership, keeper, rowsToCopy: needs.repair.rowsToCopy });
    return { stop: () => log.close() };
  },
});
