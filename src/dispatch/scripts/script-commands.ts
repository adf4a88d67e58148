/**
 * What scripts need to know of each command. It is looked up once for each spelling of a name, since `redis.call` would
 * otherwise take longer to find a command than to run it.
 */

import type { Args } from '../../commands/args.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { AnyCommand } from '../client.ts';
import type { CommandStat } from '../observe/command-stats.ts';
import { type TopicKind, topicKind } from '../pubsub/pubsub-topics.ts';
import { isWrite, mayReplicate } from '../../commands/command.ts';
import { readsWhole } from './script-wholes.ts';
import type { ServerStats } from '../observe/server-stats.ts';

/** Spellings that are kept: there are some 300 commands. */
const MAX_SPELLINGS = 1000;

/** PUBLISH and SPUBLISH by name. */
const PUBLISHING: ReadonlyMap<string, TopicKind> = new Map([
  ['publish', topicKind.CHANNEL],
  ['spublish', topicKind.SHARD],
]);

/** The first calls of a command are all timed, then one in TIMED_SHARE; the others count as long as the last one. */
const TIMED_CALLS = 64;
const TIMED_SHARE = 32;

/** How long the calls of a command take. Reading the clock takes as long as a short command: of many calls only some are timed. */
export class CallPace {
  private calls = 0;
  /** The duration of the last call that was timed. */
  tookUs = 0;
  /** Where among the calls of its run the last one was counted. */
  notedAt = 0;

  isNextTimed(): boolean {
    const { calls } = this;
    this.calls = (calls + 1) & 0xff_ffff;
    return calls < TIMED_CALLS || calls % TIMED_SHARE === 0;
  }
}

export interface KnownCommand {
  readonly command: AnyCommand;
  /** With the name of its container: `config|get`. */
  readonly fullName: string;
  readonly isAllowed: boolean;
  readonly isWriting: boolean;
  /** Whether CLIENT TRACKING takes it for a read. */
  readonly isTracked: boolean;
  readonly mayReplicate: boolean;
  readonly publishes: TopicKind | undefined;
  readonly readsWhole: boolean;
  /** It reads streams, and may ask to wait; other blocking commands never wait in a script. */
  readonly mayWait: boolean;
  readonly pace: CallPace;
  readonly stat: CommandStat;
}

/** What it needs of the server. */
export interface TableServer {
  readonly stats: ServerStats;
  /** Finds a command by the full name that clients use. */
  findCommand(name: string): AnyCommand | undefined;
}

export class ScriptCommands {
  private readonly server: TableServer;
  private readonly known = new Map<string, KnownCommand>();

  constructor(server: TableServer) {
    this.server = server;
  }

  /** `name`: argument 0, as latin1 text. Returns undefined if there is no such command. */
  find(args: Args, name: string): KnownCommand | undefined {
    return this.known.get(name) ?? this.lookUp(args, name);
  }

  private lookUp(args: Args, name: string): KnownCommand | undefined {
    const found = this.server.findCommand(name);
    if (found === undefined) return undefined;
    const isContainer = found.subcommands !== undefined && args.count > 1;
    const sub = isContainer ? args.text(1).toLowerCase() : '';
    const command = isContainer ? found.subcommands.find((each) => each.name === sub) : found;
    if (command === undefined) return undefined;
    const lower = name.toLowerCase();
    const known: KnownCommand = {
      command,
      fullName: lower === command.name ? lower : `${lower}|${command.name}`,
      isAllowed: !command.flags.includes('noscript') && command.unwrap === undefined,
      isWriting: isWrite(command),
      isTracked: command.flags.includes('readonly'),
      mayReplicate: mayReplicate(command),
      publishes: PUBLISHING.get(command.name),
      readsWhole: readsWhole(command),
      mayWait: command.blocks?.type === rowType.STREAM,
      pace: new CallPace(),
      stat: this.server.stats.commands.of(command),
    };
    if (found.subcommands === undefined && this.known.size < MAX_SPELLINGS) this.known.set(name, known);
    return known;
  }
}
