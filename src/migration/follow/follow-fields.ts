/** What INFO replication shows of a replica: the fields of Redis, and below them those that only Kvorum has. */

import { maxOf, minOf } from '../../util/arrays.ts';
import type { Follower } from './follower.ts';
import type { SourceFeed } from './source-feed.ts';
import type { StreamFollower } from './stream-follower.ts';

type Fields = (readonly [name: string, value: string | number])[];

/** `upAtMs`: when the link was last seen up, or when following began. */
export function followFields(follower: Follower, nowMs: number, upAtMs: number): Fields {
  const { source, stream, rounds, isUp, isHalted, failure, indexes } = follower;
  const feeds = stream?.feeds ?? [];
  const isSyncing = feeds.some(({ isLinked, stream: received }) => isLinked && received?.isLoaded === false);
  const seconds = (sinceMs: number): number => Math.floor((nowMs - sinceMs) / 1000);
  const lastReadMs = feeds.map((feed) => feed.lastReadMs);
  const fields: Fields = [
    ['role', 'slave'],
    ['master_host', source.host],
    ['master_port', source.port],
    ['master_link_status', isUp ? 'up' : 'down'],
    ['master_last_io_seconds_ago', isUp && stream !== undefined ? seconds(minOf(lastReadMs)) : -1],
    ['master_sync_in_progress', isSyncing ? 1 : 0],
    ['slave_read_repl_offset', sum(feeds, (feed) => feed.stream?.received ?? 0)],
    ['slave_repl_offset', sum(feeds, appliedOffset)],
  ];
  if (stream !== undefined && isSyncing) {
    for (const field of syncFields(stream, nowMs, seconds(maxOf(lastReadMs)))) fields.push(field);
  }
  if (!isUp) fields.push(['master_link_down_since_seconds', seconds(upAtMs)]);
  fields.push(['slave_priority', 100], ['slave_read_only', 1], ['replica_announced', 1]);
  if (failure !== undefined) fields.push(['master_link_error', failure.replaceAll(/\s+/g, ' ')]);
  const slots = stream?.cluster?.slots;
  const lagBytes = sum(feeds, backlogOf) + (slots === undefined ? 0 : slots.staleBytes + slots.staleSlots.size);
  fields.push(
    ['master_link_stopped', Number(isHalted)],
    ['follow_method', rounds === undefined ? 'psync' : 'rounds'],
    ['sources', Math.max(feeds.length, rounds?.sources.length ?? 0, 1)],
    ['lag_bytes', lagBytes],
    ['lag_seconds', stream === undefined || lagBytes === 0 ? 0 : seconds(stream.caughtUpMs)],
    // The number of keys in a stale slot is not known; it counts as one.
    ['lag_keys', slots === undefined ? 0 : slots.staleKeys + slots.staleSlots.size],
    ['refused_commands', Number(isHalted)],
    ['index_errors', indexes.errors],
  );
  if (indexes.lastError !== undefined) fields.push(['last_index_error', indexes.lastError.replaceAll(/\s+/g, ' ')]);
  for (const [i, feed] of feeds.entries()) {
    const { host, port } = feed.address;
    const connection = feed.isLinked && feed.stream?.isLoaded === true ? 'up' : 'down';
    const place = `offset=${appliedOffset(feed)},replid=${feed.stream?.id ?? ''}`;
    fields.push([`source${i}`, `host=${host},port=${port},link=${connection},${place}`]);
  }
  if (rounds !== undefined) {
    fields.push(
      ['rounds', rounds.rounds],
      ['round_seconds', rounds.lastSeconds.toFixed(1)],
      ['round_keys', rounds.keys],
    );
  }
  return fields;
}

export function appliedOffset({ stream }: SourceFeed): number {
  return stream?.isLoaded === true ? stream.applied : 0;
}

/** Bytes that were received and are not applied yet. */
function backlogOf({ stream, connection }: SourceFeed): number {
  if (stream === undefined) return 0;
  const file = stream.isLoaded ? 0 : Math.max((stream.fileBytes ?? connection?.fileRead ?? 0) - stream.loadedBytes, 1);
  return file + stream.received - stream.applied;
}

function syncFields({ feeds: all, loadStartMs }: StreamFollower, nowMs: number, silentSeconds: number): Fields {
  const feeds = all.filter(({ stream }) => stream?.isLoaded !== true);
  const sizes = feeds.map(({ stream, connection }) => stream?.fileBytes ?? connection?.fileBytes ?? 0);
  const total = sizes.includes(0) ? 0 : sizes.reduce((a, b) => a + b, 0);
  const read = sum(feeds, ({ stream, connection }) => stream?.fileBytes ?? connection?.fileRead ?? 0);
  const loaded = sum(feeds, ({ stream }) => stream?.loadedBytes ?? 0);
  const seconds = (nowMs - loadStartMs) / 1000;
  return [
    ['master_sync_total_bytes', total],
    ['master_sync_read_bytes', read],
    ['master_sync_left_bytes', Math.max(total - read, 0)],
    ['master_sync_perc', total === 0 ? '0.00' : ((100 * read) / total).toFixed(2)],
    ['master_sync_last_io_seconds_ago', silentSeconds],
    ['master_sync_loaded_bytes', loaded],
    ['master_sync_seconds_left', loaded === 0 || total === 0 ? -1 : Math.ceil((seconds * (total - loaded)) / loaded)],
  ];
}

function sum(feeds: readonly SourceFeed[], of: (feed: SourceFeed) => number): number {
  return feeds.reduce((total, feed) => total + of(feed), 0);
}
