/** Deletes the keys with a prefix in the background. */

import { ErrorReply } from '../../commands/reply.ts';
import { defineModule } from '../../kernel/module.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { LOCAL_RUNNER } from '../../dispatch/local-runner.ts';
import { NO_MACHINE } from '../../dispatch/machine.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { sharedValuesModule } from '../../wiring/shared-values/module.ts';
import { deletionCommands } from './commands.ts';
import { Deleter } from './deleter.ts';
import type { DeletionList } from './deletion-list.ts';

/** Restored keys keep their old timestamps, so a running deletion would take them. */
const NO_RESTORE = new ErrorReply('TRYAGAIN a deletion by prefix is running; see KV.DELPREFIX STATUS');

export const deletionsModule = defineModule({
  name: 'deletions',
  needs: { sharedValues: sharedValuesModule },
  create({ server, shared, jobs, hooks, cluster, identity }) {
    /** The first healthy replica of the list does the work. */
    const isResponsible = (): boolean => {
      if (cluster === undefined || list.registers === undefined) return true;
      const { keeper } = cluster;
      const replicas = keeper.topology === undefined ? [] : keeper.replicas(slotOfRow(list.row)).current;
      return replicas.find((id) => id === keeper.self || keeper.isHealthy(id)) === keeper.self;
    };
    const isPolled = (): boolean =>
      server.keyspace.features.isOn('prefix-deletion') &&
      (list.known === undefined || deleter.running.length > 0 || isResponsible());
    const list = shared.json<DeletionList>('deletions', [], { isPolled, leadsToFreeing: true });
    const deleter = new Deleter({ server, jobs, list, runner: hooks.later(LOCAL_RUNNER), isResponsible });
    const failing = (): number => deleter.running.filter(({ error }) => error !== null).length;
    return {
      list,
      hlc: identity.hlc,
      deleter,
      ready() {
        // A tool that opens the directory, such as `kvorum export --dir`, leaves the keys alone.
        if (server.machine === NO_MACHINE) return;
        list.onChange.listen(() => deleter.wake());
        deleter.wake();
      },
      gate: (_client, { name }, args) =>
        name === 'begin' && args.upper(0) === 'KV.RESTORE' && deleter.running.length > 0 ? NO_RESTORE : undefined,
      info: () => [
        ['prefix_deletions_running', deleter.running.length],
        ['prefix_deletions_failing', failing()],
        ['prefix_deletions_keys', deleter.running.reduce((sum, { deleted }) => sum + deleted, 0)],
      ],
      metrics: () => [
        single('kvorum_prefix_deletions_running', 'gauge', deleter.running.length, 'Running deletions by prefix.'),
        single('kvorum_prefix_deletions_failing', 'gauge', failing(), 'Deletions whose last attempt has failed.'),
        single(
          'kvorum_prefix_deleted_keys_total',
          'counter',
          deleter.deletedKeys,
          'Keys that this node has deleted by prefix.',
        ),
      ],
    };
  },
  commands: (parts) => deletionCommands(parts),
});
