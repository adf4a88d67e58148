/** The commands of a follower's stream. A follower that lacks one, as after `rename-command`, drops it without a reply. */

import { rowType } from '../../keyspace/rows/head.ts';
import { hasFieldDeadlines, REDIS_IDEMPOTENT, REDIS_NACKED } from '../../rdb/format.ts';
import { type Abilities, formatIn, holdsType, reads } from './abilities.ts';

const FOR_ALL = [
  ...(['PING', 'REPLCONF', 'SELECT', 'MULTI', 'EXEC', 'FLUSHALL', 'FLUSHDB', 'FUNCTION'] as const),
  ...(['SET', 'RESTORE', 'DEL', 'PEXPIREAT', 'PERSIST', 'SETRANGE'] as const),
  ...(['HSET', 'HDEL', 'SADD', 'SREM', 'ZADD', 'ZREM', 'LPUSH', 'RPUSH', 'LSET', 'LTRIM'] as const),
  ...(['XADD', 'XDEL', 'XTRIM', 'XSETID', 'XGROUP', 'XCLAIM', 'XACK'] as const),
];

/** Each of these is sent only to a follower that holds such data. */
const FOR_SOME = [
  [['HPEXPIREAT'], (abilities: Abilities) => hasFieldDeadlines(formatIn(abilities))],
  [['XIDMPRECORD'], (abilities: Abilities) => reads(abilities, REDIS_IDEMPOTENT)],
  [['XNACK'], (abilities: Abilities) => reads(abilities, REDIS_NACKED)],
  [['ARMSET', 'ARDEL', 'ARSEEK'], (abilities: Abilities) => holdsType(abilities, rowType.ARRAY)],
  [['VADD', 'VSETATTR', 'VREM'], (abilities: Abilities) => holdsType(abilities, rowType.VECTOR_SET)],
] as const;

export type SentCommand = (typeof FOR_ALL)[number] | (typeof FOR_SOME)[number][0][number];

export const SENT_COMMANDS: readonly SentCommand[] = [...FOR_ALL, ...FOR_SOME.flatMap(([names]) => names)];

export function commandsFor(abilities: Abilities): SentCommand[] {
  return [...FOR_ALL, ...FOR_SOME.flatMap(([names, isSent]) => (isSent(abilities) ? names : []))];
}
