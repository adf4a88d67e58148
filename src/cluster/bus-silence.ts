/**
 * The timing of the bus's failure detector. A peer whose bytes are waiting unread is not silent. So silence is measured
 * in *listening time*, which hardly advances while this node's event loop is blocked or its process is stopped, and is
 * judged only after a tick that has read all input.
 */

/** How often silence is checked and heartbeats are sent. */
export const ROUND_MS = 50;

/** A heartbeat is sent when a connection has been idle for this long. */
export const HEARTBEAT_MS = 100;

/** A peer that should have sent something is pinged after this long, since it may not be sending heartbeats. */
export const PROMPT_MS = 200;

/** A peer that is silent for this long is unhealthy. This allows three heartbeats and a short pause of the peer. */
export const UNHEALTHY_MS = 400;

/** Round trips below this are those of a local network, even a busy one, and extend no timeout. */
const MIN_DISTANT_RTT_MS = 20;

/** Longer round trips extend timeouts only by this much, so that a congested link cannot delay failover without limit. */
export const MAX_DISTANT_RTT_MS = 300;

/** Returns the time that timeouts allow for each round trip to a peer. `rttMs` is Infinity until it is measured. */
export function allowanceMs(rttMs: number): number {
  return rttMs < MIN_DISTANT_RTT_MS || !Number.isFinite(rttMs) ? 0 : Math.ceil(Math.min(rttMs, MAX_DISTANT_RTT_MS));
}

/**
 * If nothing was read from a connection for this long in real time, the sender of the next message may have given up on
 * it already (`Arrival.isDelayed`). This is less than any sender waits for an unhealthy peer.
 */
export const DELAYED_MS = 500;

/** A connection silent for this long is closed, so that a new one can take another path. */
export const SILENCE_MS = 4_000;

/** How often the round trip is measured. */
export const RTT_MS = 1_000;

/** On an on-demand connection it is measured only after this many frames, so that little traffic causes few pings. */
export const RTT_FRAMES = 100;

/** The round trips before a new connection carries a message: TCP, TLS, and two for the handshake. */
export const DIAL_ROUND_TRIPS = 4;

/** At most this much of the time between two rounds counts as listening time. */
const MAX_ROUND_MS = 2 * ROUND_MS;

export class ListeningClock {
  /** Listening time in milliseconds, at the last round. */
  nowMs = 0;
  private lastMs: number;
  private pauses = 0;

  /** `monotonicMs` is the current time. */
  constructor(monotonicMs: number) {
    this.lastMs = monotonicMs;
  }

  /** Returns how often this process has stood still for DELAYED_MS or longer, including a pause that has just ended. */
  pausesAt(monotonicMs: number): number {
    return this.pauses + Number(monotonicMs - this.lastMs >= DELAYED_MS);
  }

  round(monotonicMs: number): void {
    this.pauses = this.pausesAt(monotonicMs);
    this.nowMs += Math.min(MAX_ROUND_MS, Math.max(0, monotonicMs - this.lastMs));
    this.lastMs = monotonicMs;
  }
}

/**
 * Smooths the round-trip time. It moves an eighth of the way towards a longer sample, as TCP does (RFC 6298), but
 * halfway towards a shorter one, because long samples mostly come from temporary load, especially at startup.
 */
export function smoothed(value: number, sample: number): number {
  if (value === Number.POSITIVE_INFINITY) return sample;
  return value + (sample - value) / (sample < value ? 2 : 8);
}
