/** What the dispatcher and routing need of each other. */

import type { Args } from '../../commands/args.ts';
import type { Reply, ErrorReply } from '../../commands/reply.ts';
import type { CommandTable } from '../../commands/table.ts';
import type { Miss } from '../../keyspace/rows/miss.ts';
import { hook } from '../../util/hooks.ts';
import type { AnyCommand, Client, ClientContext, QueuedCommand, QueuedRun } from '../client.ts';
import type { PendingReply } from '../pending-reply.ts';
import type { Server } from '../server-state.ts';
import type { Run } from '../effects/run.ts';

/** What routing needs of the dispatcher. */
export interface ClusterDeps {
  readonly server: Server;
  readonly table: CommandTable<ClientContext>;
  /** Calls `run` once the client may run the command, with the command's own name. Resolves to the error if it may not. */
  admit(client: Client, args: Args, run: (command: AnyCommand, args: Args) => Promise<Reply>): Promise<Reply>;
  /** Resolves to the result of `promised`, or to an error reply if it rejects. */
  orError<T>(promised: Promise<T>): Promise<T | Run>;
  /** Runs a command from a MULTI queue that touches no key. */
  runLocally(queued: QueuedCommand, context: ClientContext): QueuedRun;
}

/** A client's command, with a copy of its arguments. */
export interface Arrival {
  readonly client: Client;
  readonly command: AnyCommand;
  readonly args: Args;
  readonly startUs: number;
}

/** Runs a command on the local store if this node is the only replica of its keys. */
export interface SolePath {
  /** What must be durable before the reply of the last run is sent. */
  readonly sequence: number;
  /** Whether the keys that the command declares allow that now. */
  admits(client: Client, command: AnyCommand, args: Args): boolean;
  /**
   * Runs and commits the command that was just admitted. Unless the result is true, it has had no effect. That includes a
   * blocking command that finds nothing, if it `mayWait`. The reply is valid until the next run.
   */
  run(run: Run, client: Client, command: AnyCommand, args: Args, wallMs: number, mayWait: boolean): boolean | Miss;
}

export interface Router {
  readonly sole: SolePath | undefined;
  readonly entries: { addLocal(arrival: Arrival): PendingReply };
  /** Whether this node is the only member, and is not about to join another cluster. */
  readonly isAlone: boolean;
  /** Whether the command must run through replication, rather than directly on this node's store. */
  takes(command: AnyCommand): boolean;
  /** Whether the command must wait until the connection's earlier commands are answered. */
  mustWait(client: Client, command: AnyCommand, args: Args): boolean;
  /**
   * Runs a client's command through replication. Returns undefined if the dispatcher should run it locally instead.
   * Requires: `takes` returns true and `mustWait` returns false for the command.
   */
  carryOut(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
  ): Reply | PendingReply | Promise<Reply> | undefined;
  /**
   * Returns an error if KV.WITH gives a command inside MULTI a level above quorum. EXEC would silently ignore that
   * level.
   */
  misplacedLevel(client: Client): ErrorReply | undefined;
  /**
   * Returns an error text if this node is the only member and the command's consistency level asks for more replicas.
   */
  standaloneLevelError(client: Client, command: AnyCommand, args: Args): string | undefined;
}

/** The dispatcher runs commands on rows through it while they are shared with other nodes. */
export const ROUTER = hook<Router>('router', 'cluster');
