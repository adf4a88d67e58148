/**
 * Positions of SCAN: a token stands for the last physical key that a walk has passed.
 *
 * A SCAN cursor is `slot × 2^38 + token`, below 2^52, so that clients can handle it (as a double or a u64). Token 0
 * is the start of the slot, so cursor 0 is the start of the keyspace. Tokens count up from a random number, so that
 * one from before a restart is hardly ever mistaken for another. The nodes of a cluster learn one another's
 * tokens on demand (CURSOR). A token that no node knows starts its slot again: keys may be returned
 * twice, but none is missed.
 *
 * Invariant: at most `capacity` tokens are kept; the least recently used is forgotten first.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const TOKEN_RANGE = 2 ** 38;

/** Walks in progress at once before the oldest has to start its slot again; about 100 bytes each. */
const SCAN_TOKENS_MAX = 65_536;

/**
 * Lets a SCAN continue at another node than the one that returned its cursor, for example behind a load balancer. The
 * answer is the physical key, or empty if the cursor is unknown.
 */
export const CURSOR = method({
  name: 'CURSOR',
  number: 50,
  since: '9acbb08',
  route: "client's node → all",
  purpose: 'look up an unknown SCAN cursor',
  request: wire.u64,
  answer: wire.rest,
});

export class ScanTokens {
  private readonly peers: () => Peers | undefined;
  /** By cursor. Undefined if the other nodes were asked in vain. */
  private readonly keys = new Map<number, Uint8Array | undefined>();
  private readonly capacity: number;
  private last: number;

  /** `first`: a random number in [0, 1). */
  constructor(first: number, capacity = SCAN_TOKENS_MAX, peers: () => Peers | undefined = () => undefined) {
    this.peers = peers;
    this.last = Math.floor(first * TOKEN_RANGE);
    this.capacity = capacity;
  }

  /** A cursor that continues after `physicalKey`, which it keeps without copying. */
  cursorAfter(slot: number, physicalKey: Uint8Array): number {
    this.last = this.last + 1 < TOKEN_RANGE ? this.last + 1 : 1;
    const cursor = slot * TOKEN_RANGE + this.last;
    this.remember(cursor, physicalKey);
    return cursor;
  }

  /** Like `keyOf`, but throws `Miss` if another node may have returned the cursor. */
  find(cursor: number): Uint8Array | undefined {
    const peers = this.peers();
    if (peers === undefined || cursor % TOKEN_RANGE === 0 || this.keys.has(cursor)) return this.keyOf(cursor);
    throw new Miss(async () => {
      this.remember(cursor, await peers.findAtOthers(CURSOR, cursor));
    });
  }

  /** The physical key after which the cursor continues; `undefined`: the start of its slot. */
  keyOf(cursor: number): Uint8Array | undefined {
    const key = this.keys.get(cursor);
    if (key !== undefined) this.remember(cursor, key);
    return key;
  }

  private remember(cursor: number, key: Uint8Array | undefined): void {
    const { keys } = this;
    keys.delete(cursor);
    keys.set(cursor, key);
    if (keys.size > this.capacity) keys.delete(keys.keys().next().value as number);
  }
}

/** The cursor at the start of a slot; 0 after the last slot: the walk is over. */
export function cursorOfSlot(slot: number): number {
  return slot < SLOT_COUNT ? slot * TOKEN_RANGE : 0;
}

/** Slot of a cursor; SLOT_COUNT or more: no server gave this cursor. */
export function slotOfCursor(cursor: number): number {
  return Math.floor(cursor / TOKEN_RANGE);
}
