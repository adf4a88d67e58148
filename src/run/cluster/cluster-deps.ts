/** What the commands of a cluster need of the dispatcher, and those on several rows of `ClusterRun`. */

import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client, ClientContext, QueuedCommand } from '../client.ts';
import type { ErrorReply, Reply } from '../../commands/reply.ts';
import type { Server } from '../server-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ClientCommand, RunDeps } from './client-command.ts';
import type { SystemRows } from './system/system-rows.ts';
import type { CommandTable } from '../../commands/table.ts';

export interface ClusterDeps {
  readonly server: Server;
  readonly table: CommandTable<ClientContext>;
  /** Why the client may not run the command; undefined: it may. */
  refusal(client: Client, command: AnyCommand | undefined, args: Args): ErrorReply | undefined;
  /** The reply, or the error reply for what was thrown. */
  orError(promised: Promise<Reply>): Promise<Reply>;
  /** Runs a command that touches no row, as in EXEC. */
  runLocally(queued: QueuedCommand, context: ClientContext): Reply | Promise<Reply>;
}

export interface SeveralRowsDeps extends RunDeps {
  readonly systemRows: SystemRows;
  /** Counts transactions, and what is under way. */
  readonly writes: { underWay: number; transactions: number };
  part(client: Client, command: AnyCommand, args: Args, key: RowName | number): ClientCommand;
  rowAt(database: number, args: Args, i: number): RowName;
  deadlineMs(): number;
  runOnWhole(client: Client, command: AnyCommand, words: Args): Promise<Reply>;
}
