/** The front of a line, as one request to a lease (relay/relay.ts). Each command or EXEC is one of its steps. */

import { failureText, readFailureText } from '../../commands/errors-cluster.ts';
import type { Client } from '../../dispatch/client.ts';
import { failedRun } from '../../dispatch/effects/run.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { SeveralRowsDeps } from '../cluster-deps.ts';
import type { Step } from '../relay/parcel-codec.ts';
import type { Relayed, RelayRequest } from '../relay/relay.ts';
import { callsOf, type Line, type Queued } from './pipeline-order.ts';
import { isScript } from '../cluster-plan.ts';

interface Scheduler {
  advance(line: Line, count: number): void;
}

export class RelayedLine implements RelayRequest {
  readonly client: Client;
  readonly steps: Step[] = [];
  readonly rows: RowName[] = [];
  readonly watched = undefined;
  readonly isTransaction: boolean = false;
  /** A command that meets a lock runs alone, and waits for it in its own way. */
  readonly waitsForLocks = false;
  readonly deadlineMs: number;
  private readonly runs: SeveralRowsDeps;
  private readonly scheduler: Scheduler;
  private readonly line: Line;
  private readonly front: readonly Queued[];

  constructor(runs: SeveralRowsDeps, scheduler: Scheduler, line: Line, count: number) {
    this.runs = runs;
    this.scheduler = scheduler;
    this.line = line;
    this.front = line.waiting.slice(0, count);
    this.client = (this.front[0] as Queued).call.client;
    this.deadlineMs = runs.deadlineMs();
    for (const { call, rows, writes, needsTransaction } of this.front) {
      this.steps.push(callsOf(call));
      for (const row of rows) this.rows.push(row);
      // Only the leaseholder sees whether a script uses keys that it has not declared.
      this.isTransaction ||= writes && (needsTransaction || isScript(call.command));
    }
    if (this.isTransaction || count > 1) runs.writes.transactions++;
  }

  ended({ steps, stop }: Relayed): void {
    const { front, runs } = this;
    if (stop === 'uncertain' || stop === 'no-quorum' || stop === 'overloaded') {
      this.scheduler.advance(this.line, front.length);
      for (const { call } of front) {
        const onlyReads = callsOf(call).every((each) => runs.onlyReads(each));
        call.end(failedRun(onlyReads ? readFailureText(stop) : failureText(stop)));
      }
      return;
    }
    if (stop === 'declined' || stop === 'unleased') (front[steps.length] as Queued).mayRelay = false;
    this.scheduler.advance(this.line, steps.length);
    steps.forEach((ran, i) => front[i]?.call.end(ran));
  }
}
