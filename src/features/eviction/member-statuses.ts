/**
 * What the members of a cluster have told this node about eviction, and what follows from it. It is a pure state
 * machine. A node with `eviction yes` sends its status to every member in the request EVICTION_STATUS, and gets that
 * member's status as the answer. While it has nothing to evict, it repeats that only with its neighbours.
 *
 * ```
 * u8 scope (evictable.ts) | u8 room (pressure.ts) | u64 BE topology epoch | u64 BE epoch of its oldest eviction
 * u8 the strictest scope that other members have told it; release 9acbb08 leaves this out
 * ```
 *
 * Invariants:
 * - A key is evicted only if the last known configuration of every member allows it. A node stores the scopes that it
 *   has heard, and holds no lease until it has one of every member.
 * - A node evicts only under a *lease*: a majority of the members have answered requests that it sent within the last
 *   LEASE_MS, and none of them knows a newer topology. So once a majority has a new prefix policy, no node starts an
 *   eviction under the old one for longer than LEASE_MS, even if it is cut off.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { type Scope, scope } from './evictable.ts';
import { type Room, room } from './pressure.ts';
import { minOf } from '../../util/arrays.ts';
import { method } from '../../cluster/rpc.ts';
import { assert } from '../../util/assert.ts';

export const LEASE_MS = 1_500;

export interface Status {
  readonly scope: Scope;
  readonly room: Room;
  readonly epoch: number;
  /** The lowest epoch under which one of its evictions in flight began, or `epoch` if it has none. */
  readonly evictingEpoch: number;
  /** The strictest scope that other members have told it. This node may have been down when one of them last spoke. */
  readonly heardScope: Scope;
}

export function encodeStatus(status: Status): Uint8Array {
  const writer = new ByteWriter().u8(status.scope).u8(status.room).u64(status.epoch).u64(status.evictingEpoch);
  return writer.u8(status.heardScope).finish();
}

/** Ignores trailing bytes, which a later release may add. Throws `DamagedError`. */
export function decodeStatus(payload: Uint8Array): Status {
  const reader = new ByteReader(payload);
  const status = { scope: reader.u8(), room: reader.u8(), epoch: reader.u64(), evictingEpoch: reader.u64() };
  const heardScope = reader.left > 0 ? reader.u8() : scope.ALL;
  if (Math.max(status.scope, heardScope) > scope.ALL || status.room > room.FULL)
    throw new DamagedError('an eviction status is malformed');
  return { ...status, heardScope } as Status;
}

interface Heard {
  readonly status: Status;
  readonly atMs: number;
  /** When this node sent the last request that the member has answered. */
  readonly askedAtMs: number;
}

/** What this node may do. `Verdict.scope` and `Verdict.room` are the strictest of the other members. */
export interface Verdict {
  readonly scope: Scope;
  readonly room: Room;
  readonly leaseEndsAtMs: number;
}

/** The argument `others` lists all members but this node. Times are on the monotonic clock. */
export class MemberStatuses {
  private readonly heard = new Map<NodeName, Heard>();
  /** The scope that each member has last announced, also to earlier processes of this node. */
  readonly scopes: Map<NodeName, Scope>;

  constructor(stored: Iterable<readonly [NodeName, Scope]> = []) {
    this.scopes = new Map(stored);
  }

  get heardScope(): Scope {
    return minOf([scope.ALL, ...this.scopes.values()]) as Scope;
  }

  /** Records a member's status. `askedAtMs` is given if the status is the answer to a request of this node. */
  note(member: NodeName, status: Status, nowMs: number, askedAtMs = -Infinity): void {
    assert(askedAtMs <= nowMs, 'a lease counts from a request that has been sent');
    this.scopes.set(member, status.scope);
    const earlier = this.heard.get(member)?.askedAtMs ?? -Infinity;
    this.heard.set(member, { status, atMs: nowMs, askedAtMs: Math.max(earlier, askedAtMs) });
  }

  verdict(others: readonly NodeName[], epoch: number, nowMs: number): Verdict {
    const members = new Set(others);
    for (const known of [this.heard, this.scopes])
      for (const member of known.keys()) if (!members.has(member)) known.delete(member);
    let strictest = this.heardScope;
    let fullest: Room = room.FREE;
    const askedAtMs = [Infinity];
    for (const { status, atMs, askedAtMs: asked } of this.heard.values()) {
      if (status.epoch <= epoch) askedAtMs.push(asked);
      // A member that has gone silent takes no writes, so it need not hold them back, and its hearsay may be outdated.
      if (nowMs - atMs >= LEASE_MS) continue;
      if (status.room > fullest) fullest = status.room;
      if (status.heardScope < strictest) strictest = status.heardScope;
    }
    const renewedAtMs = askedAtMs.toSorted((a, b) => b - a)[majorityOf(others) - 1] ?? -Infinity;
    const knowsAll = this.scopes.size === members.size;
    assert(
      !knowsAll || others.every((member) => strictest <= (this.scopes.get(member) ?? -1)),
      'a lease allows only what every member allows',
    );
    return { scope: strictest, room: fullest, leaseEndsAtMs: knowsAll ? renewedAtMs + LEASE_MS : -Infinity };
  }

  /** Whether a majority has the topology of this epoch, or a later one. Requires: this node has it. */
  isKnownToMajority(others: readonly NodeName[], epoch: number): boolean {
    const knowing = others.filter((member) => (this.heard.get(member)?.status.epoch ?? 0) >= epoch);
    return knowing.length + 1 >= majorityOf(others);
  }

  /** Whether all other members have ended the evictions that they began under earlier topologies. */
  isObeyedByAll(others: readonly NodeName[], epoch: number): boolean {
    return others.every((member) => (this.heard.get(member)?.status.evictingEpoch ?? 0) >= epoch);
  }
}

function majorityOf(others: readonly NodeName[]): number {
  return ((others.length + 1) >> 1) + 1;
}

export const EVICTION_STATUS = method({
  name: 'EVICTION_STATUS',
  number: 116,
  since: '9acbb08',
  needs: 'eviction',
  route: 'node with `eviction yes` → neighbours; → all while it evicts',
  purpose: 'exchange what may be evicted and who is full; renew the lease for evicting',
  request: { encode: encodeStatus, decode: decodeStatus },
  answer: { encode: encodeStatus, decode: decodeStatus },
});
