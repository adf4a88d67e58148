/** A standalone keyspace with commands, indexes and ordered prefixes, over the real engine on a simulated disk. */

import { Searches } from '../../../src/search/service/searches.ts';
import { searchCommands } from '../../../src/search/commands/search-commands.ts';
import { bytesOf } from '../../../src/util/bytes.ts';
import { overTicks, type Sliced } from '../../../src/commands/sliced.ts';
import type { Reply } from '../../../src/commands/reply.ts';
import type { Engine } from '../../../src/engine/engine.ts';
import type { EngineOptions } from '../../../src/engine/options.ts';
import { lookup } from '../../../src/engine/store.ts';
import { type Env, sleep, tickEnd } from '../../../src/env/env.ts';
import { LocalIndexes } from '../../../src/search/index/local-indexes.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { rowFilterState } from '../../../src/keyspace/rows/row-filter-state.ts';
import { FIRST_INDEX_PREFIX, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { Hlc } from '../../../src/keyspace/versions/hlc.ts';
import { Client } from '../../../src/dispatch/client.ts';
import type { ClientConnection } from '../../../src/dispatch/client-connection.ts';
import { Dispatcher } from '../../../src/dispatch/dispatch.ts';
import { PendingReply, whenSettled } from '../../../src/dispatch/pending-reply.ts';
import { allCommands } from '../../../src/admin/all-commands.ts';
import { SimDisk } from '../../sim/disk.ts';
import { openSimEngine } from '../../sim/engine-open.ts';
import { EventLoop, type Life } from '../../sim/event-loop.ts';
import { Prng } from '../../sim/prng.ts';
import { bareServer } from '../../support/bare-server.ts';
import { argsOf, show } from '../../support/command-runner.ts';
import { silent } from '../../support/silent-log.ts';
import { type JobGroup, withJobs } from '../../../src/background/scheduler.ts';
import { Upkeep } from '../../../src/features/order/upkeep.ts';
import { DEFAULT_SEGMENT_LIMITS, type SegmentLimits } from '../../../src/search/index/segments/merge-policy.ts';

const ROW_THREAD = new URL('../../../src/keyspace/rows/row-thread.js', import.meta.url).href;

export class IndexedNode {
  readonly loop = new EventLoop();
  engine!: Engine;
  keyspace!: Keyspace;
  indexes!: LocalIndexes;
  keysPerSecond = 1_000_000;
  /** The share of lookups of current index records that miss, as with a cold cache and a slow disk. */
  coldShare = 0;
  /** If false, new indexes have entries, as while `preserve-downgrade` is set. */
  allowsSegments = true;
  private segmentLimits = DEFAULT_SEGMENT_LIMITS;
  private readonly random: Prng;
  private readonly disk: SimDisk;
  private readonly options: Partial<EngineOptions>;
  private jobs!: JobGroup;
  private life!: Life;
  private dispatcher!: Dispatcher;
  private client!: Client;
  private ceiling = 0;
  private lives = 0;

  private constructor(seed: number, options: Partial<EngineOptions>) {
    this.random = new Prng(seed).split('node');
    this.disk = new SimDisk({ loop: this.loop, random: this.random.split('disk') });
    this.options = options;
  }

  static async start(seed: number, options: Partial<EngineOptions> = {}): Promise<IndexedNode> {
    const node = new IndexedNode(seed, { memtableBytes: 1 << 20, ...options });
    await node.open(false);
    return node;
  }

  get nowMs(): number {
    return this.loop.clock.wallMs();
  }

  limitSegments(limits: Partial<SegmentLimits>): void {
    this.indexes.upkeep.limits = this.segmentLimits = { ...DEFAULT_SEGMENT_LIMITS, ...limits };
  }

  /** A power cut may lose the latest writes. With `hasLostRecords` the node starts as it does after `kvorum repair`. */
  async restart(how: 'stop' | 'kill' | 'power cut', hasLostRecords = false): Promise<void> {
    if (how === 'stop') await this.loop.settle(Promise.resolve(this.jobs.stop()).then(() => this.engine.close()));
    else this.engine.flushGroup();
    this.life.kill();
    if (how === 'power cut') this.disk.powerCut();
    else this.disk.kill();
    await this.open(hasLostRecords);
  }

  /** Runs a command, whose words have one character per byte, and returns its reply as plain values. */
  async run(...words: readonly string[]): Promise<unknown> {
    while (this.engine.writeDelayMs > 0 || this.engine.refusal !== undefined) await this.wait(5);
    const reply = this.dispatcher.execute(this.client, argsOf(words.map(bytesOf)));
    if (reply instanceof PendingReply) return show(await this.loop.settle(whenSettled(reply)));
    return show((reply instanceof Promise ? await this.loop.settle(reply) : reply) as Reply);
  }

  /** Runs the first slice now, and the others whenever the loop is driven. */
  begin<T>(slices: Sliced<T>): Promise<T> {
    const first = slices.next();
    return first.done === true ? Promise.resolve(first.value) : overTicks(slices, first.value, this.life);
  }

  finish<T>(slices: Sliced<T>): Promise<T> {
    return this.loop.settle(this.begin(slices));
  }

  endTick(): Promise<void> {
    return this.loop.settle(tickEnd(this.life));
  }

  wait(ms: number): Promise<void> {
    return this.loop.settle(sleep(this.life, ms));
  }

  async untilBuilt(): Promise<void> {
    for (let waitedMs = 0; this.indexes.hasWork || this.indexes.upkeep.isBusy; waitedMs += 20) {
      if (waitedMs > 600_000) throw new Error('the backfill does not end');
      await this.wait(20);
    }
  }

  private async open(hasLostRecords: boolean): Promise<void> {
    const { loop } = this;
    const random = this.random.split(`life ${this.lives++}`);
    const life = (this.life = loop.life());
    const disk = this.disk.mount(life);
    const state = new KeyspaceState();
    const rules = { moduleUrl: ROW_THREAD, filterState: () => rowFilterState(state, false) };
    const opening = openSimEngine({ loop, life, disk, random, engine: this.options, hooks: state.hooks, rules });
    const store = (this.engine = await loop.settle(opening));
    const get = store.get.bind(store);
    store.get = (key, length, found, headerOnly) =>
      slotOfHead(key) >= FIRST_INDEX_PREFIX && random.chance(this.coldShare)
        ? lookup.MISS
        : get(key, length, found, headerOnly);
    await loop.settle(state.load(store));
    const persist = (ceiling: number): void => {
      this.ceiling = ceiling;
    };
    const hlc = new Hlc({ wallMs: () => this.nowMs, ceiling: this.ceiling, persist });
    const keyspace = (this.keyspace = new Keyspace({ store, state, hlc, actor: 1 }));
    keyspace.features.isOn = (feature) => feature !== 'search-segments' || this.allowsSegments;
    const indexes = (this.indexes = new LocalIndexes(store, state, (feature) => keyspace.features.isOn(feature)));
    indexes.upkeep.limits = this.segmentLimits;
    const parts = withJobs({ clock: loop.clock, timers: life, random, log: silent });
    this.jobs = parts.jobs;
    const env = parts as Partial<Env> as Env;
    const server = bareServer({ env, keyspace, values: store });
    keyspace.features.isHeld = true;
    const searches = new Searches(server, indexes);
    this.dispatcher = new Dispatcher(server, allCommands(server, { aboutServer: searchCommands(() => searches) }));
    server.setCommands(this.dispatcher.table.rows);
    const connection = { isOpen: true } as ClientConnection;
    this.client = new Client({ id: 1, server, connection, nowMs: this.nowMs, authenticated: true });
    await loop.settle(indexes.load(hasLostRecords));
    await loop.settle(keyspace.order.load());
    new Upkeep(env, keyspace, () => this.keysPerSecond).start();
    indexes.start({ env, keysPerSecond: () => this.keysPerSecond });
  }
}
