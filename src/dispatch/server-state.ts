/** What all connections share: the state that commands, the dispatcher and INFO see. */

import { countSlots } from '../cluster/slot-stretches.ts';
import { REDIS_VERSION } from '../config/option-table.ts';
import { Config } from '../config/config.ts';
import type { Env } from '../env/env.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { type DurableValues, PassingValues } from '../schema/durable-values.ts';
import { Ledger } from '../repl/eventual/ledger.ts';
import { BlockedClients } from './blocking/blocked-clients.ts';
import { BusyScript } from './scripts/busy-script.ts';
import type { AnyCommand, Client, CommandSettings } from './client.ts';
import { AclLog } from './acl/acl-log.ts';
import { mayTrack } from './acl/key-access.ts';
import { AclUsers } from './acl/acl-users.ts';
import { CountCache } from './count-cache.ts';
import { Following } from './following.ts';
import { FunctionLibraries } from './scripts/function-libraries.ts';
import { HotKeys } from './observe/hot-keys.ts';
import { LatencyMonitor } from './observe/latency-monitor.ts';
import { type Machine, NO_MACHINE } from './machine.ts';
import { MonitorFeed } from './observe/monitor-feed.ts';
import { NotifyFeed } from './pubsub/notify-feed.ts';
import type { CommandObserver } from './observe/observer.ts';
import { type MemoryPlan, planMemory } from '../config/memory-budget.ts';
import { Closure } from './closure.ts';
import { Pause } from './pause.ts';
import { PubSubFeed } from './pubsub/pubsub-feed.ts';
import { RenamedCommands } from './renamed-commands.ts';
import { Saves } from './saves.ts';
import { ScanTokens } from '../commands/keys/scan-tokens.ts';
import { ScriptCache } from './scripts/script-cache.ts';
import { Collector } from './effects/collector.ts';
import { Publisher } from './effects/publisher.ts';
import { ServerObserver } from './observe/server-observer.ts';
import { LongTicks } from './observe/long-ticks.ts';
import { Stalls } from './observe/stalls.ts';
import { RequestWaits } from './observe/request-waits.ts';
import { SlowRequests } from './observe/slow-requests.ts';
import { CommandLog } from './observe/slowlog-ring.ts';
import { TrackingFeed } from './pubsub/tracking-feed.ts';
import { LocalPolicies } from './local-policies.ts';
import { followConfig } from './live-settings.ts';
import { NodeServices } from './node-services.ts';
import { WallClockUs } from './wall-clock.ts';
import { SharedValues } from './shared/shared-values.ts';
import { commandNames } from './command-names.ts';
import { ServerStats } from './observe/server-stats.ts';
import { announceExpiries, announceEviction } from './vanished-keys.ts';
import { ClientIds } from './client-ids.ts';
import { DiskRoom } from './disk-room.ts';

export class Server extends NodeServices {
  readonly env: Env;
  readonly keyspace: Keyspace;
  readonly config: Config;
  readonly machine: Machine;
  readonly memoryPlan: MemoryPlan;
  readonly clients = new Map<number, Client>();
  readonly observer: CommandObserver;
  readonly settings: CommandSettings;
  /** Positions of the walks of SCAN. */
  readonly scanTokens: ScanTokens;
  readonly stats = new ServerStats();
  readonly slowlog = new CommandLog();
  readonly largeRequests = new CommandLog();
  readonly largeReplies = new CommandLog();
  readonly latency = new LatencyMonitor();
  readonly longTicks = new LongTicks();
  readonly stalls: Stalls;
  readonly slowRequests = new SlowRequests();
  readonly waits: RequestWaits;
  readonly hotKeys: HotKeys;
  readonly monitors: MonitorFeed = new MonitorFeed(this);
  readonly pubsub = new PubSubFeed(this.hooks);
  /** Keyspace notifications. */
  readonly notify = new NotifyFeed(this.pubsub, this.monitors);
  readonly collector = new Collector(this.notify, this.stats.commands);
  readonly publisher: Publisher = new Publisher(this);
  /** Client-side caches. */
  readonly tracking: TrackingFeed;
  /** Clients whose commands wait for rows. */
  readonly blocked: BlockedClients;
  /** The long-running script that blocks others, and its end. */
  readonly busy = new BusyScript(() => this.config.get('busy-reply-threshold'));
  readonly scripts: ScriptCache = new ScriptCache(this, REDIS_VERSION);
  readonly users: AclUsers = new AclUsers(this);
  readonly aclLog: AclLog = new AclLog(this);
  readonly functions: FunctionLibraries = new FunctionLibraries(() => this.scripts.lua);
  readonly shared: SharedValues;
  readonly pause: Pause;
  readonly closure: Closure;
  /** 40 hex digits, new with each start. */
  readonly runId: string;
  /** 40 hex digits: the name of this node for CLUSTER MYID. */
  readonly nodeId: string;
  readonly startedMs: number;
  readonly wallClockUs: WallClockUs;
  /** Version of Kvorum, as in package.json. */
  readonly version: string;
  /** When following begins, blocked clients are released: they would take the source's elements. */
  readonly following = new Following(this.hooks, () => {
    this.blocked.unblockAll();
    // A replica refuses the writes of clients anyway, and must apply those of its source.
    void this.closure.end();
  });
  readonly diskRoom: DiskRoom = new DiskRoom(this);
  readonly countCache: CountCache = new CountCache(this);
  /** All rows of the command table, in its order; set once the table is complete. */
  commands: readonly AnyCommand[] = [];
  /** Commands that clients call by another name, or not at all. Undefined if there are none. */
  renamed: RenamedCommands | undefined = undefined;
  /** Encodes a part of a long reply for a client of another node. */
  readonly encodeReplies: Client['encode'];
  /** Finds a command by the full name that clients use; set with `commands`. */
  findCommand: (name: string) => AnyCommand | undefined = () => undefined;
  /** DEBUG SET-ACTIVE-EXPIRE 0 stops the sweeper. */
  sweepsExpired = true;
  /** Used only without a cluster. The policies in force are in `keyspace.linkedKeys` either way. */
  readonly localPolicies: LocalPolicies;
  readonly saves: Saves;
  /** Port that clients are served on; 0 while there is none. */
  port = 0;
  /** This node may have forgotten acknowledged writes, and has not got all of them back yet (recovery/slot-recovery.ts). */
  mayLackWrites = false;
  /** True between SHUTDOWN and the end. */
  isClosing = false;
  private readonly ownLedger = new Ledger();
  readonly clientIds = new ClientIds();

  constructor(options: {
    env: Env;
    keyspace: Keyspace;
    config?: Config;
    machine?: Machine;
    version?: string;
    nodeId?: string;
    /** Default: they are forgotten when the process ends. */
    values?: DurableValues;
    encodeReplies?: Client['encode'];
  }) {
    super(options.keyspace.hooks);
    const { env, values = new PassingValues() } = options;
    this.env = env;
    this.stalls = new Stalls(env.log);
    this.waits = new RequestWaits(env.clock);
    this.keyspace = options.keyspace;
    this.encodeReplies = options.encodeReplies;
    this.config = options.config ?? Config.initial();
    this.machine = options.machine ?? NO_MACHINE;
    this.memoryPlan = planMemory(this.config, this.machine.memoryLimitBytes);
    this.version = options.version ?? '0.0.0';
    this.runId = Buffer.from(env.random.bytes(20)).toString('hex');
    this.nodeId = options.nodeId ?? Buffer.from(env.random.bytes(20)).toString('hex');
    this.startedMs = env.clock.wallMs();
    this.wallClockUs = new WallClockUs(env.clock);
    this.shared = new SharedValues({ env, keyspace: this.keyspace, isRestoring: () => this.restore?.isOn === true });
    this.pause = new Pause(env);
    this.closure = new Closure(env, this.pause, values);
    this.hotKeys = new HotKeys(env);
    this.saves = new Saves({
      env,
      keyspace: this.keyspace,
      config: this.config,
      nodeId: this.nodeId,
      machine: this.machine,
      hasAll: () => {
        const { topology, self = 0 } = this.cluster ?? {};
        return topology === undefined || countSlots(topology.slots, ({ current }) => !current.includes(self)) === 0;
      },
    });
    this.localPolicies = new LocalPolicies(this.keyspace, values);
    this.scanTokens = new ScanTokens(env.random.next(), undefined, () => this.peers);
    this.settings = { databases: this.config.get('databases'), maxBulkBytes: this.config.get('proto-max-bulk-len') };
    this.observer = new ServerObserver(this);
    this.blocked = new BlockedClients(this);
    this.tracking = new TrackingFeed(this.hooks, env.clock, this.clients, (client, key) =>
      mayTrack(this.config, client, key),
    );
    announceExpiries(this);
    this.keyspace.features.onStored.listen((feature) => {
      env.log.info('switched on a feature; earlier releases can no longer open this data', {
        event: 'config',
        feature,
      });
    });
    followConfig(this);
  }

  /** The ledger that KV.LEDGER shows, also on a standalone node. */
  get ledger(): Ledger {
    return this.rows?.ledger ?? this.ownLedger;
  }

  /** Called with the complete table: creates the counters of its commands. */
  setCommands(commands: readonly AnyCommand[]): void {
    this.commands = commands;
    this.stats.commands.addAll(commands);
    const { renamed, find } = commandNames(commands, this.config.renamedCommands);
    this.renamed = renamed;
    this.findCommand = find;
    this.users.follow(new Uint8Array(0), 0);
  }

  /** Reports that this node has evicted the row with this physical key. */
  evicted(head: Uint8Array): void {
    announceEviction(this, head);
  }

  /** CONFIG RESETSTAT. */
  resetStats(): void {
    this.stats.reset();
    this.keyspace.expiredRows = 0;
    this.keyspace.expiredFields = 0;
    this.eviction.resetStats();
  }
}
