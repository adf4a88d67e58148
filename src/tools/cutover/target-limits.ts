/**
 * Decides from its INFO whether the target would keep the data and take writes once it is promoted. A comparison cannot
 * show that, because a replica ignores its limits, and a sample may miss what it has dropped.
 */

import { evictionHeadroomBytes } from '../../config/eviction-options.ts';
import { bytesText } from '../../util/bytes.ts';
import { numberIn } from '../status/node-facts.ts';
import { isClosedToWrites } from '../status/pauses.ts';
import { counted } from '../tool.ts';
import type { Info, Server } from './backlog.ts';
import { CLOSED_REPLICAS } from './write-gate.ts';

/** The settings of a Redis that `checkRedisTarget` looks at. It assumes the default of one that the server does not show. */
export const REDIS_SETTINGS = [
  'replica-ignore-maxmemory',
  'min-replicas-to-write',
  'min-replicas-max-lag',
  'stop-writes-on-bgsave-error',
  'save',
];

const COPY_AGAIN = 'then let it make a new copy, and send it CONFIG RESETSTAT';

/** Throws unless the Redis or Valkey is fit to be promoted. */
export function checkRedisTarget({ address, info }: Server, settings: Info): void {
  const rejected = numberIn(info, 'unexpected_error_replies');
  if (rejected > 0) {
    throw new Error(
      `${address} has rejected ${counted(rejected, 'command')} of its source, so it may lack writes. Its log names ` +
        `them after the word CRITICAL. Remove the cause, such as a rename-command; ${COPY_AGAIN}`,
    );
  }
  const evicted = numberIn(info, 'evicted_keys');
  if (evicted > 0 && settings.get('replica-ignore-maxmemory') === 'no') {
    throw new Error(`${address} has evicted ${counted(evicted, 'key')}. Raise its maxmemory; ${COPY_AGAIN}`);
  }
  checkMemory({ address, info }, numberIn(info, 'used_memory') - numberIn(info, 'mem_not_counted_for_evict'), 0);
  const stopsOnError = settings.get('stop-writes-on-bgsave-error') !== 'no' && settings.get('save') !== '';
  const hasFailedToSave = stopsOnError && info.get('rdb_last_bgsave_status') === 'err';
  if (hasFailedToSave || info.get('aof_last_write_status') === 'err') {
    throw new Error(`${address} has failed to write to its disk, and would refuse writes with MISCONF: see its log`);
  }
  // The cut-over takes back what an earlier one has added.
  const needed = numberIn(settings, 'min-replicas-to-write') % CLOSED_REPLICAS;
  if (needed > numberIn(info, 'connected_slaves') && settings.get('min-replicas-max-lag') !== '0') {
    throw new Error(
      `${address} would refuse writes with NOREPLICAS: give it ${counted(needed, 'replica')}, or lower min-replicas-to-write`,
    );
  }
}

/** Throws unless this member of a Kvorum is fit for the promotion. `nowMs`: since 1970. */
export function checkKvorumTarget({ address, info }: Server, nowMs: number): void {
  if (info.get('writes_refused') === 'disk-full') throw new Error(`${address} refuses writes: its disk is full`);
  if (isClosedToWrites(info, nowMs)) {
    throw new Error(`writes would wait at ${address}, because of CLIENT PAUSE: send it CLIENT UNPAUSE`);
  }
  if (numberIn(info, 'eviction_enabled') === 0 || numberIn(info, 'maxmemory') === 0) return;
  if (numberIn(info, 'eviction_counting') > 0) {
    throw new Error(`${address} is still counting its data, which may exceed its maxmemory: try again later`);
  }
  const evicts = info.get('maxmemory_policy') !== 'noeviction';
  const headroomBytes = evicts ? evictionHeadroomBytes(numberIn(info, 'maxmemory')) : 0;
  checkMemory({ address, info }, numberIn(info, 'eviction_stored_bytes'), headroomBytes);
}

/** `headroomBytes`: how far below its limit the server begins to evict. */
function checkMemory({ address, info }: Server, usedBytes: number, headroomBytes: number): void {
  const limitBytes = numberIn(info, 'maxmemory');
  if (limitBytes === 0 || usedBytes <= limitBytes - headroomBytes) return;
  const outcome = info.get('maxmemory_policy') === 'noeviction' ? 'refuse writes with OOM' : 'evict keys';
  throw new Error(
    `${address} holds ${bytesText(usedBytes)}, too much for its maxmemory of ${bytesText(limitBytes)}, so it would ` +
      `${outcome} once it is promoted: raise maxmemory there, or set it to 0`,
  );
}
