/**
 * Follows a source by PSYNC: one feed for each master receives, and one loop applies.
 *
 * ```
 * a master began a full synchronization ─▶ wait for the files of all masters ─▶ clear the data ─▶ load the files
 * otherwise                             ─▶ apply a slice of each stream ─▶ read stale keys again (Redis Cluster)
 * ```
 *
 * Invariants: only the loop writes data. The data is cleared only when all files are here. After an error nothing more
 * is applied, and `run` rejects.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { RdbRow } from '../../rdb/row.ts';
import type { ServerAddress } from '../remote-server.ts';
import type { RowSink } from '../row-sink.ts';
import { ClusterSource, isAt } from './cluster-source.ts';
import { CommandApplier } from './command-applier.ts';
import { CannotApply, type FollowDeps, Wakeup } from './follow-deps.ts';
import type { LocalCopy } from './local-copy.ts';
import type { SavedPlace } from './follow-state.ts';
import { loadSnapshot } from './load-snapshot.ts';
import type { AppliedPlace, ReceivedStream } from './received-stream.ts';
import { altersRetention, applyAndCompare } from './revived-samples.ts';
import type { Endpoint } from './source-connections.ts';
import { SourceFeed } from './source-feed.ts';
import type { ClusterShard } from './source-shards.ts';

/** One stream is applied for this long; then the applied offset advances, and the next stream gets its turn. */
const SLICE_MS = 200;

/** How often the list of masters is read. */
const WATCH_MS = 1_000;

/** With more stale keys than this, nothing is applied until some were read again. This bounds the memory. */
const MAX_STALE_KEYS = 100_000;

/** The file that is being loaded is no longer wanted. */
class Superseded extends Error {}

/** The masters of a new copy (empty: the source is not a cluster), or where an earlier run stopped. */
export type Start = { readonly masters: readonly ClusterShard[] } | { readonly places: readonly SavedPlace[] };

export class StreamFollower {
  feeds: readonly SourceFeed[] = [];
  readonly cluster: ClusterSource | undefined = undefined;
  /** When the present load began, on the monotonic clock. */
  loadStartMs = 0;
  /** When everything that had been received was last applied. */
  caughtUpMs: number;
  private readonly deps: FollowDeps;
  private readonly seed: ServerAddress;
  private readonly copy: LocalCopy;
  private readonly applier: CommandApplier;
  private readonly wakeup = new Wakeup();
  /** Masters that joined the cluster after the full copy, until their file is loaded. */
  private readonly newcomers = new Set<SourceFeed>();
  private watching: Promise<void> | undefined = undefined;
  private feedCount = 0;
  private ending: 'finish' | 'abort' | undefined = undefined;

  constructor(deps: FollowDeps, seed: ServerAddress, copy: LocalCopy, start: Start) {
    this.deps = deps;
    this.seed = seed;
    this.copy = copy;
    this.applier = new CommandApplier(deps, copy.indexes);
    this.caughtUpMs = deps.nowMs();
    if ('masters' in start) {
      if (start.masters.length > 0) this.cluster = new ClusterSource(deps, seed, start.masters);
      for (const at of start.masters.length > 0 ? start.masters : [seed]) this.addFeed(at);
      return;
    }
    const masters = start.places.flatMap(({ host, port, slots }) =>
      slots === undefined
        ? []
        : [{ host, port, has: (slot: number) => slots.some(([a, b]) => slot >= a && slot <= b) }],
    );
    for (const saved of start.places) this.addFeed(saved, saved.place);
    if (masters.length > 0) this.cluster = new ClusterSource(deps, seed, masters);
    this.cluster?.reset(this.feeds);
  }

  /** Why the local data is not being kept up to date; undefined if no reason is known. */
  get failure(): string | undefined {
    const { feeds, cluster } = this;
    return feeds.find((feed) => feed.failure !== undefined)?.failure ?? cluster?.watchFailure ?? cluster?.readFailure;
  }

  get isUp(): boolean {
    const isLinked = this.feeds.every((feed) => feed.isLinked && feed.stream?.isLoaded === true);
    return isLinked && this.failure === undefined && this.cluster?.isFollowedBy(this.feeds) !== false;
  }

  /**
   * Follows until `finish` or `abort`. Resolves with the places from which a later run can resume, if there are such.
   * Rejects with `NoReplication`, with `CannotApply`, or with an error after which only a new copy is right.
   */
  async run(): Promise<SavedPlace[] | undefined> {
    const timer =
      this.cluster &&
      this.deps.server.env.jobs.every({ name: 'source-watch', intervalMs: WATCH_MS }, () => void this.watch());
    try {
      while (this.ending !== 'abort') {
        const isFinishing = this.ending === 'finish';
        if (await this.step()) continue;
        if (isFinishing) return await this.lastPlaces();
        await this.wakeup.wait();
      }
      return undefined;
    } finally {
      timer?.cancel();
      this.abort();
      await this.applier.idle();
      for (const feed of this.feeds) feed.close();
    }
  }

  /** Stops receiving. `run` applies what was received, unless that is part of a new copy. */
  finish(): void {
    this.ending ??= 'finish';
    for (const feed of this.feeds) feed.stop();
    this.wakeup.wake();
  }

  abort(): void {
    this.finish();
    this.ending = 'abort';
    this.cluster?.close();
  }

  /** Reads the list of masters now. */
  async watch(): Promise<void> {
    this.watching ??= this.cluster?.watch(this.feeds).then(() => {
      this.watching = undefined;
      this.wakeup.wake();
    });
    await this.watching;
  }

  private addFeed({ host, port }: Endpoint, place?: AppliedPlace): SourceFeed {
    const address = { ...this.seed, host, port };
    const name = `source-${++this.feedCount}`;
    const feed = new SourceFeed({ deps: this.deps, address, name, place, changed: this.wakeup.wake });
    this.feeds = [...this.feeds, feed];
    return feed;
  }

  /** Does the next piece of work. Returns false if there is none. */
  private async step(): Promise<boolean> {
    const { cluster, newcomers } = this;
    await this.copy.untilWritable();
    if (this.ending === undefined) {
      for (const { refusal } of this.feeds) if (refusal !== undefined) throw refusal;
      if (cluster?.isFollowedBy(this.feeds) === false) this.adjustFeeds(cluster);
    }
    if (this.feeds.some((feed) => feed.stream?.isLoaded !== true && !newcomers.has(feed))) return await this.copyAll();
    const newcomer = [...newcomers].find(({ stream }) => stream?.fileBytes !== undefined);
    if (newcomer !== undefined) {
      await this.load([newcomer]);
      return true;
    }
    const startMs = this.deps.nowMs();
    let hasMore = false;
    for (const feed of this.feeds) if (await this.applySlice(feed)) hasMore = true;
    cluster?.settle(this.feeds);
    const hasRefreshed = (await cluster?.refreshSome()) === true;
    if (!hasMore && cluster?.hasStale !== true) this.caughtUpMs = startMs;
    return hasMore || hasRefreshed;
  }

  /** Applies commands of one stream for a while. Returns true if it stopped before their end. */
  private async applySlice(feed: SourceFeed): Promise<boolean> {
    const { stream } = feed;
    const { applier, cluster, deps } = this;
    if (stream?.isLoaded !== true) return false;
    const untilMs = deps.nowMs() + SLICE_MS;
    let hasMore = false;
    let isAsked = false;
    while (!hasMore && feed.stream === stream && (cluster?.slots.staleKeys ?? 0) < MAX_STALE_KEYS) {
      const commands = stream.next();
      if (commands === undefined) break;
      // REPLCONF GETACK: a client of the source waits in WAIT.
      if (commands[0]?.name === 'REPLCONF') isAsked = true;
      else {
        const routed = cluster === undefined ? commands : commands.flatMap((each) => cluster.route(feed, each) ?? []);
        const busy = routed.some(altersRetention)
          ? applyAndCompare(deps, applier, feed.address, routed)
          : applier.apply(routed);
        if (busy !== undefined) await busy;
      }
      hasMore = isAsked || deps.nowMs() >= untilMs || this.ending === 'abort';
    }
    await applier.drain();
    stream.markApplied();
    if (isAsked) feed.acknowledge();
    return hasMore;
  }

  /** Replaces the data by the files of all masters. Returns false while some of them are missing. */
  private async copyAll(): Promise<boolean> {
    if (this.ending !== undefined) return false;
    this.newcomers.clear();
    // The file of one master cannot replace just its own keys: they are not known exactly while slots move.
    for (const feed of this.feeds) if (feed.stream?.isLoaded === true) feed.reset();
    if (this.feeds.some(({ stream }) => stream?.fileBytes === undefined)) return false;
    await this.copy.clear();
    this.cluster?.reset(this.feeds);
    await this.load(this.feeds);
    return true;
  }

  /** Loads the files of these feeds, unless one of them begins again meanwhile. */
  private async load(feeds: readonly SourceFeed[]): Promise<void> {
    const { deps } = this;
    const streams = feeds.map(({ stream }) => stream as ReceivedStream);
    const isWanted = (): boolean =>
      this.ending === undefined &&
      feeds.every(({ stream }, i) => stream === streams[i] && stream?.fileBytes !== undefined);
    const check = (): void => {
      if (!isWanted()) throw new Superseded('the RDB file is no longer needed');
    };
    this.loadStartMs = deps.nowMs();
    const databases: number[] = [];
    let failure: Error | undefined;
    let keys = 0;
    try {
      for (const [i, feed] of feeds.entries()) {
        check();
        const row = (each: RdbRow, sink: RowSink): Promise<void> | undefined => this.takeRow(feed, each, sink);
        const loaded = await loadSnapshot(deps, streams[i] as ReceivedStream, {
          check,
          row,
          indexes: this.copy.indexes,
        });
        databases.push(loaded.database);
        failure ??= loaded.failure;
        keys += loaded.keys;
      }
      check();
      await this.cluster?.refreshAll();
      check();
    } catch (error) {
      if (isWanted()) throw error instanceof Error && error.cause instanceof CannotApply ? error.cause : error;
      if (this.ending !== undefined) this.ending = 'abort';
      return;
    }
    // Everything but the keys that were named in the log is here, and the operator may decide that this is enough.
    if (failure === undefined || failure instanceof CannotApply) await this.copy.complete();
    if (failure !== undefined) throw failure;
    for (const [i, stream] of streams.entries()) stream.loaded(databases[i] as number);
    for (const feed of feeds) this.newcomers.delete(feed);
    const seconds = (deps.nowMs() - this.loadStartMs) / 1000;
    deps.server.env.log.info('the data of the source is loaded; applying its stream', { event: 'link', keys, seconds });
  }

  private takeRow(feed: SourceFeed, row: RdbRow, sink: RowSink): Promise<void> | undefined {
    const { cluster } = this;
    if (cluster === undefined || cluster.slots.holds(feed, [row.key])) return sink.row(row);
    cluster.slots.markStale({ database: row.database, keys: [row.key] });
    return cluster.slots.staleKeys < MAX_STALE_KEYS ? undefined : sink.drain().then(() => cluster.refreshAll());
  }

  /** Makes the feeds match the masters, after a failover or after masters were added or removed. */
  private adjustFeeds({ masters, slots }: ClusterSource): void {
    const { log } = this.deps.server.env;
    const gone = new Set(this.feeds.filter((feed) => !masters.some((master) => isAt(feed, master))));
    for (const master of masters) {
      if (this.feeds.some((feed) => isAt(feed, master))) continue;
      let former: SourceFeed | undefined;
      for (let slot = 0; slot < SLOT_COUNT && former === undefined; slot++) {
        const holder = master.has(slot) ? slots.holderOf(slot) : undefined;
        if (holder !== undefined && gone.delete(holder)) former = holder;
      }
      log.info('the Redis Cluster that this node follows has a new master', { master: formatHostPort(master) });
      // PSYNC finds out whether the new master really continues the history of the former one.
      if (former !== undefined) former.moveTo(master);
      else this.newcomers.add(this.addFeed(master));
    }
    for (const feed of gone) {
      log.info('a master has left the Redis Cluster that this node follows', { master: formatHostPort(feed.address) });
      feed.close();
      this.newcomers.delete(feed);
      // Its last commands may never arrive.
      slots.markDropped(feed, () => true);
    }
    this.feeds = this.feeds.filter((feed) => !gone.has(feed));
  }

  private async lastPlaces(): Promise<SavedPlace[] | undefined> {
    const { cluster } = this;
    if (this.feeds.some((feed) => feed.stream?.isLoaded !== true && !this.newcomers.has(feed))) return undefined;
    await cluster?.refreshAll();
    const places: SavedPlace[] = [];
    for (const feed of this.feeds) {
      // The next run finds a newcomer again.
      if (this.newcomers.has(feed)) continue;
      const place = feed.stream?.place;
      if (place === undefined) return undefined;
      const { host, port } = feed.address;
      places.push({ host, port, place, ...(cluster === undefined ? {} : { slots: cluster.slots.rangesOf(feed) }) });
    }
    return places;
  }
}
