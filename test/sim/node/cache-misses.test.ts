/** Every command with keys answers and writes the same whether its lookups, also those of its commit, miss or not. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { type Call, candidatesOf, commandTable, examplesOf, keysOf, type TableEntry } from '../../access/calls.ts';
import { resetting, TYPES } from '../../access/fixtures.ts';
import { Prng } from '../prng.ts';
import { ColdCache } from './cold-cache.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Their replies depend on chance or on the clock, so only their success is compared. */
const VARYING =
  /ts\.(?:in|de)crby|kv\.changeread|rand|^spop|ttl|time|expire|^xinfo|^xpending|^x(?:auto)?claim|^object|^getex|^p?setex|^hgetex|^hsetex|^kv\.get/;

/** An id that XADD has taken from the clock. */
const STREAM_ID = /\d{13}-\d+/g;

/** Moves a collection into cells, and a string into pieces. */
const LARGE = 'x'.repeat(5_000);

const SCRIPT = "redis.call('INCR', KEYS[1]) return redis.pcall(unpack(ARGV))";

const WAYS: Readonly<Record<string, (call: Call) => Call[]>> = {
  directly: (call) => [call],
  'in MULTI': (call) => [['MULTI'], ['INCR', 'app:runs'], call, ['EXEC']],
  'in a script': (call) => [['EVAL', SCRIPT, String(keysOf(call).length + 1), 'app:runs', ...keysOf(call), ...call]],
};

class Walk {
  readonly problems: string[] = [];
  misses = 0;
  private readonly stage: Stage;
  private readonly caches: ColdCache[];
  private isCold = false;

  constructor(stage: Stage, random: Prng) {
    this.stage = stage;
    const misses = (): boolean => this.isCold && random.chance(0.7) && ++this.misses > 0;
    this.caches = stage.machines.map(({ node }) => {
      const cache = new ColdCache({ loop: stage.loop, life: stage.loop.life(), random, misses });
      cache.cover(must(node, 'it serves').server.keyspace.store);
      return cache;
    });
  }

  async visit(entry: TableEntry): Promise<void> {
    for (const call of [...examplesOf(entry), ...(await this.workingCall(entry))]) {
      for (const [way, wrap] of Object.entries(WAYS)) {
        const warm = await this.outcomeOf(call, wrap(call), false);
        const cold = await this.outcomeOf(call, wrap(call), true);
        const shown = (parts: string[]): string =>
          VARYING.test(entry.name) ? `${parts[0]?.startsWith('-')} ${parts[1]}` : parts.join(' ');
        if (shown(warm) !== shown(cold))
          this.problems.push(
            `${call.join(' ')} ${way}: ${shown(cold)} instead of ${shown(warm)}`.replaceAll(LARGE, 'x'),
          );
      }
    }
  }

  async whenCold<T>(run: () => Promise<T>): Promise<T> {
    for (const cache of this.caches) cache.empty();
    this.isCold = true;
    const result = await run();
    this.isCold = false;
    return result;
  }

  /** Such a cursor would keep its tables on disk until the node restarts. */
  async leakedCursors(): Promise<number> {
    // The source of a copy that its receiver no longer needs closes its cursor after ten seconds.
    await this.stage.loop.advance(11_000);
    return this.caches.reduce((count, { interrupted }) => count + interrupted.size, 0);
  }

  /** Returns the command's shortest call, on the first type of key for which it succeeds. */
  private async workingCall(entry: TableEntry): Promise<Call[]> {
    for (const type of TYPES) {
      const call = must(candidatesOf(entry, type)[0], 'a command has a shortest call');
      if (!String(await this.stage.askAll(0, [...preparing(call), call])).startsWith('-')) return [call];
    }
    return [];
  }

  /** Returns the reply, how often the transaction or script has run, and the values of the keys. */
  private async outcomeOf(call: Call, commands: Call[], isCold: boolean): Promise<string[]> {
    const { stage } = this;
    await stage.askAll(0, preparing(call));
    const ask = (): Promise<unknown> => stage.askAll(0, commands);
    const reply = await (isCold ? this.whenCold(ask) : ask());
    const values = await stage.askAll(0, [['MULTI'], ...keysOf(call).map(reading), ['EXEC']]);
    return [reply, await stage.ask(0, 'GET', 'app:runs'), values].map((part) =>
      String(part).replaceAll(STREAM_ID, 'id'),
    );
  }
}

function preparing(call: Call): Call[] {
  const enlarged = (word: unknown): string => String(word).replaceAll('plain', LARGE);
  return [...new Set([...keysOf(call), 'app:runs'])].flatMap(resetting).map((words) => words.map(enlarged));
}

/** The dump of a stream contains the times of its deliveries. */
function reading(key: string): Call {
  return key === 'app:stream' ? ['XRANGE', key, '-', '+'] : ['DUMP', key];
}

async function walkTable(seed: number, nodes: number, policy?: readonly string[]): Promise<void> {
  const stage = (await Stage.open({ nodes, seed, appendfsync: 'no', hasSmallPieces: true })).withFastDisks();
  await stage.loop.advance(1_000);
  if (policy !== undefined) assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'app:', ...policy), '+OK');
  const walk = new Walk(stage, new Prng(seed).split('misses'));
  const entries = commandTable().filter(({ hasKeys, isAdmin }) => hasKeys && !isAdmin);
  for (const entry of entries) await walk.visit(entry);
  assert.equal([...walk.problems, ...stage.violations].join('\n'), '');
  assert.ok(walk.misses > entries.length, `only ${walk.misses} lookups have missed`);
  assert.equal(await walk.leakedCursors(), 0);
}

scenario('transactions that compete for a cold collection leave no cursor open', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, appendfsync: 'no' })).withFastDisks();
  const walk = new Walk(stage, new Prng(seed).split('misses'));
  await stage.ask(
    0,
    'ZADD',
    'scores',
    ...Array.from({ length: 500 }, (_, i) => [String(i), `member number ${i}`]).flat(),
  );
  const script = "redis.call('INCR', 'undeclared') return #redis.call('ZRANGEBYSCORE', KEYS[1], ARGV[1], ARGV[2])";
  const transaction = (round: number, ...range: string[]): Call[] =>
    round % 2 === 0
      ? [['MULTI'], ['INCR', 'runs'], ['ZRANGEBYSCORE', 'scores', ...range], ['EXEC']]
      : [['EVAL', script, '1', 'scores', ...range]];
  // The first rounds use locks, and the later ones a lease.
  for (let round = 0; round < 20; round++) {
    const replies = [0, 1, 2, 3].map((i) =>
      stage.beginAll(0, transaction(round, String(100 * i), String(100 * i + 9))),
    );
    await walk.whenCold(() => stage.loop.settle(Promise.all(replies)));
  }
  assert.equal(await stage.ask(2, 'MGET', 'runs', 'undeclared'), '[$40 $40]');
  assert.ok(walk.misses > 20);
  assert.equal(await walk.leakedCursors(), 0);
});

scenario('linked keys of a standalone node', (seed) => walkTable(seed, 1, ['CONFLICT', 'crdt']));
longScenario('ordinary keys of a standalone node', (seed) => walkTable(seed, 1));
longScenario('ordinary keys of a cluster', (seed) => walkTable(seed, 3));
longScenario('linked keys of a cluster', (seed) => walkTable(seed, 3, ['CONFLICT', 'crdt']));
