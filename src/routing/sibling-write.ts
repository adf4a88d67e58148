/** What KV.SET and KV.DEL do alike on both of their paths: by consensus, and as a pending write (pending-run.ts). */

import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { decodeContext } from '../keyspace/versions/causal-context.ts';
import {
  type CausalContext,
  MAX_ACTORS,
  MAX_DOTS,
  MAX_SIBLINGS,
  type SiblingRow,
} from '../keyspace/versions/siblings.ts';

const INVALID_CONTEXT =
  'ERR invalid causal context for this key: pass the one from KV.GET, or an empty string if nothing was read';
const TOO_MANY_SIBLINGS =
  `ERR this key already has ${MAX_SIBLINGS} concurrent values: read them with KV.GET, ` +
  'then write with the returned context';
const TOO_MANY_DOTS =
  `ERR this key already refers to ${MAX_DOTS} writes that other nodes have not delivered yet: ` +
  'try again after the partition has healed, or with a context that was read at this node';
const TOO_MANY_ACTORS = `ERR the causal context of this key already has ${MAX_ACTORS} entries: continue under another key`;

/** Returns the context in argument 2. `rowName` is the row's physical head key. Throws `CommandError`. */
export function contextArgument(args: Args, rowName: Uint8Array): CausalContext {
  const context = decodeContext(args.text(2), rowName);
  if (context === undefined) throw new CommandError(INVALID_CONTEXT);
  return context;
}

/**
 * Throws `CommandError` if a write takes a row beyond a limit. A merge may have done so already, and then any write is
 * allowed that does not make matters worse.
 */
export function checkGrowth(before: SiblingRow, after: SiblingRow): void {
  if (after.values.length > Math.max(MAX_SIBLINGS, before.values.length)) throw new CommandError(TOO_MANY_SIBLINGS);
  if (after.dots.length > Math.max(MAX_DOTS, before.dots.length)) throw new CommandError(TOO_MANY_DOTS);
  if (after.vector.length > Math.max(MAX_ACTORS, before.vector.length)) throw new CommandError(TOO_MANY_ACTORS);
}
