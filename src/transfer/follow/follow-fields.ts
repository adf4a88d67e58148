/** What INFO replication shows of a replica: the fields of Redis, and below them what only Kvorum has. */

import { maxOf, minOf, pushAll } from '../../arrays.ts';
import type { ServerAddress } from '../remote-server.ts';
import type { RoundsFollower } from './rounds.ts';
import type { ShardFollower } from './shard-follower.ts';

type Fields = (readonly [name: string, value: string | number])[];

export interface Following {
  readonly source: ServerAddress;
  readonly shards: readonly ShardFollower[];
  readonly rounds: RoundsFollower | undefined;
  readonly nowMs: number;
}

export function followFields({ source, shards, rounds, nowMs }: Following): Fields {
  const isUp = rounds === undefined ? shards.length > 0 && shards.every(isFollowing) : rounds.rounds > 0;
  const isSyncing = rounds === undefined && shards.some(({ phase }) => phase === 'receiving' || phase === 'loading');
  const lastMs = maxOf(
    shards.map(({ lastReadMs }) => lastReadMs),
    0,
  );
  const fields: Fields = [
    ['role', 'slave'],
    ['master_host', source.host],
    ['master_port', source.port],
    ['master_link_status', isUp ? 'up' : 'down'],
    ['master_last_io_seconds_ago', isUp && rounds === undefined ? Math.floor((nowMs - lastMs) / 1000) : -1],
    ['master_sync_in_progress', isSyncing ? 1 : 0],
    ['slave_read_repl_offset', sum(shards, ({ received }) => received)],
    ['slave_repl_offset', sum(shards, ({ appliedOffset }) => appliedOffset)],
  ];
  if (isSyncing) pushAll(fields, syncFields(shards, nowMs));
  if (!isUp) {
    const downMs = minOf(
      shards.map(({ downSinceMs }) => downSinceMs),
      nowMs,
    );
    fields.push(['master_link_down_since_seconds', Math.floor((nowMs - downMs) / 1000)]);
  }
  fields.push(['slave_priority', 100], ['slave_read_only', 1], ['replica_announced', 1]);
  fields.push(['sources', Math.max(shards.length, 1)]);
  fields.push([
    'lag_bytes',
    sum(shards, ({ received, appliedOffset, phase }) => (phase === 'following' ? received - appliedOffset : 0)),
  ]);
  fields.push(['refused_commands', sum(shards, ({ refused }) => refused)]);
  if (rounds !== undefined) {
    fields.push(
      ['rounds', rounds.rounds],
      ['round_seconds', rounds.lastSeconds.toFixed(1)],
      ['round_keys', rounds.keys],
    );
  }
  return fields;
}

function isFollowing({ phase, isLinked }: ShardFollower): boolean {
  return phase === 'following' && isLinked;
}

function syncFields(shards: readonly ShardFollower[], nowMs: number): Fields {
  const total = sum(shards, ({ link }) => link?.fileBytes ?? 0);
  const read = sum(shards, ({ link }) => link?.fileRead ?? 0);
  const loaded = sum(shards, ({ loadedBytes }) => loadedBytes);
  const loading = shards.find(({ phase }) => phase === 'loading');
  const seconds = loading === undefined ? 0 : (nowMs - loading.loadStartMs) / 1000;
  const left = loaded === 0 || total === 0 ? -1 : Math.ceil((seconds * (total - loaded)) / loaded);
  return [
    ['master_sync_total_bytes', total],
    ['master_sync_read_bytes', read],
    ['master_sync_left_bytes', Math.max(total - read, 0)],
    ['master_sync_perc', total === 0 ? '0.00' : ((100 * read) / total).toFixed(2)],
    ['master_sync_last_io_seconds_ago', Math.floor((nowMs - maxOf(shards.map(({ lastReadMs }) => lastReadMs))) / 1000)],
    ['master_sync_loaded_bytes', loaded],
    ['master_sync_seconds_left', left],
  ];
}

function sum(shards: readonly ShardFollower[], of: (shard: ShardFollower) => number): number {
  return shards.reduce((total, shard) => total + of(shard), 0);
}
