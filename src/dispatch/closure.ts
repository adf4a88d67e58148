/**
 * Keeps a node that `kvorum cutover` has closed to writes closed through restarts. A service manager or the supervisor of
 * shards restarts a node unasked, and client libraries then send their waiting writes again. The node would acknowledge
 * writes that the promoted server never gets.
 *
 * ```
 * durable value "closed"   empty: open; otherwise the end that CLIENT PAUSE named, in decimal milliseconds since 1970
 * ```
 */

import { type Env, messageOf } from '../env/env.ts';
import { CLOSING_PAUSE_MS } from '../schema/closing-pause.ts';
import type { DurableValues } from '../schema/durable-values.ts';
import { utf8 } from '../util/bytes.ts';
import type { Pause } from './pause.ts';

const CLOSED = 'closed';

export class Closure {
  private readonly env: Env;
  private readonly pause: Pause;
  private readonly values: DurableValues;

  constructor(env: Env, pause: Pause, values: DurableValues) {
    this.env = env;
    this.pause = pause;
    this.values = values;
  }

  /** Closes the node if its last run was closed. */
  resume(): void {
    this.pause.closeUntil(this.stored());
    if (this.pause.closedUntilMs === 0) return;
    this.env.log.warn('a cut-over has closed this node, so writes wait until kvorum cutover --reopen');
  }

  /** Takes effect at once, and resolves when that is stored. */
  begin(): Promise<void> {
    return this.set(this.env.clock.wallMs() + CLOSING_PAUSE_MS);
  }

  /** Like `begin`. Returns undefined if the node is open. */
  end(): Promise<void> | undefined {
    return this.pause.closedUntilMs === 0 && this.stored() === 0 ? undefined : this.set(0);
  }

  private stored(): number {
    return Number(Buffer.from(this.values.getValue(CLOSED) ?? '').toString());
  }

  /** A full disk must not prevent a cut-over, which may be the way out of it. */
  private async set(untilMs: number): Promise<void> {
    this.pause.closeUntil(untilMs);
    await this.values.setValue(CLOSED, utf8(untilMs === 0 ? '' : String(untilMs))).catch((error: unknown) => {
      const [now, later] = untilMs === 0 ? ['open', 'close'] : ['closed', 'open'];
      this.env.log.warn(`failed to store that this node is ${now} to writes, so a restart will ${later} it`, {
        reason: messageOf(error),
      });
    });
  }
}
