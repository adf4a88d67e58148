/**
 * The pending writes of one key at one node: calls of KV.SET and KV.DEL that the node has accepted on its own, and has
 * yet to merge into the key's register. Together they form a sibling set (siblings.ts), whose values are those written
 * here, and whose context is all that the writers had seen. On disk and as the argument of KV.DELIVER, big-endian:
 *
 * ```
 * u64 stamp, u32 actor: dot of the newest write | the sibling set (sibling-codec.ts)
 * ```
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { Bytes } from '../../util/bytes.ts';
import { decodeSiblings, encodeSiblings } from './sibling-codec.ts';
import { type CausalContext, joinContexts, mergeSiblings, type SiblingRow } from './siblings.ts';
import { putVersion, takeVersion } from './version-codec.ts';
import { maxVersion, type Version } from './version.ts';

export interface PendingSiblings {
  readonly newest: Version;
  readonly siblings: SiblingRow;
}

/** Returns a KV.SET as a pending write, or a KV.DEL if there is no value. */
export function pendingWrite(dot: Version, context: CausalContext, value: Bytes | undefined): PendingSiblings {
  const values = value === undefined ? [] : [{ dot, value, expiresAtMs: 0 }];
  const seen = joinContexts(context, { vector: [], dots: values.map((sibling) => sibling.dot) });
  return { newest: dot, siblings: { ...seen, values, takesMerges: true } };
}

export function joinPending(earlier: PendingSiblings | undefined, later: PendingSiblings): PendingSiblings {
  if (earlier === undefined) return later;
  return {
    newest: maxVersion(earlier.newest, later.newest),
    siblings: mergeSiblings(earlier.siblings, later.siblings),
  };
}

/**
 * Merges pending writes into the key's sibling set. Doing so again has no effect, whatever was written in between.
 *
 * Requires: every earlier pending write of the same node and key is included, or has been merged. The row has then seen
 * all dots of that actor up to the newest, so one entry in its vector replaces them.
 */
export function mergePending(row: SiblingRow, { newest, siblings }: PendingSiblings): SiblingRow {
  const merged = mergeSiblings(row, siblings);
  return { ...merged, ...joinContexts(merged, { vector: [newest], dots: [] }) };
}

export function encodePending({ newest, siblings }: PendingSiblings): Uint8Array {
  return putVersion(new ByteWriter(), newest).raw(encodeSiblings(siblings)).finish();
}

/** The values are views into `bytes`. Throws `DamagedError`. */
export function decodePending(bytes: Uint8Array): PendingSiblings {
  const from = new ByteReader(bytes);
  return { newest: takeVersion(from), siblings: decodeSiblings(from.raw(from.left)) };
}
