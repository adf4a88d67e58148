/**
 * Ranks replicas for reads, like Cassandra's dynamic snitch: this node first, then the healthy ones, fastest first.
 *
 * It also computes the hedging delay, after which a read asks further replicas. The delay is the smoothed latency plus
 * four times its mean deviation, as in TCP's retransmission timer (Jacobson 1988). That is about the 99th percentile,
 * so one request in a hundred is sent twice.
 *
 * Ranks and delays affect only the cost of a read, never its result.
 */

import { allowanceMs } from '../../cluster/bus-silence.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Clock, Random } from '../../env/env.ts';

/**
 * The bounds of the hedging delay, after which a read asks further replicas. With a delay below the minimum, one long
 * tick of an event loop would look like a slow replica.
 */
const MIN_HEDGE_MS = 8;
const MAX_HEDGE_MS = 250;

/**
 * How long a read waits for a replica whose latency has not been measured yet, before it asks others too. The replica's
 * round-trip time is added to this.
 */
const FIRST_HEDGE_MS = 50;

/**
 * The weights of a new latency sample in the moving averages of the latency and of its deviation. These are TCP's
 * values.
 */
const MEAN_GAIN = 1 / 8;
const DEVIATION_GAIN = 1 / 4;

/** How long a ranking is cached before health and round-trip times are checked again. */
const RANK_MS = 10;

/** The cache of rankings is cleared at this size. It normally has one ranking for each replica set. */
const MAX_RANKS = 4_096;

/** Round-trip times within this factor of each other count as equal, and ties are broken at random. */
const NEAR = 2;

/**
 * For ranking, all round-trip times below this count as equal. A replica whose round-trip time has not been measured is
 * ranked as if it were `MAX_HEDGE_MS`.
 */
const MIN_RTT_MS = 0.05;

/**
 * The ranking penalties of unhealthy and late replicas. They exceed the cost of any round-trip time, so that these replicas
 * come last.
 */
const UNHEALTHY_COST = 1_000;
const LATE_COST = 100;

export interface RankingView {
  readonly self: MemberId;
  isHealthy(id: MemberId): boolean;
  isLate(id: MemberId): boolean;
  rttMs(id: MemberId): number;
  remoteRttMs(): number;
}

interface Latency {
  meanMs: number;
  deviationMs: number;
}

export class ReplicaRanking {
  private readonly view: RankingView;
  private readonly clock: Clock;
  private readonly random: Random;
  private readonly latencies = new Map<MemberId, Latency>();
  private readonly ranks = new Map<readonly MemberId[], readonly MemberId[]>();
  private ranksUntilUs = 0;

  constructor(options: { view: RankingView; clock: Clock; random: Random }) {
    this.view = options.view;
    this.clock = options.clock;
    this.random = options.random;
  }

  /** Records how long a replica took to answer a read. */
  took(member: MemberId, ms: number): void {
    const latency = this.latencies.get(member);
    if (latency === undefined) {
      this.latencies.set(member, { meanMs: ms, deviationMs: ms / 2 });
      return;
    }
    const error = ms - latency.meanMs;
    latency.meanMs += error * MEAN_GAIN;
    latency.deviationMs += (Math.abs(error) - latency.deviationMs) * DEVIATION_GAIN;
  }

  /** Returns how long to wait for these replicas before asking others too. A late or unhealthy one is not waited for. */
  hedgeAfterMs(members: readonly MemberId[]): number {
    let longest = MIN_HEDGE_MS;
    for (let i = 0; i < members.length; i++) {
      const member = members[i] as MemberId;
      if (this.view.isLate(member) || !this.view.isHealthy(member)) continue;
      const latency = this.latencies.get(member);
      const ms =
        latency === undefined
          ? FIRST_HEDGE_MS + allowanceMs(this.view.rttMs(member))
          : latency.meanMs + 4 * latency.deviationMs;
      if (ms > longest) longest = ms;
    }
    return longest < MAX_HEDGE_MS ? longest : Math.min(longest, MAX_HEDGE_MS + this.view.remoteRttMs());
  }

  /** Returns `members` in order of preference. `changingMask` is that of their `Tally`. The result for the same array is cached for `RANK_MS`. */
  rank(members: readonly MemberId[], changingMask = 0): readonly MemberId[] {
    const nowUs = this.clock.monotonicUs();
    if (nowUs >= this.ranksUntilUs || this.ranks.size >= MAX_RANKS) {
      this.ranks.clear();
      this.ranksUntilUs = nowUs + RANK_MS * 1000;
    }
    let ranked = this.ranks.get(members);
    if (ranked === undefined) {
      ranked = this.order(members, changingMask);
      this.ranks.set(members, ranked);
    }
    return ranked;
  }

  /** Drops the cached rankings. */
  refresh(): void {
    this.ranksUntilUs = 0;
  }

  private order(members: readonly MemberId[], changingMask: number): readonly MemberId[] {
    const scored = members.map((member, i) => ({ member, cost: this.cost(member, (changingMask & (1 << i)) !== 0) }));
    scored.sort((a, b) => a.cost - b.cost);
    return scored.map((each) => each.member);
  }

  private cost(member: MemberId, isChanging: boolean): number {
    const { view } = this;
    if (member === view.self) return -1;
    const rttMs = Math.min(Math.max(view.rttMs(member), MIN_RTT_MS), MAX_HEDGE_MS);
    const rung = Math.floor(Math.log(rttMs / MIN_RTT_MS) / Math.log(NEAR));
    const penalty = view.isHealthy(member) ? Number(view.isLate(member)) * LATE_COST : UNHEALTHY_COST;
    // The replicas that stay in a move are the smallest joint quorum, and a new one may lack the key.
    return penalty + (isChanging ? LATE_COST / 2 : 0) + rung + this.random.next() / 2;
  }
}
