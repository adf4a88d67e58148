/**
 * A running script: `redis.call` runs commands over the view of the EVAL that called it, so all its changes are one
 * batch, or one transaction in a cluster.
 *
 * If a row or block is missing the script starts over, like any handler; in a cluster its run may also be void because it
 * was made on guesses (repl/transactions/row-guesses.ts). So what others see of it, its messages, waits for the commit.
 * Answers about whole databases in a cluster are kept for the next run (script-wholes.ts).
 *
 * A long-running script over rows of this node alone pauses (busy-script.ts): the handler throws `Resting`; when it
 * is called again over the same view, with everything staged there, the script is resumed.
 */

import { latin1 } from '../../util/bytes.ts';
import type { Env } from '../../env/env.ts';
import { budget } from '../../util/budget.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { ScriptInTheWay } from '../../keyspace/rows/paused-view.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { type AccessServer, deny } from '../acl/access.ts';
import { isRestricted } from '../acl/key-access.ts';
import type { Args } from '../../commands/args.ts';
import { type AnyCommand, Client, type DataServer, type ClientContext } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import type { UseCounter } from '../eviction-control.ts';
import type { DiskRoom } from '../disk-room.ts';
import { OOM } from '../oom.ts';
import { checkReply } from '../handler-faults.ts';
import { type LibraryFunction, type LuaHost, Resting, type Script } from './lua-host.ts';
import { RetryableMiss, type ScriptWorld } from './lua-redis.ts';
import { NO_CONNECTION } from '../no-connection.ts';
import { isMonitored, type MonitorFeed, monitorLine } from '../observe/monitor-feed.ts';
import type { Collector } from '../effects/collector.ts';
import type { Run, ScriptCalls } from '../effects/run.ts';
import type { PubSubFeed } from '../pubsub/pubsub-feed.ts';
import type { TopicKind } from '../pubsub/pubsub-topics.ts';
import type { RenamedCommands } from '../renamed-commands.ts';
import type { BusyScript } from './busy-script.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import { type KnownCommand, ScriptCommands, type TableServer } from './script-commands.ts';
import { OwnWrites } from '../../commands/script-query.ts';
import { WholeWanted, type WholeAnswer } from './script-wholes.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { keyIndexes } from '../../commands/table.ts';

const UNKNOWN = new ErrorReply('ERR Unknown Redis command called from script');
const WRONG_NUMBER = new ErrorReply('ERR Wrong number of args calling Redis command from script');
const NOT_ALLOWED = new ErrorReply('ERR This Redis command is not allowed from script');
const READ_ONLY = new ErrorReply('ERR Write commands are not allowed from read-only scripts.');

/** The heap is measured before a longer array reply becomes Lua strings. */
const LONG_REPLY_BYTES = 2 ** 24;

/** The client that MONITOR shows for the commands of scripts. */
const SCRIPT = { peer: 'lua' } as const;

/** Redis's log levels by number, as names of our own. */
const LOG_LEVELS = ['debug', 'debug', 'info', 'warn'] as const;

/** What scripts need of the server. */
interface ScriptServer extends DataServer, AccessServer, TableServer {
  readonly env: Env;
  readonly busy: BusyScript;
  readonly eviction: { readonly isFull: boolean };
  readonly diskRoom: DiskRoom;
  readonly keyUses: UseCounter;
  readonly monitors: MonitorFeed;
  readonly collector: Collector;
  readonly pubsub: PubSubFeed;
  readonly wallClockUs: { now(): number };
  readonly renamed: RenamedCommands | undefined;
}

export interface ScriptContext {
  readonly client: Client;
  readonly server: ScriptServer;
}

/** The command that runs a script. */
export interface ScriptCall {
  readonly view: View;
  readonly context: ScriptContext;
  readonly isReadOnly: boolean;
  /** The flags that the script or function declares. */
  readonly flags: readonly string[];
}

interface Rested {
  readonly view: View;
  readonly client: Client;
  readonly resting: Resting;
  readonly database: number;
}

/** What all scripts of a server share. */
export class ScriptRunner {
  private readonly host: LuaHost;
  /** The client of commands run by scripts. */
  private client: Client | undefined = undefined;
  private commands: ScriptCommands | undefined = undefined;
  /** The paused script, and its view. */
  private rested: Rested | undefined = undefined;

  constructor(host: LuaHost) {
    this.host = host;
  }

  /** Runs a script or function. Throws `Miss`, `Resting`. */
  run(what: Script | LibraryFunction, call: ScriptCall, keys: readonly string[], argv: readonly string[]): Reply {
    const { view, context } = call;
    const { server } = context;
    this.commands ??= new ScriptCommands(server);
    this.client ??= new Client({ server, id: 0, connection: NO_CONNECTION, nowMs: 0, authenticated: true });
    this.client.database = view.database;
    this.client.noTouch = context.client.noTouch;
    const isScript = 'sha' in what;
    // The variables of a library may be in use, and would keep what a run that has to start over has done to them.
    if (!isScript) giveWay(server.busy, view);
    const world = new CallingScript(this.client, call, this.commands);
    const { database } = view;
    try {
      return isScript ? this.host.run(what, keys, argv, world) : this.host.runFunction(what, keys, argv, world);
    } catch (thrown) {
      // One script pauses at a time: this one starts over after the other.
      if (thrown instanceof Resting) giveWay(server.busy, view);
      throw this.noted(thrown, view, this.client);
    } finally {
      view.database = database;
    }
  }

  /**
   * Resumes the script that has paused on this view, even if it was removed from the cache meanwhile. Returns undefined
   * if there is none. Throws like `run`.
   */
  resume(view: View): Reply | undefined {
    const { rested } = this;
    if (rested?.view !== view) return undefined;
    this.rested = undefined;
    rested.client.database = rested.database;
    const { database } = view;
    try {
      return this.host.resume(rested.resting);
    } catch (thrown) {
      throw this.noted(thrown, view, rested.client);
    } finally {
      view.database = database;
    }
  }

  /** Remembers the script, if what it has thrown says that it pauses. */
  private noted(thrown: unknown, view: View, client: Client): unknown {
    if (thrown instanceof Resting) this.rested = { view, client, resting: thrown, database: client.database };
    return thrown;
  }

  /** Called before a command looks for its script. In a cluster, the client's node has shown the command in MONITOR. */
  begin(view: View, args: Args, { client, server }: ScriptContext): void {
    const { collector, monitors, wallClockUs, renamed } = server;
    collector.current.readsNothing = true;
    if (monitors.active && !view.isGiven)
      collector.current.addNote({ line: monitorLine(client, args, wallClockUs.now(), renamed) });
  }
}

/** Throws `ScriptInTheWay` if a script pauses over another view. */
function giveWay(busy: BusyScript, view: View): void {
  if (busy.isOn && !busy.isOverdue(view)) throw new ScriptInTheWay(() => busy.whenWoken());
}

/** Whether a read of streams asks to wait. Invalid arguments are reported when it runs. */
function wouldWait({ blocks }: AnyCommand, args: Args): boolean {
  try {
    return blocks?.timeoutMs(args) !== undefined;
  } catch (thrown) {
    if (thrown instanceof CommandError) return false;
    throw thrown;
  }
}

class CallingScript implements ScriptWorld {
  readonly mayRest: boolean;
  readonly isOverdue: boolean;
  hasWritten = false;
  /** It has started over so often that it waits at a missing block instead. */
  readonly isSlow: boolean;
  private readonly client: Client;
  private readonly view: View;
  private readonly context: ScriptContext;
  private readonly isReadOnly: boolean;
  /** Whether the script began above `maxmemory`, and may not add data there. */
  private readonly lacksRoom: boolean;
  private readonly effects: Run;
  private readonly commands: ScriptCommands;
  private writes: OwnWrites | undefined = undefined;

  constructor(client: Client, call: ScriptCall, commands: ScriptCommands) {
    this.commands = commands;
    this.client = client;
    this.view = call.view;
    this.context = call.context;
    this.isReadOnly = call.isReadOnly;
    this.lacksRoom = call.context.server.eviction.isFull && !call.flags.includes('allow-oom');
    this.effects = call.context.server.collector.current;
    const { busy } = call.context.server;
    this.mayRest = busy.mayRest(call.view);
    this.isOverdue = busy.isOverdue(call.view);
    this.isSlow = busy.isSlow(call.view);
  }

  call(given: Args, resp: 2 | 3, name: string): Reply {
    const known = this.commands.find(given, name);
    if (known === undefined) return UNKNOWN;
    const { env, keyUses, renamed } = this.context.server;
    const args = renamed?.withOwnName(given) ?? given;
    // All scripts share the client, and others may have run while this one was paused.
    this.client.caller = this.context.client;
    const refused = this.refusal(known, args);
    if (refused !== undefined) {
      this.callsOf(known).rejected++;
      return refused;
    }
    if (known.isWriting) this.hasWritten = true;
    else if (known.isTracked) this.effects.readsNothing = false;
    this.client.protocol = resp;
    const { pace } = known;
    const startUs = pace.isNextTimed() ? env.clock.monotonicUs() : -1;
    if (startUs >= 0) this.checkTime(startUs);
    const reply = this.answer(known, args);
    keyUses.after(this.client, known.command, args, reply);
    const bytes = Array.isArray(reply) ? checkReply(reply) : 0;
    if (bytes > LONG_REPLY_BYTES) budget.check(bytes);
    if (startUs >= 0) pace.tookUs = env.clock.monotonicUs() - startUs;
    this.note(known, args, reply);
    return reply;
  }

  checkTime(nowUs: number): void {
    this.view.long?.checkTime?.(nowUs);
  }

  private refusal(known: KnownCommand, args: Args): ErrorReply | undefined {
    const { command, isAllowed, mayReplicate } = known;
    const { arity } = command;
    if (arity > 0 ? args.count !== arity : args.count < -arity) return WRONG_NUMBER;
    if (!isAllowed) return NOT_ALLOWED;
    if (this.isReadOnly && mayReplicate) return READ_ONLY;
    const denied = this.denial(known, args);
    if (denied !== undefined) return denied;
    // As in Redis, a script that has begun to write may finish.
    if (this.lacksRoom && !this.hasWritten && command.flags.includes('denyoom')) return new ErrorReply(OOM);
    const full =
      known.isWriting && !this.hasWritten
        ? this.context.server.diskRoom.refusal(this.client, command, args)
        : undefined;
    if (full !== undefined) return full;
    return known.mayWait && wouldWait(command, args)
      ? new ErrorReply(`ERR ${args.text(0)} command is not allowed with BLOCK option from scripts`)
      : undefined;
  }

  private denial({ fullName, command }: KnownCommand, args: Args): ErrorReply | undefined {
    const { client } = this;
    return isRestricted(client)
      ? deny(this.context.server, client, { name: fullName, command, args }, 'script')
      : undefined;
  }

  private note(known: KnownCommand, args: Args, reply: Reply): void {
    const { monitors, wallClockUs, renamed } = this.context.server;
    const calls = this.callsOf(known);
    calls.calls++;
    calls.totalUs += known.pace.tookUs;
    if (reply instanceof ErrorReply) calls.failed++;
    if (!monitors.active || !isMonitored(known.command)) return;
    const shown = { database: this.client.database, connection: SCRIPT };
    this.effects.addNote({ line: monitorLine(shown, args, wallClockUs.now(), renamed) });
  }

  private callsOf({ stat, pace }: KnownCommand): ScriptCalls {
    const { scriptCalls } = this.effects;
    if (pace.notedAt >= scriptCalls.length || scriptCalls[pace.notedAt]?.stat !== stat) {
      const at = scriptCalls.findIndex((each) => each.stat === stat);
      pace.notedAt = at < 0 ? scriptCalls.length : at;
      if (at < 0) this.effects.addScriptCalls({ stat, calls: 0, failed: 0, rejected: 0, totalUs: 0 });
    }
    return this.effects.scriptCalls[pace.notedAt] as ScriptCalls;
  }

  private answer({ command, publishes, readsWhole }: KnownCommand, args: Args): Reply {
    if (publishes !== undefined) return this.publish(publishes, args);
    return this.view.isGiven && readsWhole ? this.query(command, args) : this.run(command, args);
  }

  mayCall(given: Args): boolean | undefined {
    const known = this.commands.find(given, given.text(0));
    if (known === undefined) return undefined;
    this.client.caller = this.context.client;
    return this.denial(known, this.context.server.renamed?.withOwnName(given) ?? given) === undefined;
  }

  /** The message goes out with the commit: this run may be abandoned, and the next one publishes again. */
  private publish(kind: TopicKind, args: Args): Reply {
    try {
      return this.context.server.pubsub.publishWith(this.effects, kind, args.at(1), args.at(2));
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      throw thrown;
    }
  }

  /** A command on whole databases in a cluster. Throws `WholeWanted` unless the answers that it needs are known. */
  private query(command: AnyCommand, args: Args): Reply {
    const { view, client } = this;
    const ask = (): Reply => this.askOnce<Reply>(command, args);
    view.database = client.database;
    try {
      if (command.inScript === undefined) return ask();
      return command.inScript({
        view,
        args,
        context: client.context,
        writes: (this.writes ??= new OwnWrites(view)),
        ask,
        compute: (topic, work) => this.askOnce(command, args, topic, work),
      });
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      throw thrown;
    }
  }

  /** Returns the result of `work`, or else the command's reply. Throws `CommandError`, `WholeWanted`. */
  private askOnce<T>(
    own: AnyCommand,
    args: Args,
    topic?: string,
    work?: (view: View, args: Args, context: ClientContext) => Sliced<T>,
  ): T {
    const { database, protocol } = this.client;
    const question = JSON.stringify([database, protocol, topic, args.words().map((word) => latin1(word))]);
    const answers = (this.context.client.wholeAnswers ??= new Map<string, WholeAnswer>());
    const known = answers.get(question);
    if (known?.value instanceof ErrorReply) throw new CommandError(known.value.message);
    if (known !== undefined) return known.value as T;
    let result: T | null = null;
    const command: AnyCommand =
      work === undefined
        ? own
        : {
            ...own,
            *runSliced(view, words, context) {
              result = yield* work(view, words, context);
              return null;
            },
          };
    const answer = (reply: Reply): void => void answers.set(question, { database, value: reply ?? result });
    throw new WholeWanted({ command, args: args.copy(), database, protocol, answer });
  }

  private run(command: AnyCommand, args: Args): Reply {
    const { view, client } = this;
    const { context } = client;
    view.database = client.database;
    if (this.isSlow) this.bringHeads(command, args);
    if (command.run === undefined && command.runSliced === undefined) return NOT_ALLOWED;
    try {
      const reply = this.context.server.collector.call(view, command, args, context);
      if (!(reply instanceof Promise)) return reply;
      // The promise is not awaited, so its rejection must be handled here.
      reply.catch(() => undefined);
      return NOT_ALLOWED;
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      if (thrown instanceof Miss && this.isSlow && command.access === 'read') throw new RetryableMiss(thrown.load);
      throw thrown;
    }
  }

  /** Looks up the rows of a command before it runs, so that a miss comes before anything is staged. */
  private bringHeads(command: AnyCommand, args: Args): void {
    try {
      for (const i of keyIndexes(command, args)) this.view.row(args.at(i));
    } catch (thrown) {
      if (thrown instanceof Miss) throw new RetryableMiss(thrown.load);
      throw thrown;
    }
  }

  log(level: number, text: string): void {
    this.context.server.env.log[LOG_LEVELS[level] ?? 'info']('message from a script', { text });
  }
}
