/**
 * One run of the differential test of REPLICAOF. Random commands go to a real source, which Kvorum and real replicas
 * follow. Each phase has one fault, and ends with a comparison: a later full synchronization would hide a difference.
 *
 * The seed decides the commands and the faults. When a key expires, and so what a command finds, depends on timing.
 */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

import { SeededRandom } from '../../crash/seeded-random.ts';
import { ClusterProcess, startNodes } from '../../support/cluster-process.ts';
import { until } from '../../support/until.ts';
import { ask, type At, untilCaughtUp } from '../replication-support.ts';
import { type Contents, contentsOf, differencesOf, type ReadOptions } from './contents.ts';
import { type Shape, Source, TAGS } from './source.ts';
import { DATABASES, SHORT_EXPIRY_MS, Workload } from './workload.ts';

const FAULTS = {
  /** The follower stands still for longer than the short expiries last. */
  pause: ['single', 'replica', 'cluster'],
  cut: ['single', 'replica', 'cluster'],
  /** The source forgets its history, so a full synchronization follows. */
  resync: ['single', 'replica', 'cluster'],
  restart: ['single', 'replica', 'cluster'],
  crash: ['single', 'replica', 'cluster'],
  /** Another node of Kvorum restarts. With one node, nothing happens. */
  'peer-restart': ['single', 'replica', 'cluster'],
  'source-restart': ['single', 'replica'],
  failover: ['cluster'],
  'new-master': ['cluster'],
} as const satisfies Record<string, readonly Shape[]>;

export type Fault = keyof typeof FAULTS;

const BATCH = 40;

/** A deadline may pass between the readings of two servers, so a difference has to show this often. */
const COMPARISONS = 3;

export interface RunOptions {
  readonly program: string;
  readonly shape: Shape;
  readonly nodes: number;
  readonly seed: number;
  /** The faults of the phases; or their number, and then each fault comes once before any comes again. */
  readonly phases: readonly Fault[] | number;
  /** Commands in each phase. */
  readonly commands: number;
  readonly say?: (line: string) => void;
}

/** Rejects with the differences, or with the reason why Kvorum has stopped following. */
export async function runDifferential(options: RunOptions): Promise<void> {
  // Each server has a listener that kills it at the exit.
  process.setMaxListeners(0);
  const source = new Source(options.program, options.shape);
  const { nodes } = options;
  const kvorum = await startNodes({ nodes });
  try {
    await source.start();
    await new Run(options, source, kvorum).run();
  } catch (error) {
    options.say?.(`the end of the follower's log:\n${kvorum.node(0).output.slice(-2000)}`);
    throw error;
  } finally {
    await source.stop();
    await Promise.all(kvorum.nodes.map((node) => node.kill().then(() => node.removeDirectory())));
  }
}

class Run {
  private readonly options: RunOptions;
  private readonly source: Source;
  private readonly kvorum: ClusterProcess;
  private readonly random: SeededRandom;
  private readonly workload: Workload;
  private readonly databases: number;

  constructor(options: RunOptions, source: Source, kvorum: ClusterProcess) {
    this.options = options;
    this.source = source;
    this.kvorum = kvorum;
    this.random = new SeededRandom(options.seed);
    this.workload = new Workload(this.random, options.nodes === 1);
    this.databases = options.shape === 'cluster' ? 1 : DATABASES;
  }

  async run(): Promise<void> {
    const { source, kvorum, options } = this;
    const half = options.commands / 2;
    await this.write(half);
    assert.equal(await ask(kvorum.node(0), 'REPLICAOF', '127.0.0.1', source.first.followed.port), 'OK');
    await this.write(half);
    await this.compare('first copy');
    for (const [i, fault] of this.faults().entries()) {
      await this.write(half / 2);
      await this.inject(fault, () => this.write(half));
      await this.write(half / 2);
      await this.compare(`phase ${i + 1}, ${fault}`);
    }
    await until('the promotion succeeds', async () => {
      const reply = await ask(kvorum.node(0), 'REPLICAOF', 'NO', 'ONE');
      // A follower that has just restarted may only now find that a master has left.
      assert.match(String(reply), /^OK$|the masters of the source have just changed/);
      return reply === 'OK';
    });
    await this.checkSame('after promotion', async () => {});
  }

  private faults(): readonly Fault[] {
    const { phases, shape } = this.options;
    if (typeof phases !== 'number') return phases;
    const all = (Object.keys(FAULTS) as Fault[]).filter((fault) => FAULTS[fault].some((each) => each === shape));
    const left: Fault[] = [];
    return Array.from({ length: phases }, () => {
      if (left.length === 0) left.push(...all);
      return left.splice(this.random.below(left.length), 1)[0] as Fault;
    });
  }

  private async inject(fault: Fault, write: () => Promise<void>): Promise<void> {
    const { source, kvorum, random } = this;
    if (fault === 'pause') {
      kvorum.node(0).signal('SIGSTOP');
      await write();
      await sleep(SHORT_EXPIRY_MS);
      kvorum.node(0).signal('SIGCONT');
      return;
    }
    if (fault === 'restart' || fault === 'crash') await this.restart(0, fault === 'crash', write);
    else if (fault === 'peer-restart' && kvorum.nodes.length > 1) await this.restart(1, false, write);
    else {
      if (fault === 'cut' || fault === 'resync') await source.cut(random, fault === 'resync');
      else if (fault === 'source-restart') await source.restart();
      else if (fault === 'failover') await source.failOver(random);
      else if (fault === 'new-master') await source.addShard();
      await write();
    }
  }

  private async restart(i: number, crashes: boolean, meanwhile: () => Promise<void>): Promise<void> {
    if (crashes) await this.kvorum.node(i).kill();
    await this.kvorum.restart(i, {}, meanwhile);
  }

  private async write(count: number): Promise<void> {
    const { source, workload, random } = this;
    for (let done = 0; done < count; done += BATCH) {
      const tag = random.pick(TAGS);
      const commands = await source.tagged(
        tag,
        Array.from({ length: BATCH }, () => workload.next()),
      );
      const script = workload.script(tag, commands.splice(0, random.below(8)));
      await source.send(tag, [script, ...commands, ['EXEC']]);
      if (random.next() < 0.05) await source.sendToAll(workload.functionCommand());
      if (source.shape === 'cluster' && random.next() < 0.5) await source.reshard(random);
    }
  }

  private async compare(when: string): Promise<void> {
    const { source, kvorum } = this;
    // A replica does not serve the keys of a slot that its master is still importing.
    await source.finishMove();
    await sleep(SHORT_EXPIRY_MS);
    await this.checkSame(when, async () => {
      await source.expireKeys(this.databases);
      await source.untilReplicated();
      await untilCaughtUp(
        kvorum.node(0),
        source.shards.map(({ followed }) => followed),
      );
    });
  }

  private async checkSame(when: string, prepare: () => Promise<void>): Promise<void> {
    const replicas = this.source.shards.map(({ replica }) => replica);
    const reader: At = this.kvorum.node(this.random.below(this.kvorum.nodes.length));
    const { shape } = this.source;
    const read = { databases: this.databases, hasGroupDetails: shape === 'replica' };
    for (let attempt = 1; ; attempt++) {
      await prepare();
      const expected = await contentsOf(replicas, { ...read, areShards: shape === 'cluster' });
      const got = await contentsOf([reader], read);
      if (differencesOf(expected, got).length > 0) await this.correctReplicas(expected, got, read);
      const differences = differencesOf(expected, got);
      if (differences.length === 0) {
        this.options.say?.(`${when}: ${expected.size - this.databases} keys and libraries are the same`);
        return;
      }
      const shown = differences.slice(0, 5).join('\n');
      assert.ok(attempt < COMPARISONS, `${when}: ${differences.length} differences\n${shown}`);
      await sleep(SHORT_EXPIRY_MS);
    }
  }

  /**
   * A lagging replica of Redis 8.8 ignores an HPERSIST that arrives after the field's deadline, and so loses a field that
   * its master keeps. Where Kvorum agrees with the master, the master's value is the expected one.
   */
  private async correctReplicas(expected: Contents, got: Contents, read: ReadOptions): Promise<void> {
    const masters = this.source.shards.map(({ master }) => master);
    for (const [name, text] of await contentsOf(masters, read)) {
      if (got.get(name) !== text || expected.get(name) === text) continue;
      this.options.say?.(`the real replica differs from its master and from Kvorum in ${name}`);
      expected.set(name, text);
    }
  }
}
