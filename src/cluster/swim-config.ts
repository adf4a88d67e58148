/**
 * The constants of SWIM. They are the LAN defaults of HashiCorp's memberlist (`DefaultLANConfig`), except that a
 * suspicion grows more slowly with the size of the cluster.
 */

export interface SwimConfig {
  /** A node probes one member per interval. */
  readonly probeIntervalMs: number;
  /** The timeout of a direct probe: several LAN round trips, and well within the interval. */
  readonly probeTimeoutMs: number;
  /** How many members are asked to probe indirectly. Three get around most broken links (SWIM, section 3.1). */
  readonly indirectProbes: number;
  /** A suspicion lasts at least this many intervals, which leaves the suspect time to refute it. */
  readonly suspicionMult: number;
  /** An unconfirmed suspicion lasts up to this many times longer, since its source may be faulty (Lifeguard). */
  readonly suspicionMaxMult: number;
  /** Each member sends an update this × log10(members + 1) times, which reaches all with high probability. */
  readonly retransmitMult: number;
  /** Pending updates are gossiped to `gossipNodes` members at this interval. */
  readonly gossipIntervalMs: number;
  readonly gossipNodes: number;
  /** A node exchanges its full state with one member at this interval, which repairs what gossip has missed. */
  readonly pushPullIntervalMs: number;
  /** A dead member is contacted at this interval, because after a partition each side considers the other dead. */
  readonly reconnectIntervalMs: number;
  /** Dead members still receive gossip for this long, so that they can refute. */
  readonly gossipToDeadMs: number;
  /** The local health score is in [0, this). Timeouts are multiplied by score + 1 (Lifeguard, section 4.1). */
  readonly maxAwareness: number;
  /** An event loop delay of this length worsens local health, because answers may have been waiting unread. */
  readonly loopDelayMs: number;
  /** How many members must suspect a member before it is declared dead. A single one may be cut off itself. */
  readonly suspecters: number;
}

/** How many unknown addresses are contacted at once. One answer is enough, because it carries the full state. */
export const MAX_CALLED = 8;

export const LAN: SwimConfig = {
  probeIntervalMs: 1_000,
  probeTimeoutMs: 500,
  indirectProbes: 3,
  suspicionMult: 4,
  suspicionMaxMult: 6,
  retransmitMult: 4,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  pushPullIntervalMs: 30_000,
  reconnectIntervalMs: 10_000,
  gossipToDeadMs: 30_000,
  maxAwareness: 8,
  loopDelayMs: 100,
  suspecters: 2,
};

/** The maximum number of updates in one message. Each has about 100 bytes. */
export const MAX_NEWS = 32;

/** The maximum number of remembered members, which bounds the memory that a faulty peer can use up. */
export const MAX_KNOWN = 4_096;

/** The interval of push-pull grows beyond this many members, because the full state does. */
const PUSH_PULL_MEMBERS = 32;

export function pushPullMs(config: SwimConfig, members: number): number {
  return config.pushPullIntervalMs * Math.max(1, 1 + Math.log2(members / PUSH_PULL_MEMBERS));
}

/**
 * Shortest duration of a suspicion in a cluster of `members`. Beyond ten members, each factor of ten adds an interval.
 * That is more than gossip needs for the additional hops to the suspect and back.
 */
export function shortestSuspicionMs(config: SwimConfig, members: number): number {
  return (config.suspicionMult + Math.max(0, Math.log10(members) - 1)) * config.probeIntervalMs;
}

/**
 * Returns how long a suspicion lasts after `confirmations` by other members. It shrinks logarithmically from the
 * longest to the shortest duration (Lifeguard, section 4.2), which it reaches at `expected` confirmations. `expected`
 * is 0 if there is no member that could confirm.
 */
export function suspicionMs(config: SwimConfig, members: number, confirmations: number, expected: number): number {
  const shortest = shortestSuspicionMs(config, members);
  if (expected < 1) return shortest;
  const longest = shortest * config.suspicionMaxMult;
  const share = Math.log(Math.min(confirmations, expected) + 1) / Math.log(expected + 1);
  return Math.max(shortest, longest - (longest - shortest) * share);
}

/** Returns how many times each member sends an update. */
export function retransmissions(config: SwimConfig, members: number): number {
  return config.retransmitMult * Math.ceil(Math.log10(members + 1));
}
