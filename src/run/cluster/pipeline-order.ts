/**
 * Makes the commands of one connection take effect in the order in which they were sent (docs/design/routing.md).
 *
 * A single-key command joins a queue, called a *line*, behind the connection's previous unanswered command. With the
 * order `all` the connection has one line, and with the order `slot` it has one for each slot. The command starts when
 * its predecessor has ended, or at once if it can join the predecessor's *series*. A series is a sequence of requests
 * that travel in one message to the same replicas, and so keep their order (repl/coordinator/fast-path.ts,
 * read-groups.ts).
 *
 * ```
 * add ─▶ waiting ── is first, or joins a series ──▶ running ──▶ ended
 *           ▲────────── was dropped from its series, without effect ──┘
 * ```
 *
 * Invariants:
 * - The running commands of a line belong to one series.
 * - A command that was dropped from its series starts again only when no later command of its line is running. It never
 *   starts again once a later command has ended.
 */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';

/**
 * The order in which a connection's pipelined commands take effect. With `all`, each command takes effect after the
 * previous command. With `slot`, a command takes effect after the previous command in the same slot, as in Redis
 * Cluster.
 */
export type Order = 'all' | 'slot';

interface Sender {
  readonly cluster: { readonly order: Order | undefined };
  readonly connection: { readonly portKind: { readonly isShard: boolean } };
}

/** Returns the order that the client has chosen. The default is `slot` at a shard port, and `ofServer` elsewhere. */
export function orderOf({ cluster, connection }: Sender, ofServer: Order): Order {
  return cluster.order ?? (connection.portKind.isShard ? 'slot' : ofServer);
}

/**
 * Bounds on the length of a series, which is a run of pipelined commands that are sent in one message. When a command
 * drops out of a series, all commands behind it must be sent again. So a connection's series are made shorter while
 * commands drop out.
 */
const MIN_SERIES = 4;
const MAX_SERIES = 256;

export interface OrderedCommand {
  readonly row: RowName;
  /**
   * Only `PipelineOrder` sets these five fields. `before` and `after` are the neighbouring commands in the pipeline
   * order. `place` is the command's index in its series, the run of commands that are sent in one message.
   * `isOvertaken` is true if a later command has ended before this command.
   */
  before: OrderedCommand | undefined;
  after: OrderedCommand | undefined;
  place: number;
  isRunning: boolean;
  isOvertaken: boolean;
  /**
   * Starts the command, which has no earlier command left to wait for. `hasWaited` is false if it has only just
   * arrived.
   */
  begin(hasWaited: boolean): void;
  /**
   * Starts the command without waiting for its predecessor `before`, by adding it to the same message to the replicas.
   * Returns false, having done nothing, if that is not possible.
   */
  join(hasWaited: boolean): boolean;
  /**
   * Ends the command with an error. The command has had no effect, but it cannot run again, because a later command may
   * already have taken effect.
   */
  giveUp(): void;
}

export class PipelineOrder {
  /** The commands that have not ended, in order of arrival. */
  private readonly underWay: OrderedCommand[] = [];
  private order: Order = 'all';
  private maxSeries = MAX_SERIES;

  /** Number of commands that have not ended. */
  get count(): number {
    return this.underWay.length;
  }

  has(row: RowName): boolean {
    const { underWay } = this;
    for (let i = 0; i < underWay.length; i++) if ((underWay[i] as OrderedCommand).row === row) return true;
    return false;
  }

  /** Starts the command as soon as the order allows. A change of `order` applies only when no command is in flight. */
  add(command: OrderedCommand, order: Order): void {
    const { underWay } = this;
    if (underWay.length === 0) this.order = order;
    const before = this.order === 'all' ? underWay.at(-1) : this.lastIn(slotOfRow(command.row));
    underWay.push(command);
    if (before === undefined) {
      command.isRunning = true;
      command.begin(false);
      return;
    }
    command.before = before;
    before.after = command;
    this.join(command, before, false);
  }

  /**
   * Handles a pipelined command that was sent to the replicas in one message with others, but has had no effect. The
   * command starts again when all commands before it have ended.
   */
  dropped(command: OrderedCommand): void {
    command.isRunning = false;
    if (command.place > 0) this.maxSeries = Math.max(MIN_SERIES, Math.min(this.maxSeries, 2 * command.place));
    let first = command;
    while (first.before !== undefined) first = first.before;
    this.resume(first);
  }

  /**
   * Removes a command that has ended. Returns the oldest remaining command of those that were ordered with it, which
   * the caller must pass to `resume`. Returns undefined if none remains.
   */
  remove(command: OrderedCommand): OrderedCommand | undefined {
    const { underWay } = this;
    const { before, after } = command;
    if (underWay[0] === command) underWay.shift();
    else underWay.splice(underWay.indexOf(command), 1);
    if (command.place > 0 && this.maxSeries < MAX_SERIES) this.maxSeries++;
    command.before = command.after = undefined;
    if (after !== undefined) after.before = before;
    if (before === undefined) return after;
    before.after = after;
    let first = before;
    for (first.isOvertaken = true; first.before !== undefined; first.isOvertaken = true) first = first.before;
    return first;
  }

  /**
   * Starts `first`, which has no earlier command left to wait for, unless it or a command behind it is still running.
   * Then starts the following commands that can be sent in the same message.
   */
  resume(first: OrderedCommand): void {
    if (first.isRunning || hasRunningBehind(first)) return;
    first.isRunning = true;
    first.place = 0;
    if (first.isOvertaken) {
      first.giveUp();
      return;
    }
    first.begin(true);
    let last = first;
    while (last.after?.isRunning === false && this.join(last.after, last, true)) last = last.after;
  }

  private join(command: OrderedCommand, before: OrderedCommand, hasWaited: boolean): boolean {
    const place = before.place + 1;
    command.isRunning = before.isRunning && !command.isOvertaken && place < this.maxSeries && command.join(hasWaited);
    if (command.isRunning) command.place = place;
    return command.isRunning;
  }

  private lastIn(slot: number): OrderedCommand | undefined {
    const { underWay } = this;
    for (let i = underWay.length - 1; i >= 0; i--) {
      const command = underWay[i] as OrderedCommand;
      if (slotOfRow(command.row) === slot) return command;
    }
    return undefined;
  }
}

/** Whether a later command of the pipeline has taken effect, or may have, while `command` is still unanswered. */
export function mayBeOvertaken(command: OrderedCommand): boolean {
  return command.isOvertaken || hasRunningBehind(command);
}

/**
 * Whether a command that is ordered after this one in the pipeline is running. Such a command can run only if it was
 * sent in the same message as its predecessor, which gives it a `place` above 0. So the search stops at the first
 * command whose `place` is 0.
 */
function hasRunningBehind({ after }: OrderedCommand): boolean {
  for (let each = after; each !== undefined && each.place > 0; each = each.after) if (each.isRunning) return true;
  return false;
}
