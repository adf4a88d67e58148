/** The ids of clients. CLIENT KILL or REDIRECT must never take a client of one node for that of another. */

import { MAX_SHARDS } from '../config/shard-options.ts';

/** An id of the cluster is a time in milliseconds and a member's number. So ids rise, and a restart repeats none. */
const MEMBER_NUMBERS = 4_096;
/** No node counts this far by itself. The ids stay safe integers until 2088. */
const FIRST_TICK = 2 ** 32;
const FIRST_TICK_MS = Date.UTC(2020, 0);

export class ClientIds {
  private count = 0;
  private tick = FIRST_TICK;
  private member = 0;

  ofMachine(shard: number | undefined): number {
    this.count++;
    return shard === undefined ? this.count : this.count * MAX_SHARDS + shard;
  }

  /** A node that was removed has the number 0. It keeps its former one here, since several such nodes may still serve. */
  ofCluster(member: number, nowMs: number): number {
    if (member !== 0) this.member = member;
    this.tick = Math.max(this.tick + 1, FIRST_TICK + Math.floor(nowMs - FIRST_TICK_MS));
    return this.tick * MEMBER_NUMBERS + (this.member % MEMBER_NUMBERS);
  }
}

/** A client that connected before `emulate-standalone` was switched on has an id that other machines use too. */
export function isOfMachine(id: number): boolean {
  return id < FIRST_TICK * MEMBER_NUMBERS;
}
