/** Builds the reply of KV.EXPLAIN: the route of a write, and the version of the key at each replica. */

import type { ClusterView } from '../cluster/cluster-view.ts';
import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { tallyOf } from '../repl/register/quorum.ts';
import { versionText } from '../keyspace/versions/version.ts';
import { MapReply, type Reply } from '../commands/reply.ts';
import { levelText } from '../repl/coordinator/level.ts';
import type { ClientCommand } from './client-command.ts';
import { Args } from '../commands/args.ts';
import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { ClusterDeps } from '../dispatch/cluster/router.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';
import type { LineScheduler } from './pipeline/line-scheduler.ts';
import { type AnyPath, FLUSH_MARKER, LOCAL, route, type Route, type Shortcut, type Write } from './route.ts';
import type { SeveralRows } from './several-rows.ts';
import type { SoleRunner } from './sole-runner.ts';
import type { Clock } from '../env/env.ts';
import type { ClusterRouter } from './cluster-router.ts';

interface ExplainedRunner extends SeveralRowsDeps {
  readonly router: ClusterRouter;
  readonly lines: LineScheduler;
  readonly sole: SoleRunner | undefined;
}

interface ExplainDeps {
  readonly runner: ExplainedRunner;
  readonly view: ClusterView;
  readonly several: SeveralRows;
  readonly clock: Clock;
  readonly table: ClusterDeps['table'];
}

/** Requires: the client may run the command. Only a command on one key is run. */
export async function explain(deps: ExplainDeps, client: Client, command: AnyCommand, args: Args): Promise<Reply> {
  const { runner, view } = deps;
  const planned = new Planned();
  planOf(command, args, planned);
  const isRouted = runner.router.takes(command) && view.topology !== undefined;
  if (planned.kind === plan.ROW && isRouted)
    return explainOneKey(deps, runner.part(client, command, args, planned.keyAt));
  const write = planned.kind === plan.ROWS && isRouted ? firstWriteOf(deps, client, command, args) : undefined;
  return new MapReply([
    ['command', command.name],
    ['path', planned.kind === plan.LOCAL ? 'this node' : 'several rows: not run, see each key'],
    ['route', explainRoute(view, write ? route(write, runner.routeView) : fixedRouteOf(runner, command))],
  ]);
}

function fixedRouteOf(runner: ExplainedRunner, command: AnyCommand): Route<AnyPath> | undefined {
  if (!isWrite(command)) return undefined;
  if (runner.router.isAlone) return LOCAL;
  return command.name === 'flushall' || command.name === 'flushdb' ? FLUSH_MARKER : undefined;
}

/** Returns the shortcuts that the write would try, alone and in a pipeline, if it were not sent through KV.EXPLAIN. */
function shortcutsOf(runner: ExplainedRunner, run: ClientCommand): Shortcut[] {
  const { client, command, args, row } = run;
  run.level = runner.levels.levelOf(client, row, false);
  const alone: Shortcut[] = runner.sole?.admits(client, command, args) === true ? ['sole-replica'] : [];
  return run.batching === 'claims' ? [...alone, ...runner.lines.shortcutsOf(row)] : alone;
}

/** Returns the first write that a command on several keys would make, or undefined if it would make none. */
function firstWriteOf(
  { runner, several, table }: ExplainDeps,
  client: Client,
  command: AnyCommand,
  args: Args,
): Write | undefined {
  if (!runner.router.isSplit(client, command, args))
    return several.writeOf(client, command, args, runner.levels.beyondOf(client));
  const name = command.eachPairAs as string;
  const run = runner.part(client, table.get(name) as AnyCommand, Args.of(name, args.at(1), args.at(2)), 1);
  run.level = runner.levels.levelOf(client, run.row, false);
  return run;
}

/**
 * Runs a command on one key and reports how it ran. If a write was routed more than once, the last route is reported.
 */
async function explainOneKey(deps: ExplainDeps, run: ClientCommand): Promise<Reply> {
  const { view, runner, clock } = deps;
  const { row, command } = run;
  const shortcuts = isWrite(command) ? shortcutsOf(runner, run) : [];
  const startUs = clock.monotonicUs();
  const isRead = command.access === 'read';
  const coordinator = isRead ? view.self : runner.routeView.coordinatorOf(slotOfRow(row));
  run.start();
  const result = await run.whenEnded();
  const { reply } = result;
  await runner.server.publisher.publish(run.client, command, run.args, result, startUs);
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

function explainRoute(view: ClusterView, chosen: Route<AnyPath> | undefined): Reply {
  if (chosen === undefined) return null;
  const member = chosen.forwardTo ?? view.self;
  return new MapReply([
    ['path', chosen.path],
    ['member', member],
    ['node', view.nameOf(member)],
    ['reason', chosen.reason],
  ]);
}

/** Asks each replica for its version of the key, and measures how long the answer takes. */
function explainReplicas(deps: ExplainDeps, row: RowName): Promise<Reply[]> {
  const { members } = tallyOf(deps.view.replicas(slotOfRow(row)));
  return Promise.all(members.map((id) => explainReplica(deps, row, id)));
}

function explainReplica({ view, runner, clock }: ExplainDeps, row: RowName, id: MemberId): Promise<Reply> {
  const startUs = clock.monotonicUs();
  return new Promise((resolve) => {
    runner.coordinator.deliver(id, { kind: 'read', row, digest: true }, priority.CLIENT, (answer) => {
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
