/**
 * Makes the commands of one connection take effect in the order in which they were sent.
 *
 * A command on one row is linked behind the connection's previous unanswered command: any command in the order `all`, or
 * one of the same slot in the order `slot`. It begins when that command has ended, or at once if it can join its *series*: requests
 * in one message to the same replicas, which keep their order (repl/coordinator/fast-path.ts, read-groups.ts).
 *
 * ```
 * add ─▶ waiting ── is first, or joins a series ──▶ running ──▶ ended
 *           ▲────────── was dropped from its series, without effect ──┘
 * ```
 *
 * Invariants:
 * - The running commands of a line belong to one series.
 * - A dropped command begins again only when no command behind it is running, and never after one of them has ended.
 */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';

/** `all`: every command takes effect after the previous one. `slot`: after the previous one in its slot, as in Redis Cluster. */
export type Order = 'all' | 'slot';

interface Sender {
  readonly cluster: { readonly order: Order | undefined };
  readonly connection: { readonly portKind: { readonly isShard: boolean } };
}

/** The order that the client has chosen; else `slot` at a shard port, and the server's order at any other port. */
export function orderOf({ cluster, connection }: Sender, ofServer: Order): Order {
  return cluster.order ?? (connection.portKind.isShard ? 'slot' : ofServer);
}

/**
 * Limits of the length of a series. When a command is dropped, all behind it are sent again, so a connection's series get
 * shorter while that happens.
 */
const MIN_SERIES = 4;
const MAX_SERIES = 256;

export interface OrderedCommand {
  readonly row: RowName;
  /** These five belong to `PipelineOrder`. `place`: its index in its series. */
  before: OrderedCommand | undefined;
  after: OrderedCommand | undefined;
  place: number;
  isRunning: boolean;
  isOvertaken: boolean;
  /** Begins the command, which is the first of its line. `hasWaited`: it has not arrived just now. */
  begin(hasWaited: boolean): void;
  /** Begins the command in the series of `before`. Returns false, having done nothing, if it cannot join. */
  join(hasWaited: boolean): boolean;
  /** Ends the command with an error: it has had no effect, and a later command may have had one. */
  giveUp(): void;
}

export class PipelineOrder {
  /** In the order of their arrival. */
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

  /** Begins the command now or later. A new order applies once no command is under way. */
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

  /** The command has left its series without any effect, and has to begin again. */
  dropped(command: OrderedCommand): void {
    command.isRunning = false;
    if (command.place > 0) this.maxSeries = Math.max(MIN_SERIES, Math.min(this.maxSeries, 2 * command.place));
    let first = command;
    while (first.before !== undefined) first = first.before;
    this.resume(first);
  }

  /** Removes a command that has ended. Returns the first command of its line, for `resume`. */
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

  /** Begins the first command of a line if it may, and those that can join its series. */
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

/** Whether a later command of its series has taken effect, or may have. */
export function mayBeOvertaken(command: OrderedCommand): boolean {
  return command.isOvertaken || hasRunningBehind(command);
}

/** A command that has never been in a series has place 0, and so have all behind it. */
function hasRunningBehind({ after }: OrderedCommand): boolean {
  for (let each = after; each !== undefined && each.place > 0; each = each.after) if (each.isRunning) return true;
  return false;
}
