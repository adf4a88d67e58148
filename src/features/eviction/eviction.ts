/**
 * Cache use: with `eviction yes`, keeps the data that this node stores within `maxmemory`. This class connects the
 * parts to the configuration, the keyspace and the dispatcher. docs/design/eviction.md describes the whole.
 *
 * Invariant: while the directive is off, nothing is counted, sampled or deleted.
 */

import type { Bytes } from '../../util/bytes.ts';
import type { Config } from '../../config/config.ts';
import { type Env, monotonicMs, type Timer } from '../../env/env.ts';
import { type Head, headFlag, rowType } from '../../keyspace/rows/head.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { slotOfHead } from '../../keyspace/rows/row-key.ts';
import type { AnyCommand, Client } from '../../dispatch/client.ts';
import type { EvictionControl } from '../../dispatch/eviction-control.ts';
import type { ClusterEviction, ClusterEvictionHost } from './cluster-eviction.ts';
import { Evictable, type RowTraits, type Scope, scope, scopeOfPolicy } from './evictable.ts';
import { Evictor } from './evictor.ts';
import { hashOfHead, type KeyUses } from './key-uses.ts';
import { LocalRemoval } from './local-removal.ts';
import { mayAddData } from '../../dispatch/oom.ts';
import { Pressure, type Room, room } from './pressure.ts';
import { SizeScan } from './size-scan.ts';
import { UseTracker } from './use-tracker.ts';
import { hook, type Hooked } from '../../util/hooks.ts';
import { must, assert } from '../../util/assert.ts';

/** How often the state is reviewed without a write, for example to notice that CLIENT PAUSE has ended. */
const REVIEW_MS = 100;

/** How long a start, or CONFIG SET, waits for the stored data to be counted. The count then goes on in the background. */
const COUNT_PATIENCE_MS = 3_000;

/** Every replica may be evicting the same large excess, so each has only this part of it in flight. */
const SHARED_PART = 1 / 8;

/** What eviction needs of the server. */
export interface EvictingServer {
  readonly env: Env;
  readonly config: Config;
  readonly keyspace: Keyspace;
  readonly pause: { readonly mode: string };
  readonly busy: { readonly isOn: boolean };
  readonly following: { readonly isOn: boolean };
  /** Tells subscribers, tracking clients and blocked clients that this node has evicted a row. */
  evicted(head: Uint8Array): void;
}

/** The parts that exist only while the directive is on. */
interface Parts {
  readonly scan: SizeScan;
  readonly evictor: Evictor;
  readonly uses: KeyUses;
  readonly timer: Timer;
}

/** In a cluster, the members agree on what may be evicted, and coordinators delete it. */
export const CLUSTER_EVICTION = hook<ClusterEviction>('cluster eviction', 'cluster');

export class Eviction implements EvictionControl, ClusterEvictionHost, RowListener {
  private readonly clusterHook: Hooked<ClusterEviction>;
  evictedKeys = 0;
  readonly keyUses: UseTracker;
  private readonly server: EvictingServer;
  private readonly pressure = new Pressure();
  private parts: Parts | undefined = undefined;
  private rule = new Evictable(scope.NONE, [], false);
  /** The topology epoch and the `maxmemory-policy` under which the evictor has sampled. */
  private sampledUnder = '';
  private freedBytes = 0;
  private bytesAfterWrite = 0;
  private isReviewDue = false;
  private wasFull = false;
  /** Resolves when writes need no longer wait. */
  private waiting: { readonly promise: Promise<void>; readonly release: () => void } | undefined = undefined;
  private stopping: Promise<unknown> = Promise.resolve();
  private isStarted = false;
  private hasListened = false;

  constructor(server: EvictingServer) {
    this.clusterHook = server.keyspace.hooks.use(CLUSTER_EVICTION);
    this.server = server;
    // The tracker follows the configuration first, because eviction needs its table.
    this.keyUses = new UseTracker(server);
    const { config } = server;
    config.onChange('eviction', () => this.switchOver());
    config.onChange('maxmemory', (bytes) => {
      this.pressure.setLimit(bytes, this.storedBytes);
      this.review();
    });
    config.onChange('maxmemory-policy', () => {
      this.pressure.tolerate(this.storedBytes);
      this.review();
    });
  }

  get cluster(): ClusterEviction | undefined {
    return this.clusterHook.provider;
  }

  /** Requires: `cluster` is set if the node has one, since a member must not delete rows on its own. */
  start(): Promise<void> {
    this.isStarted = true;
    return this.switchOver();
  }

  async stop(): Promise<void> {
    this.isStarted = false;
    await this.switchOver();
    await this.stopping;
  }

  get isOn(): boolean {
    return this.parts !== undefined;
  }

  get storedBytes(): number {
    return this.parts?.scan.sizes.total ?? 0;
  }

  get isCounting(): boolean {
    return this.parts?.scan.isRunning === true;
  }

  // --- admitting writes --------------------------------------------------------------------------------------------

  get isFull(): boolean {
    return this.parts !== undefined && this.room === room.FULL;
  }

  untilRoom(client: Client, command: AnyCommand): Promise<void> | undefined {
    if (this.parts === undefined || this.room !== room.WAIT || !mayAddData(client, command)) return undefined;
    if (this.waiting === undefined) {
      let release = (): void => {};
      const promise = new Promise<void>((resolve) => (release = resolve));
      this.waiting = { promise, release };
    }
    return this.waiting.promise;
  }

  get isAboveTarget(): boolean {
    return this.storedBytes > this.pressure.targetBytes;
  }

  get roomForOthers(): Room {
    return this.server.following.isOn ? room.FREE : this.pressure.roomForOthers(this.storedBytes);
  }

  /** A follower of a Redis server must take all that its source sends, as under `replica-ignore-maxmemory yes`. */
  private get room(): Room {
    if (this.server.following.isOn) return room.FREE;
    return Math.max(this.pressure.roomAt(this.storedBytes), this.cluster?.verdict.room ?? room.FREE) as Room;
  }

  // --- following writes --------------------------------------------------------------------------------------------

  get isListening(): boolean {
    return this.parts !== undefined;
  }

  wrote(key: Bytes, start: number, end: number, _before: Head | undefined, after: Head): void {
    const { scan, evictor, uses } = must(this.parts, 'writes are followed only while eviction is on');
    const { total } = scan.sizes;
    if ((after.flags & (headFlag.BORN | headFlag.DIED)) !== 0) uses.forget(hashOfHead(key, start, end));
    if (after.type === rowType.DELETED) this.freedBytes += Math.max(0, this.bytesAfterWrite - total);
    else {
      const head = key.subarray(start, end);
      if (this.rule.allows(head, after)) {
        if (evictor.sampler.isExhausted) this.pressure.unblock();
        evictor.sampler.wrote(slotOfHead(head));
      }
    }
    if (Math.max(total, this.bytesAfterWrite) > this.pressure.targetBytes) this.reviewSoon();
    this.bytesAfterWrite = total;
  }

  changedInBulk(slot: number): void {
    if (this.parts === undefined) return;
    this.parts.evictor.sampler.wrote(slot);
    this.reviewSoon();
  }

  // --- evicting ----------------------------------------------------------------------------------------------------

  /** This follows the configuration alone. A node that is starting or stopping must not veto the others' evictions. */
  get ownScope(): Scope {
    const { config } = this.server;
    return config.get('eviction') ? scopeOfPolicy(config.get('maxmemory-policy')) : scope.NONE;
  }

  mayEvict(head: Uint8Array, row: RowTraits): boolean {
    const { rule } = this;
    return this.mayDelete && rule.policies === this.server.keyspace.linkedKeys.policies && rule.allows(head, row);
  }

  evicted(head: Uint8Array): void {
    this.evictedKeys++;
    this.server.evicted(head);
  }

  async untilPoliciesApply(): Promise<boolean> {
    return this.parts === undefined || this.cluster === undefined || (await this.cluster.untilObeyed());
  }

  get exceededMs(): { readonly total: number; readonly current: number } {
    const nowMs = monotonicMs(this.server.env.clock);
    const { pressure } = this;
    return { total: Math.round(pressure.totalExceededMs(nowMs)), current: Math.round(pressure.exceededMs(nowMs)) };
  }

  resetStats(): void {
    this.evictedKeys = 0;
    this.pressure.resetStats();
  }

  /** Acts on the current configuration, topology and stored bytes. */
  review(): void {
    const { parts, pressure, server } = this;
    assert(server.keyspace.state.counts.sizes === parts?.scan.sizes, 'sizes are counted exactly while eviction is on');
    if (parts !== undefined) {
      this.renewRule(parts.evictor);
      assert(this.rule.scope <= this.ownScope, 'a node evicts no more than its own policy allows');
      pressure.step({
        nowMs: monotonicMs(server.env.clock),
        storedBytes: this.storedBytes,
        freedBytes: this.freedBytes,
        hasVictims: this.rule.scope !== scope.NONE && !parts.evictor.sampler.isExhausted,
        patienceMs: server.config.get('request-timeout'),
      });
      this.freedBytes = 0;
      parts.evictor.wake();
      this.logFullness(parts);
    }
    if (parts === undefined || this.room !== room.WAIT) {
      this.waiting?.release();
      this.waiting = undefined;
    }
    this.cluster?.announce();
  }

  private reviewSoon(): void {
    if (this.isReviewDue) return;
    this.isReviewDue = true;
    this.server.env.timers.atTickEnd(() => {
      this.isReviewDue = false;
      this.review();
    });
  }

  private renewRule(evictor: Evictor): void {
    const { cluster, rule } = this;
    const { config, keyspace } = this.server;
    const topology = cluster?.view.topology;
    const widest = Math.min(this.ownScope, cluster?.verdict.scope ?? scope.ALL) as Scope;
    // The feature is never switched off, so removing the last evictable prefix does not make every key evictable.
    const isByPrefix = [...(topology?.features ?? []), ...keyspace.features.names].includes('evictable-prefixes');
    const { policies } = keyspace.linkedKeys;
    const under = `${topology?.epoch} ${config.get('maxmemory-policy')}`;
    const isSame = widest === rule.scope && policies === rule.policies && isByPrefix === rule.isByPrefix;
    if (isSame && under === this.sampledUnder) return;
    this.sampledUnder = under;
    this.rule = new Evictable(widest, policies, isByPrefix);
    evictor.restart(this.rule);
  }

  private get mayDelete(): boolean {
    const { cluster, server } = this;
    if (this.parts === undefined || this.rule.scope === scope.NONE) return false;
    if (server.pause.mode !== 'none' || server.following.isOn || server.busy.isOn) return false;
    return cluster === undefined || (cluster.view.topology !== undefined && cluster.hasLease);
  }

  private logFullness({ evictor }: Parts): void {
    const { storedBytes, pressure } = this;
    const isFull = pressure.roomAt(storedBytes) === room.FULL;
    // A node that hovers at its limit would otherwise log a line for every other write.
    if (!isFull) this.wasFull &&= storedBytes > pressure.targetBytes;
    if (!isFull || this.wasFull) return;
    this.wasFull = true;
    let reason = 'eviction has freed nothing within request-timeout';
    if (this.ownScope === scope.NONE) reason = 'maxmemory-policy is noeviction';
    else if (this.rule.scope === scope.NONE) reason = 'another member lacks "eviction yes", or has noeviction';
    else if (evictor.sampler.isExhausted) reason = 'no key may be evicted';
    this.server.env.log.warn('the stored data exceeds maxmemory, so writes that add data get OOM', {
      storedBytes,
      reason,
    });
  }

  // --- switching on and off ----------------------------------------------------------------------------------------

  private async switchOver(): Promise<void> {
    const { config, env, keyspace } = this.server;
    const { parts } = this;
    if ((this.isStarted && config.get('eviction')) === (parts !== undefined)) return;
    this.parts = parts === undefined ? this.newParts() : undefined;
    keyspace.state.counts.sizes = this.parts?.scan.sizes;
    this.pressure.setLimit(config.get('maxmemory'), 0);
    this.review();
    if (parts !== undefined) {
      parts.timer.cancel();
      this.stopping = Promise.all([this.stopping, parts.scan.stop(), parts.evictor.stopped()]);
    }
    const counted = this.parts?.scan.run();
    if (counted === undefined) return;
    await new Promise<void>((resolve) => {
      const timer = env.timers.after(COUNT_PATIENCE_MS, resolve);
      void counted.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  private newParts(): Parts {
    const { config, env, keyspace } = this.server;
    const { store, state } = keyspace;
    if (!this.hasListened) state.listen(this);
    this.hasListened = true;
    this.sampledUnder = '';
    const uses = this.keyUses.table as KeyUses;
    const counted = (): void => {
      this.bytesAfterWrite = this.storedBytes;
      this.pressure.tolerate(this.storedBytes);
    };
    const isShared = (): boolean => this.cluster?.view.isShared === true;
    const local = new LocalRemoval(keyspace, env, {
      mayEvict: (head, row) => !isShared() && this.mayEvict(head, row),
      evicted: (head) => this.evicted(head),
    });
    const evictor: Evictor = new Evictor(
      {
        env,
        timers: env.timers,
        config,
        store,
        state,
        uses,
        owns: (slot) => !isShared() || this.cluster?.owns(slot) === true,
        wantedBytes: () => {
          if (this.parts?.evictor !== evictor || !this.mayDelete) return 0;
          const excess = this.storedBytes - this.pressure.targetBytes;
          return isShared() ? Math.min(excess, Math.max(this.pressure.headroomBytes, excess * SHARED_PART)) : excess;
        },
        remove: (victims, done) => {
          if (isShared()) this.cluster?.remove(victims, done);
          else void local.remove(victims).then(() => done(victims));
        },
        isAwaited: () => 2 * (this.storedBytes - this.pressure.targetBytes) > this.pressure.headroomBytes,
        progressed: () => this.reviewSoon(),
      },
      this.rule,
    );
    const scan = new SizeScan({ env, store, state, counted });
    return {
      scan,
      evictor,
      uses,
      timer: env.jobs.every({ name: 'eviction-review', intervalMs: REVIEW_MS }, () => this.review()),
    };
  }
}
