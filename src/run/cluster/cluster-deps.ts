/** What `ClusterRunner` needs from the dispatcher, and what multi-key commands need from `ClusterRunner`. */

import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client, ClientContext, QueuedCommand } from '../client.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Server } from '../server-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ClientCommand, RunDeps } from './client-command.ts';
import type { RemoteStreams } from './remote-streams.ts';
import type { SystemRows } from './system/system-rows.ts';
import type { CommandTable } from '../../commands/table.ts';

export interface ClusterDeps {
  readonly server: Server;
  readonly table: CommandTable<ClientContext>;
  /** Calls `run` once the client may run the command, with the command's own name. Resolves to the error if it may not. */
  admit(client: Client, args: Args, run: (command: AnyCommand, args: Args) => Promise<Reply>): Promise<Reply>;
  /** Resolves to the reply in `promised`, or to an error reply if `promised` rejects. */
  orError(promised: Promise<Reply>): Promise<Reply>;
  /** Runs a command from a MULTI queue that touches no key. */
  runLocally(queued: QueuedCommand, context: ClientContext): Reply | Promise<Reply>;
}

export interface SeveralRowsDeps extends RunDeps {
  readonly systemRows: SystemRows;
  readonly streams: RemoteStreams;
  /**
   * `underWay` counts the writes of this node's clients that are in flight. `transactions` counts their writing
   * transactions since the node started.
   */
  readonly writes: { underWay: number; transactions: number };
  part(client: Client, command: AnyCommand, args: Args, key: RowName | number): ClientCommand;
  rowAt(database: number, args: Args, i: number): RowName;
  deadlineMs(): number;
  runOnWhole(client: Client, command: AnyCommand, words: Args): Promise<Reply>;
}
