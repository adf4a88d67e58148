/** Random commands for a source: those of the comparison with Redis, and those that matter for replication. */

import { CommandSource } from '../../../redis-compat-tests/random-commands.ts';
import type { SeededRandom } from '../../crash/seeded-random.ts';

/** No short expiry is longer. All others are at least 100 seconds. */
export const SHORT_EXPIRY_MS = 400;

export const DATABASES = 4;

/** Runs the commands in its JSON argument. The source replicates their effects as one transaction. */
const SCRIPT = 'for _, words in ipairs(cjson.decode(ARGV[1])) do redis.pcall(unpack(words)) end';

export type Words = string[];

export class Workload {
  private readonly random: SeededRandom;
  private readonly commands: CommandSource;

  /** `swaps`: SWAPDB is among the commands, which a cluster of Kvorum cannot apply. */
  constructor(random: SeededRandom, swaps: boolean) {
    this.random = random;
    this.commands = new CommandSource(random, Date.now(), swaps);
  }

  /** A source refuses the commands that it does not know, so one workload serves all versions. */
  next(): Words {
    const { random } = this;
    const draw = random.below(100);
    if (draw < 15) return this.shortExpiry();
    if (draw < 25) return this.fieldExpiry();
    if (draw < 40) return this.streamCommand();
    if (draw < 44) return this.newer();
    if (draw < 46) return ['SELECT', String(random.below(DATABASES))];
    const { words } = this.commands.next();
    // Frequent flushes would hide differences.
    const name = words[0]?.toUpperCase();
    const isRare = name === 'FLUSHDB' && random.next() < 0.7;
    return isRare || this.isOutOfRange(words) ? this.next() : [...words];
  }

  /** A script that runs these commands. It is sent to the master of `key`. */
  script(key: string, commands: readonly Words[]): Words {
    return ['EVAL', SCRIPT, '1', key, JSON.stringify(commands)];
  }

  functionCommand(): Words {
    const name = `lib${this.random.below(3)}`;
    const code = `#!lua name=${name}\nredis.register_function('${name}', function() return ${this.random.below(99)} end)`;
    return this.random.pick([
      ['FUNCTION', 'LOAD', code],
      ['FUNCTION', 'LOAD', 'REPLACE', code],
      ['FUNCTION', 'DELETE', name],
    ]);
  }

  /** Whether it would use a database that is not compared. */
  private isOutOfRange(words: readonly string[]): boolean {
    return words[0]?.toUpperCase() === 'COPY' && Number(words[words.indexOf('DB') + 1]) >= DATABASES;
  }

  private soon(): string {
    return String(20 + this.random.below(SHORT_EXPIRY_MS - 20));
  }

  /** Keys that expire, or are renewed just in time, while the follower lags. */
  private shortExpiry(): Words {
    const { random } = this;
    const [text, list] = [`lease${random.below(4)}`, `queue${random.below(2)}`];
    const key = random.pick([text, text, list, `k${random.below(8)}`]);
    return random.pick([
      ['SET', text, '1', 'PX', this.soon()],
      ['SET', text, '7', 'NX', 'PX', this.soon()],
      ['SET', text, '9', 'XX', 'KEEPTTL'],
      ['INCR', text],
      ['RPUSH', list, String(random.below(100))],
      ['PEXPIRE', key, this.soon()],
      ['PEXPIRE', key, this.soon()],
      ['PEXPIRE', key, '1000000'],
      ['PERSIST', key],
      ['GETEX', text, 'PERSIST'],
      ['RENAME', text, `lease${random.below(4)}`],
      ['COPY', list, `k${random.below(8)}`, 'REPLACE'],
    ]);
  }

  private fieldExpiry(): Words {
    const { random } = this;
    const [key, name] = [`session${random.below(2)}`, `f${random.below(6)}`];
    const fields = ['FIELDS', '1', name];
    const time = random.pick([this.soon(), this.soon(), '1000000']);
    return random.pick([
      ['HSET', key, name, '1', `f${random.below(6)}`, 'x'.repeat(random.pick([1, 1, 1500]))],
      ['HINCRBY', key, name, '1'],
      ['HINCRBYFLOAT', key, name, '0.5'],
      ['HSETNX', key, name, '2'],
      ['HPEXPIRE', key, time, ...random.pick([[], [], ['NX'], ['XX'], ['GT'], ['LT']]), ...fields],
      ['HPERSIST', key, ...fields],
      [
        'HSETEX',
        key,
        ...random.pick([[], ['FNX'], ['FXX']]),
        ...random.pick([['PX', time], ['KEEPTTL']]),
        ...fields,
        '3',
      ],
      ['HGETEX', key, ...random.pick([['PX', time], ['PERSIST']]), ...fields],
      ['HGETDEL', key, ...fields],
    ]);
  }

  /** Consumer groups at work: their commands are replicated in other forms than they are sent. */
  private streamCommand(): Words {
    const { random } = this;
    const [key, group, consumer] = [`events${random.below(2)}`, `g${random.below(2)}`, `c${random.below(3)}`];
    const id = (): string => `1-${random.below(25)}`;
    const policy = random.pick([[], ['KEEPREF'], ['DELREF'], ['ACKED']]);
    const read = ['XREADGROUP', 'GROUP', group, consumer, 'COUNT', '2'];
    return random.pick([
      ['XADD', key, '1-*', 'n', String(random.below(100))],
      ['XADD', key, '1-*', 'n', String(random.below(100))],
      ['XADD', key, ...policy, 'MAXLEN', random.pick(['=', '~']), '12', '1-*', 'n', '0'],
      ['XADD', 'orders', 'IDMP', `p${random.below(2)}`, `i${random.below(9)}`, '*', 'n', '0'],
      ['XADD', 'orders', 'IDMPAUTO', `p${random.below(2)}`, 'MAXLEN', '20', '*', 'n', String(random.below(9))],
      ['XCFGSET', 'orders', 'IDMP-MAXSIZE', String(1 + random.below(20))],
      ['XGROUP', 'CREATE', key, group, '0', 'MKSTREAM'],
      [...read, 'STREAMS', key, '>'],
      [...read, 'STREAMS', key, random.pick(['>', '0'])],
      [...read, 'CLAIM', '0', 'STREAMS', key, '>'],
      ['XNACK', key, group, random.pick(['SILENT', 'FAIL', 'FATAL']), 'IDS', '2', id(), id()],
      ['XAUTOCLAIM', key, group, consumer, '0', '0', 'COUNT', '3'],
      ['XACK', key, group, id(), id()],
      ['XACKDEL', key, group, ...policy, 'IDS', '2', id(), id()],
      ['XDELEX', key, ...policy, 'IDS', '1', id()],
      random.next() < 0.2 ? ['DEL', key] : ['XDEL', key, id()],
    ]);
  }

  /** Commands of Redis 8 and Valkey 9 on strings. */
  private newer(): Words {
    const { random } = this;
    const [key, other] = [`lease${random.below(4)}`, `k${random.below(8)}`];
    const expiry = random.pick([[], ['PX', this.soon()], ['EX', '1000']]);
    return random.pick([
      [
        'INCREX',
        key,
        ...random.pick([[], ['BYINT', '3'], ['BYFLOAT', '0.25'], ['UBOUND', '5', 'SATURATE']]),
        ...expiry,
      ],
      ['INCREX', key, ...random.pick([['PERSIST'], ['PX', this.soon(), 'ENX']])],
      ['SET', key, '2', random.pick(['IFEQ', 'IFNE']), '1', ...expiry],
      ['DELEX', key, random.pick(['IFEQ', 'IFNE']), '1'],
      ['DELIFEQ', key, '1'],
      ['MSETEX', '2', key, '1', other, '2', ...random.pick([[], ['NX'], ['XX']]), ...expiry],
      ['BITOP', random.pick(['DIFF', 'DIFF1', 'ANDOR', 'ONE']), other, key, `k${random.below(8)}`],
    ]);
  }
}
