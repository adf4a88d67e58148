/** What INFO replication shows of followers: for each a line as in Redis, and one with what only Kvorum has. */

import type { FollowerFacts } from '../dispatch/follower-control.ts';
import { maxOf } from '../util/arrays.ts';
import type { InfoFields } from './info-format.ts';

/** The lines of one follower. */
const FOLLOWER = /^slave\d+:.*\r\n(?:follower\d+\w*:.*\r\n)*/gm;

export function followerFields(followers: readonly FollowerFacts[]): InfoFields {
  const lines = followers.flatMap((facts, i): InfoFields => {
    const { host, port, id, isOnline, offset, silentSeconds, copiedKeys, lagMs, leftOut, leftOutText } = facts;
    const address = `ip=${host},port=${port}`;
    const progress = `copied_keys=${copiedKeys},lag_ms=${lagMs},left_out=${leftOut}`;
    return [
      [`slave${i}`, `${address},state=${isOnline ? 'online' : 'send_bulk'},offset=${offset},lag=${silentSeconds}`],
      [`follower${i}`, `${address},replid=${id},state=${isOnline ? 'online' : 'copy'},${progress}`],
      ...(leftOutText === '' ? [] : [[`follower${i}_left_out`, leftOutText] as const]),
    ];
  });
  return [['connected_slaves', followers.length], ...lines];
}

/** Each follower has a stream of its own, so this is that of the longest. */
export function sentOffset(followers: readonly FollowerFacts[]): number {
  return maxOf(
    followers.map((facts) => facts.sentOffset),
    0,
  );
}

/** Returns one shard's section with the followers in the INFO texts of all shards. */
export function withAllFollowers(section: string, texts: readonly string[]): string {
  const followers = texts
    .flatMap((text) => text.match(FOLLOWER) ?? [])
    .map((lines, i) => lines.replaceAll(/^(slave|follower)\d+/gm, `$1${i}`));
  const lines = `connected_slaves:${followers.length}\r\n${followers.join('')}`;
  return section.replaceAll(FOLLOWER, '').replace(/^connected_slaves:\d+\r\n/m, () => lines);
}
