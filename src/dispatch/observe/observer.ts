/**
 * Everything that observes commands: MONITOR, SLOWLOG, LATENCY, command statistics, CLIENT PAUSE. The dispatcher
 * calls it around each command; it never changes a reply.
 */

import type { Args } from '../../commands/args.ts';
import type { WaitSums } from '../../background/background-budget.ts';
import type { ScriptCalls } from '../effects/run.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { ErrorReply, Reply } from '../../commands/reply.ts';

export interface CommandObserver {
  /** The times of the replies to commands on data, for the budget of background jobs. */
  readonly waitSums: WaitSums;
  /**
   * Called before a command runs (not when MULTI queues it). A promise: the command must wait for it (CLIENT PAUSE).
   */
  before(client: Client, command: AnyCommand, args: Args): Promise<void> | undefined;
  /**
   * Called after the reply. `startUs`: on the monotonic clock. `workUs`: the time for the slow log, which as in Redis
   * excludes waiting; default: all the time since `startUs`. `blockedUs`: how much of that was spent without a break
   * in which others were served; default: all of it. Returns the time at which the command ended.
   */
  after(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
    reply: Reply,
    workUs?: number,
    blockedUs?: number,
  ): number;
  /**
   * A blocking command has found nothing and waits; `after` follows when it has ended, unless its client leaves
   * first.
   */
  parked(client: Client, command: AnyCommand, args: Args): void;
  /** A script has made these calls; `after` follows for the command that ran it. */
  called(calls: readonly ScriptCalls[]): void;
  /** A command was refused before it ran: unknown, wrong arity, not authenticated, … */
  rejected(client: Client, command: AnyCommand | undefined, error: ErrorReply): void;
}
