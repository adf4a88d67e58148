/** A client as commands see it: the state that they read and change, and what else their handlers may use. */

import type { Config } from '../config/config.ts';
import type { Env, Random } from '../env/env.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import type { Command, Context, KeyUsage } from '../commands/command.ts';
import type { ScanTokens } from '../commands/keys/scan-tokens.ts';
import type { ErrorReply, Reply } from '../commands/reply.ts';
import { mayList, mayRead } from './acl/key-access.ts';
import type { AclUser } from './acl/acl-user.ts';
import type { ClientConnection } from './client-connection.ts';
import { ClientCluster } from './cluster/client-cluster.ts';
import type { Subscriptions } from './pubsub/pubsub-topics.ts';
import type { Tracking } from './pubsub/tracking.ts';
import type { WholeAnswer } from './scripts/script-wholes.ts';
import { Run } from './effects/run.ts';

/** What a handler may use besides its view and arguments: that of `Context`, and the client. */
export interface ClientContext extends Context {
  readonly client: Client;
}

/** Any row of the command table. */
export type AnyCommand = Command<ClientContext>;

/** A command queued by MULTI, with a copy of its arguments. */
export interface QueuedCommand {
  readonly command: AnyCommand;
  readonly args: Args;
  /** Set if the permission for it was revoked before EXEC. The command then does not run, and this is its reply. */
  readonly denied?: ErrorReply;
}

/** The run of a command in an EXEC. */
export class QueuedRun extends Run {
  readonly queued: QueuedCommand;
  /** Takes the place of `reply` if the handler has returned a promise. */
  promised: Promise<Reply> | undefined = undefined;

  constructor(queued: QueuedCommand) {
    super();
    this.queued = queued;
  }
}

/** What an EXEC on a standalone node needs to start over after it has waited for the disk. */
interface BegunExec {
  /** The client's database before it. */
  readonly before: number;
  /** The runs of the queued commands that touch no row, by position. */
  readonly kept: Map<number, QueuedRun>;
  /** Whether PUBLISH waits for the commit. It cannot if the EXEC also changes the client's subscriptions. */
  readonly holdsMessages: boolean;
}

export interface WatchedKey {
  readonly database: number;
  readonly key: Uint8Array;
  readonly mark: RowMark;
}

export class Client {
  /**
   * The results of its scripts' commands on whole databases, kept for when they run again
   * (dispatch/scripts/script-wholes.ts).
   */
  wholeAnswers: Map<string, WholeAnswer> | undefined = undefined;
  readonly id: number;
  readonly connection: ClientConnection;
  /** That of its connection. A stand-in has it if the client of the other node has. */
  encode: Context['encode'];
  readonly createdMs: number;
  name = '';
  libraryName = '';
  libraryVersion = '';
  /** It has sent CLIENT CAPA REDIRECT. Only filters read this, since every node takes writes. */
  followsRedirects = false;
  user = 'default';
  /** Its permissions. Undefined if it may do everything. Only acl/ reads them. */
  permissions: AclUser | undefined = undefined;
  /** Set if it runs the commands of a script: the client whose script that is, and whose permissions apply. */
  caller: Client | undefined = undefined;
  /** Whether it applies what the source of REPLICAOF has sent (following.ts). */
  isSource = false;
  /** A write that its last read has caused, and that its next command waits for (count-cache.ts). */
  afterRead: Promise<void> | undefined = undefined;
  authenticated: boolean;
  database = 0;
  protocol: 2 | 3 = 2;
  /** The commands since MULTI, or undefined outside a transaction. */
  queue: QueuedCommand[] | undefined = undefined;
  /** A command was refused while queueing: EXEC answers EXECABORT. */
  queueFailed = false;
  execBegun: BegunExec | undefined = undefined;
  /** An EXEC in which a script pauses: the runs so far, of which the last is the script's, and the client's database. */
  execRested: { readonly database: number; readonly runs: QueuedRun[] } | undefined = undefined;
  watched: WatchedKey[] = [];
  /** The databases and keys in `watched`, once they are too many to search. */
  watchedNames: Set<string> | undefined = undefined;
  /** What `queue` and `watched` take, in the heap and outside it (transaction-memory.ts). */
  heldHeapBytes = 0;
  heldDataBytes = 0;
  /** Keys of WATCH could not be read, or were too many: EXEC answers EXECABORT, since it would be unguarded. */
  watchFailed = false;
  monitor = false;
  /** It has sent PSYNC, and gets the stream of changes. */
  isFollower = false;
  /** Its command waits for rows (blocking/blocked-clients.ts). */
  isWaiting = false;
  /** Its command waits for the end of a pause (pause.ts). */
  isPaused = false;
  /** Its CLIENT TRACKING settings, or undefined if tracking is off. */
  tracking: Tracking | undefined = undefined;
  /** Its subscriptions, if any. */
  subscriptions: Subscriptions | undefined = undefined;
  noEvict = false;
  noTouch = false;
  /** Set for the console, whose commands make no key hot. */
  isInspecting = false;
  readonly = false;
  lastCommandMs: number;
  lastCommand: AnyCommand | undefined = undefined;
  commandsRun = 0;
  /** Its state in a cluster of several nodes. */
  readonly cluster = new ClientCluster();
  /** The context of its commands, created once. */
  readonly context: ClientContext;

  constructor(options: {
    id: number;
    server: DataServer;
    connection: ClientConnection;
    nowMs: number;
    authenticated: boolean;
  }) {
    this.id = options.id;
    this.context = new PresentContext(this, options.server);
    this.connection = options.connection;
    this.encode = options.connection.encode;
    this.createdMs = options.nowMs;
    this.lastCommandMs = options.nowMs;
    this.authenticated = options.authenticated;
  }

  get isOfScript(): boolean {
    return this.caller !== undefined;
  }

  /** Pushed data is limited if the client does not read it; a client that only listens is not idle. */
  noteFeeds(): void {
    const isFed = this.monitor || this.subscriptions !== undefined;
    this.connection.idleExempt = isFed || this.isFollower;
    this.connection.outputClass = isFed ? 'pubsub' : 'normal';
  }
}

/** What commands on data need of the server. */
export interface DataServer {
  readonly settings: CommandSettings;
  /** Rows that other nodes have too, if this one is in a cluster. */
  readonly rows: { readonly isShared: boolean } | undefined;
  readonly scanTokens: ScanTokens;
  readonly env: Pick<Env, 'random'>;
  readonly config: Config;
  readonly keyUses: KeyUsage;
  readonly following: { readonly isOn: boolean };
  readonly countCache: { request(client: Client, key: Uint8Array): void };
}

/** Directives that affect commands; they are updated when the configuration changes. */
export interface CommandSettings {
  /** `databases`: SELECT, MOVE, COPY and SWAPDB accept 0 to databases − 1. */
  databases: number;
  /** `proto-max-bulk-len`, in bytes: no string grows beyond it. */
  maxBulkBytes: number;
}

/** The context of a client's commands: made once for each client, since it shows what is true now. */
class PresentContext implements ClientContext {
  readonly client: Client;
  private readonly server: DataServer;

  constructor(client: Client, server: DataServer) {
    this.client = client;
    this.server = server;
  }

  get protocol(): 2 | 3 {
    return this.client.protocol;
  }

  get isOfScript(): boolean {
    return this.client.isOfScript;
  }

  get isReplayed(): boolean {
    return this.client.isSource || this.server.following.isOn;
  }

  cacheCount(key: Uint8Array): void {
    this.server.countCache.request(this.client, key);
  }

  get encode(): Context['encode'] {
    return this.client.encode;
  }

  mayRead(name: string, key: Uint8Array): boolean {
    return mayRead(this.client, name, key);
  }

  mayList(name: string, key: Uint8Array): boolean {
    return mayList(this.server.config, this.client, name, key);
  }

  get databases(): number {
    return this.server.settings.databases;
  }

  get maxBulkBytes(): number {
    return this.server.settings.maxBulkBytes;
  }

  get isShared(): boolean {
    return this.server.rows?.isShared === true;
  }

  get scanTokens(): ScanTokens {
    return this.server.scanTokens;
  }

  get random(): Random {
    return this.server.env.random;
  }

  get config(): Config {
    return this.server.config;
  }

  get keyUses(): KeyUsage {
    return this.server.keyUses;
  }
}
