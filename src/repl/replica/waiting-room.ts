/**
 * Limits the number and the total size of the requests that a replica has deferred (deferred-requests.ts). When a limit
 * is reached, further requests are refused and their senders may retry.
 */

import { assert } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import type { ReplicaRequest } from '../register/replica-message.ts';

/** The most requests that may wait at a time. */
const MAX_DEFERRED = 20_000;

/** The limit on the total size of the row names and states in all waiting requests. */
const MAX_DEFERRED_BYTES = 64 * 1024 * 1024;

export interface RoomLimits {
  readonly requests: number;
  readonly bytes: number;
}

export class WaitingRoom {
  private readonly limits: RoomLimits;
  private count = 0;
  private bytes = 0;

  constructor(limits: Partial<RoomLimits> = {}) {
    this.limits = { requests: MAX_DEFERRED, bytes: MAX_DEFERRED_BYTES, ...limits };
  }

  /** The number of waiting requests. */
  get size(): number {
    return this.count;
  }

  /** Admits a request and returns it with a copy of its state. Returns undefined if a limit is reached. */
  enter<R extends ReplicaRequest<Uint8Array>>(request: R): R | undefined {
    const bytes = bytesOf(request);
    if (this.count >= this.limits.requests || this.bytes + bytes > this.limits.bytes) return undefined;
    this.count++;
    this.bytes += bytes;
    if (request.kind !== 'accept' || request.value === undefined) return request;
    return { ...request, value: copyOf(request.value) };
  }

  /** Releases a request that `enter` returned, because it is being served or was abandoned. */
  leave(request: ReplicaRequest<Uint8Array>): void {
    this.count--;
    this.bytes -= bytesOf(request);
    assert(this.count >= 0, 'a deferred request must leave the waiting room only once');
  }
}

function bytesOf(request: ReplicaRequest<Uint8Array>): number {
  return request.row.length + (request.kind === 'accept' ? (request.value?.length ?? 0) : 0);
}
