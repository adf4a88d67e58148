/** What ROLE and INFO replication show of followers. INFO has for each a line as in Redis, and one with what only Kvorum has. */

import { isArray, type Reply } from '../commands/reply.ts';
import type { FollowerFacts } from '../dispatch/follower-control.ts';
import { maxOf } from '../util/arrays.ts';
import type { InfoFields } from './info-format.ts';

/** The lines of one follower. */
const FOLLOWER = /^slave\d+:.*\r\n(?:follower\d+\w*:.*\r\n)*/gm;
const OFFSET = /^master_repl_offset:(\d+)/m;

export function followerFields(followers: readonly FollowerFacts[]): InfoFields {
  const lines = followers.flatMap((facts, i): InfoFields => {
    const { host, port, id, isOnline, offset, silentSeconds, copiedKeys, lagMs, leftOut, leftOutText } = facts;
    const address = `ip=${host},port=${port}`;
    const progress = `copied_keys=${copiedKeys},lag_ms=${lagMs},left_out=${leftOut}`;
    return [
      [`slave${i}`, `${address},state=${isOnline ? 'online' : 'send_bulk'},offset=${offset},lag=${silentSeconds}`],
      [`follower${i}`, `${address},replid=${id},state=${isOnline ? 'online' : 'copy'},${progress}`],
      ...(leftOutText === '' ? [] : [[`follower${i}_left_out`, leftOutText] as const]),
      ...(facts.rejected.length === 0 ? [] : [[`follower${i}_rejected`, facts.rejected.join()] as const]),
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
  return section
    .replaceAll(FOLLOWER, '')
    .replace(/^connected_slaves:\d+\r\n/m, () => lines)
    .replace(OFFSET, `master_repl_offset:${maxOf(texts.map(offsetIn))}`);
}

/** The reply to ROLE of a master. */
export function masterRole(followers: readonly FollowerFacts[]): Reply {
  const online = followers.filter(({ isOnline }) => isOnline);
  return [
    'master',
    sentOffset(followers),
    online.map(({ host, port, offset }) => [host, String(port), String(offset)]),
  ];
}

/** Returns one shard's reply to ROLE with the followers in the INFO texts of the other shards. */
export function withOtherFollowers(role: Reply, texts: readonly string[]): Reply {
  if (!isArray(role) || role[0] !== 'master') return role;
  const [, own, listed] = role as readonly [string, number, readonly Reply[]];
  const others = [...texts.join('').matchAll(/^slave\d+:ip=(.*),port=(\d+),state=online,offset=(\d+)/gm)];
  return ['master', maxOf(texts.map(offsetIn), own), [...listed, ...others.map((match) => match.slice(1))]];
}

function offsetIn(text: string): number {
  return Number(OFFSET.exec(text)?.[1] ?? 0);
}
