/**
 * Observes commands for MONITOR, SLOWLOG, LATENCY, INFO and CLIENT PAUSE. Nothing is allocated for a command that is
 * neither slow nor watched.
 */

import type { Config } from '../../config/config.ts';
import { NAMED_MS } from '../../util/activity.ts';
import { type Env, sleep } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { UseCounter } from '../eviction-control.ts';
import { eventText, mayHaveTakenEffect } from './command-events.ts';
import type { CommandStat } from './command-stats.ts';
import type { HotKeys } from './hot-keys.ts';
import type { LatencyMonitor } from './latency-monitor.ts';
import { isMonitored, type MonitorFeed } from './monitor-feed.ts';
import type { Pause } from '../pause.ts';
import type { RenamedCommands } from '../renamed-commands.ts';
import type { CommandLog } from './slowlog-ring.ts';
import type { RequestWaits } from './request-waits.ts';
import type { SlowRequest, SlowRequests } from './slow-requests.ts';
import { latin1 } from '../../util/bytes.ts';
import { keyIndexes } from '../../commands/table.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import { hiddenWords } from './hidden-words.ts';
import { isWrite, mayReplicate } from '../../commands/command.ts';
import type { ScriptCalls } from '../effects/run.ts';
import type { CommandObserver } from './observer.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import type { ServerStats } from './server-stats.ts';
import { announce, blame } from './subjects.ts';
import { replyWireBytes, requestWireBytes } from './wire-bytes.ts';

/** Words at the start of a line in an HTTP request, as the error for an unknown command quotes them. */
const HTTP_WORDS = /^ERR unknown command '(?:post|host:)'/i;

/** A command that runs for this long is named as the cause of a long tick. */
const NAMED_US = 1_000 * NAMED_MS;

/** With so many arguments, a command may take long before its handler runs, or without running here at all. */
const MANY_ARGUMENTS = 256;

/** A longer wait counts as this one, so that one request does not outweigh all others. */
const MAX_COUNTED_WAIT_US = 100_000;

/** The waits for locks on so many of a slow request's keys are looked up. */
const MAX_WAITING_KEYS = 64;

/** What it needs of the server. */
interface ObservedServer {
  readonly env: Env;
  readonly config: Config;
  readonly keyspace: Keyspace;
  readonly pause: Pause;
  readonly monitors: MonitorFeed;
  readonly stats: ServerStats;
  readonly slowlog: CommandLog;
  readonly largeRequests: CommandLog;
  readonly largeReplies: CommandLog;
  readonly latency: LatencyMonitor;
  readonly slowRequests: SlowRequests;
  readonly waits: RequestWaits;
  readonly hotKeys: HotKeys;
  readonly keyUses: UseCounter;
  readonly wallClockUs: { now(): number };
  readonly scripts: { isReadOnlyCall(command: AnyCommand, args: Args): boolean };
  readonly renamed: RenamedCommands | undefined;
}

export class ServerObserver implements CommandObserver {
  readonly waitSums = { count: 0, squares: 0 };
  private readonly server: ObservedServer;
  private isTracking = true;

  constructor(server: ObservedServer) {
    this.server = server;
    server.config.follow('latency-tracking', (tracks) => {
      this.isTracking = tracks;
    });
  }

  before(client: Client, command: AnyCommand, args: Args): Promise<void> | undefined {
    const { server } = this;
    client.lastCommand = command;
    client.commandsRun++;
    if (args.count > MANY_ARGUMENTS) announce(server.stats.commands, command, args);
    if (server.pause.mode !== 'none' && mustPause(server, client, command, args)) {
      client.connection.park();
      return this.afterPause(client, command, args.copy());
    }
    const delayMs = server.keyspace.store.writeDelayMs;
    if (delayMs > 0 && writes(client, command)) return this.slowedDown(delayMs);
    return undefined;
  }

  after(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
    reply: Reply,
    workUs?: number,
    blockedUs?: number,
  ): number {
    const { server } = this;
    const endUs = server.env.clock.monotonicUs();
    const us = endUs - startUs;
    const failed = reply instanceof ErrorReply;
    server.stats.commandsRun++;
    // After the command, as in Redis: MONITOR itself is not shown, and SELECT is shown with the new database.
    if (server.monitors.active && !client.isWaiting) this.monitor(client, command, args);
    const stat = server.stats.commands.of(command);
    stat.record(us, failed, this.isTracking);
    if (failed) server.stats.errors.count(reply.message);
    if (stat.eventKind !== undefined) this.recordEvent(client, stat, args, reply);
    if (!client.isInspecting) server.hotKeys.after(command, args, client.database, us, reply);
    server.keyUses.after(client, command, args, reply, endUs);
    if (client.tracking?.isNamed === true) this.forgetCaching(client, command);
    const { latency, largeRequests, largeReplies } = server;
    if (largeRequests.threshold >= 0) this.recordIfLarge(largeRequests, client, command, args, requestWireBytes(args));
    if (largeReplies.threshold >= 0) this.recordIfLarge(largeReplies, client, command, args, replyWireBytes(reply));
    this.worked(client, command, args, workUs ?? us, blockedUs);
    if ((blockedUs ?? workUs ?? us) >= NAMED_US) blame(stat.cause, command, args);
    const { queuedUs } = client.connection;
    if (queuedUs !== undefined && command.access !== 'none' && command.blocks === undefined) {
      const waitedUs = us + queuedUs;
      this.waitSums.count++;
      this.waitSums.squares += Math.min(waitedUs, MAX_COUNTED_WAIT_US) ** 2;
      if (server.slowlog.takes(waitedUs) && server.slowRequests.takes(waitedUs, endUs))
        this.recordSlow(client, command, args, { startUs, endUs, queuedUs, workUs });
    }
    if (latency.thresholdMs > 0 && us >= latency.thresholdMs * 1000) {
      const event = command.flags.includes('fast') ? 'fast-command' : 'command';
      latency.record(event, Math.round(us / 1000), Math.floor(server.env.clock.wallMs() / 1000));
    }
    return endUs;
  }

  private worked(client: Client, command: AnyCommand, args: Args, workUs: number, blockedUs = workUs): void {
    const { slowlog, stats } = this.server;
    if (!slowlog.takes(workUs) || command.flags.includes('skip_slowlog')) return;
    stats.commands.of(command).slowUs += blockedUs;
    this.record(slowlog, client, args, workUs, blockedUs);
  }

  private recordSlow(
    client: Client,
    command: AnyCommand,
    args: Args,
    times: Pick<SlowRequest, 'startUs' | 'endUs' | 'queuedUs' | 'workUs'>,
  ): void {
    const { env, waits, slowRequests, renamed } = this.server;
    const keys = keyIndexes(command, args).slice(0, MAX_WAITING_KEYS);
    const waiters = new Set([client.id, ...keys.map((i) => latin1(args.at(i)))]);
    const request = {
      ...times,
      workUs: times.workUs === undefined ? undefined : Math.round(times.workUs),
      waits: waits.since(times.startUs, waiters),
      time: Math.floor(env.clock.wallMs() / 1000),
      peer: client.connection.peer,
      clientName: client.name,
    };
    slowRequests.record(args, request, hiddenWords(args, renamed));
  }

  /** CLIENT CACHING applies to one command or transaction; other CLIENT commands in between do not count. */
  private forgetCaching(client: Client, command: AnyCommand): void {
    const isClient = this.server.stats.commands.of(command).name.startsWith('client|');
    if (!isClient && client.queue === undefined && client.tracking !== undefined) client.tracking.isNamed = false;
  }

  /** MONITOR shows a blocking command when it is sent, not when it gets its reply. */
  parked(client: Client, command: AnyCommand, args: Args): void {
    if (this.server.monitors.active) this.monitor(client, command, args);
  }

  rejected(client: Client, command: AnyCommand | undefined, error: ErrorReply): void {
    if (command === undefined && HTTP_WORDS.test(error.message)) this.refuseHttp(client);
    this.server.stats.errors.count(error.message);
    if (command !== undefined) this.server.stats.commands.of(command).rejected++;
  }

  /** A web page open on this machine can send POST requests to this port: their lines must not be run as commands. */
  private refuseHttp(client: Client): void {
    this.server.env.log.warn('closed a connection that sent an HTTP request to the client port', {
      client: client.connection.peer,
    });
    client.connection.close();
  }

  private recordEvent({ user, connection }: Client, { name, eventKind }: CommandStat, args: Args, reply: Reply): void {
    if (reply instanceof ErrorReply && !mayHaveTakenEffect(reply.message)) return;
    const outcome = reply instanceof ErrorReply ? { outcome: 'uncertain' } : {};
    this.server.env.log.debug(eventText(name, args), { event: eventKind, user, client: connection.peer, ...outcome });
  }

  private recordIfLarge(log: CommandLog, client: Client, command: AnyCommand, args: Args, bytes: number): void {
    if (log.takes(bytes) && !command.flags.includes('skip_slowlog')) this.record(log, client, args, bytes, 0);
  }

  private record(log: CommandLog, client: Client, args: Args, amount: number, blockedUs: number): void {
    const time = Math.floor(this.server.env.clock.wallMs() / 1000);
    const entry = { time, amount, blockedUs, peer: client.connection.peer, clientName: client.name };
    log.record(args, entry, hiddenWords(args, this.server.renamed));
  }

  called(all: readonly ScriptCalls[]): void {
    for (const { stat, calls, failed, rejected, totalUs } of all) {
      stat.rejected += rejected;
      stat.failed += failed;
      this.server.stats.commandsRun += calls;
      if (calls > 0) stat.record(Math.round(totalUs / calls), false, this.isTracking, calls);
    }
  }

  private monitor(client: Client, command: AnyCommand, args: Args): void {
    if (isMonitored(command)) this.server.monitors.show(client, args, this.server.wallClockUs.now());
  }

  /**
   * Waits while a pause applies to this command. If the client leaves or the node stops first, `isPaused` stays set, and
   * the command is refused.
   */
  private async afterPause(client: Client, command: AnyCommand, args: Args): Promise<void> {
    const { server } = this;
    const { connection } = client;
    client.isPaused = true;
    while (server.pause.mode !== 'none' && mustPause(server, client, command, args)) {
      if (server.pause.isFinal) {
        // What was received from the source of REPLICAOF is applied, so that the next run can resume its stream.
        if (client.isSource) break;
        connection.hangUp?.();
        return;
      }
      // A client that sends a write and closes at once must not lose it to a backup.
      if (!server.pause.isHold) connection.isBlocked = true;
      await server.pause.over(client);
      if (connection.isBlocked && !connection.isOpen) return;
    }
    connection.isBlocked = client.isPaused = false;
  }

  private slowedDown(delayMs: number): Promise<void> {
    return sleep(this.server.env.timers, delayMs);
  }
}

/** Whether the command may change rows; for EXEC, whether any queued command may. */
function writes(client: Client, command: AnyCommand): boolean {
  if (command.runs === 'queue') return client.queue?.some((queued) => isWrite(queued.command)) ?? false;
  return isWrite(command);
}

function mustPause(server: ObservedServer, client: Client, command: AnyCommand, args: Args): boolean {
  if (server.pause.mode === 'all') return true;
  if (command.runs !== 'queue') return pausesWithWrites(server, command, args);
  return client.queue?.some((queued) => pausesWithWrites(server, queued.command, queued.args)) ?? false;
}

/** A script that says that it writes nothing need not wait. */
function pausesWithWrites(server: ObservedServer, command: AnyCommand, args: Args): boolean {
  return mayReplicate(command) && !server.scripts.isReadOnlyCall(command, args);
}
