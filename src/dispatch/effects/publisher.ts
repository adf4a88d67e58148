/**
 * Makes the effects of a run known, once its writes are chosen (docs/design/effects.md).
 *
 * Invariants:
 * - A run is published once, at its client's node, in the order of the connection's commands, and before its reply.
 * - Keyspace events are announced earlier, by the node that has ordered the write, so those of a key keep their order.
 */

import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client, QueuedCommand } from '../client.ts';
import type { CommandObserver } from '../observe/observer.ts';
import type { ServerStats } from '../observe/server-stats.ts';
import { isAnnounced, isPublication } from '../pubsub/notify-events.ts';
import type { NotifyFeed } from '../pubsub/notify-feed.ts';
import type { TrackingFeed } from '../pubsub/tracking-feed.ts';
import { type Ran, type Run, runsOf } from './run.ts';

/** What it needs of the server. */
interface PublishingServer {
  readonly keyspace: Keyspace;
  readonly stats: ServerStats;
  readonly observer: CommandObserver;
  readonly notify: NotifyFeed;
  readonly tracking: TrackingFeed;
  readonly blocked: { readonly count: number; wake(run: Run): Promise<void> | undefined };
}

export class Publisher {
  private readonly server: PublishingServer;

  constructor(server: PublishingServer) {
    this.server = server;
  }

  /**
   * `sinceUs` is a time before the handler ran. Returns a promise if the reply must wait until the waiters that the run
   * has woken are served. The commands of an EXEC wake theirs only with it, when all its events are out.
   */
  publish(
    client: Client,
    command: AnyCommand,
    args: Args,
    run: Run,
    sinceUs: number,
    isQueued = false,
  ): Promise<void> | undefined {
    const { stats, keyspace, notify, observer, tracking, blocked } = this.server;
    stats.keyspaceHits += run.hits;
    stats.keyspaceMisses += run.misses;
    keyspace.changes += run.changes;
    if (run.notes.length > 0) notify.publish(run.notes);
    if (run.scriptCalls.length > 0) observer.called(run.scriptCalls);
    if (tracking.isActive) tracking.ran(client, { command, args }, run, sinceUs);
    return isQueued || blocked.count === 0 ? undefined : blocked.wake(run);
  }

  /** Like `publish`, for a command that has waited for other nodes. It also reports the command to the observer. */
  finish(
    client: Client,
    { command, args }: QueuedCommand,
    run: Run,
    startUs: number,
    isQueued = false,
  ): Promise<void> | undefined {
    const served = this.publish(client, command, args, run, startUs, isQueued);
    const { reply, workUs, wasElsewhere } = run;
    this.server.observer.after(client, command, args, startUs, reply, workUs, wasElsewhere ? 0 : workUs);
    return served;
  }

  /** Like `finish`, for a command of an EXEC. One whose permission was revoked has not run. */
  finishQueued(client: Client, queued: QueuedCommand, run: Run, startUs: number): void {
    if (queued.denied !== undefined) return;
    const named = client.tracking?.isNamed === true ? client.tracking : undefined;
    void this.finish(client, queued, run, startUs, true);
    // CLIENT CACHING applies to the whole transaction.
    if (named !== undefined) named.isNamed = true;
  }

  /**
   * Called by the node that has proposed the writes, as soon as they are chosen. `isCarried` is false if the client's node
   * runs an earlier release, and gets only the replies. This node then also publishes the messages.
   */
  announce(ran: Ran, isCarried = true): void {
    const { notify, observer } = this.server;
    for (const run of runsOf(ran)) {
      if (run.notes.length > 0) notify.publish(isCarried ? run.takeNotes(isAnnounced) : run.notes);
      if (!isCarried) observer.called(run.scriptCalls);
    }
  }
}

/** Whether `announce` will publish something that a client may expect to have arrived before its reply. */
export function hasAnnouncements(ran: Ran, isCarried = true): boolean {
  return runsOf(ran).some(({ notes }) => notes.some((note) => 'event' in note || (!isCarried && isPublication(note))));
}
