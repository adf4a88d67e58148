/**
 * Decides when an on-demand connection (bus-contacts.ts) is no longer needed. Closing it at once could lose a message
 * that the other side has just sent, so both sides agree first, with notices of the method IDLE:
 *
 * ```
 * smaller identity                         larger identity
 * OFFER, and writes nothing more   ──▶     has nothing in progress?
 * closes                           ◀──     AGREE, and closes
 * goes on writing                  ◀──     DECLINE
 * ```
 *
 * The payload of the notice is the step, as one byte. What either side queues meanwhile is sent over the next
 * connection. Times are in listening time (bus-silence.ts).
 */

import { type Priority, priority } from './frame.ts';

export const idleStep = { OFFER: 0, AGREE: 1, DECLINE: 2 } as const;
export type IdleStep = (typeof idleStep)[keyof typeof idleStep];

/** How long a connection stays open after it has carried a client's request, because more are likely to follow. */
export const CLIENT_LINGER_MS = 60_000;

/** How long a connection stays open for gossip and background work, which go to other members each time. */
export const LINGER_MS = 2_000;

export class Linger {
  private untilMs: number;
  /** One bit for each priority that was used since the last round. A flag is cheaper than a clock for each message. */
  private used = 0;

  constructor(nowMs: number) {
    this.untilMs = nowMs + LINGER_MS;
  }

  use(level: Priority): void {
    this.used |= 1 << level;
  }

  extend(nowMs: number, durationMs = LINGER_MS): void {
    this.untilMs = Math.max(this.untilMs, nowMs + durationMs);
  }

  /** Call it in every round. Control messages do not count as use, because heartbeats are among them. */
  isOver(nowMs: number): boolean {
    if ((this.used & (1 << priority.CLIENT)) !== 0) this.extend(nowMs, CLIENT_LINGER_MS);
    else if ((this.used & (1 << priority.REPAIR)) !== 0) this.extend(nowMs);
    this.used = 0;
    return nowMs >= this.untilMs;
  }
}
