/** Builds the long arrays in replies, in slices. */

import { BulksReply } from './collections/bulks-reply.ts';
import type { Reply } from './reply.ts';
import type { Sliced } from './sliced.ts';
import { budget, Pacer } from '../util/budget.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Context } from './command.ts';

/** The work to make one item and to encode it, besides that of its strings. */
const ITEM_COST = 500;

/**
 * An array that grows item by item. If it takes more than one slice and goes straight to the client, each slice encodes
 * its items. Otherwise they would fill the heap, and be encoded in a single tick.
 */
export class ReplyRows {
  private readonly protocol: 2 | 3;
  private readonly encoder: Context['encode'];
  private readonly pacer = new Pacer();
  /** The items so far. */
  count = 0;
  private items: Reply[] = [];
  private encoded: BulksReply | undefined = undefined;

  constructor({ mayStream }: Pick<View, 'mayStream'>, { encode, protocol }: Context) {
    this.protocol = protocol;
    this.encoder = mayStream ? encode : undefined;
  }

  /** Whether the caller must `rest` before it adds more. */
  get isDue(): boolean {
    return this.pacer.isDue;
  }

  add(item: Reply): void {
    budget.spend(ITEM_COST);
    this.count++;
    this.items.push(item);
  }

  /** Adds the items, and rests if that is due. */
  *addAll(items: readonly Reply[]): Sliced<void> {
    for (const item of items) this.add(item);
    if (this.isDue) yield* this.rest();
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
    if (this.encoder === undefined) return;
    this.encoded ??= new BulksReply('array');
    this.encoded.addEncoded(this.items.length, this.encoder(this.items, this.protocol));
    this.items = [];
    budget.checkReply(this.encoded.byteLength);
  }
}
