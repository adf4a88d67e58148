/** The change feed (docs/design/changes.md). */

import { Failed } from '../../cluster/rpc.ts';
import { defineModule } from '../../kernel/module.ts';
import { ChangeLog } from './log/change-log.ts';
import { LOCAL_RUNNER } from '../../dispatch/local-runner.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { coordinatorModule } from '../../wiring/coordinator.ts';
import { replicaModule } from '../../wiring/replica.ts';
import { changeCommands } from './commands.ts';
import { Feed } from './feed.ts';
import { CHANGE_LOG, readLogPage } from './log-page.ts';
import { type Roster, rosterOf, standaloneRoster } from './roster.ts';
import { Upkeep } from './upkeep.ts';

export const changesModule = defineModule({
  name: 'changes',
  needs: { replica: replicaModule, coordinator: coordinatorModule },
  methods: [CHANGE_LOG],
  async load({ keyspace: { store, state, hlc } }) {
    const changeLog = new ChangeLog(store, state, hlc);
    await changeLog.load();
    return changeLog;
  },
  create({ server, peers, cluster, jobs, hooks }, needs, changeLog) {
    const coordinator = needs.coordinator?.coordinator;
    const roster = (): Roster | undefined =>
      cluster === undefined
        ? standaloneRoster(peers.self)
        : cluster.keeper.topology && rosterOf(cluster.keeper.topology);
    const upkeep = new Upkeep({
      server,
      changeLog,
      jobs,
      cluster,
      coordinator,
      replica: needs.replica?.replica,
      roster,
    });
    upkeep.listen();
    const deps = { server, peers, coordinator, runner: hooks.later(LOCAL_RUNNER), roster };
    const feed = new Feed(deps);
    const host = {
      keyspace: server.keyspace,
      runId: server.runId,
      changeLog,
      unwrittenSince: () => upkeep.unwrittenSince(),
    };
    peers.serve(CHANGE_LOG, (request) =>
      upkeep.tryToFollow()
        ? readLogPage(host, request, roster()?.epoch ?? 0)
        : new Failed('the change log is not ready'),
    );
    return {
      feed,
      /** What another reader of the logs needs. */
      deps,
      info: () => [
        ['changes_prefixes', upkeep.prefixes.length],
        ['changes_log_bytes', upkeep.logBytes],
        ['changes_window_seconds', upkeep.windowSeconds],
        ['changes_sent', feed.sentChanges],
        ['changes_lost_cursors', feed.lostCursors],
      ],
      metrics: () => [
        single('kvorum_changes_log_bytes', 'gauge', upkeep.logBytes, "The size of this node's change log."),
        single('kvorum_changes_window_seconds', 'gauge', upkeep.windowSeconds, 'The age of its oldest entry.'),
        single(
          'kvorum_changes_sent_total',
          'counter',
          feed.sentChanges,
          'Changes that this node has sent to consumers.',
        ),
        single(
          'kvorum_changes_lost_cursors_total',
          'counter',
          feed.lostCursors,
          'Reads that were refused with NOCURSOR.',
        ),
      ],
    };
  },
  commands: (parts) => changeCommands(() => parts().feed),
});
