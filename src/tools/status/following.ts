/** What `kvorum status` says about a node that follows another server after REPLICAOF. */

import { bytesText } from '../../util/bytes.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { counted } from '../tool.ts';
import { cli, type Finding, notice, problem } from './finding.ts';
import { numberIn } from './node-facts.ts';

type Info = ReadonlyMap<string, string>;

export type LinkState = 'following' | 'copying' | 'link down' | 'link stopped';

/** Returns undefined if the node follows no server. */
export function linkStateOf(info: Info): LinkState | undefined {
  if (info.get('role') !== 'slave') return undefined;
  if (info.get('master_link_stopped') === '1') return 'link stopped';
  if (info.get('master_link_status') === 'up') return 'following';
  const isCopying = info.get('master_sync_in_progress') === '1' || info.get('rounds') === '0';
  return isCopying && !info.has('master_link_error') ? 'copying' : 'link down';
}

export function sourceOf(info: Info): string {
  return formatHostPort({ host: info.get('master_host') ?? '', port: numberIn(info, 'master_port') });
}

export function ofFollowing(address: string, info: Info): Finding[] {
  const state = linkStateOf(info);
  if (state === undefined) return [];
  const source = sourceOf(info);
  const reason = info.has('master_link_error') ? `: ${info.get('master_link_error')}` : '';
  const again = `${cli(address)} REPLICAOF ${info.get('master_host')} ${info.get('master_port')}`;
  if (state === 'link stopped') {
    return [
      problem(
        `${address} has stopped following ${source}${reason}`,
        `do not cut over, since writes are missing; remove the cause, then ${again} makes a new copy`,
      ),
    ];
  }
  if (state === 'link down') {
    const seconds = numberIn(info, 'master_link_down_since_seconds');
    return [
      problem(
        `the link from ${address} to its source ${source} has been down for ${seconds} s${reason}`,
        'the node reconnects by itself; check the source, masteruser and masterauth, and do not cut over meanwhile',
      ),
    ];
  }
  if (state === 'copying') return [notice(`${address} is copying ${source}: ${progressOf(info)}`, 'wait')];
  // A node of an earlier release skips such commands and keeps its link up.
  const refused = numberIn(info, 'refused_commands');
  if (refused > 0) {
    return [
      problem(
        `${address} has skipped ${counted(refused, 'command')} of its source ${source}`,
        `its log names them; kvorum compare ${source} ${address} shows what is missing`,
      ),
    ];
  }
  return [
    ...ofIndexes(address, info),
    notice(
      `${address} follows ${source} and refuses writes: ${lagOf(info)}`,
      `kvorum cutover ${source} ${address} completes the migration`,
    ),
  ];
}

/** It is no problem, because the count remains after the operator has created the index. */
function ofIndexes(address: string, info: Info): Finding[] {
  if (numberIn(info, 'index_errors') === 0) return [];
  return [
    notice(
      `${address} has not copied all search indexes of its source: ${info.get('last_index_error')}`,
      'its log lists them; create what the application needs with FT.CREATE before you cut over',
    ),
  ];
}

export function progressOf(info: Info): string {
  if (info.has('rounds')) return `the first round has read ${counted(numberIn(info, 'round_keys'), 'key')}`;
  const total = numberIn(info, 'master_sync_total_bytes');
  const received = bytesText(numberIn(info, 'master_sync_read_bytes'));
  const loaded = bytesText(numberIn(info, 'master_sync_loaded_bytes'));
  const secondsLeft = numberIn(info, 'master_sync_seconds_left');
  const ofTotal = total > 0 ? ` of ${bytesText(total)}` : '';
  return `${received}${ofTotal} received, ${loaded} loaded${secondsLeft > 0 ? `, about ${secondsLeft} s left` : ''}`;
}

function lagOf(info: Info): string {
  if (info.has('rounds')) return `it reads the source in rounds, and the last one took ${info.get('round_seconds')} s`;
  const keys = numberIn(info, 'lag_keys');
  const moved = keys > 0 ? `, and ${counted(keys, 'key')} of moved slots` : '';
  return `lag ${bytesText(numberIn(info, 'lag_bytes'))}, ${numberIn(info, 'lag_seconds')} s${moved}`;
}
