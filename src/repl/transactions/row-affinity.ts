/**
 * Chooses the node for transactions whose rows are contended or large. It affects only speed: any node may run any
 * transaction.
 *
 * - Transactions on contended rows should run at one node, which batches them (transaction-batcher.ts) instead of
 *   letting them wait for one another's locks. A node that finds a row locked by another node records the lower of the
 *   two member ids. A transaction goes to the lowest id recorded for any of its rows, so transactions that overlap only
 *   indirectly converge too.
 * - A transaction on large collections should run at a replica of them, because any other node must fetch the
 *   elements that it reads. This outranks contention.
 *
 * Only the node that locks a row learns these facts. If it runs a forwarded transaction that it would send elsewhere
 * itself, it passes them to the sender. That notice is `u32 rows`, followed for each row by `u32 length, name |
 * u32 member id or 0 | u32 bytes or 0`.
 */

import type { MemberId } from '../../cluster/member.ts';
import { hasElements } from '../../keyspace/rows/head.ts';
import { type RowName, slotOfRow, wireRowName } from '../../keyspace/rows/row-name.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/**
 * How long this node remembers that a row is contended or large. If that still holds afterwards, a few transactions
 * are slower until it is discovered again.
 */
const REMEMBERED_MS = 10_000;

/** The most rows that this node remembers. At the limit, it forgets all of them. */
const MAX_ROWS = 10_000;

/** Below this size, transferring a collection costs no more than forwarding the transaction. */
const LARGE_BYTES = 2_048;

interface Facts {
  /** The node for the row's transactions if the row is contended, else 0. */
  readonly member: MemberId;
  /** The size of the row if it is a large collection, else 0. */
  readonly bytes: number;
  readonly sinceMs: number;
}

/** What the choice of a node depends on, besides the rows. */
export interface Placement {
  readonly self: MemberId;
  replicasOf(slot: number): readonly MemberId[];
  isPrompt(member: MemberId): boolean;
}

export interface RowFacts {
  readonly row: RowName;
  readonly member: MemberId;
  readonly bytes: number;
}

export const AFFINITY = notice({
  name: 'AFFINITY',
  number: 120,
  since: '9acbb08',
  route: "transaction's node → client's node",
  purpose: 'report which keys are contended or large',
  request: wire.list(wire.struct<RowFacts>({ row: wireRowName, member: wire.u32, bytes: wire.u32 })),
});

export class RowAffinity {
  private readonly rows = new Map<RowName, Facts>();

  /** Records that a transaction of `self` found the row locked by a transaction of `holder`. */
  met(row: RowName, self: MemberId, holder: MemberId, nowMs: number): void {
    if (holder !== self) this.record(row, Math.min(holder, self), 0, nowMs);
  }

  /** Records the size of a row that a transaction has locked, if it is a large collection. */
  locked(row: RowName, state: Uint8Array | undefined, nowMs: number): void {
    if (state === undefined || (state.length < LARGE_BYTES && !isDelta(state))) return;
    const bytes = wholeLength(state);
    if (bytes >= LARGE_BYTES && hasElements(decodeRowState(state).type)) this.record(row, 0, bytes, nowMs);
  }

  /** Returns the prompt node that should run a transaction on these rows, or undefined if any node will do. */
  of(rows: Iterable<RowName>, placement: Placement, nowMs: number): MemberId | undefined {
    if (this.rows.size === 0) return undefined;
    let contendedAt = 0;
    const bytesHeld = new Map<MemberId, number>();
    for (const row of rows) {
      const facts = this.factsOf(row, nowMs);
      if (facts === undefined) continue;
      if (facts.member !== 0 && placement.isPrompt(facts.member)) contendedAt = lowerOf(contendedAt, facts.member);
      if (facts.bytes === 0) continue;
      for (const replica of placement.replicasOf(slotOfRow(row))) {
        if (placement.isPrompt(replica)) bytesHeld.set(replica, (bytesHeld.get(replica) ?? 0) + facts.bytes);
      }
    }
    if (bytesHeld.size === 0) return contendedAt === 0 ? undefined : contendedAt;
    const best = keysOfMaximum(bytesHeld);
    if (contendedAt === 0 && best.includes(placement.self)) return undefined;
    return best.includes(contendedAt) ? contendedAt : best.reduce(lowerOf);
  }

  /** Returns what this node knows about the rows. */
  known(rows: readonly RowName[], nowMs: number): RowFacts[] {
    return rows.flatMap((row) => {
      const facts = this.factsOf(row, nowMs);
      return facts === undefined ? [] : [{ row, member: facts.member, bytes: Math.min(facts.bytes, 0xffff_ffff) }];
    });
  }

  /** Adds what another node knows. */
  hear(known: readonly RowFacts[], nowMs: number): void {
    for (const { row, member, bytes } of known) this.record(row, member, bytes, nowMs);
  }

  private record(row: RowName, member: MemberId, bytes: number, nowMs: number): void {
    if (this.rows.size >= MAX_ROWS) this.rows.clear();
    const known = this.factsOf(row, nowMs);
    this.rows.set(row, {
      member: lowerOf(member, known?.member ?? 0),
      bytes: bytes || (known?.bytes ?? 0),
      // A size is recorded by every transaction, which must not keep an old contention alive.
      sinceMs: member === 0 && known !== undefined ? known.sinceMs : nowMs,
    });
  }

  private factsOf(row: RowName, nowMs: number): Facts | undefined {
    const facts = this.rows.get(row);
    return facts === undefined || nowMs - facts.sinceMs > REMEMBERED_MS ? undefined : facts;
  }
}

/** Returns the lower of two member ids, where 0 stands for none. */
function lowerOf(a: MemberId, b: MemberId): MemberId {
  return a === 0 || b === 0 ? a + b : Math.min(a, b);
}

function keysOfMaximum<Key>(values: ReadonlyMap<Key, number>): Key[] {
  const maximum = [...values.values()].reduce((a, b) => Math.max(a, b));
  return [...values].filter(([, value]) => value === maximum).map(([key]) => key);
}
