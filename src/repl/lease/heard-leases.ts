/**
 * The leases that this node has heard of, but that its replica does not show: it is no replica of their slots, or their
 * journal is not open yet. A wrong entry costs one round trip, after which it is forgotten, or corrected by the leaseholder.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Span } from '../replica/span.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import type { LeaseAddress } from './round-work.ts';

interface Heard extends LeaseAddress {
  untilMs: number;
}

export class HeardLeases {
  /** By home slot. */
  private readonly wide = new Map<number, Heard>();
  private readonly narrow = new Map<number, Heard>();
  private readonly nowMs: () => number;

  constructor(nowMs: () => number) {
    this.nowMs = nowMs;
  }

  add(holder: MemberId, { home, has, isWide }: Span): void {
    for (const other of this.wide.values()) if (has(other.home) || other.has(home)) this.wide.delete(other.home);
    (isWide ? this.wide : this.narrow).set(home, { holder, home, has, untilMs: this.nowMs() + LEASE_LIMITS.heardMs });
  }

  of(slot: number): LeaseAddress | undefined {
    if (this.wide.size + this.narrow.size === 0) return undefined;
    let found = this.narrow.get(slot);
    for (const heard of this.wide.values()) if (heard.has(slot)) found = heard;
    return found !== undefined && this.nowMs() < found.untilMs ? found : undefined;
  }

  noteAnswer(lease: LeaseAddress, isTaken: boolean): void {
    for (const heard of [this.wide.get(lease.home), this.narrow.get(lease.home)]) {
      if (heard === lease) heard.untilMs = isTaken ? this.nowMs() + LEASE_LIMITS.heardMs : 0;
    }
  }

  sweep(): void {
    const nowMs = this.nowMs();
    for (const leases of [this.wide, this.narrow])
      for (const { home, untilMs } of leases.values()) if (untilMs <= nowMs) leases.delete(home);
  }
}
