/**
 * Starts a recovery if this replica cannot write a journal entry that it has accepted.
 *
 * A replica may accept a delta whose base it has only fetched (replica/row-copies.ts). A restart loses that base, and
 * the other replicas may have overwritten it since. The journal could then never be closed here, and the replica would
 * refuse all writes of the lease's slots. It has lost a write, so it recovers the entry's slots like any other such loss.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Env } from '../../env/env.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Entry } from '../replica/journal-state.ts';
import type { Replica } from '../replica/replica.ts';

/** The replica has at least this long to fetch the base again, which needs only one other replica. */
const CHECK_INTERVAL_MS = 2_000;

export interface UnwritableEntriesDeps {
  readonly env: Pick<Env, 'jobs' | 'log'>;
  readonly view: Pick<ClusterView, 'replicas' | 'isHealthy'>;
  readonly replica: Pick<Replica, 'journals' | 'recall' | 'isThere'>;
  recover(slots: readonly number[]): void;
}

export function watchUnwritableEntries({ env, view, replica, recover }: UnwritableEntriesDeps): void {
  let before = new Map<number, Entry>();
  env.jobs.every({ name: 'journal-repair', intervalMs: CHECK_INTERVAL_MS }, () => {
    const entries = replica.journals.unwritableEntries();
    for (const [home, entry] of entries) {
      if (before.get(home) !== entry || !replica.recall.votes(home)) continue;
      if (!view.replicas(home).current.every((member) => view.isHealthy(member))) continue;
      const slots = [...new Set([home, ...[...entry.writes.keys()].map(slotOfRow)])];
      env.log.warn(
        'this node cannot apply a transaction that it has accepted; recovering its keys from other replicas',
        {
          event: 'repair',
          slots: slots.length,
        },
      );
      recover(slots.filter((slot) => replica.isThere(slot)));
    }
    before = entries;
  });
}
