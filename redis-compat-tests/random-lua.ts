/**
 * Random Lua programs on redis-server and Kvorum, with every reply compared. Each is drawn from the seed and its number, so
 * that it can be run alone; one that differs is shortened before it is shown.
 *
 *     npm run suite -- random-lua [--seed N] [--programs 100000] [--from 0] [--differences 10] [--self]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { SeededRandom } from '../test/crash/seeded-random.ts';
import { commandLine } from '../test/support/command-line.ts';
import { TestConnection, type Word } from './harness/connection.ts';
import { show, type Tree } from './harness/tree.ts';
import { KEYS_USED } from './random-lua-commands.ts';
import { ProgramSource } from './random-lua-programs.ts';
import { type LuaServers, startLuaServers } from './random-lua-servers.ts';
import { shortened } from './random-lua-shorten.ts';

/** Programs that go out together. */
const AT_ONCE = 50;

/** While the replies to one portion are compared, the servers run the next: each lane has a database of its own. */
const LANES = 2;

/** redis-server keeps every script that it has run. */
const FLUSH_EVERY = 40;

/** How long a server may take for a single program when it is shortened, or to be ready again. */
const PATIENCE_MS = 5000;
const READY_MS = 120_000;

/** KEYS and ARGV of every program. */
const ARGUMENTS: readonly Word[] = ['2', 'k', 'l', '10', 'abc', '', '-1.5'];

export interface LuaComparison {
  readonly servers: Omit<LuaServers, 'stop'>;
  readonly seed: number;
  /** Number of the first program. */
  readonly from?: number;
  readonly count: number;
  readonly mostDifferences?: number;
  /** Called with each difference when it is found. */
  readonly onDifference?: (text: string) => void;
}

/**
 * The reply without what differs by design: addresses, the sign of a NaN, the digest in errors, and the last digits if the
 * program has powers.
 */
function seen(tree: Tree, program: string): string {
  let text = show(tree);
  if (program.includes('^'))
    text = text.replaceAll(/\d[\d.]{11,}(?:e[-+]\d+)?/g, (digits) => `${Number(Number(digits).toPrecision(11))}`);
  if (!/0x|nan|script/.test(text)) return text;
  return text
    .replaceAll(/0x[0-9a-f]{8,}/g, '0x…')
    .replaceAll('-nan', 'nan')
    .replaceAll(/script: [0-9a-f]{40}/g, 'script');
}

function programOf(seed: number, index: number): string {
  return new ProgramSource(new SeededRandom(Math.imul(seed, 0x9e3779b1) + Math.imul(index, 0x85ebca6b))).next();
}

/** A program with what goes before it: each finds its keys missing. */
function commandsOf(program: string): readonly (readonly Word[])[] {
  const run = ['EVAL', program, ...ARGUMENTS];
  return /redis\.p?call/.test(program) ? [['DEL', ...KEYS_USED], run] : [run];
}

/** Each fourth portion speaks RESP3. */
function protocolOf(index: number): string {
  return Math.floor(index / AT_ONCE) % 4 === 3 ? '3' : '2';
}

function isOver(tree: Tree): boolean {
  return tree.kind === 'closed' || tree.kind === 'timeout';
}

/** One lane: its connections to the two oracles and the subject. */
class Lane {
  private readonly servers: LuaComparison['servers'];
  private readonly database: string;
  private connections: TestConnection[] = [];
  private protocol = '';

  constructor(servers: LuaComparison['servers'], database: string) {
    this.servers = servers;
    this.database = database;
  }

  async speak(protocol: string): Promise<void> {
    if (protocol === this.protocol) return;
    this.protocol = protocol;
    this.close();
    await this.renew();
  }

  /** A connection to a server that may have to start, or be busy with a script. */
  private async opened(port: number, greeting: readonly (readonly Word[])[]): Promise<TestConnection> {
    const start = performance.now();
    for (let restartMs = start + PATIENCE_MS; restartMs - start < READY_MS; await sleep(50)) {
      const connection = await TestConnection.open(port).catch(() => undefined);
      const replies = (await connection?.sendAll(greeting, PATIENCE_MS)) ?? [];
      const isReady = replies.every(({ kind }) => kind === 'array' || kind === 'map' || kind === 'simple');
      if (connection !== undefined && isReady) return connection;
      // Only now: a server that answers may be in the middle of the other lane's script.
      await connection?.sendAll([['SCRIPT', 'KILL']], PATIENCE_MS);
      connection?.close();
      if (performance.now() < restartMs) continue;
      // Some scripts cannot be ended otherwise.
      await this.servers.restart(port);
      restartMs += 2 * PATIENCE_MS;
    }
    throw new Error(`no server answers at port ${port}`);
  }

  /** Opens what was closed anew. */
  private async renew(): Promise<void> {
    const greeting = [
      ['HELLO', this.protocol],
      ['SELECT', this.database],
    ];
    const open = [...this.servers.oracles, this.servers.subject].map(async (port, i) => {
      const connection = this.connections[i];
      return connection === undefined || connection.closed ? this.opened(port, greeting) : connection;
    });
    this.connections = await Promise.all(open);
  }

  /** The replies of the first oracle and the subject. */
  async run(programs: readonly string[]): Promise<readonly (readonly [Tree, Tree])[]> {
    await this.renew();
    const [oracle, , subject] = this.connections as [TestConnection, TestConnection, TestConnection];
    const [expected, got] = await Promise.all([runAll(oracle, programs), runAll(subject, programs)]);
    return expected.map((tree, i) => [tree, got[i] as Tree]);
  }

  /** How the replies to a program differ; undefined: they do not, or the oracles differ as well. */
  async difference(program: string): Promise<readonly [string, string] | undefined> {
    await this.renew();
    const replies = await Promise.all(this.connections.map((connection) => runAll(connection, [program], PATIENCE_MS)));
    const [expected, again, got] = replies.map(([tree]) => seen(tree as Tree, program)) as [string, string, string];
    return expected === got || expected !== again || isOver(replies[0]?.[0] as Tree) ? undefined : [expected, got];
  }

  async flush(): Promise<void> {
    await Promise.all(this.connections.map((connection) => connection.send('SCRIPT', 'FLUSH')));
  }

  close(): void {
    for (const connection of this.connections) connection.close();
  }
}

async function runAll(connection: TestConnection, programs: readonly string[], timeoutMs?: number): Promise<Tree[]> {
  const commands = programs.map(commandsOf);
  const replies = await connection.sendAll(commands.flat(), timeoutMs);
  let at = -1;
  return commands.map(({ length }) => replies[(at += length)] as Tree);
}

/** Runs the same programs on all ports; returns the first differences. */
export async function compareLua(options: LuaComparison): Promise<string[]> {
  const { servers, seed, from = 0, count, mostDifferences = 10, onDifference } = options;
  const differences: string[] = [];
  let next = from;
  let portions = 0;

  const examine = async (lane: Lane, program: string, index: number): Promise<void> => {
    const whole = await lane.difference(program);
    if (whole === undefined) return;
    const isError = whole[0].startsWith('-');
    // Each try would wait for the timeout.
    const isLong = whole[1] === show({ kind: 'timeout' });
    const short = isLong
      ? program
      : await shortened(program, async (shorter) => {
          const replies = await lane.difference(shorter);
          // Without its beginning a program fails in other ways.
          return replies !== undefined && (isError || !replies[0].startsWith('-'));
        });
    const [expected, got] = (await lane.difference(short)) ?? whole;
    const text = `seed ${seed}, program ${index}, RESP${protocolOf(index)}:\n${short}\n    redis:  ${expected.slice(0, 500)}\n    kvorum: ${got.slice(0, 500)}`;
    differences.push(text);
    onDifference?.(text);
  };

  /** Runs programs from this number on; returns how many have had their replies. */
  const portion = async (lane: Lane, start: number, end: number): Promise<number> => {
    const programs = Array.from({ length: end - start }, (_, i) => programOf(seed, start + i));
    for (const [i, [expected, got]] of (await lane.run(programs)).entries()) {
      const program = programs[i] as string;
      const isLast = isOver(expected) || isOver(got);
      if (isLast || seen(expected, program) !== seen(got, program)) await examine(lane, program, start + i);
      if (isLast) return i + 1;
    }
    return programs.length;
  };

  const work = async (database: number): Promise<void> => {
    const lane = new Lane(servers, String(database));
    try {
      while (next < from + count && differences.length < mostDifferences) {
        let start = next;
        const end = (next = Math.min(start + AT_ONCE, from + count));
        await lane.speak(protocolOf(start));
        if (++portions % FLUSH_EVERY === 0) await lane.flush();
        while (start < end) start += await portion(lane, start, end);
      }
    } finally {
      lane.close();
    }
  };
  await Promise.all(Array.from({ length: LANES }, (_, i) => work(i)));
  return differences;
}

const HELP = `npm run suite -- random-lua [options]
  --seed N         draws the same programs again
  --programs N     default 100000
  --from N         number of the first program, default 0
  --differences N  ends after so many, default 10
  --self           against another redis-server
`;

async function main(): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      options: {
        seed: { type: 'string', default: String(Date.now() % 1_000_000) },
        programs: { type: 'string', default: '100000' },
        from: { type: 'string', default: '0' },
        differences: { type: 'string', default: '10' },
        self: { type: 'boolean', default: false },
      },
    },
    ['seed', 'programs', 'from', 'differences'],
  );
  console.log(`seed ${values.seed}`);
  const servers = await startLuaServers(values.self);
  try {
    const differences = await compareLua({
      servers,
      seed: Number(values.seed),
      from: Number(values.from),
      count: Number(values.programs),
      mostDifferences: Number(values.differences),
      onDifference: (text) => console.log(text),
    });
    console.log(`${values.programs} programs, ${differences.length} differences`);
    process.exitCode = differences.length === 0 ? 0 : 1;
  } finally {
    await servers.stop();
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
