/**
 * Requests that an owner will handle later, with their copied states: bounded in number and in bytes. When it is
 * full, requests are refused for now.
 */

import { assert } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import type { OwnerRequest } from '../register/owner-message.ts';

/** Requests that wait for the disk, for a document, or for the engine to take writes. */
const MAX_DEFERRED = 20_000;

/** Bytes of their names and states together. */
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

  /** Number of requests in it. */
  get size(): number {
    return this.count;
  }

  /** The request with its state copied, which is now in the room; undefined: the room is full. */
  enter<R extends OwnerRequest<Uint8Array>>(request: R): R | undefined {
    const bytes = bytesOf(request);
    if (this.count >= this.limits.requests || this.bytes + bytes > this.limits.bytes) return undefined;
    this.count++;
    this.bytes += bytes;
    if (request.kind !== 'accept' || request.value === undefined) return request;
    return { ...request, value: copyOf(request.value) };
  }

  /** A request returned by `enter` is being handled, or was given up. */
  leave(request: OwnerRequest<Uint8Array>): void {
    this.count--;
    this.bytes -= bytesOf(request);
    assert(this.count >= 0, 'a deferred request must leave the waiting room only once');
  }
}

function bytesOf(request: OwnerRequest<Uint8Array>): number {
  return request.row.length + (request.kind === 'accept' ? (request.value?.length ?? 0) : 0);
}
