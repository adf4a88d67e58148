/**
 * Decides from the INFO of its members whether a Kvorum can be closed to writes, and whether it has become still.
 *
 * CLIENT PAUSE keeps back new writes, expiry and eviction at one member. It neither waits for the writes in progress, nor
 * stops those of linked centres, nor delivers the writes that fewer than a majority of the replicas have.
 */

import { isThere, numberIn } from '../status/node-facts.ts';
import { isClosedToWrites } from '../status/pauses.ts';
import { counted } from '../tool.ts';
import type { Server } from './backlog.ts';
import type { SourceServer } from './source-servers.ts';
import type { CloseMethod } from './write-gate.ts';

const STOP_WRITERS = 'stop all writers yourself, and give --close-with none';

/** Throws if a member is down. */
export function checkAllThere(servers: readonly SourceServer[]): void {
  for (const { member } of servers) {
    if (member === undefined || isThere({ member })) continue;
    throw new Error(
      `the member ${member.address} is down. It may have the only copy of a write, and would take writes when it returns: ` +
        'start it, or remove it with kvorum cluster remove',
    );
  }
}

/** Throws unless this method stops all writes. `members` has the INFO of each of `servers`. */
export function checkClosable(servers: readonly SourceServer[], members: readonly Server[], method: CloseMethod): void {
  for (const [i, { address, info }] of members.entries()) {
    const id = servers[i]?.member?.id;
    if (id !== undefined && info.get('node_id') !== id) throw new Error(`another node answers at ${address}`);
    if (method === 'none') continue;
    if (!info.has('paused_actions')) throw new Error(`${address} runs an earlier release: ${STOP_WRITERS}`);
    if (numberIn(info, 'linked_centres') > 0) {
      throw new Error(
        'the source is linked with other centres, whose writes this tool cannot hold: stop the writers of all centres, ' +
          'wait until kvorum status shows no unsent keys in any of them, and give --close-with none',
      );
    }
  }
  if (method === 'min-replicas') throw new Error('Kvorum ignores min-replicas-to-write: give --close-with pause');
}

/** Requires: the member can be closed, which no release before 0.6.0 can. */
export function storesClosure({ info }: Server): boolean {
  return info.get('kvorum_version') !== '0.6.0';
}

/** Describes the writes that a follower cannot know of yet, or returns undefined if there are none. */
export function unsettledOf(members: readonly Server[]): string | undefined {
  for (const { address, info } of members) {
    if (numberIn(info, 'paused_writes_in_progress') > 0) return `${address} has writes in progress`;
    const pending = numberIn(info, 'pending_sibling_keys');
    if (pending > 0) return `${address} has pending writes of ${counted(pending, 'key')}`;
    const hints = numberIn(info, 'hints_waiting');
    if (hints > 0) return `${address} has yet to deliver ${counted(hints, 'hint')}`;
    if (numberIn(info, 'prefix_deletions_running') > 0) return 'a deletion by prefix is in progress';
  }
  return undefined;
}

/** Throws unless every member is paused for good. `nowMs`: since 1970. */
export function checkPaused(members: readonly Server[], nowMs: number): void {
  for (const { address, info } of members) {
    if (!isClosedToWrites(info, nowMs)) throw new Error(`${address} was reopened to writes during the cut-over`);
    // Waiting would not help.
    if (numberIn(info, 'prefix_deletions_running') > 0) {
      throw new Error('a deletion by prefix has just begun, and cannot go on while the source is closed');
    }
  }
}
