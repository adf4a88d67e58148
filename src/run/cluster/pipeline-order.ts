/**
 * Makes the commands of one connection take effect in the order in which they were sent (docs/design/routing.md).
 *
 * A single-key command joins a *line* behind the connection's previous unanswered command. In the order `all` there is
 * one line, and in the order `slot` one for each slot. The command starts when its predecessor has ended, or at once if
 * it can join the predecessor's *series*. A series is a run of requests in one message to the same replicas, which keep
 * their order (repl/coordinator/fast-path.ts, read-groups.ts).
 *
 * ```
 * add ─▶ waiting ── is first, or joins a series ──▶ running ──▶ ended
 *           ▲────────── was dropped from its series, without effect ──┘
 * ```
 *
 * Invariants:
 * - The running commands of a line belong to one series.
 * - A dropped command starts again only when no command behind it is running, and never after one of them has ended.
 */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';

/**
 * With `all`, each command takes effect after the previous one. With `slot`, it takes effect after the previous one in
 * its slot, as in Redis Cluster.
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
 * Bounds on the length of a series. When a command is dropped, all commands behind it are sent again, so a connection's
 * series get shorter while drops occur.
 */
const MIN_SERIES = 4;
const MAX_SERIES = 256;

export interface OrderedCommand {
  readonly row: RowName;
  /** Only `PipelineOrder` sets these five fields. `place` is the command's index in its series. */
  before: OrderedCommand | undefined;
  after: OrderedCommand | undefined;
  place: number;
  isRunning: boolean;
  isOvertaken: boolean;
  /** Starts the command, which is the first of its line. `hasWaited` is false if it has only just arrived. */
  begin(hasWaited: boolean): void;
  /** Begins the command in the series of `before`. Returns false, having done nothing, if it cannot join. */
  join(hasWaited: boolean): boolean;
  /** Ends the command with an error. It has had no effect, but a later command may have had one. */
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

  /** Starts the command, now or later. A changed order applies once no command is in flight. */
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

  /** Restarts, in its turn, a command that has left its series without any effect. */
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

  /** Starts the first command of a line if that is allowed, and then those that can join its series. */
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

/** The search stops at place 0, because neither that command nor any behind it has joined a series. */
function hasRunningBehind({ after }: OrderedCommand): boolean {
  for (let each = after; each !== undefined && each.place > 0; each = each.after) if (each.isRunning) return true;
  return false;
}
