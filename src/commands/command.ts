/**
 * A command is a row of the table: name, arity, flags, the position of its keys, its access to the data, and a pure
 * handler. Rows are in the file of their group (`string.ts`, `key.ts`, …); `table.ts` looks them up.
 */

import type { Config } from '../config/config.ts';
import type { Random } from '../env/env.ts';
import type { RowType } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from './args.ts';
import type { ErrorReply, Reply } from './reply.ts';
import type { EventRule } from './events.ts';
import type { ScanTokens } from './keys/scan-tokens.ts';
import type { ScriptQuery } from './script-query.ts';
import type { Sliced } from './sliced.ts';

/** Flags as COMMAND INFO shows them. */
export type CommandFlag =
  | 'write'
  | 'readonly'
  | 'denyoom'
  | 'admin'
  | 'pubsub'
  | 'noscript'
  | 'blocking'
  | 'loading'
  | 'stale'
  | 'skip_monitor'
  | 'skip_slowlog'
  | 'asking'
  | 'fast'
  | 'no_auth'
  | 'may_replicate'
  | 'no_async_loading'
  | 'no_multi'
  | 'movablekeys'
  | 'allow_busy'
  | 'no_mandatory_keys'
  | 'module';

/** Tips as COMMAND INFO shows them. */
export type CommandTip =
  | 'nondeterministic_output'
  | 'nondeterministic_output_order'
  | `request_policy:${'all_nodes' | 'all_shards' | 'multi_shard' | 'special'}`
  | `response_policy:${'one_succeeded' | 'all_succeeded' | 'agg_logical_and' | 'agg_min' | 'agg_sum' | 'special'}`;

/**
 * How a command accesses the data, which decides its path in a cluster: `none` touches no row; `read`; `overwrite`
 * ignores old values; `update` reads before it writes; `transaction` changes rows that may have different replicas.
 */
export type Access = 'none' | 'read' | 'overwrite' | 'update' | 'transaction';

/**
 * Positions of the keys among the arguments; `last` < 0 counts from the end; `step` arguments from one key to the next.
 */
export interface KeyRange {
  readonly first: number;
  readonly last: number;
  readonly step: number;
}

/** For commands whose key positions depend on their arguments: returns the indexes of the keys. */
export interface KeyFinder {
  /** What COMMAND INFO shows. */
  readonly range: KeyRange;
  find(args: Args): readonly number[];
}

export interface CommandDoc {
  readonly summary: string;
  /** The release of Redis that brought the command; of Kvorum, if Redis has none. */
  readonly since: string;
  readonly group: string;
  readonly complexity: string;
}

/** What a handler of data may use besides its view and arguments. */
export interface Context {
  /** Which version of RESP the client speaks. */
  readonly protocol: 2 | 3;
  /** Encodes replies for the client's connection, if that speaks RESP (reply-rows.ts). */
  readonly encode?: ((replies: readonly Reply[], protocol: 2 | 3) => readonly Uint8Array[]) | undefined;
  /** A script has called the command. */
  readonly isOfScript: boolean;
  /** Another server has run the command: it comes from the source of REPLICAOF, or from an append-only file. */
  readonly isReplayed: boolean;
  /** `databases`: an index of a database is less. */
  readonly databases: number;
  /** `proto-max-bulk-len`: no string grows beyond it. */
  readonly maxBulkBytes: number;
  /** Other nodes have the rows too, so that each must be small enough to be sent. */
  readonly isShared: boolean;
  /** Positions of the walks of SCAN. */
  readonly scanTokens: ScanTokens;
  readonly random: Random;
  /** For what OBJECT ENCODING says. */
  readonly config: Config;
  /** For OBJECT FREQ and IDLETIME. */
  readonly keyUses: KeyUsage;
  /** For PFCOUNT: asks the server to store the count in this key's header later. May be called repeatedly. */
  cacheCount(key: Uint8Array): void;
  /** For KV.RANGE: whether the client's user may read a key that the command `name` has found. */
  mayRead(name: string, key: Uint8Array): boolean;
  /** The same for SCAN and the other commands that list names, which `acl-keyspace-commands` may exempt. */
  mayList(name: string, key: Uint8Array): boolean;
}

export interface KeyUsage {
  /** Returns a live row's LFU counter, from 0 to 255, or undefined unless an LFU policy is selected. */
  frequencyOf(row: Row, wallMs: number): number | undefined;
  /** Returns the time since a live row was used, or undefined if the node evicts by an LFU policy. */
  idleMsOf(row: Row, wallMs: number): number | undefined;
}

/**
 * A handler looks at rows through the view, stages changes in it and returns the reply; it throws `CommandError` for
 * an error reply. It may run several times (see `Miss`), so it changes nothing but the view, except in commands with
 * access `none`. Only those may answer later (a promise).
 */
export type Run<C = Context> = (view: View, args: Args, context: C) => Reply | Promise<Reply>;

/**
 * A read over many rows, in slices: yields a promise to wait for the disk, and `undefined` to let others run. Inside
 * EXEC it runs in one go.
 */
export type RunSliced<C = Context> = (view: View, args: Args, context: C) => Sliced<Reply>;

/**
 * How a command waits when it finds nothing. Its `run` is the non-blocking form, which answers `null` or `NULL_ARRAY`
 * if there is nothing. After the timeout the reply is `NULL_ARRAY`.
 */
export interface Blocking {
  /**
   * The timeout in these arguments, in ms; Infinity: none. Returns undefined if they do not wait. Throws
   * `CommandError`.
   */
  timeoutMs(args: Args): number | undefined;
  /** The type of the rows that it waits for; a row of another type is ignored. */
  readonly type: RowType;
  /** Indexes of the arguments that name these rows; default: all its keys. */
  rows?(args: Args): readonly number[];
  /** The arguments for `run` to try only the key at argument i. */
  only(args: Args, i: number): Args;
  /** Index of the argument with the key that an element is moved to, which must be of the same type or not exist. */
  readonly target?: number;
  /** The reply when a row is deleted (DELETED) or has another type; default: continue waiting. */
  gone?(type: RowType): Reply;
  /** It may wait for the row of argument 1 to be created, so `gone` applies only once the row has existed. */
  readonly awaitsCreation?: true;
  /** The read that gives the reply after the timeout instead, for the arguments with which the command has waited. */
  atTimeout?(args: Args): Args;
  /** Translates an error of a try for the waiting client. */
  failed?(error: ErrorReply): ErrorReply;
  /** The arguments to wait with, if they depend on the present moment (`$`). Called right after `run` found nothing. */
  waitWords?(view: View, args: Args): Args;
  /** Like `waitWords`, in a cluster, before the first try: `ask` runs a command on the row that its arguments name. */
  waitWordsInCluster?(args: Args, ask: (words: Args) => Promise<Reply>): Promise<Args>;
  /**
   * Returns the time until `run`, which has just found nothing, may find something without a write, or undefined for
   * never.
   */
  readyInMs?(view: View, args: Args): number | undefined;
  /** Whether `readyInMs` can return a time for these arguments. A cluster has no view to ask it with, and polls. */
  dependsOnTime?(args: Args): boolean;
  /** The name of its consumer group, in which each new entry of a stream goes to only one waiter. */
  group?(args: Args): string | undefined;
  /** The command that puts back what this reply took from the key at argument i, for a client that is gone. */
  undo?(args: Args, i: number, reply: Reply): Args | undefined;
}

/** What a row of the table says of its command. */
export interface CommandRow {
  /** Lower case. */
  readonly name: string;
  /** Number of arguments including the name; negative: at least that many. */
  readonly arity: number;
  readonly flags: readonly CommandFlag[];
  readonly keys?: KeyRange | KeyFinder;
  readonly access: Access;
  /** The command is about this key of the system database (keyspace/rows/row-key.ts). */
  readonly systemRow?: Uint8Array;
  /**
   * It runs other commands, which have events, keys and statistics of their own: those that MULTI has queued, or the
   * script or function in argument 1 (`digest`: a script that is known by its SHA1).
   */
  readonly runs?: 'queue' | 'script' | 'digest' | 'function';
  /** It runs at once after MULTI, instead of being queued. */
  readonly isNeverQueued?: boolean;
  /**
   * A subscriber may send it in RESP2, where replies look like messages: its reply can be distinguished from messages.
   */
  readonly isForSubscribers?: boolean;
  /**
   * For a command without keys in a cluster, if the commands behind it need not wait for it. It runs `at-once`, or `in-turn`,
   * when those before it are answered. The latter must reply within the tick, and must not change the connection.
   */
  readonly inPipeline?: 'at-once' | 'in-turn';
  /** The commands after it in EXEC run in the database of argument 1 (SELECT). */
  readonly selectsDatabase?: boolean;
  /** It leaves a mark at the client's connection, so it always runs at the client's node (WATCH). */
  readonly marksClient?: boolean;
  /** It reads only the slot whose number is this argument (CLUSTER COUNTKEYSINSLOT). */
  readonly slotAt?: number;
  /** It runs only at a node that shares its rows with no other (SWAPDB). */
  readonly needsUnsharedRows?: boolean;
  /** It reads rows that its arguments do not name: always (MOVE), perhaps (scripts), or if they say so (SORT_RO). */
  readonly meetsOtherRows?: 'always' | 'perhaps' | ((args: Args) => boolean);
  /** It sometimes writes rows that the value of its key names (TS.ADD). Only then does it run as a transaction. */
  readonly followsReferences?: true;
  /** For access `overwrite`: whether these arguments make it look at the old value after all (SET with NX or GET). */
  readonly looksAtOldValue?: (args: Args) => boolean;
  /** With no arguments but a key and a value it sets the key to this string, whatever it was, and answers OK (SET). */
  readonly isPlainWithTwo?: true;
  /**
   * The command that does the same with these arguments, and only reads (SORT: SORT_RO). Undefined if there is none.
   */
  readonly readOnlyForm?: (args: Args) => string | undefined;
  /** Its changes do not make a WATCH fail, like those of XACK. */
  readonly isUnseen?: true;
  /** What it does with siblings (KV.GET, KV.SET, KV.DEL). At `one` and `available` it then needs no other node. */
  readonly siblings?: 'get' | 'set' | 'del';
  /** Where no majority is asked for, this command may run for each key and value instead (MSET: SET). */
  readonly eachPairAs?: string;
  /**
   * For a command that may show values of keys it does not name: the error for a user who may not read every key.
   * Undefined if these arguments show none.
   */
  readonly needsAllKeys?: (args: Args) => string | undefined;
  /** It changes whole databases, so its user needs the permission to write every key (FLUSHALL). */
  readonly changesAllKeys?: true;
  /** Its user needs the permission to write every key that begins with this argument (KV.DELPREFIX). */
  readonly changesPrefixAt?: number;
  /** ACL categories without the `@`; `slow` or `fast` and `read` or `write` follow from the flags. */
  readonly categories: readonly string[];
  readonly doc: CommandDoc;
  /** The arguments after its name, for COMMAND DOCS, in the notation of syntax.ts. Required if there may be any. */
  readonly syntax?: string;
  /**
   * What it does with its first key, and with the others if that differs, in the terms of key-flags.ts; default: it
   * reads or updates them, as `flags` say.
   */
  readonly keyFlags?: string | readonly [first: string, others: string];
  /** The same for one call, if its options matter: SET with GET also reads. */
  readonly keyFlagsOf?: (args: Args) => string;
  /** Its user needs the permission to read its keys, although Redis's key flags lack `access` (XCLAIM). */
  readonly showsValues?: true;
  /** "Command tips": what a client or proxy in front of several nodes may assume. */
  readonly tips?: readonly CommandTip[];
  /** Whether a missing key is an event (`keymiss`); default: if it only reads. */
  readonly tellsMisses?: boolean;
  /** Its keyspace events. Required of a command that writes keys (`CommandTable`). */
  readonly events?: EventRule;
  /**
   * For a command with both `run` and `runSliced`: whether the reply is long enough to be made in slices. Throws
   * `Miss`.
   */
  readonly isLong?: (view: View, args: Args) => boolean;
  /** `run` may throw `LongChange` if there is much to change. */
  readonly spansTicks?: boolean;
  /**
   * It does the same with each of its keys, so it may run in parts (by-key.ts). Its reply is then the sum of theirs, their
   * elements in one array, or the last one.
   */
  readonly byKey?: 'sum' | 'each' | 'last';
}

/** A row of the table with its handler; `C`: what that may use. */
export interface Command<C = Context> extends CommandRow {
  readonly run?: Run<C>;
  readonly runSliced?: RunSliced<C>;
  /** For a read of a whole database: its handler in a script of a cluster, if the script's writes can matter. */
  readonly inScript?: (query: ScriptQuery<C>) => Reply;
  /** For a blocking command. */
  readonly blocks?: Blocking;
  /**
   * For a command that wraps another one: returns the inner command's arguments, and sets its own effect at the client.
   * Throws `CommandError`.
   */
  readonly unwrap?: (args: Args, context: C) => Args;
  /** For container commands (CONFIG GET, CLIENT LIST, …): one row for each subcommand, under its name. */
  readonly subcommands?: readonly Command<C>[];
}

/** Whether the command may change rows. */
export function isWrite({ access }: CommandRow): boolean {
  return access === 'overwrite' || access === 'update' || access === 'transaction';
}

/** Whether others may learn of it: it writes, or publishes, or is PFCOUNT, which in Redis may write. */
export function mayReplicate(command: CommandRow): boolean {
  return isWrite(command) || command.flags.includes('may_replicate');
}
