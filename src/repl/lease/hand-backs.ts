/**
 * Knows the slots whose lease has just ended at this node. Their writes return to the usual coordinator. Those that were queued
 * here, or are still on their way, must follow, because two proposers would make each other's outcomes uncertain.
 */

import type { Span } from '../replica/span.ts';

interface HandBack {
  readonly span: Pick<Span, 'has'>;
  /** The earlier ends for the slots whose coordinator has declined a write. */
  readonly declinedUntilMs: Map<number, number>;
  readonly untilMs: number;
}

export class HandBacks {
  private readonly nowMs: () => number;
  private recent: readonly HandBack[] = [];

  constructor(nowMs: () => number) {
    this.nowMs = nowMs;
  }

  add(span: Pick<Span, 'has'>, forMs: number): void {
    this.recent = [...this.current(), { span, declinedUntilMs: new Map(), untilMs: this.nowMs() + forMs }];
  }

  has(slot: number): boolean {
    if (this.recent.length === 0) return false;
    const nowMs = this.nowMs();
    return this.current().some(
      ({ span, declinedUntilMs, untilMs }) => span.has(slot) && nowMs < (declinedUntilMs.get(slot) ?? untilMs),
    );
  }

  /**
   * The coordinator gets `patienceMs` to hear that the lease has ended. If it declines for longer, it has another reason, such
   * as thinking itself late, and the write would go back and forth.
   */
  declined(slot: number, patienceMs: number): void {
    for (const { span, declinedUntilMs } of this.current())
      if (span.has(slot) && !declinedUntilMs.has(slot)) declinedUntilMs.set(slot, this.nowMs() + patienceMs);
  }

  private current(): readonly HandBack[] {
    const nowMs = this.nowMs();
    if (this.recent.some(({ untilMs }) => untilMs <= nowMs))
      this.recent = this.recent.filter(({ untilMs }) => untilMs > nowMs);
    return this.recent;
  }
}
