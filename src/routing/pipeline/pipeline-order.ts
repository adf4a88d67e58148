/**
 * The unanswered commands of one connection, which must take effect in the order sent (docs/design/batches.md).
 *
 * They wait in a *line*: one for the connection with the order `all`, and one for each slot with the order `slot`. The
 * front of a line runs alone or as a batch (line-scheduler.ts), and the rest waits until that has ended.
 */

import type { Ran, Run } from '../../dispatch/effects/run.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { assert } from '../../util/assert.ts';
import type { Client } from '../../dispatch/client.ts';
import type { RowCommand } from '../row-handler.ts';
import type { Order } from '../../dispatch/cluster/client-cluster.ts';
import type { trait } from '../../dispatch/scripts/script-traits.ts';

/** Returns the order that the client has chosen. The default is `slot` at a shard port, and `ofServer` elsewhere. */
export function orderOf({ cluster, connection }: Pick<Client, 'cluster' | 'connection'>, ofServer: Order): Order {
  return cluster.order ?? (connection.portKind.isShard ? 'slot' : ofServer);
}

/** An EXEC, or a command without keys such as PUBLISH. Commands without keys run when it is answered. */
export interface Group {
  /** Its commands with keys, which run atomically. Their runs are its result. */
  readonly calls: readonly RowCommand[];
}

/** What a batch runs as one step. */
export interface BatchedCommand extends RowCommand {
  readonly group?: Group | undefined;
  /** Whether it is expected to write nothing. If it writes after all, it leaves its batch. */
  readonly isRead: boolean;
}

export function callsOf(call: BatchedCommand): readonly RowCommand[] {
  return call.group?.calls ?? [call];
}

/** Divides the runs of all their `callsOf` among these commands. */
export function regroup(calls: readonly BatchedCommand[], runs: readonly Run[]): Ran[] {
  let at = 0;
  return calls.map(({ group }) => (group ? runs.slice(at, (at += group.calls.length)) : (runs[at++] as Run)));
}

export interface OrderedCommand extends BatchedCommand {
  /** Whether a batch is cheaper even if no other command joins it. */
  readonly prefersBatch?: boolean;
  /** Whether one of its scripts has the trait. */
  readonly hasTrait?: (name: keyof typeof trait) => boolean;
  readonly client: Client;
  /** Its key, if it has only one. */
  readonly row: RowName | undefined;
  /** Its distinct keys. */
  readonly rows: readonly RowName[];
  /** The cheapest kind of batch that it may join. */
  readonly batching: 'claims' | 'transaction' | 'none';
  /** Starts the command alone. `hasWaited` is false if it has only just arrived. */
  begin(hasWaited: boolean): void;
  /** Answers the command, which has run in a batch. */
  end(ran: Ran): void;
}

export interface Lines {
  add(call: OrderedCommand, order: Order): void;
  /** Called for every command just before its reply is passed on. */
  remove(call: OrderedCommand): void;
}

/** A command in a line, with what its earlier batches have shown. */
export class Queued {
  readonly call: OrderedCommand;
  readonly rows: readonly RowName[];
  readonly needsTransaction: boolean;
  mayClaim: boolean;
  mayTransact: boolean;
  mayRelay: boolean;
  /** True also for a read that has to delete an expired key. */
  writes: boolean;
  /** The number of batches that have failed for its keys. */
  failures = 0;

  constructor(call: OrderedCommand) {
    const { batching } = call;
    this.call = call;
    this.rows = call.rows;
    this.needsTransaction = batching === 'transaction';
    this.mayClaim = batching === 'claims';
    this.mayTransact = this.mayRelay = batching !== 'none';
    this.writes = !call.isRead;
  }

  /** Whether it only waits for its turn, and has no part in a batch. */
  get isLocal(): boolean {
    return this.rows.length === 0 && this.call.group?.calls.length === 0;
  }
}

/** Bounds on the commands that a line puts into a batch. Those behind a cut are wasted work, so cuts shorten batches. */
const MIN_LENGTH = 4;
const MAX_LENGTH = 256;

/** After a cheap style has failed, up to this many batches of the line do without it. */
const MAX_PAUSE = 32;

/** Pauses a style for a number of batches, which doubles while the style keeps failing. */
class Backoff {
  private length = 0;
  private left = 0;

  get isPaused(): boolean {
    return this.left > 0;
  }

  note(hasFailed: boolean): void {
    if (hasFailed) this.left = this.length = Math.min(MAX_PAUSE, 2 * this.length + 1);
    else if (this.isPaused) this.left--;
    else this.length >>= 1;
  }
}

export class Line {
  readonly pipeline: PipelineOrder;
  slot = 0;
  readonly waiting: Queued[] = [];
  /** The command that runs alone. */
  alone: OrderedCommand | undefined = undefined;
  /** Whether it has waited for another batch of this node since it last ran. */
  hasYielded = false;
  maxLength = MAX_LENGTH;
  readonly chains = new Backoff();
  /** For the styles `direct` and `look`. */
  private readonly optimism = new Backoff();

  constructor(pipeline: PipelineOrder) {
    this.pipeline = pipeline;
  }

  get isCautious(): boolean {
    return this.optimism.isPaused;
  }

  /** Records that a batch has answered `done` of `count` commands. */
  noteBatch(done: number, count: number, hasFailed: boolean): void {
    const length = done === count ? 2 * this.maxLength : Math.max(2 * done, this.maxLength >> 1);
    if (done === count || this.isCautious) this.maxLength = Math.max(MIN_LENGTH, Math.min(MAX_LENGTH, length));
    this.optimism.note(hasFailed);
  }
}

export class PipelineOrder {
  order: Order = 'all';
  /** The lines that are running, or are about to. */
  private readonly lines: Line[] = [];
  private spare: Line | undefined = undefined;

  has(row: RowName): boolean {
    return this.lines.some(
      ({ alone, waiting }) => alone?.rows.includes(row) === true || waiting.some(({ rows }) => rows.includes(row)),
    );
  }

  /** Returns the line that a command must join, or undefined if no command is before it. */
  lineOf({ row }: OrderedCommand): Line | undefined {
    const { lines } = this;
    if (this.order === 'all' || row === undefined) return lines[0];
    const slot = slotOfRow(row);
    for (const line of lines) if (line.slot === slot) return line;
    return undefined;
  }

  open({ row }: OrderedCommand, order: Order): Line {
    if (this.lines.length === 0) this.order = order;
    const line = this.spare ?? new Line(this);
    this.spare = undefined;
    line.slot = row === undefined ? 0 : slotOfRow(row);
    this.lines.push(line);
    return line;
  }

  close(line: Line): void {
    const { lines } = this;
    assert(line.waiting.length === 0 && line.alone === undefined, 'only an empty line is closed');
    const last = lines.pop() as Line;
    if (last !== line) lines[lines.indexOf(line)] = last;
    this.spare = line;
  }
}
