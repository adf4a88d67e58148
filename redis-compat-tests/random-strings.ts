/**
 * Random commands on strings that Kvorum stores in pieces, with every reply compared to that of redis-server. The
 * commands run alone, in MULTI and in scripts, and favour offsets next to the boundaries of pieces.
 *
 *     npm run suite -- random-strings [--seed N] [--commands 20000] [--nodes 3] [--piece 16]
 */

import { fileURLToPath } from 'node:url';
import { inspect, isDeepStrictEqual } from 'node:util';

import { SeededRandom } from '../test/crash/seeded-random.ts';
import { startCluster } from '../test/support/cluster-process.ts';
import { commandLine } from '../test/support/command-line.ts';
import { RawClient, type Word } from '../test/support/raw-client.ts';
import { startRedis } from '../test/support/redis-process.ts';
import { startKvorum } from '../test/support/server-process.ts';
import { OVERWRITTEN_LOANS } from '../test/support/overwritten-loans.ts';

type Words = readonly Word[];

export interface StringRun {
  readonly seed: number;
  readonly commands: number;
  readonly nodes: number;
  readonly pieceBytes: number;
}

/** Three keys share a slot, and so their replicas. */
const KEYS = ['{s}a', '{s}b', '{s}c', 'd', 'e'];

/** Strings grow to about this many pieces: enough for cells, for cursors and, with 4 KiB, for slices. */
const MOST_PIECES = 150;

const CALL = 'return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))';

class StringCommands {
  private readonly random: SeededRandom;
  private readonly pieceBytes: number;

  constructor(random: SeededRandom, pieceBytes: number) {
    this.random = random;
    this.pieceBytes = pieceBytes;
  }

  /** One command, or a transaction. */
  draw(): Words[] {
    const kind = this.random.below(20);
    if (kind < 2)
      return [['MULTI'], ...Array.from({ length: 2 + this.random.below(5) }, () => this.command()), ['EXEC']];
    if (kind > 2) return [this.command()];
    const [name, key, ...rest] = this.onOneKey() as [Word, Word, ...Word[]];
    // Lua's numbers cannot hold every field, and Redis adds the script's name to errors.
    return name === 'BITFIELD' || name === 'BITFIELD_RO' ? [] : [['EVAL', CALL, 1, key, name, ...rest]];
  }

  private command(): Words {
    if (this.random.below(6) > 0) return this.onOneKey();
    const [a, b, c] = [this.key(), this.key(), this.key()];
    return this.random.pick<() => Words>([
      () => ['BITOP', this.random.pick(['AND', 'OR', 'XOR']), a, b, c],
      () => ['BITOP', 'NOT', a, b],
      () => ['COPY', a, b, 'REPLACE'],
      () => ['COPY', a, a, 'DB', 1, 'REPLACE'],
      () => ['RENAME', a, b],
      () => ['MGET', a, b],
      () => ['MSET', a, this.value()],
      () => ['SORT', 'names', 'BY', 'nosort', 'GET', '{s}*'],
    ])();
  }

  private onOneKey(): Words {
    const key = this.key();
    const ranged = (): Words => this.random.pick<Words>([this.range(1), [...this.range(8), 'BIT']]);
    const field = (): Words => [this.random.pick(['u8', 'i16', 'u37', 'i64']), this.bit()];
    const inPart = [
      (): Words => ['SETBIT', key, this.bit(), this.random.below(2)],
      (): Words => ['SETRANGE', key, this.offset(), this.bytes(this.random.below(3 * this.pieceBytes))],
      (): Words => ['APPEND', key, this.bytes(this.random.below(2 * this.pieceBytes))],
      (): Words => ['BITFIELD', key, 'SET', ...field(), this.random.below(2) * 99_999, 'INCRBY', ...field(), -7],
      (): Words => ['BITFIELD', key, 'OVERFLOW', 'FAIL', 'INCRBY', 'u2', this.bit(), 9, 'GET', ...field()],
      (): Words => ['BITFIELD_RO', key, 'GET', ...field()],
      (): Words => ['GETBIT', key, this.bit()],
      (): Words => ['GETRANGE', key, ...this.range(1)],
      (): Words => ['BITCOUNT', key, ...(this.random.below(3) === 0 ? [] : ranged())],
      (): Words => ['BITPOS', key, this.random.below(2), ...this.random.pick([[], [this.offset()], ranged()])],
    ];
    if (this.random.below(3) > 0) return this.random.pick(inPart)();
    return this.random.pick<() => Words>([
      () => ['SET', key, this.value(), ...this.random.pick([[], ['GET'], ['KEEPTTL'], ['XX']])],
      () => ['SET', key, this.random.below(1000)],
      () => ['GETSET', key, this.value()],
      () => [this.random.pick(['GET', 'GET', 'STRLEN', 'TYPE', 'EXPIRETIME']), key],
      () => [this.random.pick(['GETDEL', 'DEL', 'PERSIST', 'INCR', 'PFCOUNT', 'LLEN']), key],
      () => ['GETEX', key, 'EXAT', 4_000_000_000 + this.random.below(9)],
      () => ['EXPIREAT', key, 4_000_000_000 + this.random.below(9)],
    ])();
  }

  key(): string {
    return this.random.pick(KEYS);
  }

  private offset(): number {
    const piece = this.random.below(this.random.pick([3, 40, MOST_PIECES]));
    return Math.max(0, piece * this.pieceBytes + this.random.pick([-1, 0, 1, this.random.below(this.pieceBytes)]));
  }

  private bit(): number {
    return 8 * this.offset() + this.random.below(8);
  }

  /** Two ends, which may count from the end of the string, in bytes or in bits. */
  private range(unit: 1 | 8): Words {
    const end = (): number => (unit === 1 ? this.offset() : this.bit());
    const first = end();
    return this.random.pick<Words>([
      [first, first + this.random.below(2 * unit * this.pieceBytes)],
      [first, end()],
      [first, -1],
      [-1 - first, -1 - this.random.below(20)],
    ]);
  }

  private value(): Uint8Array {
    return this.bytes(this.offset());
  }

  /** Runs of zeros, of ones, of text and of noise. */
  private bytes(length: number): Uint8Array {
    const bytes = Buffer.alloc(length);
    for (let at = 0; at < length;) {
      const end = Math.min(length, at + 1 + this.random.below(this.random.pick([8, 3 * this.pieceBytes, length])));
      const kind = this.random.below(4);
      if (kind < 3) bytes.fill([0, 0xff, 'some text'][kind] as number | string, at, end);
      else for (let i = at; i < end; i++) bytes[i] = this.random.below(256);
      at = end;
    }
    return bytes;
  }
}

/** Returns a description of the first difference, or undefined if there is none. */
export async function compareStrings(run: StringRun): Promise<string | undefined> {
  const { nodes, pieceBytes } = run;
  const sizes = `--string-piece-size ${pieceBytes} --string-max-whole-size ${4 * pieceBytes}`;
  // With so little memory, most large strings are read from SSTables.
  const flags = `${sizes} --memtable-size 1mb --block-cache-size 1mb --appendfsync no`.split(' ');
  const redis = await startRedis();
  try {
    const subject = await (nodes === 1
      ? startKvorum({ environment: OVERWRITTEN_LOANS, flags })
      : startCluster({ environment: OVERWRITTEN_LOANS, nodes, flags }));
    const ports = [redis, ...('nodes' in subject ? subject.nodes : [subject])].map(({ port }) => port);
    try {
      const [oracle, ...clients] = await Promise.all(ports.map((port) => RawClient.connect({ port, bulk: 'buffer' })));
      return await firstDifference(run, oracle as RawClient, clients);
    } finally {
      await subject.stop();
    }
  } finally {
    await redis.stop();
  }
}

async function firstDifference(
  { seed, commands, pieceBytes }: StringRun,
  oracle: RawClient,
  clients: readonly RawClient[],
): Promise<string | undefined> {
  const random = new SeededRandom(seed);
  const source = new StringCommands(random, pieceBytes);
  for (let step = 0; step < commands + KEYS.length; step++) {
    const client = random.pick(clients);
    let drawn = step < commands ? source.draw() : [['GET', KEYS[step - commands] as string]];
    if (step === 0) drawn = [['RPUSH', 'names', 'a', 'b', 'c']];
    let forOracle = drawn;
    if (step % 25 === 24) {
      // Each server restores what the other has dumped.
      const [from, to] = [source.key(), source.key()];
      const restore = async (dumper: RawClient): Promise<Words[]> => {
        const payload = await dumper.call('DUMP', from);
        if (!(payload instanceof Uint8Array)) return [['EXISTS', from]];
        return [
          ['RESTORE', to, 0, payload, 'REPLACE'],
          ['GET', to],
        ];
      };
      [drawn, forOracle] = [await restore(oracle), await restore(client)];
    }
    const [expected, got] = await Promise.all([oracle.pipeline(forOracle), client.pipeline(drawn)]);
    if (isDeepStrictEqual(got, expected)) continue;
    return `seed ${seed}, step ${step}: ${inspect({ commands: drawn, redis: expected, kvorum: got }, { depth: 4 })}`;
  }
  return undefined;
}

const HELP = `npm run suite -- random-strings [options]
  --seed N         draws the same commands again
  --commands N     default 20000
  --nodes N        against a cluster of N nodes (default 1)
  --piece BYTES    the size of a piece (default 16)
`;

async function main(): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      options: {
        seed: { type: 'string', default: String(Date.now() % 1_000_000) },
        commands: { type: 'string', default: '20000' },
        nodes: { type: 'string', default: '1' },
        piece: { type: 'string', default: '16' },
      },
    },
    ['seed', 'commands', 'nodes', 'piece'],
  );
  console.log(`seed ${values.seed}`);
  const difference = await compareStrings({
    seed: Number(values.seed),
    commands: Number(values.commands),
    nodes: Number(values.nodes),
    pieceBytes: Number(values.piece),
  });
  console.log(difference ?? `${values.commands} commands, no difference`);
  process.exitCode = difference === undefined ? 0 : 1;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
