/** Decides from the INFO of both sides whether a Redis or Valkey follows a Kvorum, and what it still lacks. */

import { type ReportedFollower, followersOf } from '../status/followers.ts';
import { sourceOf } from '../status/following.ts';
import { counted } from '../tool.ts';
import type { Sides } from './backlog.ts';

/** What the source says of the target. Returns undefined if the target is connected to none of its members. */
export function followerIn({ masters, target }: Sides): ReportedFollower | undefined {
  if (target.info.get('master_link_status') !== 'up') return undefined;
  return followersOf(masters).find(({ replid }) => replid === target.info.get('master_replid'));
}

/** Throws if the target does not follow this source. `names`: the addresses of the source. */
export function checkIsFollower(sides: Sides, names: readonly string[]): void {
  const { address, info } = sides.target;
  if (info.get('role') !== 'slave') throw new Error(`${address} follows no server: run REPLICAOF first`);
  if (names.includes(sourceOf(info)) || followerIn(sides) !== undefined) return;
  // The target may know the source by another name, and has no replication id before its copy is loaded.
  const isCopying = info.get('master_sync_in_progress') === '1' || info.get('loading') === '1';
  if (isCopying && followersOf(sides.masters).some(({ state }) => state !== 'online')) return;
  throw new Error(`${address} follows ${sourceOf(info)}, and not ${names[0]}`);
}

/**
 * Describes what the target lacks of the writes that were acknowledged `ageMs` before the members were asked. Returns
 * undefined if it has all of them. Equal offsets would not prove that, since the source may not have read its feed yet.
 */
export function followerBacklogOf(sides: Sides, ageMs: number): string | undefined {
  const { address, info } = sides.target;
  if (info.get('role') !== 'slave') throw new Error(`${address} no longer follows the source`);
  const follower = followerIn(sides);
  if (follower === undefined) {
    return info.get('master_sync_in_progress') === '1' ? 'it is copying the source' : 'its link is down';
  }
  const { state, copiedKeys, lagMs } = follower;
  if (state !== 'online') return `it is copying the source, ${counted(copiedKeys, 'key')} so far`;
  if (lagMs === null) return 'its lag is not yet known';
  return lagMs < Math.floor(ageMs) ? undefined : `it is ${lagMs.toLocaleString('en')} ms behind`;
}
