import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Connection, Network, Timers } from '../../src/env/env.ts';
import { ShardReach, type ShardReachOptions } from '../../src/wiring/shard-reach/shard-reach.ts';
import type { DurableValues } from '../../src/schema/durable-values.ts';
import type { Topology } from '../../src/cluster/topology.ts';
import { silent } from '../support/silent-log.ts';
import { testEnv } from '../support/test-jobs.ts';

const REACHED = true;
const NOT_REACHED = false;

/** Timers whose only interval ends when `tick` is called. */
class Ticks {
  tick = (): void => undefined;
  readonly timers = {
    every: (_ms: number, run: () => void) => {
      this.tick = run;
      return { cancel: () => undefined };
    },
  } as unknown as Timers;
}

class Values implements DurableValues {
  private readonly values = new Map<string, Uint8Array>();

  getValue(name: string): Uint8Array | undefined {
    return this.values.get(name);
  }

  async setValue(name: string, value: Uint8Array): Promise<void> {
    this.values.set(name, value);
  }
}

/** A node that tells shard port 11379 because nobody has configured it, and what the other members answer. */
function nodeWith(ticks: Ticks, values: Values, answers: () => readonly boolean[]): ShardReach {
  const options = {
    env: testEnv({ timers: ticks.timers, log: silent, network: undefined as unknown as Network }),
    values,
    keeper: { topology: undefined },
    askNeighbours: async () => [...answers()],
    ports: (mayGuess) => ({ plain: 6379, tls: 0, shard: mayGuess(11379) ? 11379 : 0, shardTls: 0 }),
  } satisfies ShardReachOptions;
  const reach = new ShardReach(options);
  reach.start();
  return reach;
}

void test('a shard port that no member reaches is not told, until one reaches it', async () => {
  const ticks = new Ticks();
  const values = new Values();
  let answers: readonly boolean[] = [];
  const reach = nodeWith(ticks, values, () => answers);
  const after = async (seconds: number): Promise<number> => {
    for (let i = 0; i < seconds; i++) {
      ticks.tick();
      await new Promise((resolve) => setImmediate(resolve));
    }
    return reach.told().shard;
  };
  // Nobody is there, or all are of an earlier release.
  assert.equal(await after(5), 11379);
  // One failure may be chance, and one member that reaches it is enough.
  answers = [NOT_REACHED, NOT_REACHED];
  assert.equal(await after(1), 11379);
  answers = [NOT_REACHED, REACHED];
  assert.equal(await after(1), 11379);
  answers = [NOT_REACHED, NOT_REACHED];
  assert.equal(await after(65), 0);
  assert.equal(nodeWith(new Ticks(), values, () => []).told().shard, 0, 'also after a restart');
  answers = [NOT_REACHED, REACHED];
  assert.equal(await after(12), 11379);
  reach.close();
});

void test('a member tries the port at the host of the one that asks, and no other', async () => {
  const tried: string[] = [];
  const network = {
    connect({ host, port, onOpen, onFail }: Parameters<Network['connect']>[0]) {
      tried.push(`${host}:${port}`);
      if (port === 11379) onOpen({ destroy: () => undefined } as unknown as Connection);
      else onFail(new Error('refused'));
    },
  } as unknown as Network;
  const topology = { members: [{ identity: 'a', host: '10.0.0.1' }] } as unknown as Topology;
  const reach = new ShardReach({
    env: testEnv({ timers: new Ticks().timers, log: silent, network }),
    values: new Values(),
    keeper: { topology },
    askNeighbours: async () => [],
    ports: () => ({ plain: 0, tls: 0, shard: 0, shardTls: 0 }),
  });
  assert.deepEqual(await reach.connects('a', 11379), REACHED);
  assert.deepEqual(await reach.connects('a', 11380), NOT_REACHED);
  assert.deepEqual(await reach.connects('stranger', 11379), NOT_REACHED);
  assert.deepEqual(tried, ['10.0.0.1:11379', '10.0.0.1:11380']);
});
