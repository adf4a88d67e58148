/**
 * Random commands run on Kvorum under faults while real servers follow it. After each pause of the writers, `kvorum
 * compare` must find no difference, no follower may have rejected a command, and none may have needed a second copy.
 */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeededRandom } from '../../crash/seeded-random.ts';
import { Prng } from '../../sim/prng.ts';
import { type ClusterProcess, startNodes } from '../../support/cluster-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import { kvorum } from '../../support/run-tool.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { DATABASES, SHORT_EXPIRY_MS, type Words, Workload } from '../differential/workload.ts';
import { ask, infoOf } from '../replication-support.ts';
import { LargeWrites, type Reach, REACHES } from './large-writes.ts';
import { assertNoFailedCommand, breakConnection, startFollower, statOf, untilConfirmed } from './support.ts';

export interface RunOptions {
  readonly programs: readonly string[];
  readonly nodes: number;
  readonly seed: number;
  readonly phases: number;
  /** Of each phase. */
  readonly commands: number;
  readonly say: (line: string) => void;
}

const TIMEOUT_MS = 180_000;

/** The commands that leave something which a follower of this reach lacks. */
const BEYOND: Readonly<Record<Reach, RegExp>> = {
  'redis 7': /^(?:HP?EXPIRE|HSETEX|HGETEX|XNACK|XCFGSET|XIDMP)|^XADD .*IDMP/i,
  'field expiry': /^(?:XNACK|XCFGSET|XIDMP)|^XADD .*IDMP/i,
  'redis 8.8': /^$/,
};
const PARTIAL_COMMANDS = 'hset hdel sadd zadd zrem rpush ltrim lset xadd xclaim xack'.split(' ');
const OTHER_DATABASE = /^(?:SELECT|MOVE|FLUSHALL|COPY .* DB)/i;

/** The databases below `DATABASES` have only what Redis 7 holds, and each later one has the next reach. */
const databaseOf = (reach: Reach): number => DATABASES - 1 + REACHES.indexOf(reach);

export async function runFollowers(options: RunOptions): Promise<void> {
  const cluster = await startNodes({ nodes: options.nodes });
  const followers: ServerProcess[] = [];
  try {
    await new Run(options, cluster, followers).run();
  } finally {
    await Promise.all([cluster.destroy(), ...followers.map((each) => each.kill().then(() => each.removeDirectory()))]);
  }
}

class Run {
  private readonly options: RunOptions;
  private readonly cluster: ClusterProcess;
  private readonly followers: ServerProcess[];
  private readonly random: Prng;
  private readonly source: ServerProcess;
  private readonly writers: { readonly reach: Reach; readonly small: Workload; readonly large: LargeWrites }[];

  constructor(options: RunOptions, cluster: ClusterProcess, followers: ServerProcess[]) {
    this.options = options;
    this.cluster = cluster;
    this.followers = followers;
    this.random = new Prng(options.seed);
    this.source = cluster.node(0);
    this.writers = [REACHES[0], ...REACHES].map((reach, i) => ({
      reach,
      small: new Workload(new SeededRandom(options.seed + i), false),
      large: new LargeWrites(this.random.split(`writer ${i}`), reach),
    }));
  }

  async run(): Promise<void> {
    const { programs, phases, nodes, say } = this.options;
    const faults = Object.entries(nodes === 1 ? this.ownFaults() : { ...this.ownFaults(), ...this.clusterFaults() });
    this.random.shuffle(faults);
    await this.write(Promise.resolve());
    const start = async (): Promise<void> => {
      for (const program of programs) this.followers.push(await startFollower(this.source, program));
      for (const follower of this.followers) await untilConfirmed(this.source, follower, TIMEOUT_MS);
    };
    for (let phase = 0; phase < phases; phase++) {
      const [name, fault] = faults[(phase - 1) % faults.length] ?? ['the first copy', start];
      await this.write(sleep(200).then(fault));
      await sleep(SHORT_EXPIRY_MS);
      const summaries = await Promise.all(this.followers.map((follower) => this.check(follower)));
      say(`${name}: ${summaries.join('; ')}`);
    }
    for (const follower of this.followers) {
      const run = await infoOf(follower, 'commandstats');
      assert.deepEqual(
        PARTIAL_COMMANDS.filter((name) => !/^calls=[1-9]/.test(run[`cmdstat_${name}`] ?? '')),
        [],
        'the writes have changed parts of every kind of collection',
      );
    }
    assert.equal(await statOf(this.source, 'sync_full'), programs.length, this.source.output);
  }

  private ownFaults(): Record<string, () => Promise<void>> {
    return {
      'broken connections': async () => {
        for (const follower of this.followers) await breakConnection(follower);
      },
      'a paused follower': () => this.pause(this.random.pick(this.followers)),
    };
  }

  private clusterFaults(): Record<string, () => Promise<void>> {
    const { cluster } = this;
    const other = (): number => 1 + this.random.below(cluster.nodes.length - 1);
    return {
      'a killed node': async () => {
        const i = other();
        await cluster.node(i).kill();
        await cluster.restart(i, {}, () => sleep(2_000));
      },
      'a paused node': () => this.pause(cluster.node(other())),
      "a pause of the followers' node": () => this.pause(this.source),
      'a join': async () => {
        await cluster.add();
        await cluster.settleAll();
      },
    };
  }

  private async pause(server: ServerProcess): Promise<void> {
    server.signal('SIGSTOP');
    await sleep(2_000);
    server.signal('SIGCONT');
  }

  /** Each writer goes on until the fault is over. */
  private async write(fault: Promise<void>): Promise<void> {
    const phase = { isOver: false };
    const over = fault.finally(() => (phase.isOver = true));
    const each = this.options.commands / this.writers.length;
    const writing = this.writers.map(async (writer, i) => {
      for (let sent = 0; sent < each || !phase.isOver; sent += 50) {
        const { port } = this.cluster.node((i + sent / 50) % this.cluster.nodes.length);
        // A command that meets the fault may fail, and may have taken effect or not.
        await this.writeSome(port, writer).catch(() => sleep(50));
      }
    });
    await Promise.all([over, ...writing]);
  }

  private async writeSome(port: number, { reach, small, large }: Run['writers'][number]): Promise<void> {
    const { random } = this;
    const next = (): Words => {
      const words = random.chance(0.6) ? large.next() : small.next();
      const text = words.join(' ');
      const isRareFlush = /^FLUSH/i.test(text) && random.chance(0.8);
      return isRareFlush || BEYOND[reach].test(text) || (reach !== 'redis 7' && OTHER_DATABASE.test(text))
        ? next()
        : words;
    };
    const client = await RawClient.connect({ port });
    try {
      await client.call('SELECT', reach === 'redis 7' ? 0 : databaseOf(reach));
      for (let i = 0; i < 20; i++) {
        const draw = random.below(100);
        const some = (): Words[] => [next(), next(), next()];
        if (draw < 2) await client.call(...small.functionCommand());
        else if (draw < 15) await client.pipeline([['MULTI'], ...some(), ['EXEC']]);
        else if (draw < 20) await client.call(...small.script('k0', some()));
        else await client.pipeline(some());
      }
    } finally {
      await client.close();
    }
  }

  private async check(follower: ServerProcess): Promise<string> {
    const has = async (name: string): Promise<boolean> =>
      ((await ask(follower, 'COMMAND', 'INFO', name)) as unknown[])[0] !== null;
    const reach = (await has('XNACK')) ? 'redis 8.8' : (await has('HPEXPIREAT')) ? 'field expiry' : 'redis 7';
    await untilConfirmed(this.source, follower, TIMEOUT_MS);
    const databases = Array.from({ length: databaseOf(reach) + 1 }, (_, database) => ['--db', String(database)]).flat();
    const only = reach === 'redis 8.8' ? [] : databases;
    const { code, stdout, stderr } = await kvorum('compare', this.source.address, follower.address, ...only);
    assert.equal(code, 0, `the follower with ${reach} differs:\n${stdout}${stderr}`);
    await assertNoFailedCommand(follower);
    const { slave_repl_offset: offset } = await infoOf(follower);
    return `${reach}: ${/\d+ keys/.exec(stdout.trim().split('\n').at(-1) ?? '')?.[0]} after ${offset} bytes`;
  }
}
