/** A node that is no replica of a lease sends each command once, also after the lease has got another home slot. */

import assert from 'node:assert/strict';
import { gatherLimits } from '../../../src/features/gathering/limits.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { kind } from '../../../src/repl/lease/lease-message.ts';
import { must } from '../../../src/util/assert.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { infoCounter } from '../../support/counters.ts';
import { leasesModule } from '../../../src/wiring/leases.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

// A decision then takes about a second.
gatherLimits.windowMs = 200;

const NODES = 5;
const CANDIDATES = times(2_000, (i) => `key${i}`);

const slotOf = (key: string): number => slotOfRow(rowOf(key));

class Scene {
  readonly stage: Stage;
  /** Keys in different slots of one replica set, which lacks slot 0. None is in the lowest slot of that set. */
  readonly keys: readonly [string, string];
  readonly replicas: readonly number[];
  readonly outsider: number;

  static async open(seed: number): Promise<Scene> {
    const stage = await Stage.open({ nodes: NODES, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 });
    await stage.withFastDisks().loop.advance(4_000);
    return new Scene(stage);
  }

  private constructor(stage: Stage) {
    this.stage = stage;
    const { spans } = clusterOf(must(stage.machines[0], 'a machine')).replica.journals;
    const span = must(
      spans.all().find(({ home }) => home > 0),
      'there are several replica sets',
    );
    const inside = CANDIDATES.filter((key) => span.has(slotOf(key)) && slotOf(key) !== span.home);
    const first = must(inside[0], 'the set has keys');
    this.keys = [first, inside.find((key) => slotOf(key) !== slotOf(first)) ?? first];
    this.replicas = stage.replicasOf(first);
    this.outsider = times(NODES, Number).findIndex((node) => !this.replicas.includes(node));
  }

  /** The home slot of the lease on the first key, or -1. */
  get home(): number {
    const { journals } = clusterOf(must(this.stage.machines[this.replicas[0] ?? 0], 'a machine')).replica;
    const slot = slotOf(this.keys[0]);
    return journals.leaseholderOf(slot) === undefined ? -1 : journals.homeOf(slot);
  }

  async transact(node: number, ...keys: string[]): Promise<void> {
    const reply = await this.stage.askAll(node, [['MULTI'], ...keys.map((key) => ['INCR', key]), ['EXEC']]);
    assert.match(reply ?? '', /^\[:\d+/);
  }

  async repeatUntil(isSo: () => boolean, what: string, work: () => Promise<void>): Promise<void> {
    for (const endMs = this.stage.nowMs + 20_000; !isSo(); await this.stage.loop.advance(10)) {
      assert.ok(this.stage.nowMs < endMs, `it never comes to this: ${what}`);
      await work();
    }
  }

  /** Checks that the lease runs all of the outsider's transactions, and does not keep postponing them. */
  async assertSentOnce(...keys: string[]): Promise<void> {
    const count = async (nodes: readonly number[], name: string): Promise<number> => {
      let sum = 0;
      for (const node of nodes) sum += infoCounter(await this.stage.ask(node, 'INFO', 'everything'), name);
      return sum;
    };
    const counts = async (): Promise<[number, number]> => [
      await count([this.outsider], 'forwards_postponed'),
      await count(this.replicas, 'journal_transactions'),
    ];
    for (let i = 0; i < 5; i++) await this.transact(this.outsider, ...keys);
    const [postponed, leased] = await counts();
    for (let i = 0; i < 20; i++) await this.transact(this.outsider, ...keys);
    const [postponedNow, leasedNow] = await counts();
    // A request is also postponed if it is slower than the window that its origin has guessed.
    assert.ok(postponedNow - postponed <= 3, `${postponedNow - postponed} requests were postponed`);
    assert.equal(leasedNow - leased, 20 + postponedNow - postponed);
  }
}

scenario('gathering moves a lower slot into a wide lease', async (seed) => {
  const scene = await Scene.open(seed);
  const { keys, outsider } = scene;
  const lowest = must(
    CANDIDATES.find((key) => slotOf(key) === 0),
    'slot 0 has a key',
  );
  const work = (): Promise<void> => scene.transact(outsider, ...keys);
  await scene.repeatUntil(() => scene.home > 0, 'a wide lease opens', work);
  await scene.assertSentOnce(...keys);
  await scene.repeatUntil(
    () => scene.home === 0,
    'the lease has the lowest slot',
    async () => {
      await work();
      // The outsider must not meet the new slot, or it would hear of the lease anew.
      await scene.transact(scene.replicas[0] ?? 0, ...keys, lowest);
    },
  );
  await scene.assertSentOnce(...keys);
});

scenario('a wide lease takes the place of the lease on one slot, at the same holder', async (seed) => {
  const scene = await Scene.open(seed);
  const { keys, outsider, stage } = scene;
  const tagged = [keys[0], `{${keys[0]}}other`];
  await scene.repeatUntil(
    () => scene.home === slotOf(keys[0]),
    'the slot has a lease',
    () => scene.transact(outsider, ...tagged),
  );
  await scene.assertSentOnce(...tagged);
  const holder = must(stage.machines[scene.replicas[0] ?? 0], 'a machine');
  const { home } = must(clusterOf(holder).replica.journals.spans.around(slotOf(keys[0])), 'the slot is not moving');
  const { leases } = partsOf(must(holder.node, 'it serves'), leasesModule);
  leases.hear({ kind: kind.OFFER, slot: home, version: ZERO_VERSION });
  await stage.until(() => scene.home === home, 'the wide lease opens');
  await scene.assertSentOnce(...tagged);
});
