/** The slots that a query or a range of keys asks one replica for. */

import { slotOf } from '../../schema/slot.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { writeLatin1 } from '../../util/bytes.ts';

/** In `Buckets.ofSlot`, marks a slot that the request does not ask for. */
export const NOT_ASKED = 0xffff;

/** The slots that a request asks for, and the groups in which their matches are counted. */
export interface Buckets {
  readonly count: number;
  /** For each slot, its bucket or `NOT_ASKED`. */
  readonly ofSlot: Uint16Array;
  /** If true, no slot is `NOT_ASKED`, so a search need not look at the slots of its matches to filter them. */
  readonly hasAllSlots?: boolean;
}

const scratch = new Uint8Array(512);

export function slotOfKey(key: ByteText): number {
  const bytes = key.length <= scratch.length ? scratch : new Uint8Array(key.length);
  return slotOf(bytes, 0, writeLatin1(bytes, 0, key));
}
