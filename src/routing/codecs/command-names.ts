/** Names a command in a message: u8 its index in the list below, or u8 255 | u8 length | name. */

import { type ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';

/** What scripts call most. The list is part of the wire format, so it never changes. */
const COMMON = `
  get set del unlink exists type expire pexpire expireat pexpireat persist ttl pttl rename time publish
  incr incrby incrbyfloat decr decrby mget mset setnx setex psetex getset getdel append
  hget hset hsetnx hmget hmset hgetall hdel hexists hincrby hlen hkeys hvals
  lpush rpush lpop rpop llen lrem lrange lindex lset ltrim lpos lmove rpoplpush
  sadd srem spop scard smembers sismember
  zadd zrem zcard zcount zscore zrank zincrby zrange zrevrange zrangebyscore zremrangebyscore zremrangebyrank zpopmin
  xadd xtrim xlen xack xdel`
  .trim()
  .split(/\s+/);
const INDEXES = new Map(COMMON.map((name, i) => [name, i]));
const SPELLED_OUT = 255;

export function writeCommandName(out: ByteWriter, name: string): void {
  const index = INDEXES.get(name);
  if (index === undefined) out.u8(SPELLED_OUT).text(name);
  else out.u8(index);
}

/** Throws `DamagedError`. */
export function readCommandName(from: ByteReader): string {
  const index = from.u8();
  const name = index === SPELLED_OUT ? from.text() : COMMON[index];
  if (name === undefined) throw new DamagedError('a command has an unknown number');
  return name;
}
