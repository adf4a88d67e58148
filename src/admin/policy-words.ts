/** Parses policies of key prefixes, and formats them for replies. */

import type { ConsistencyLevel, Policy } from '../schema/policy.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { levelAt } from './level-words.ts';
import { clampedIntegerOf } from '../commands/number.ts';
import { optionName, syntaxError } from '../commands/options.ts';
import { MapReply, type Reply } from '../commands/reply.ts';

/** Longest prefix, in bytes: the topology document stores its length in one byte. */
const MAX_PREFIX_BYTES = 120;

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/** The policy in argument `at` (the prefix) and the options after it. Throws `CommandError`. */
export function policyAt(args: Args, at: number): Policy {
  if (args.length(at) > MAX_PREFIX_BYTES) throw new CommandError(`ERR a prefix has at most ${MAX_PREFIX_BYTES} bytes`);
  const policy: Writable<Policy> = { prefix: args.text(at) };
  for (let i = at + 1; i < args.count;) i = optionAt(args, i, policy);
  if (policy.evictable === true && (policy.conflict ?? 'register') !== 'register') {
    throw new CommandError(`ERR keys under CONFLICT ${policy.conflict} cannot be EVICTABLE`);
  }
  return policy;
}

/** Parses the option at argument i; returns the index after it. */
function optionAt(args: Args, i: number, policy: Writable<Policy>): number {
  const name = optionName(args, i);
  if (name === 'R' || name === 'W') {
    const { level, next } = levelAt(args, i);
    const { r = 0, w = 0 } = level;
    if (r > 0) policy.r = r;
    if (w > 0) policy.w = w;
    return next;
  }
  if (name === 'EVICTABLE') {
    policy.evictable = true;
    return i + 1;
  }
  if (name === 'CHANGES') {
    policy.changes = true;
    return i + 1;
  }
  if (name === 'ORDERED') {
    policy.ordered = true;
    return i + 1;
  }
  if (i + 1 >= args.count) throw syntaxError();
  switch (name) {
    case 'LEVEL': {
      const { level, next } = levelAt(args, i + 1);
      if (level.name === 'counts') throw syntaxError();
      policy.level = level.name satisfies ConsistencyLevel;
      return next;
    }
    case 'CONFLICT': {
      const conflict = args.text(i + 1).toLowerCase();
      if (conflict !== 'register' && conflict !== 'siblings' && conflict !== 'crdt') throw syntaxError();
      policy.conflict = conflict;
      return i + 2;
    }
    case 'TTL':
      policy.ttlMs = clampedIntegerOf(args, i + 1);
      if (policy.ttlMs < 1) throw new CommandError('ERR TTL must be a positive number of milliseconds');
      return i + 2;
    default:
      throw syntaxError();
  }
}

export function policyReply(policy: Policy): Reply {
  const entries: [string, Reply][] = [['prefix', Buffer.from(policy.prefix, 'latin1')]];
  if (policy.level !== undefined) entries.push(['level', policy.level]);
  if (policy.r !== undefined) entries.push(['r', policy.r]);
  if (policy.w !== undefined) entries.push(['w', policy.w]);
  if (policy.conflict !== undefined) entries.push(['conflict', policy.conflict]);
  if (policy.ttlMs !== undefined) entries.push(['ttl', policy.ttlMs]);
  if (policy.evictable === true) entries.push(['evictable', 1]);
  if (policy.ordered === true) entries.push(['ordered', 1]);
  if (policy.changes === true) entries.push(['changes', 1]);
  return new MapReply(entries);
}
