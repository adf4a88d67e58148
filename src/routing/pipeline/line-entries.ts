/** Puts commands on several keys, scripts, EXEC, and PUBLISH and the like into their connection's line. */

import { MAX_VALUE_BYTES } from '../../repl/batch/batch-message.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AnyCommand, Client, QueuedCommand } from '../../dispatch/client.ts';
import { execRun, type Ran, Run } from '../../dispatch/effects/run.ts';
import type { PendingReply } from '../../dispatch/pending-reply.ts';
import { trait } from '../../dispatch/scripts/script-traits.ts';
import type { SeveralRowsDeps } from '../cluster-deps.ts';
import type { Beyond } from '../../dispatch/cluster/cluster-levels.ts';
import type { ExecPart } from '../exec-plan.ts';
import type { ClusterDeps, Arrival } from '../../dispatch/cluster/router.ts';
import type { RowCommand } from '../row-handler.ts';
import type { SeveralRows } from '../several-rows.ts';
import { callsFunctions, mustRunHere } from '../transaction-runner.ts';
import type { OrderedCommand } from './pipeline-order.ts';
import { SeveralKeysCommand, type SeveralKeysRequest } from './several-keys-command.ts';
import { isScript } from '../cluster-plan.ts';

/** The most commands of a MULTI that joins a line. Admission control counts it as one command. */
const MAX_QUEUED = 256;

/** Whether a command with keys may join a line. Others wait until the connection's earlier commands are answered. */
export function joinsLine(command: AnyCommand): boolean {
  const { keys, meetsOtherRows, marksClient, run } = command;
  return isScript(command) || (keys !== undefined && meetsOtherRows === undefined && !marksClient && run !== undefined);
}

export class LineEntries {
  private readonly runs: SeveralRowsDeps;
  private readonly host: ClusterDeps;
  private readonly several: SeveralRows;

  constructor(runs: SeveralRowsDeps, host: ClusterDeps, several: SeveralRows) {
    this.runs = runs;
    this.host = host;
    this.several = several;
  }

  /** Whether MULTI, EXEC and commands without keys may start early. MONITOR and pushed messages would show that. */
  mayStartEarly({ subscriptions, tracking }: Client): boolean {
    return subscriptions === undefined && tracking === undefined && !this.host.server.monitors.active;
  }

  /** Whether the client's EXEC may join its line. */
  takesExec(client: Client): boolean {
    const { queue, queueFailed, watchFailed } = client;
    if (queue === undefined || queueFailed || watchFailed || queue.length > MAX_QUEUED) return false;
    let bytes = 0;
    for (const { command, args } of queue) {
      bytes += args.byteLength;
      if (!(command.access === 'none' ? command.inPipeline === 'in-turn' : joinsLine(command))) return false;
    }
    return bytes < MAX_VALUE_BYTES && this.mayStartEarly(client);
  }

  /** Requires: `joinsLine`. */
  addCommand(arrival: Arrival): PendingReply {
    const { runs, several } = this;
    const { client, command, args } = arrival;
    const call = { command, args, database: client.database };
    const rows = [...several.rowsOf(call).keys()];
    const isRead = command.access === 'read';
    // KV.WITH holds only while the command is dispatched, so the levels are taken now.
    const asked = runs.levels.ofReads(client);
    const beyond = runs.levels.beyondOf(client);
    const isAtQuorum = rows.every((row) => (isRead ? asked(row) === QUORUM : beyond(row) === undefined));
    const run = (): Promise<Run> =>
      isRead ? several.read(client, command, args, asked) : several.change(client, command, args, beyond);
    return this.add(arrival, [call], { rows, mayShare: isAtQuorum, run });
  }

  /** Requires: `takesExec` was true for the queue, which has this one part. */
  addExec(arrival: Arrival, queue: readonly QueuedCommand[], part: ExecPart, beyond: Beyond): PendingReply {
    const { host, several } = this;
    const { client, startUs } = arrival;
    const rows = [...part.rows.keys()];
    const mayShare = rows.every((row) => beyond(row) === undefined && part.rows.get(row)?.length === 0);
    const finish = (ran: Ran): Run => {
      if (ran instanceof Run) return ran;
      const runs = queue.map((queued, i) => {
        const run = ran[part.places[i] as number] ?? host.runLocally(queued, client.context);
        host.server.publisher.finishQueued(client, queued, run, startUs);
        return run;
      });
      return execRun(runs);
    };
    const group = { calls: part.calls, finish };
    return this.add(arrival, part.calls, { rows, mayShare, group, run: () => several.execPart(client, part, beyond) });
  }

  /** Adds a command without keys, which runs when the commands before it are answered. */
  addLocal(arrival: Arrival): PendingReply {
    const group = { calls: [], finish: () => this.host.runLocally(arrival, arrival.client.context) };
    return this.add(arrival, [], { rows: [], mayShare: true, group, run: () => Promise.resolve([]) });
  }

  private add(arrival: Arrival, calls: readonly RowCommand[], { rows, mayShare, group, run }: Entry): PendingReply {
    const { runs, host } = this;
    const { client, command, args, startUs } = arrival;
    const scripts = calls.filter((call) => isScript(call.command));
    const isRead = calls.every((call) => runs.seemsToRead(call));
    // About once a second, one call waits for the libraries to be read again.
    const loading = scripts.some((call) => callsFunctions(call.command))
      ? runs.systemRows.followFunctions()
      : undefined;
    const hasKeys = rows.length > 0 || calls.length === 0;
    const ordered = new SeveralKeysCommand(runs, {
      client,
      command,
      args,
      startUs,
      rows,
      group,
      isRead,
      batching: mayShare && hasKeys && loading === undefined ? this.batchingOf(scripts, isRead, rows.length) : 'none',
      // Alone, these would be transactions.
      prefersBatch: isRead || mustRunHere(client, scripts),
      hasTrait: (name) => scripts.some((call) => (runs.traits.of(call) & trait[name]) !== 0),
      runAlone: () => host.orError(loading?.then(run) ?? run()),
    });
    ordered.startInOrder();
    return ordered;
  }

  private batchingOf(scripts: readonly RowCommand[], isRead: boolean, keys: number): OrderedCommand['batching'] {
    const { server } = this.host;
    // Claims end with their proposer, so they cannot make a write of several keys atomic.
    if ((keys > 1 && !isRead) || scripts.some((call) => this.several.roaming.has(call))) return 'transaction';
    return scripts.some((call) => needsPreparing(server, call)) ? 'none' : 'claims';
  }
}

/** Whether `SeveralRows.prepare` has work to do for this script. */
export function needsPreparing({ monitors, scripts }: ClusterDeps['server'], { command, args }: RowCommand): boolean {
  return monitors.active || (command.runs === 'digest' && scripts.find(args.text(1).toLowerCase()) === undefined);
}

interface Entry {
  readonly rows: readonly RowName[];
  /** False if it has watched keys, or another level than `quorum`. */
  readonly mayShare: boolean;
  readonly group?: SeveralKeysRequest['group'];
  /** Runs it alone. */
  readonly run: () => Promise<Ran>;
}
