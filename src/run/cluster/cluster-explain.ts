/** KV.EXPLAIN: what the owners of a row answer. */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Clock } from '../../env/env.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../../repl/register/quorum.ts';
import { versionText } from '../../keyspace/versions/version.ts';
import { MapReply, type Reply } from '../../commands/reply.ts';

interface Asked {
  readonly view: ClusterView;
  readonly coordinator: Coordinator;
  readonly clock: Clock;
}

/** Each owner's version of the row, and how long its answer took. */
export function explainOwners(asked: Asked, row: RowName): Promise<Reply[]> {
  const { members } = tallyOf(asked.view.owners(slotOfRow(row)));
  return Promise.all(members.map((id) => explainOwner(asked, row, id)));
}

function explainOwner({ view, coordinator, clock }: Asked, row: RowName, id: MemberId): Promise<Reply> {
  const startUs = clock.monotonicUs();
  return new Promise((resolve) => {
    coordinator.deliver(id, { kind: 'read', row, digest: true }, priority.CLIENT, (answer) => {
      resolve(
        new MapReply([
          ['member', id],
          ['node', view.nameOf(id)],
          ['healthy', Number(view.isHealthy(id))],
          ['answer', answer.kind],
          ['version', answer.kind === 'held' ? versionText(answer.version) : null],
          ['microseconds', Math.round(clock.monotonicUs() - startUs)],
        ]),
      );
    });
  });
}
