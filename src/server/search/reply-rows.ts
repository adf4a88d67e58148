/** Builds the long arrays in the replies of queries, in slices. */

import { BulksReply } from '../../commands/collections/bulks-reply.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { checkReply } from '../../run/handler-faults.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { Call } from './ft-row.ts';

/** The work to make one item and to encode it, besides that of its strings. */
const ITEM_COST = 500;

/**
 * An array that grows item by item. If it takes more than one slice and goes straight to the client, each slice encodes
 * its items. Otherwise they would fill the heap, and be encoded in a single tick.
 */
export class ReplyRows {
  private readonly call: Call;
  private readonly pacer = new Pacer();
  private items: Reply[] = [];
  private encoded: BulksReply | undefined = undefined;

  constructor(call: Call) {
    this.call = call;
  }

  /** Whether the caller must `rest` before it adds more. */
  get isDue(): boolean {
    return this.pacer.isDue;
  }

  add(item: Reply): void {
    budget.spend(ITEM_COST);
    this.items.push(item);
  }

  /** Throws `OutOfMemory`. */
  *rest(): Sliced<void> {
    this.encode();
    budget.check();
    yield* this.pacer.rest(undefined);
  }

  finish(): Reply {
    if (this.encoded !== undefined) this.encode();
    return this.encoded ?? this.items;
  }

  private encode(): void {
    const { view, client } = this.call;
    const { encode } = client.connection;
    if (encode === undefined || !view.mayStream) return;
    this.encoded ??= new BulksReply('array');
    this.encoded.addEncoded(this.items.length, encode(this.items, client.protocol));
    this.items = [];
    checkReply(this.encoded);
  }
}
