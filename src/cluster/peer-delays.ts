/**
 * Decides which nodes are *late*, and how long it is worth waiting for each (docs/design/hedging.md). Every delay after
 * which a protocol goes on without a node comes from here. They affect only speed, and never a result.
 *
 * Invariants, which keep overload and this node's own trouble from starting a storm of hedges:
 * - A peer becomes late only if another one has answered promptly in the same time.
 * - This node calls itself late for its disk only if the disks of most peers are prompt.
 * - Late and unhealthy nodes together are a minority, if any node is late.
 * - Time in which this node did not listen is not held against a peer.
 */

import { Lifetime } from '../background/lifetime.ts';
import type { Timer, Timers } from '../env/env.ts';
import { Emitter } from '../util/emitter.ts';
import { RTT_MS } from './bus-silence.ts';
import { type DiskProgress, DiskTiming } from './disk-timing.ts';
import { PeerTiming } from './peer-timing.ts';
import type { PingNews } from './ping-news.ts';
import type { NodeName } from './swim-message.ts';

/** How often the peers are checked while one owes an answer. */
const CHECK_MS = 4;

/** At most this much of the time between two checks counts, because this node may not have listened for the rest. */
const MAX_LISTENED_MS = 2 * CHECK_MS;

/**
 * This node's *strain* is how long its own ticks have lately held it up, and it allows its peers as much. Busy nodes stall in
 * turn, and each failover would add to their load. One stall counts only up to a limit, and the sum halves in this time.
 */
const MAX_STALL_MS = 50;
const STRAIN_HALF_LIFE_MS = 250;

/** How often a late peer is pinged. */
const LATE_PING_MS = 20;

/** How many other peers are pinged for comparison with a suspect one. */
const COMPARED_PEERS = 2;

/** What a peer has said about its disk counts for this long, plus the patience with it. */
const DISK_NEWS_MS = LATE_PING_MS;

/** A peer's word that it stands back counts for this long. It repeats that in each PING, unless its connection is idle. */
const STANDING_BACK_MS = 2 * RTT_MS;

/** If this many peers find this node late, it takes their word over its own measurements of them. */
const CONVINCING_PEERS = 2;

const UNMEASURED = new PeerTiming();
const NO_DISK: DiskProgress = { lastSequence: 0, durableSequence: 0, isLogBlocked: false, oldestRead: undefined };

export interface TimedPeer {
  readonly name: NodeName;
  readonly timing: PeerTiming;
  readonly isUp: boolean;
  readonly isHealthy: boolean;
  /** Sends a PING that `timing` times, unless one is in flight. */
  pingTimed(): void;
  /** Sends a heartbeat, which tells the peer what this node thinks of it and of its own disk. */
  beat(): void;
  /** Finds out whether it is only the link that has failed (bus-detours.ts). */
  seekDetour(): void;
}

export interface PeerDelaysOptions {
  readonly self: NodeName;
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly peers: ReadonlyMap<NodeName, TimedPeer>;
  readonly disk?: DiskProgress | undefined;
  nowMs(): number;
  /** Returns how many more nodes the cluster can do without, beyond the unhealthy ones. */
  spareNodes(): number;
}

export class PeerDelays {
  /** Emitted when a node, which may be this one, has become late or has ceased to be. */
  readonly onChange = new Emitter();
  /** How often a peer has become late. */
  alarms = 0;
  private readonly options: PeerDelaysOptions;
  private readonly disk: DiskTiming;
  private late: readonly NodeName[] = [];
  private behind: readonly NodeName[] = [];
  private standingBack: readonly NodeName[] = [];
  private timer: Timer | undefined = undefined;
  private checkedMs = 0;
  private firedMs = 0;
  private strainMs = 0;
  private strainedMs = 0;
  private readonly life = new Lifetime();

  constructor(options: PeerDelaysOptions) {
    this.options = options;
    this.disk = new DiskTiming(options.disk ?? NO_DISK);
  }

  get lateNodes(): number {
    return this.late.length;
  }

  /** This node is late while a prompt peer says so. All nodes thus come to choose the same coordinators. */
  isLate(name: NodeName): boolean {
    return this.late.length > 0 && this.late.includes(name);
  }

  get isAnyStandingBack(): boolean {
    return this.standingBack.length > 0;
  }

  /** Whether the peer says that it counts itself as late, which this node need not have noticed. */
  standsBack(name: NodeName): boolean {
    return this.standingBack.includes(name);
  }

  /** Whether the peer is catching up, and is not slow besides. */
  isOnlyBehind(name: NodeName): boolean {
    if (!this.behind.includes(name)) return false;
    const timing = this.connected().find((peer) => peer.name === name)?.timing;
    return timing !== undefined && !timing.isAccused && !timing.news.isDiskLagging;
  }

  /** Whether the peer is late, and says that its disk lags. */
  hasLaggingDisk(name: NodeName): boolean {
    return this.isLate(name) && this.options.peers.get(name)?.timing.news.isDiskLagging === true;
  }

  /** Whether this node is late, and its log holds up a write right now. */
  get isLogStuck(): boolean {
    return this.isLate(this.options.self) && this.disk.isStuck(this.options.nowMs());
  }

  /** Whether any write or read waits for this node's disk. */
  get isDiskAwaited(): boolean {
    return this.disk.isAwaited;
  }

  /** Returns what this node tells a peer in a PING, or in the answer to one. */
  newsFor({ name, timing, isHealthy }: TimedPeer): PingNews {
    // A peer knows about its own disk. Repeating its word would keep it late after its disk has recovered.
    const isListed = this.isLate(name) && (timing.isAccused || this.behind.includes(name));
    return {
      findsUsLate: isHealthy ? isListed : timing.isAccused,
      isDiskLagging: this.disk.isLagging,
      standsBack: this.isLate(this.options.self),
      diskStalledMs: this.disk.report(this.options.nowMs()),
    };
  }

  patienceMs(name: NodeName): number {
    return (this.options.peers.get(name)?.timing ?? UNMEASURED).patienceMs;
  }

  silentMs(name: NodeName): number {
    return this.options.peers.get(name)?.timing.silentMs ?? 0;
  }

  probe(name: NodeName): void {
    this.options.peers.get(name)?.pingTimed();
  }

  /** Names the nodes that are catching up after an absence. They are late too. */
  setBehind(names: readonly NodeName[]): void {
    if (names.length + this.behind.length === 0 || this.life.isOver) return;
    this.behind = names;
    this.choose();
  }

  /** Called when a peer has begun to owe an answer or has named a late node, or when something waits for the disk. */
  watch(): void {
    if (this.timer !== undefined || this.life.isOver) return;
    this.checkedMs = this.options.nowMs();
    this.timer = this.life.after(this.options.timers, CHECK_MS, this.onTimer);
  }

  close(): void {
    this.life.end();
  }

  /** The check follows at the end of the tick, when the answers that had arrived by now have been read. */
  private readonly onTimer = (): void => {
    this.firedMs = this.options.nowMs();
    this.options.timers.atTickEnd(this.check);
  };

  private readonly check = (): void => {
    if (this.life.isOver) return;
    const nowMs = this.firedMs;
    const listenedMs = Math.min(nowMs - this.checkedMs, MAX_LISTENED_MS);
    this.noteStall(nowMs - this.checkedMs - listenedMs, nowMs);
    this.checkDisk(listenedMs, nowMs);
    let isAwaiting = this.disk.isAwaited || this.disk.isSuspect;
    let isAnyAccused = this.late.length > 0 || this.disk.isLagging || this.isAnyStandingBack;
    for (const peer of this.options.peers.values()) {
      if (!peer.isUp || !peer.isHealthy) continue;
      const { timing } = peer;
      timing.age(listenedMs, nowMs, this.strainMs);
      const isSlow = timing.isAccused || timing.news.isDiskLagging;
      if (timing.needsPing || (isSlow && nowMs - timing.sinceMs >= LATE_PING_MS)) peer.pingTimed();
      if (timing.isSuspect) peer.seekDetour();
      if (timing.isSuspect && !timing.isAccused) this.compare(peer, nowMs);
      isAwaiting ||= !timing.isIdle;
      isAnyAccused ||= isSlow || timing.news.findsUsLate || saysItStandsBack(timing, nowMs);
    }
    this.timer = undefined;
    if (isAwaiting || isAnyAccused) this.watch();
    if (isAnyAccused) this.choose();
  };

  private noteStall(stalledMs: number, nowMs: number): void {
    this.strainMs *= 0.5 ** ((nowMs - this.strainedMs) / STRAIN_HALF_LIFE_MS);
    this.strainMs += Math.min(stalledMs, MAX_STALL_MS);
    this.strainedMs = nowMs;
  }

  private checkDisk(listenedMs: number, nowMs: number): void {
    const { disk } = this;
    const wasLagging = disk.isLagging;
    disk.age(listenedMs, nowMs);
    if (disk.isSuspect) {
      const reports: number[] = [];
      let nearestMs = Number.POSITIVE_INFINITY;
      for (const peer of this.connected()) {
        const { news, newsAtMs, patienceMs, rttMs } = peer.timing;
        nearestMs = Math.min(nearestMs, rttMs);
        if (nowMs - newsAtMs >= DISK_NEWS_MS) peer.pingTimed();
        if (news.diskStalledMs !== undefined && nowMs - newsAtMs < DISK_NEWS_MS + patienceMs)
          reports.push(news.diskStalledMs);
      }
      disk.compare(reports, nearestMs, nowMs);
    }
    if (disk.isLagging === wasLagging) return;
    if (disk.isLagging) this.alarms++;
    for (const peer of this.connected()) peer.beat();
  }

  private compare(suspect: TimedPeer, nowMs: number): void {
    const others = this.connected().filter((peer) => peer !== suspect);
    if (!others.some(({ timing }) => timing.promptAtMs >= suspect.timing.sinceMs)) {
      const nearest = others.filter(({ timing }) => !timing.isOverdue);
      nearest.sort((a, b) => a.timing.patienceMs - b.timing.patienceMs);
      for (const peer of nearest.slice(0, COMPARED_PEERS)) peer.pingTimed();
    } else if (suspect.timing.isOverdue) {
      suspect.timing.accuse(nowMs);
      this.alarms++;
    }
  }

  /**
   * Chooses as many of the accused nodes as can be spared. Those that are still slow go before those on probation. Two slow
   * ones must not take turns, or a request would be hedged from one to the other until its time is up.
   */
  choose(): void {
    const { self, spareNodes } = this.options;
    const peers = this.connected();
    const nowMs = this.options.nowMs();
    this.standingBack = peers.filter(({ timing }) => saysItStandsBack(timing, nowMs)).map(({ name }) => name);
    const accused = peers.filter(({ timing }) => timing.isAccused || timing.news.isDiskLagging);
    const rankOf = ({ timing, name }: TimedPeer): number =>
      4 * Number(timing.isSlow) + 2 * Number(timing.news.isDiskLagging) + Number(this.isLate(name));
    const slow = accused.sort((a, b) => rankOf(b) - rankOf(a)).map(({ name }) => name);
    const accusers = peers.filter(({ timing }) => timing.news.findsUsLate);
    // A node with a slow network finds healthy peers late. If it named as many as can be spared beside itself, all
    // replicas of a key could think themselves late, and each would leave the key to the others.
    if (accusers.length >= CONVINCING_PEERS) slow.unshift(self);
    else if (this.disk.isLagging || accusers.some(({ timing }) => !timing.isAccused)) slow.push(self);
    // Nodes that are catching up come first, because they cannot replace a slow node.
    const names = [...new Set([...this.behind, ...slow])];
    const before = this.late;
    this.late = names.length === 0 ? names : names.slice(0, Math.max(0, spareNodes()));
    if (names.length > 0) this.watch();
    if (before.length === this.late.length && before.every((name) => this.isLate(name))) return;
    for (const { name, timing } of accused) if (this.isLate(name) && !before.includes(name)) timing.alarmed(nowMs);
    const hasChanged = (name: NodeName): boolean => before.includes(name) !== this.isLate(name);
    for (const peer of peers) if (hasChanged(peer.name) || hasChanged(self)) peer.beat();
    this.onChange.emit();
  }

  private connected(): TimedPeer[] {
    return [...this.options.peers.values()].filter(({ isUp, isHealthy }) => isUp && isHealthy);
  }
}

function saysItStandsBack({ news, newsAtMs }: PeerTiming, nowMs: number): boolean {
  return news.standsBack && nowMs - newsAtMs < STANDING_BACK_MS;
}
