/**
 * CLIENT PAUSE in INFO clients. The command replies at once, although writes that began earlier may still wait for other
 * nodes or for the disk. `kvorum cutover` must know when the last of them has ended.
 */

import { mayReplicate } from '../commands/command.ts';
import type { Client } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { InfoFields } from './info-format.ts';

export function pauseFields(server: Server): InfoFields {
  const { pause } = server;
  const asked = pause.asked === 'none' && pause.closedUntilMs > 0 ? 'write' : pause.asked;
  const untilMs = pause.closedUntilMs || pause.untilMs;
  const isPaused = asked !== 'none';
  return [
    ['paused_actions', asked],
    ['paused_until_time', isPaused ? Math.ceil(untilMs / 1000) : 0],
    ['paused_writes_in_progress', Number(isPaused && hasWritesInProgress(server))],
  ];
}

function hasWritesInProgress({ rows, blocked, clients }: Server): boolean {
  return (rows?.writes.underWay ?? 0) > 0 || blocked.isPopping || [...clients.values()].some(isWriting);
}

/** A write that waits for the disk, for memory or for a script has passed the pause, and is not asked again. */
function isWriting({ lastCommand, isPaused, isWaiting, connection }: Client): boolean {
  if (lastCommand === undefined || isPaused || isWaiting) return false;
  return (mayReplicate(lastCommand) || lastCommand.runs === 'queue') && connection.counters().pending > 0;
}
