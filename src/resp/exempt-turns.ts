/**
 * Limits the time that a tick spends on commands that are exempt from admission control (admission.ts). Libraries send INFO
 * on each new connection, so a pool that reconnects after a failover would otherwise stall the node that takes it over.
 *
 * Invariant: while a connection waits here, the end of a tick is awaited. It waits only for other exempt commands.
 */

import type { Clock, Timers } from '../env/env.ts';

export class ExemptTurns {
  private readonly clock: Pick<Clock, 'monotonicUs'>;
  private readonly timers: Pick<Timers, 'atTickEnd'>;
  private readonly budgetUs: number;
  /** It has at most one entry for each connection. */
  private readonly waiting: (() => void)[] = [];
  private budgetEndUs: number | undefined = undefined;
  private isServing = false;

  constructor(clock: ExemptTurns['clock'], timers: ExemptTurns['timers'], budgetUs: number) {
    this.clock = clock;
    this.timers = timers;
    this.budgetUs = budgetUs;
  }

  admits(): boolean {
    return this.isServing || (this.waiting.length === 0 && this.hasTime());
  }

  /** Requires: `admits` has just returned false. */
  wait(turn: () => void): void {
    this.waiting.push(turn);
  }

  private hasTime(): boolean {
    const nowUs = this.clock.monotonicUs();
    if (this.budgetEndUs === undefined) {
      this.budgetEndUs = nowUs + this.budgetUs;
      this.timers.atTickEnd(() => this.serve());
    }
    return nowUs < this.budgetEndUs;
  }

  private serve(): void {
    this.budgetEndUs = undefined;
    this.isServing = true;
    while (this.waiting.length > 0 && this.hasTime()) this.waiting.shift()?.();
    this.isServing = false;
  }
}
