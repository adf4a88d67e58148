/** What `kvorum status` says about the Redis and Valkey servers that follow Kvorum. Each shows in the INFO of one node. */

import { formatHostPort } from '../../config/cluster-options.ts';
import { counted } from '../tool.ts';
import { type Finding, notice, problem } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

/** A follower counts as lagging from here on. */
const LAGGING_MS = 10_000;

export interface ReportedFollower {
  readonly address: string;
  /** The node to which it is connected. */
  readonly node: string;
  /** The `master_replid` in the follower's own INFO. */
  readonly replid: string;
  /** `copy` or `online`. */
  readonly state: string;
  readonly copiedKeys: number;
  /** It has confirmed every write that was acknowledged more than this long ago. Null until that is known. */
  readonly lagMs: number | null;
  /** The number of keys and indexes that it lacks wholly or partly. */
  readonly leftOut: number;
  /** Names the first of them. */
  readonly leftOutText: string;
  /** The commands that it was sent although it lacks them. */
  readonly rejected: readonly string[];
}

export function followersOf(nodes: readonly Pick<NodeFacts, 'address' | 'info'>[]): ReportedFollower[] {
  return nodes.flatMap(({ address: node, info }) =>
    [...info].flatMap(([name, line]) => {
      if (!/^follower\d+$/.test(name)) return [];
      const fields = new Map(line.split(',').map((pair) => pair.split('=') as [string, string]));
      const lagMs = Number(fields.get('lag_ms'));
      return {
        address: formatHostPort({ host: fields.get('ip') ?? '', port: numberIn(fields, 'port') }),
        node,
        replid: fields.get('replid') ?? '',
        state: fields.get('state') ?? '',
        copiedKeys: numberIn(fields, 'copied_keys'),
        lagMs: lagMs >= 0 ? lagMs : null,
        leftOut: numberIn(fields, 'left_out'),
        leftOutText: info.get(`${name}_left_out`) ?? '',
        rejected: info.get(`${name}_rejected`)?.split(',') ?? [],
      };
    }),
  );
}

export function followerLine({ address, node, state, copiedKeys, lagMs, leftOut, rejected }: ReportedFollower): string {
  const lag = lagMs === null ? 'lag not yet known' : `lag ${lagMs.toLocaleString('en')} ms`;
  const progress = state === 'online' ? `online, ${lag}` : `copying, ${counted(copiedKeys, 'key')} so far`;
  const lack =
    rejected.length > 0
      ? `rejects ${rejected.join(', ')}`
      : `${leftOut === 0 ? 'nothing' : leftOut.toLocaleString('en')} left out`;
  return `follower ${address} at ${node}: ${progress}, ${lack}`;
}

/** What the follower lacks. Requires: `leftOut` is above 0. */
export function leftOutOf({ leftOut, leftOutText }: ReportedFollower): string {
  return `cannot hold all of ${leftOut === 1 ? '1 key or index' : `${leftOut.toLocaleString('en')} keys or indexes`}: ${leftOutText}`;
}

/** Returns undefined if the follower is not known to have rejected anything. */
export function rejectionOf({ address, rejected }: ReportedFollower): Finding | undefined {
  if (rejected.length === 0) return undefined;
  return problem(
    `the follower ${address} misses writes, because it rejects ${rejected.join(', ')}`,
    'remove that rename-command from its configuration and restart it; it then makes a new copy',
  );
}

/** Each node knows of all followers. One that has just come back may still be listed by some. */
export function ofGoneFollowers(nodes: readonly NodeFacts[]): Finding[] {
  const connected = new Set(followersOf(nodes).map(({ address }) => address));
  const gone = new Set(nodes.flatMap(({ info }) => info.get('followers_gone')?.split(',') ?? []));
  return [...gone]
    .filter((address) => address !== '' && !connected.has(address))
    .map((address) =>
      problem(
        `the follower ${address} has gone, or its link is down`,
        'check that it runs, and its masterauth and its log; if it was removed on purpose, this ends after repl-backlog-ttl',
      ),
    );
}

export function ofFollowers(nodes: readonly NodeFacts[]): Finding[] {
  return followersOf(nodes).flatMap((follower) => {
    const { address, node, state, copiedKeys, lagMs, leftOut } = follower;
    const rejection = rejectionOf(follower);
    const found: Finding[] = rejection === undefined ? [] : [rejection];
    if (leftOut > 0) {
      found.push(
        problem(
          `the follower ${address} ${leftOutOf(follower)}`,
          `going back to it would lose them; kvorum compare ${node} ${address} lists them all`,
        ),
      );
    }
    if (state !== 'online') {
      found.push(
        notice(`the follower ${address} is being sent its copy: ${counted(copiedKeys, 'key')} so far`, 'wait'),
      );
    } else if (lagMs !== null && lagMs >= LAGGING_MS) {
      found.push(
        problem(
          `the follower ${address} is ${Math.round(lagMs / 1000)} s behind`,
          `check that it runs and is not paused, and look at the load of ${node} and at the bandwidth`,
        ),
      );
    }
    return found;
  });
}
