/** A command in a connection's line that is no plain command on one key (line-entries.ts). */

import type { Args } from '../../commands/args.ts';
import type { Reply } from '../../commands/reply.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AnyCommand, Client } from '../../dispatch/client.ts';
import { TOLD } from '../../dispatch/observe/observer.ts';
import { PendingReply } from '../../dispatch/pending-reply.ts';
import type { RunDeps } from '../client-command.ts';
import { callsOf, type Group, type OrderedCommand } from './pipeline-order.ts';

type Described = 'client' | 'command' | 'rows' | 'batching' | 'isRead' | 'prefersBatch' | 'hasTrait';

export interface SeveralKeysRequest extends Required<Pick<OrderedCommand, Described>> {
  /** A copy of the arguments. */
  readonly args: Args;
  readonly startUs: number;
  /** `finish` gets the replies of the group's calls or an error, runs the commands without keys, and returns the reply. */
  readonly group: (Group & { finish(replies: Reply): Reply }) | undefined;
  /** Never rejects. */
  runAlone(): Promise<Reply>;
}

export class SeveralKeysCommand extends PendingReply implements OrderedCommand {
  readonly client: Client;
  readonly command: AnyCommand;
  readonly args: Args;
  readonly database: number;
  readonly row: RowName | undefined;
  readonly rows: readonly RowName[];
  readonly batching: OrderedCommand['batching'];
  readonly isRead: boolean;
  readonly prefersBatch: boolean;
  readonly group: SeveralKeysRequest['group'];
  readonly hasTrait: SeveralKeysRequest['hasTrait'];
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
    this.isRead = request.isRead;
    this.prefersBatch = request.prefersBatch;
    this.group = request.group;
    this.hasTrait = request.hasTrait;
    this.writes = callsOf(this).every((call) => deps.onlyReads(call)) ? 0 : 1;
  }

  startInOrder(): void {
    this.deps.writes.underWay += this.writes;
    this.deps.lines.add(this, 'all');
  }

  begin(): void {
    // A write reports its time where it runs.
    void this.request.runAlone().then((reply) => this.end(reply, this.command.access === 'read' ? undefined : TOLD));
  }

  end(result: Reply, workUs: number | undefined): void {
    const { deps, client, command, args, group, rows } = this;
    // The failure of a batch does not concern a command that had no part in it.
    const reply = group === undefined ? result : group.finish(rows.length + group.calls.length === 0 ? [] : result);
    deps.lines.remove(this);
    deps.writes.underWay -= this.writes;
    deps.server.observer.after(client, command, args, this.request.startUs, reply, workUs, workUs ?? 0);
    this.settle(reply);
  }
}
