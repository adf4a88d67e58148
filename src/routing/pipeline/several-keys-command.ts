/** A command in a connection's line that is no plain command on one key (line-entries.ts). */

import type { Args } from '../../commands/args.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AnyCommand, Client } from '../../dispatch/client.ts';
import { onlyRun, type Ran, type Run } from '../../dispatch/effects/run.ts';
import { PendingReply } from '../../dispatch/pending-reply.ts';
import type { RunDeps } from '../client-command.ts';
import { callsOf, type Group, type OrderedCommand } from './pipeline-order.ts';

type Described = 'client' | 'command' | 'rows' | 'batching' | 'isRead' | 'prefersBatch' | 'hasTrait';

export interface SeveralKeysRequest extends Required<Pick<OrderedCommand, Described>> {
  /** A copy of the arguments. */
  readonly args: Args;
  readonly startUs: number;
  /** `finish` gets the result of the group's calls, runs the commands without keys, and returns the run of the whole. */
  readonly group: (Group & { finish(ran: Ran): Run }) | undefined;
  /** Never rejects. */
  runAlone(): Promise<Ran>;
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
    void this.request.runAlone().then((ran) => this.end(ran));
  }

  end(ran: Ran): void {
    const { deps, client, group, rows } = this;
    // The failure of a batch does not concern a command that had no part in it.
    const run = group === undefined ? onlyRun(ran) : group.finish(rows.length + group.calls.length === 0 ? [] : ran);
    deps.writes.underWay -= this.writes;
    const served = deps.server.publisher.finish(client, this, run, this.request.startUs);
    if (served === undefined) this.answer(run);
    else void served.then(() => this.answer(run));
  }

  private answer({ reply }: Run): void {
    this.deps.lines.remove(this);
    this.settle(reply);
  }
}
