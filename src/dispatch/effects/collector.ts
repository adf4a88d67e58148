/** Calls handlers, on every path, and collects their effects in a `Run`. It publishes nothing. */

import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { type Reply, SimpleString } from '../../commands/reply.ts';
import { inOneGo } from '../../commands/sliced.ts';
import { LongChange } from '../../keyspace/cells/long-change.ts';
import { LeavesPath, type LongCall } from '../../keyspace/cells/long-host.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { headText } from '../../keyspace/rows/seen-rows.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { AnyCommand, ClientContext } from '../client.ts';
import type { NotifyFeed, RowsBefore } from '../pubsub/notify-feed.ts';
import type { CommandStats } from '../observe/command-stats.ts';
import { announce } from '../observe/subjects.ts';
import { Run } from './run.ts';

/** Whether the run has created a key that clients may be waiting to take an element from. */
function isNewQueue({ type, typeBefore }: Row): boolean {
  return type !== typeBefore && (type === rowType.LIST || type === rowType.SORTED_SET);
}

/**
 * Which changed keys a run lists. `queues` are the lists and sorted sets that it has created, and the key that a blocking
 * pop has emptied. That is enough in a cluster, whose replicas report changes to client-side caches and to waiters.
 */
export type Listed = 'all' | 'queues' | 'none';

export class Collector {
  /** The run whose handler was called last. */
  current = new Run();
  private readonly notify: NotifyFeed;
  private readonly stats: CommandStats;

  constructor(notify: NotifyFeed, stats: CommandStats) {
    this.stats = stats;
    this.notify = notify;
  }

  /** Calls the handler of a client's command, or resumes its script. Throws what the handler throws. */
  run(
    run: Run,
    view: View,
    command: AnyCommand,
    args: Args,
    context: ClientContext,
    listed: Listed,
  ): Reply | Promise<Reply> {
    this.current = run;
    if (view.isGiven) announce(this.stats, command, args);
    // Each command of an EXEC has a run of its own.
    if (command.runs === 'queue') return callHandler(view, command, args, context);
    view.uses.beginRun(run);
    let reply: Reply | Promise<Reply>;
    try {
      const isScript = command.runs !== undefined;
      reply = isScript ? callHandler(view, command, args, context) : this.call(view, command, args, context);
    } catch (thrown) {
      // An EXEC commits whatever its failed command has staged.
      if (thrown instanceof CommandError) noteWrites(run, view, command, listed);
      throw thrown;
    }
    noteWrites(run, view, command, listed);
    return reply;
  }

  /** Calls the handler of one command of the current run, which may be a script. */
  call(view: View, command: AnyCommand, args: Args, context: ClientContext): Reply | Promise<Reply> {
    const { notify } = this;
    view.uses.beginCommand();
    const before = notify.isActive ? notify.mark(view) : undefined;
    let reply: Reply | Promise<Reply>;
    try {
      reply = callOnRows(view, command, args, context);
    } catch (thrown) {
      if (thrown instanceof CommandError) this.collect(view, command, args, before);
      throw thrown;
    }
    this.collect(view, command, args, before);
    return reply;
  }

  private collect(view: View, command: AnyCommand, args: Args, before: RowsBefore | undefined): void {
    countLookups(this.current, view, command);
    if (before !== undefined) this.notify.collect(this.current, view, command, args, before);
  }
}

/** Adds the lookups of the view's last command. A read that is spread over several ticks has no other effect. */
export function countLookups(run: Run, { uses }: View, { access, tellsMisses, marksClient }: AnyCommand): void {
  if (access === 'read' ? marksClient === true : tellsMisses !== true) return;
  run.hits += uses.hits;
  run.misses += uses.misses;
}

/** Whether a reply may refer to the bytes of rows. That of a script is made of Lua's strings. */
export function mayShowRows({ runs }: AnyCommand, reply: Reply | Promise<Reply>): boolean {
  if (typeof reply === 'number' || reply instanceof SimpleString) return false;
  return runs === undefined || runs === 'queue';
}

/** Like `callHandler`, but leaves a long command to the view's `LongHost`. */
function callOnRows(view: View, command: AnyCommand, args: Args, context: ClientContext): Reply | Promise<Reply> {
  const { long } = view;
  // One member of a cluster has only a part of each database, and of its indexes.
  if (view.guard !== undefined && command.keys === undefined && command.access !== 'none') throw new LeavesPath();
  view.maySpanTicks = command.spansTicks === true && long !== undefined && !view.hasLinkedRow;
  if (command.isLong !== undefined && long?.takeRead !== undefined && command.isLong(view, args))
    long.takeRead(view, (command.runSliced as NonNullable<AnyCommand['runSliced']>)(view, args, context));
  else if (args.count > view.keyspace.mostAtOnce && command.spansTicks !== true) long?.takeUnsliced?.();
  if (!view.maySpanTicks) return callHandler(view, command, args, context);
  view.args = args;
  try {
    return callHandler(view, command, args, context);
  } catch (thrown) {
    if (!(thrown instanceof LongChange)) throw thrown;
    if (!view.hasLinkedRow) long?.take(view, thrown, () => longCall(command, args.copy(), context));
    view.maySpanTicks = false;
    return callHandler(view, command, args, context);
  } finally {
    view.args = undefined;
  }
}

function longCall(command: AnyCommand, args: Args, context: ClientContext): LongCall<View> {
  return { args, run: (view) => void callHandler(view, command, args, context) };
}

function callHandler(view: View, command: AnyCommand, args: Args, context: ClientContext): Reply | Promise<Reply> {
  if (command.run !== undefined) return command.run(view, args, context);
  return inOneGo((command.runSliced as NonNullable<AnyCommand['runSliced']>)(view, args, context));
}

function noteWrites(run: Run, { uses }: View, { blocks }: AnyCommand, listed: Listed): void {
  for (let i = 0; i < uses.count; i++) {
    const row = uses.rows[i] as Row;
    if (row.changes === row.changesBefore) continue;
    run.changes++;
    const { type, live, isSeen } = row;
    if (listed === 'all' || (listed === 'queues' && (live ? isNewQueue(row) : blocks !== undefined)))
      run.addWritten({ row: headText(row), type, isSeen, lostDeadlineMs: live ? 0 : row.lostDeadlineMs });
  }
}
