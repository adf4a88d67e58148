/** The table of the README: one node and three, beside Redis with and without replicas, and beside Kvrocks. */

import { spawnSync } from 'node:child_process';
import { must } from '../../src/util/assert.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { hasKvrocks, KVROCKS_HELP } from './kvrocks.ts';
import { Deployment } from './patterns/deployment.ts';
import { IDIOMS } from './patterns/idioms.ts';
import { type Pattern, type Player, text, times } from './patterns/pattern.ts';
import { play, playersAt } from './patterns/play.ts';
import type { Cell } from './patterns/report.ts';
import { fixed, machine, markdownTable, median, whole } from './statistics.ts';

const HELP = `npm run bench -- headline [options]
  --rounds N    the servers take turns so many times, and the median counts (default 5)
  --seconds N   of one turn (default 1); a cluster loses its lease if the other turns take five seconds
  --warm-up N   seconds for each workload on Kvorum, whose code is compiled while it runs (default 25)
${KVROCKS_HELP}`;

const WORKLOADS: Readonly<Record<string, Pattern>> = {
  '80 % GET, 20 % SET': IDIOMS['get-set'],
  'a pipeline of 16 SETs': {
    step: ({ redis, any }) => redis.pipeline(times(16, () => ['SET', `item:${any(100_000)}`, text(100)])),
  },
  'GET and SET of 4 kB': IDIOMS['session-4kB'],
  'MULTI of INCR and EXPIRE': IDIOMS['rate-limit'],
  'a job through a reliable queue': IDIOMS['reliable-queue'],
};

interface System {
  readonly title: string;
  readonly shape: string;
  /** For Kvorum, the shape of Redis that keeps as many copies. */
  readonly beside?: string;
}

const SYSTEMS: readonly System[] = [
  { title: 'Redis', shape: 'redis' },
  { title: 'Kvrocks', shape: 'kvrocks' },
  { title: 'Kvorum, one node', shape: '1', beside: 'redis' },
  { title: 'Redis, two replicas, WAIT 1', shape: 'redis-wait' },
  { title: 'Kvorum, three nodes', shape: '3', beside: 'redis-wait' },
];

class Column {
  readonly system: System;
  readonly servers = new Deployment();
  private players: Player[] = [];
  private readonly rounds = new Map<Pattern, Cell[]>();

  constructor(system: System) {
    this.system = system;
  }

  async start(): Promise<void> {
    await this.servers.start(this.system.shape, { main: undefined, port: undefined });
    this.players = playersAt(this.servers);
  }

  async warmUp(pattern: Pattern, seconds: number): Promise<void> {
    await pattern.fill?.(this.players[0] as Player);
    await play(this.servers, this.players, pattern, seconds);
  }

  async measure(pattern: Pattern, seconds: number): Promise<void> {
    const cell = await play(this.servers, this.players, pattern, seconds);
    if (cell.error !== undefined) throw new Error(`${this.system.title}: ${cell.error}`);
    this.rounds.set(pattern, [...(this.rounds.get(pattern) ?? []), cell]);
  }

  figure(pattern: Pattern, kind: 'rate' | 'cpuUs'): number {
    return median(must(this.rounds.get(pattern), 'the workload has run').map((cell) => cell[kind]));
  }
}

function tableOf(title: string, columns: readonly Column[], kind: 'rate' | 'cpuUs'): string {
  const cell = (column: Column, pattern: Pattern): string => {
    const own = column.figure(pattern, kind);
    const other = columns.find(({ system }) => system.shape === column.system.beside)?.figure(pattern, kind);
    return whole(Number(own.toPrecision(3))) + (other === undefined ? '' : ` (${fixed(own / other, 2)})`);
  };
  return markdownTable(
    [title, ...columns.map(({ system }) => system.title)],
    Object.entries(WORKLOADS).map(([name, pattern]) => [name, ...columns.map((column) => cell(column, pattern))]),
  );
}

export async function run(args: readonly string[]): Promise<void> {
  const options = {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '1' },
    'warm-up': { type: 'string', default: '25' },
  } as const;
  const { values } = commandLine(HELP, { args, options }, ['rounds', 'seconds', 'warm-up']);
  const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)];
  if (rounds <= 0 || seconds <= 0) refuse('--rounds and --seconds must be above 0');
  const columns = SYSTEMS.filter(({ shape }) => shape !== 'kvrocks' || hasKvrocks()).map((each) => new Column(each));
  try {
    for (const column of columns) await column.start();
    for (const [name, pattern] of Object.entries(WORKLOADS)) {
      console.error(`… ${name}`);
      for (const column of columns)
        await column.warmUp(pattern, column.system.beside === undefined ? seconds : Number(values['warm-up']));
      for (let round = 0; round < rounds; round++) for (const column of columns) await column.measure(pattern, seconds);
    }
  } finally {
    await Promise.all(columns.map(({ servers }) => servers.stop()));
  }
  const git = spawnSync('git', ['describe', '--always', '--dirty'], { encoding: 'utf8' });
  console.log(`${await machine()}; commit ${git.status === 0 ? git.stdout.trim() : 'unknown'}\n`);
  console.log(`${tableOf('steps a second', columns, 'rate')}\n\n${tableOf('CPU µs for a step', columns, 'cpuUs')}`);
}
