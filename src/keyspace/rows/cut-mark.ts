/**
 * The record that marks a cut in a node's WAL (docs/design/archive.md). Cut n stands for the time n × `CUT_MS`, and has
 * the records before the first mark whose number is at least n.
 *
 * ```
 * local row "cut"   u64 cut | u64 when the node began to record | u8 whether it counts as a replica | settings
 * settings          empty if they have not changed; otherwise u32 length | topology document | JSON of the others
 * ```
 */

import type { Policy } from '../../schema/policy.ts';
import { wire } from '../../util/wire.ts';
import { localKey } from './row-key.ts';

export const CUT_MS = 100;

/** A clock that differs by more than this from another is wrong, and its cuts must not spread. */
export const MAX_SKEW_MS = 5_000;

export const CUT_KEY = localKey('cut');

export const CUT_MARK = wire.struct({ cut: wire.u64, sinceMs: wire.u64, isSound: wire.flag, settings: wire.rest });
export type CutMark = ReturnType<typeof CUT_MARK.decode>;

/** What a restore needs, but the manifest holds. A standalone node has an empty topology. */
export const NODE_SETTINGS = wire.struct({
  topology: wire.block,
  others: wire.json<{
    readonly features: readonly string[];
    readonly policies: readonly Policy[];
    readonly keepsRedisRule?: boolean;
  }>(),
});
