/**
 * One simulated machine with the product on it: `Node.start` as main.ts does it, on a simulated disk, network and clock.
 * It dies, comes back, freezes, loses power or its disk.
 */

import { Config } from '../../../src/config/config.ts';
import { searchModule } from '../../../src/search/module.ts';
import { type MachineShard, NO_MACHINE } from '../../../src/dispatch/machine.ts';
import type { Env, Log, LogFields } from '../../../src/env/env.ts';
import { assert, must } from '../../../src/util/assert.ts';
import type { Engine } from '../../../src/engine/engine.ts';
import { FileManifest } from '../../../src/engine/manifest/file.ts';
import { MOST_AT_ONCE } from '../../../src/keyspace/cells/long-change.ts';
import { Node } from '../../../src/node/node.ts';
import { noProgress } from '../../../src/tools/progress.ts';
import { repair } from '../../../src/tools/repair.ts';
import { noFaults, SimDisk, type DiskFaults, type DiskImage } from '../disk.ts';
import type { EventLoop, Life } from '../event-loop.ts';
import type { Prng } from '../prng.ts';
import { SimThreads } from '../threads.ts';
import { clusterOf } from './inside.ts';
import { MachineClock } from './machine-clock.ts';
import type { Host, SimNetwork } from './network.ts';
import { ColdCache } from './cold-cache.ts';
import { withJobs } from '../../../src/background/scheduler.ts';
import type { Module } from '../../../src/kernel/module.ts';
import { MODULES } from '../../../src/node/modules.ts';
import { DISK_ERRORS, noteLogError } from '../../support/log-errors.ts';

const FLUSH_INTERVAL_MS = 700;

export interface MachineWorld {
  readonly loop: EventLoop;
  readonly network: SimNetwork;
  readonly random: Prng;
  /** What happens, for the digest and for whoever reads a failure. */
  note(event: string): void;
  /** Something that must never happen did. */
  violation(what: string): void;
  /** Whether its faults may leave a node's own write without a majority until its deadline. */
  readonly mayTimeOut?: boolean;
}

/** After `power cut after a flush` the product must assume that writes are lost, but none is. */
export type Ending = 'killed' | 'power cut' | 'power cut after a flush';

export interface MachineOptions {
  readonly name: string;
  /** Words of the command line. */
  readonly args: readonly string[];
  /** The default is the product's list. */
  readonly modules?: readonly Module[] | undefined;
  /** Set if the process is a shard. It has a host and a disk of its own all the same, and no supervisor to hand it clients. */
  readonly shard?: Pick<MachineShard, 'index' | 'count'> | undefined;
  readonly skewMs?: number;
  readonly drift?: number;
  /** What its disk holds at first; nothing when left out. */
  readonly image?: DiskImage | undefined;
}

/** How long the process takes to be there again after the disk has failed it, as under a supervisor. */
const RESTART_AFTER_FATAL_MS = 50;

/** A node does so when it finds that its directory is an older copy. */
const ENDED_BY_ITSELF = 'has ended by itself';

/** A node cannot repeat such a push without risking a duplicate, so it must report it. */
const UNCERTAIN_PUSH = /may not have been pushed back .*"reason":"UNCERTAIN /;

const OLDER_COPY = /this node is shutting down.*is an older copy/;

export class Machine {
  readonly name: string;
  readonly clock: MachineClock;
  readonly host: Host;
  disk: SimDisk;
  /** The command line of the next start. */
  args: readonly string[];
  /** The product, while it serves. */
  node: Node | undefined;
  /** Each start copies these to `disk.faults`, so changing them does not affect a running machine. */
  diskFaultsAtStart: DiskFaults = noFaults();
  /** The chance that a lookup of something that was not used lately misses (cold-cache.ts). It counts from the next start. */
  missChance = 0;
  /** Whether the node writes blob files however little data it has. It counts from the next start. */
  usesBlobFiles = false;
  /** Whether its connections go round a cut link. A scenario that needs a node to miss messages turns that off. */
  takesDetours = true;
  misses = 0;
  /** The sorted runs that earlier lives have ingested. */
  private ingestedBefore = 0;
  private mostAtOnce = MOST_AT_ONCE;
  private engine: Engine | undefined;
  life: Life;
  lives = 0;
  fatals = 0;
  failedStarts = 0;
  private readonly world: MachineWorld;
  private readonly options: MachineOptions;
  private readonly random: Prng;
  private readonly firstDisk: SimDisk;
  private isOn = false;
  /** Bits of its tables have rotted. */
  private hasRotted = false;
  /** Its disk was put back to a snapshot. */
  private isRestored = false;
  /** Power cuts so far. */
  private boots = 0;
  private readonly upkeepCounts: { readonly merges: number }[] = [];
  private readonly listeners: (() => void)[] = [];

  constructor(world: MachineWorld, options: MachineOptions) {
    this.world = world;
    this.options = options;
    this.name = options.name;
    this.args = options.args;
    this.random = world.random.split(options.name);
    this.clock = new MachineClock(world.loop, { offsetMs: options.skewMs ?? 0, drift: options.drift ?? 0 });
    this.host = world.network.addHost(options.name, true);
    this.disk = new SimDisk({ loop: world.loop, random: this.random.split('disk'), image: options.image });
    this.firstDisk = this.disk;
    this.life = world.loop.life();
  }

  get ingestedRuns(): number {
    return this.ingestedBefore + (this.engine?.ingestion.committedRuns ?? 0);
  }

  /** The process runs, though it may not serve yet. */
  get isUp(): boolean {
    return this.isOn;
  }

  /** Lets smaller writes count as long, from now on: see `Keyspace.mostAtOnce`. */
  limitAtOnce(cells: number): void {
    this.mostAtOnce = cells;
    if (this.node !== undefined) this.node.server.keyspace.mostAtOnce = cells;
  }

  /** Calls back whenever the product begins to serve. */
  onServing(listener: () => void): void {
    this.listeners.push(listener);
  }

  start(): void {
    if (this.isOn) return;
    const { world } = this;
    this.isOn = true;
    this.lives++;
    this.life = world.loop.life();
    if (!this.host.hasPower) world.network.powerOn(this.host);
    const { life } = this;
    const env = this.env(life);
    this.disk.faults = { ...this.diskFaultsAtStart };
    this.disk.onCrash = () => {
      life.kill();
      world.loop.post(0, () => this.end(this.random.chance(0.5) ? 'killed' : 'power cut'));
      world.loop.post(RESTART_AFTER_FATAL_MS * 1000, () => this.start());
    };
    world.note(`${this.name} starts, life ${this.lives}`);
    const config = Config.load(env.disk, { args: this.args });
    Node.start({
      env,
      config,
      machine: { ...NO_MACHINE, bootId: `${this.name} ${this.boots}`, shard: unsupervised(this.options.shard) },
      version: '0.0.0',
      modules: this.options.modules ?? MODULES,
      onFatal: (error) => this.failed(life, `fatal: ${error.message}`),
      onShutdown: () => this.failed(life, ENDED_BY_ITSELF),
    }).then(
      (node) => {
        if (!life.alive) return;
        this.node = node;
        this.limitAtOnce(this.mostAtOnce);
        this.shrinkTails(node);
        this.controlDetours(node);
        this.ingestedBefore = this.ingestedRuns;
        this.engine = node.storage.engine;
        if (this.missChance > 0) this.chill(node, life);
        if (this.usesBlobFiles) this.flushOften(node, life);
        world.note(`${this.name} serves`);
        for (const listener of this.listeners) listener();
      },
      (error: unknown) => {
        if (!life.alive) return;
        this.failedStarts++;
        this.failed(life, `cannot start: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
      },
    );
  }

  private controlDetours(node: Node): void {
    const detours = clusterOf(node)?.bus.detours;
    if (detours === undefined) return;
    const seek = detours.seek.bind(detours);
    detours.seek = (peer) => {
      if (this.takesDetours) seek(peer);
    };
  }

  /** Makes the few documents of a run go through many flushes and merges of segments. */
  private shrinkTails({ modules }: Node): void {
    const { upkeep } = must(modules.partsOf(searchModule), 'it has search').searches.indexes;
    upkeep.limits = { ...upkeep.limits, tailChanges: 6 };
    this.upkeepCounts.push(upkeep.counts);
  }

  /** The merges of the segments of search indexes, in all lives. */
  get segmentMerges(): number {
    return this.upkeepCounts.reduce((sum, { merges }) => sum + merges, 0);
  }

  /** The process dies, alone or with the power of its machine. */
  end(ending: Ending): void {
    if (!this.isOn) return;
    this.isOn = false;
    this.node = undefined;
    this.life.kill();
    this.world.note(`${this.name}: ${ending}`);
    if (ending === 'killed') {
      this.disk.kill();
      this.world.network.processDied(this.host);
    } else {
      this.boots++;
      if (ending === 'power cut') this.disk.powerCut();
      else this.disk.kill();
      this.world.network.powerOff(this.host);
    }
  }

  /** SIGTERM: the process ends once the node has closed. Requires: it serves. */
  stop(): void {
    const { life } = this;
    const node = must(this.node, 'it serves');
    this.node = undefined;
    this.world.note(`${this.name} is stopped`);
    node.close().then(
      () => {
        if (life.alive) this.end('killed');
      },
      (error: unknown) => this.failed(life, `cannot stop: ${String(error)}`),
    );
  }

  /** Puts the disk back to a snapshot. Requires: the process is down. */
  restore(image: DiskImage): void {
    this.world.note(`${this.name} is put back to a snapshot`);
    this.isRestored = true;
    this.disk = new SimDisk({ loop: this.world.loop, random: this.random.split(`disk of life ${this.lives}`), image });
  }

  pause(): void {
    if (!this.isOn || this.life.frozen) return;
    this.world.note(`${this.name} freezes`);
    this.life.freeze();
    this.world.network.freeze(this.host);
  }

  resume(): void {
    if (!this.life.frozen) return;
    this.world.note(`${this.name} thaws`);
    this.world.network.thaw(this.host);
    this.life.thaw();
  }

  /** A new disk, with nothing on it. Requires: the process is down. */
  loseDisk(): void {
    this.world.note(`${this.name} loses its disk`);
    this.disk = new SimDisk({ loop: this.world.loop, random: this.random.split(`disk of life ${this.lives}`) });
  }

  /** Puts back a disk that the machine had before `loseDisk`. Requires: the process is down. */
  mount(disk: SimDisk): void {
    this.world.note(`${this.name} gets another of its disks back`);
    this.disk = disk;
  }

  /** A bit of some table is wrong from now on. */
  rot(): void {
    const tables = this.disk.paths.filter((path) => path.endsWith('.sst'));
    if (tables.length === 0) return;
    const path = this.random.pick(tables);
    const at = this.random.below(this.disk.contentOf(path).length);
    this.world.note(`${this.name}: ${path} rots at ${at}`);
    this.disk.corrupt(path, at, 1 << this.random.below(8));
    this.hasRotted = true;
  }

  /** `kvorum repair`, which an operator runs if a node does not start, after making room. Requires: the process is down. */
  async repair(): Promise<string> {
    const { loop } = this.world;
    const life = loop.life();
    const { faults } = this.disk;
    this.disk.faults = noFaults();
    this.disk.capacityBytes = Number.POSITIVE_INFINITY;
    const disk = this.disk.mount(life);
    const lines: string[] = [];
    const openManifest = (directory: string): FileManifest => FileManifest.open(disk, directory);
    const parts = { disk, openManifest, print: (line: string) => void lines.push(line), progress: noProgress };
    const left = await repair(parts, '/data', { nowMs: this.clock.wallMs() });
    life.kill();
    this.disk.faults = faults;
    this.world.note(`${this.name} is repaired: ${lines.join('; ')}`);
    assert(left === 0, 'a repair leaves nothing broken');
    return lines.join('\n');
  }

  /** Runs a tool on this machine. Requires: the process is down. */
  async runTool(tool: (env: Env) => Promise<void>): Promise<void> {
    const life = (this.life = this.world.loop.life());
    if (!this.host.hasPower) this.world.network.powerOn(this.host);
    await tool(this.env(life)).finally(() => life.kill());
  }

  /** The promise of `runTool` then never settles. */
  killTool(): void {
    this.life.kill();
    this.world.network.processDied(this.host);
  }

  /** Nothing goes wrong with the disk any more. */
  heal(): void {
    this.diskFaultsAtStart = noFaults();
    this.disk.faults = noFaults();
    this.disk.capacityBytes = Number.POSITIVE_INFINITY;
    this.disk.crashAtOperation = Number.POSITIVE_INFINITY;
    this.clock.heal();
    this.resume();
  }

  private flushOften({ storage: { engine } }: Node, life: Life): void {
    let flushes = 0;
    let writeCount = 0;
    life.every(FLUSH_INTERVAL_MS, () => {
      if (engine.refusal !== undefined || engine.writeCount === writeCount || !engine.formats.request()) return;
      ({ writeCount } = engine);
      // A manual compaction also collects the garbage. Either fails if the node stops meanwhile.
      (++flushes % 4 === 0 ? engine.compact() : engine.flush()).catch((error: unknown) => {
        if (engine.refusal === undefined) throw error;
      });
    });
  }

  private chill(node: Node, life: Life): void {
    const random = this.random.split(`cache of life ${this.lives}`);
    const misses = (): boolean => random.chance(this.missChance) && ++this.misses > 0;
    new ColdCache({ loop: this.world.loop, life, random, misses }).cover(node.server.keyspace.store);
  }

  /** As main.ts: the process ends when the disk has failed for good, and something starts it again. */
  private failed(life: Life, why: string): void {
    if (!life.alive) return;
    this.fatals++;
    this.world.note(`${this.name} ${why}`);
    if (!this.hasHadDiskFaults && !(this.isRestored && why === ENDED_BY_ITSELF)) {
      this.world.violation(`${this.name} failed without a reason: ${why}`);
    }
    this.world.loop.post(0, () => {
      if (this.life === life) this.end('killed');
    });
    const needsRepair = this.hasRotted && why.includes('damaged');
    this.world.loop.post(RESTART_AFTER_FATAL_MS * 1000, () => {
      if (this.life !== life || this.isOn) return;
      if (needsRepair) void this.repair().then(() => this.start());
      else this.start();
    });
  }

  private env(life: Life): Env {
    const { world } = this;
    const random = this.random.split(`life ${this.lives}`);
    const disk = this.disk.mount(life);
    return withJobs({
      clock: this.clock,
      timers: life,
      random: random.split('product'),
      disk,
      network: world.network.of(this.host, life),
      threads: new SimThreads({ loop: world.loop, life, disk, random: random.split('threads') }),
      log: this.log(),
    });
  }

  private get hasHadDiskFaults(): boolean {
    return this.hasRotted || Object.values(this.disk.injected).some((count) => count > 0);
  }

  /** Whether a fault of this machine explains the error. */
  private explains(message: string, line: string): boolean {
    return (
      ((this.hasHadDiskFaults || this.disk.isCorrupted) && DISK_ERRORS.test(message)) ||
      (this.disk.hasShownLimit && line.includes('the disk is full')) ||
      (this.world.mayTimeOut === true && UNCERTAIN_PUSH.test(line)) ||
      (this.disk !== this.firstDisk && OLDER_COPY.test(line))
    );
  }

  private log(): Log {
    const line = (level: string) => (message: string, fields?: LogFields) => {
      if (level === 'debug') return;
      const text = `${this.name} ${level}: ${message} ${JSON.stringify(fields ?? {})}`;
      this.world.note(text);
      if (level === 'error' && !this.explains(message, text) && !noteLogError(text)) this.world.violation(text);
    };
    return { debug: line('debug'), info: line('info'), warn: line('warn'), error: line('error') };
  }
}

function unsupervised(place: MachineOptions['shard']): MachineShard | undefined {
  const refuse = (): Promise<never> => Promise.reject(new Error('a simulated shard has no supervisor'));
  const calls = { setConfig: refuse, runOnOthers: refuse, moveMachine: refuse, shutDown: refuse };
  return place && { ...place, ...calls, supervisorId: 1 };
}
