/** A client's command on several keys, or a script, that takes its place in the connection's line. */

import type { Args } from '../../../commands/args.ts';
import type { Reply } from '../../../commands/reply.ts';
import type { RowName } from '../../../keyspace/rows/row-name.ts';
import type { AnyCommand, Client } from '../../client.ts';
import { TOLD } from '../../observe/observer.ts';
import { PendingReply } from '../../pending-reply.ts';
import type { RunDeps } from '../client-command.ts';
import type { OrderedCommand } from './pipeline-order.ts';

export interface SeveralKeysRequest extends Pick<OrderedCommand, 'client' | 'command' | 'rows' | 'batching'> {
  /** A copy of the arguments. */
  readonly args: Args;
  readonly startUs: number;
  /** Never rejects. */
  runAlone(): Promise<Reply>;
}

/**
 * Whether the command may join a line although it is not a plain command on one key. Others wait until the connection's
 * earlier commands are answered.
 */
export function joinsLine({ runs, access, meetsOtherRows, marksClient, run }: AnyCommand): boolean {
  if (runs === 'script' || runs === 'digest') return access !== 'read';
  return runs === undefined && meetsOtherRows === undefined && marksClient !== true && run !== undefined;
}

export class SeveralKeysCommand extends PendingReply implements OrderedCommand {
  readonly client: Client;
  readonly command: AnyCommand;
  readonly args: Args;
  readonly database: number;
  readonly row: RowName | undefined;
  readonly rows: readonly RowName[];
  readonly batching: OrderedCommand['batching'];
  private readonly deps: RunDeps;
  private readonly request: SeveralKeysRequest;
  private readonly writes: number;

  constructor(deps: RunDeps, request: SeveralKeysRequest) {
    super();
    const { client, rows } = request;
    this.deps = deps;
    this.request = request;
    this.client = client;
    this.command = request.command;
    this.args = request.args;
    this.database = client.database;
    this.row = rows.length === 1 ? rows[0] : undefined;
    this.rows = rows;
    this.batching = request.batching;
    this.writes = deps.onlyReads(this) ? 0 : 1;
  }

  startInOrder(): void {
    this.deps.writes.underWay += this.writes;
    this.deps.lines.add(this, 'all');
  }

  begin(): void {
    // A write reports its time where it runs.
    void this.request.runAlone().then((reply) => this.end(reply, this.command.access === 'read' ? undefined : TOLD));
  }

  end(reply: Reply, workUs: number | undefined): void {
    const { deps, client, command, args } = this;
    deps.lines.remove(this);
    deps.writes.underWay -= this.writes;
    deps.server.observer.after(client, command, args, this.request.startUs, reply, workUs, workUs ?? 0);
    this.settle(reply);
  }
}
