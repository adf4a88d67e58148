/**
 * Replies of one connection that are in progress, in the order of their requests: in a cluster, pipelined commands on
 * different rows run concurrently, and are answered in order.
 *
 * Invariant: at most `MAX_PENDING_REPLIES`; then the session starts no further command.
 */

import { PendingReply } from '../dispatch/pending-reply.ts';
import { ownBytes, type Reply } from '../commands/reply.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';

/** Commands of one connection in progress at a time: enough to use the round trip, and a limit for the copies kept. */
const MAX_PENDING_REPLIES = 256;

export class ReplyQueue {
  private entries: PendingReply[] = [];
  private first = 0;

  get length(): number {
    return this.entries.length - this.first;
  }

  get isFull(): boolean {
    return this.length >= MAX_PENDING_REPLIES;
  }

  addPending(pending: PendingReply): void {
    this.entries.push(pending);
  }

  /** Adds a finished reply after those that are pending. */
  addReady(reply: Reply, sequence: number): void {
    const pending = new PendingReply();
    pending.reply = ownBytes(reply);
    pending.sequence = sequence;
    this.entries.push(pending);
  }

  /** Releases what the finished replies hold, because the connection is closed. */
  discardReady(): void {
    for (const { reply } of this.entries.slice(this.first)) discardStreams(reply);
  }

  /** Passes on, in order, the replies that may be sent. */
  sendReady(send: (reply: Reply, sequence: number) => void): void {
    const { entries } = this;
    for (; this.first < entries.length; this.first++) {
      const { reply, sequence } = entries[this.first] as PendingReply;
      if (reply === undefined) break;
      send(reply, sequence);
    }
    if (this.first < entries.length && this.first < MAX_PENDING_REPLIES) return;
    // Allocate a new array, which is in V8's young generation like its entries. An old one would need a write barrier
    // for each.
    this.entries = entries.slice(this.first);
    this.first = 0;
  }
}
