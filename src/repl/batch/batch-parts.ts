/** The rows of a batch, grouped by the replicas that its proposer asks for them. */

import type { MemberId } from '../../cluster/member.ts';
import type { ClaimRequest, CommitRequest } from './batch-message.ts';
import type { BatchRow } from './batch-row.ts';

/** What one node is asked for. */
export class Part {
  readonly member: MemberId;
  /** In the order of the request's items. */
  rows: BatchRow[] = [];
  /** The request whose answer is awaited. */
  awaited: ClaimRequest | CommitRequest | undefined = undefined;
  mayHold = false;

  constructor(member: MemberId) {
    this.member = member;
  }
}

export class BatchParts<P extends Part> {
  readonly all: P[] = [];
  readonly own: P | undefined;
  readonly others: readonly P[];
  private readonly newPart: (member: MemberId) => P;

  constructor(self: MemberId, rows: readonly BatchRow[], newPart: (member: MemberId) => P) {
    this.newPart = newPart;
    for (const row of rows) for (const member of row.replicas.asked) this.of(member).rows.push(row);
    this.own = this.all.find(({ member }) => member === self);
    this.others = this.all.filter((part) => part !== this.own);
  }

  of(member: MemberId): P {
    for (const part of this.all) if (part.member === member) return part;
    const part = this.newPart(member);
    this.all.push(part);
    return part;
  }

  awaitedMembers(): MemberId[] {
    return this.all.filter(({ awaited }) => awaited !== undefined).map(({ member }) => member);
  }

  /** Makes the proposer ignore the answers that are still on their way. */
  stopWaiting(): void {
    for (const part of this.all) part.awaited = undefined;
  }
}
