/**
 * Lets a SCAN continue at a different node from the one that returned its cursor, for example behind a load balancer. A
 * cursor stands for a key, and only the node that returned the cursor remembers which (commands/keys/scan-tokens.ts).
 * So a node that receives an unknown cursor asks the other nodes.
 *
 * ```
 * question   u64 cursor, big-endian
 * answer     the physical key; empty: the cursor is unknown
 * ```
 */

import { EMPTY } from '../../../util/bytes.ts';
import { readU64, writeU64 } from '../../../cluster/big-endian.ts';
import { DamagedError } from '../../../cluster/byte-cursor.ts';
import type { ScanTokens } from '../../../commands/keys/scan-tokens.ts';

const CURSOR_BYTES = 8;

/** Asks the other nodes which key a SCAN cursor stands for. Returns undefined if no node that answers in time knows. */
export async function askForCursor(
  cursor: number,
  askOthers: (question: Uint8Array) => Promise<readonly Uint8Array[]>,
): Promise<Uint8Array | undefined> {
  const question = new Uint8Array(CURSOR_BYTES);
  writeU64(question, 0, cursor);
  return (await askOthers(question)).find((answer) => answer.length > 0);
}

/** Answers another node's lookup of a cursor. Throws `DamagedError`. */
export function answerCursor(tokens: ScanTokens, question: Uint8Array): Uint8Array {
  if (question.length !== CURSOR_BYTES) throw new DamagedError('malformed SCAN cursor lookup from peer');
  return tokens.keyOf(readU64(question, 0)) ?? EMPTY;
}
