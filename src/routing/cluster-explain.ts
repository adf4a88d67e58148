/** Builds the reply of KV.EXPLAIN: the route of a write, and the version of the key at each replica. */

import type { ClusterView } from '../cluster/cluster-view.ts';
import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Clock } from '../env/env.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { tallyOf } from '../repl/register/quorum.ts';
import { versionText } from '../keyspace/versions/version.ts';
import { MapReply, type Reply } from '../commands/reply.ts';
import { levelText } from '../repl/coordinator/level.ts';
import { whenSettled } from '../dispatch/pending-reply.ts';
import type { ClientCommand } from './client-command.ts';
import type { Route, RouteView, AnyPath, Shortcut } from './route.ts';

interface ExplainDeps {
  readonly view: ClusterView;
  readonly coordinator: Coordinator;
  readonly routeView: RouteView;
  readonly clock: Clock;
}

/**
 * Runs a command on one key and reports how it ran. If a write was routed more than once, the last route is reported.
 */
export async function explainOneKey(
  deps: ExplainDeps,
  run: ClientCommand,
  shortcuts: readonly Shortcut[],
): Promise<Reply> {
  const { view, routeView, clock } = deps;
  const { row, command } = run;
  const startUs = clock.monotonicUs();
  const isRead = command.access === 'read';
  const coordinator = isRead ? view.self : routeView.coordinatorOf(slotOfRow(row));
  run.start();
  const reply = await whenSettled(run);
  const tookUs = clock.monotonicUs() - startUs;
  const path = run.lastRoute?.path;
  return new MapReply([
    ['command', command.name],
    ['path', isRead ? 'read' : path === 'eventual' || path === 'pending' ? 'write without asking' : 'change'],
    ['level', levelText(run.level)],
    ['slot', slotOfRow(row)],
    ['coordinator', coordinator],
    ['microseconds', Math.round(tookUs)],
    ['owners', await explainReplicas(deps, row)],
    ['reply', reply],
    ['route', explainRoute(view, run.lastRoute)],
    ['shortcuts', shortcuts],
  ]);
}

export function explainRoute(view: ClusterView, route: Route<AnyPath> | undefined): Reply {
  if (route === undefined) return null;
  const member = route.forwardTo ?? view.self;
  return new MapReply([
    ['path', route.path],
    ['member', member],
    ['node', view.nameOf(member)],
    ['reason', route.reason],
  ]);
}

/** Asks each replica for its version of the key, and measures how long the answer takes. */
function explainReplicas(deps: ExplainDeps, row: RowName): Promise<Reply[]> {
  const { members } = tallyOf(deps.view.replicas(slotOfRow(row)));
  return Promise.all(members.map((id) => explainReplica(deps, row, id)));
}

function explainReplica({ view, coordinator, clock }: ExplainDeps, row: RowName, id: MemberId): Promise<Reply> {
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
