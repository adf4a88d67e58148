/** What moves data between this node and servers of Redis, as commands see it (src/migration/). */

import type { ErrorReply, Reply } from '../commands/reply.ts';
import type { Args } from '../commands/args.ts';
import type { Client } from './client.ts';

export interface MigrateRequest {
  readonly host: string;
  readonly port: number;
  readonly database: number;
  readonly timeoutMs: number;
  readonly keys: readonly Uint8Array[];
  readonly copies: boolean;
  readonly replaces: boolean;
  readonly user: string;
  readonly password: string;
}

export interface TransferControl {
  /** REPLICAOF host port. Rejects with an error for the client. */
  follow(host: string, port: number): Promise<void>;
  /** REPLICAOF NO ONE: resolves when all that was received is applied. */
  leave(): Promise<void>;
  /**
   * The fields of INFO replication that a replica has in place of a master's. Returns undefined if this node follows no
   * source.
   */
  fields(): readonly (readonly [name: string, value: string | number])[] | undefined;
  /** The reply to ROLE. Returns undefined if this node follows no source. */
  role(): Reply | undefined;
  /** Why a client's command is refused while this node follows. Returns undefined if it is not. */
  refusal(args: Args): ErrorReply | undefined;
  /** MIGRATE. Rejects with a `CommandError`. */
  migrate(client: Client, request: MigrateRequest): Promise<Reply>;
}
