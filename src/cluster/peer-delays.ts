/**
 * Decides which nodes are *late*, and how long it is worth waiting for each (docs/design/hedging.md). Every delay after
 * which a protocol goes on without a node comes from here. They affect only speed, and never a result.
 *
 * Invariants, which keep overload and this node's own trouble from starting a storm of hedges:
 * - A peer becomes late only if another one has answered promptly in the same time.
 * - Late and unhealthy nodes together are a minority, if any node is late.
 * - Time in which this node did not listen is not held against a peer.
 */

import type { Timer, Timers } from '../env/env.ts';
import { Emitter } from '../util/emitter.ts';
import { PeerTiming } from './peer-timing.ts';
import type { NodeName } from './swim-message.ts';

/** How often the peers are checked while one owes an answer. */
const CHECK_MS = 4;

/** At most this much of the time between two checks counts, because this node may not have listened for the rest. */
const MAX_LISTENED_MS = 2 * CHECK_MS;

/** How often a late peer is pinged. */
const LATE_PING_MS = 20;

/** How many other peers are pinged for comparison with a suspect one. */
const COMPARED_PEERS = 2;

const UNMEASURED = new PeerTiming();

export interface TimedPeer {
  readonly name: NodeName;
  readonly timing: PeerTiming;
  readonly isUp: boolean;
  readonly isHealthy: boolean;
  /** Sends a PING that `timing` times, unless one is in flight. */
  pingTimed(): void;
}

export interface PeerDelaysOptions {
  readonly self: NodeName;
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly peers: ReadonlyMap<NodeName, TimedPeer>;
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
  private late: readonly NodeName[] = [];
  private behind: readonly NodeName[] = [];
  private timer: Timer | undefined = undefined;
  private checkedMs = 0;
  private firedMs = 0;
  private isClosed = false;

  constructor(options: PeerDelaysOptions) {
    this.options = options;
  }

  get lateNodes(): number {
    return this.late.length;
  }

  /** This node is late while a prompt peer says so. All nodes thus come to choose the same coordinators. */
  isLate(name: NodeName): boolean {
    return this.late.length > 0 && this.late.includes(name);
  }

  patienceMs(name: NodeName): number {
    return (this.options.peers.get(name)?.timing ?? UNMEASURED).patienceMs;
  }

  probe(name: NodeName): void {
    this.options.peers.get(name)?.pingTimed();
  }

  /** Names the nodes that are catching up after an absence. They are late too. */
  setBehind(names: readonly NodeName[]): void {
    if (names.length + this.behind.length === 0 || this.isClosed) return;
    this.behind = names;
    this.choose();
  }

  /** Called when a peer has begun to owe an answer, or has changed its opinion of this node. */
  watch(): void {
    if (this.timer !== undefined || this.isClosed) return;
    this.checkedMs = this.options.nowMs();
    this.timer = this.options.timers.after(CHECK_MS, this.onTimer);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
  }

  /** The check follows at the end of the tick, when the answers that had arrived by now have been read. */
  private readonly onTimer = (): void => {
    this.firedMs = this.options.nowMs();
    this.options.timers.atTickEnd(this.check);
  };

  private readonly check = (): void => {
    if (this.isClosed) return;
    const nowMs = this.firedMs;
    const listenedMs = Math.min(nowMs - this.checkedMs, MAX_LISTENED_MS);
    let isAwaiting = false;
    let isAnyAccused = this.late.length > 0;
    for (const peer of this.options.peers.values()) {
      if (!peer.isUp || !peer.isHealthy) continue;
      const { timing } = peer;
      timing.age(listenedMs, nowMs);
      if (timing.needsPing || (timing.isAccused && nowMs - timing.sinceMs >= LATE_PING_MS)) peer.pingTimed();
      if (timing.isSuspect && !timing.isAccused) this.compare(peer, nowMs);
      isAwaiting ||= !timing.isIdle;
      isAnyAccused ||= timing.isAccused || timing.findsUsLate;
    }
    this.timer = undefined;
    if (isAwaiting || isAnyAccused) this.watch();
    if (isAnyAccused) this.choose();
  };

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

  /** Chooses as many of the accused nodes as can be spared. Those that are overdue now go before those on probation. */
  choose(): void {
    const { self, spareNodes } = this.options;
    const peers = this.connected();
    const accused = peers.filter(({ timing }) => timing.isAccused);
    const rankOf = ({ timing, name }: TimedPeer): number => 2 * Number(timing.isOverdue) + Number(this.isLate(name));
    const slow = accused.sort((a, b) => rankOf(b) - rankOf(a)).map(({ name }) => name);
    if (peers.some(({ timing }) => timing.findsUsLate && !timing.isAccused)) slow.push(self);
    // Nodes that are catching up come first, because they cannot replace a slow node.
    const names = [...new Set([...this.behind, ...slow])];
    const before = this.late;
    this.late = names.length === 0 ? names : names.slice(0, Math.max(0, spareNodes()));
    if (names.length > 0) this.watch();
    if (before.length === this.late.length && before.every((name) => this.isLate(name))) return;
    for (const { name, timing } of accused)
      if (this.isLate(name) && !before.includes(name)) timing.alarmed(this.options.nowMs());
    // A PING tells the peer what this node thinks of it.
    for (const name of before) if (!this.isLate(name)) this.probe(name);
    this.onChange.emit();
  }

  private connected(): TimedPeer[] {
    return [...this.options.peers.values()].filter(({ isUp, isHealthy }) => isUp && isHealthy);
  }
}
