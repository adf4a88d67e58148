/** Remembers the keys that an index has failed to take since this process started, for FT.INFO. */

import { slotOf } from '../../schema/slot.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexingFailure } from '../query/document.ts';

export interface KeyFailure {
  readonly key: ByteText;
  readonly reason: string;
}

export interface AttributeFailures {
  /** The attribute's position in the definition. */
  readonly attribute: number;
  readonly count: number;
  readonly last: KeyFailure;
}

export class FailureLog {
  last: KeyFailure | undefined = undefined;
  /** The counts are kept by slot, so that a cluster can count each failure at one replica only. */
  private readonly attributes = new Map<number, { last: KeyFailure; counts: Map<number, number> }>();

  add(key: ByteText, { attribute, reason }: IndexingFailure): void {
    this.last = { key, reason };
    const slot = slotOf(bytesOf(key), 0, key.length);
    const counts = this.attributes.get(attribute)?.counts ?? new Map<number, number>();
    counts.set(slot, (counts.get(slot) ?? 0) + 1);
    this.attributes.set(attribute, { last: this.last, counts });
  }

  byAttribute(isAsked: (slot: number) => boolean): AttributeFailures[] {
    return Array.from(this.attributes, ([attribute, { last, counts }]) => {
      let count = 0;
      for (const [slot, ofSlot] of counts) if (isAsked(slot)) count += ofSlot;
      return { attribute, count, last };
    });
  }
}
