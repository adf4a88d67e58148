/**
 * A reply in progress, while later commands of the same connection may already run: used in a cluster, where pipelined
 * commands on different rows each ask other nodes. Replies are still sent in the order of the requests.
 */

import type { Reply } from '../commands/reply.ts';

export class PendingReply {
  /** undefined until it is settled. */
  reply: Reply | undefined = undefined;
  /** What must be durable before it is sent; 0: nothing. */
  sequence = 0;
  /** Called once, when it is settled; set by the code that sends the reply. */
  onSettled: (() => void) | undefined = undefined;

  /** Sets the reply, which must be a copy, with everything that it reveals durable. To be called once. */
  settle(reply: Reply): void {
    this.reply = reply;
    this.onSettled?.();
  }
}

/** Not a reply: the command must wait for the connection's pending replies, and then be executed again. */
export class AfterPending {
  readonly kind = 'after-pending';
}

export const AFTER_PENDING = new AfterPending();

/** The reply once it is there. */
export function whenSettled(pending: PendingReply): Promise<Reply> {
  if (pending.reply !== undefined) return Promise.resolve(pending.reply);
  return new Promise((resolve) => {
    pending.onSettled = () => resolve(pending.reply as Reply);
  });
}
