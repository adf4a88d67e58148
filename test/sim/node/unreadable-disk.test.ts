/** A disk that answers reads with EIO for a while ends no process and loses nothing. */

import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { must } from '../../../src/util/assert.ts';
import { text, times } from '../../bench/patterns/pattern.ts';
import { differingRows, rowsToCopy } from './equality.ts';
import { engineOf } from './inside-repair.ts';
import { repliesTo } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = 60;
const SETUP = ['KV.POLICY SET doc: CHANGES', 'FT.CREATE first PREFIX 1 doc: SCHEMA n NUMERIC'];
const CLUSTER_SETUP = [...SETUP, 'KV.POLICY SET cart: CONFLICT SIBLINGS', 'KV.POLICY SET cache: LEVEL available'];

/** `#` stands for a number. */
const FILLING = [
  `SET kept:# #${text(900)}`,
  `SET brief:# ${text(100)} PX 8000`,
  'HSET doc:# n #',
  'ZADD board # member:#',
  `RPUSH list ${text(100)}`,
  'SET cart:# #',
  'SET cache:# #',
  'SET old:# #',
];
const EVERYDAY = [
  'GET kept:#',
  'MGET kept:# kept:1#',
  'HINCRBY doc:# n 1',
  'ZINCRBY board 1 member:#',
  'ZRANK board member:#',
  'BLMOVE list other LEFT RIGHT 1',
  'SET cart:# new',
  'SET cache:# new',
  'DEL old:# old:1#',
];

/** Each of these reads much of the store, most of them in the background. */
const SCANS = [
  'DBSIZE',
  'SCAN 0 COUNT 100',
  'RANDOMKEY',
  'FT.SEARCH first *',
  'FT.CREATE second PREFIX 1 doc: SCHEMA n TAG',
  'KV.POLICY SET kept: ORDERED',
  'KV.DELPREFIX START old:',
  'CONFIG SET maxmemory-policy volatile-lru maxmemory 100mb',
  'KV.REPAIR START',
  'INFO everything',
];

const commandsOf = (lines: readonly string[], number = 0): string[][] =>
  lines.map((line) => line.replaceAll('#', String(number)).split(' '));

for (const nodes of [1, 3]) {
  for (const chance of [0.2, 1]) {
    scenario(`one of ${nodes} nodes survives while ${100 * chance} % of its disk reads fail`, async (seed) => {
      const stage = await Stage.open({ nodes, seed, later: 1, appendfsync: 'everysec' });
      const machine = must(stage.withFastDisks().machines[0], 'a machine');
      for (const words of commandsOf(nodes > 1 ? CLUSTER_SETUP : SETUP))
        assert.equal(await stage.ask(0, ...words), '+OK');
      await repliesTo(stage, 0, times(KEYS, (i) => commandsOf(FILLING, i)).flat());
      await stage.loop.settle(engineOf(machine).flush());
      // The restart empties the caches, and makes a member build its Merkle trees.
      machine.end('killed');
      machine.start();
      await stage.until(() => machine.node !== undefined, 'it has started');
      const { node, disk } = machine;

      disk.faults.readErrorChance = chance;
      const answers = async (at: number, commands: string[][]): Promise<void> => {
        for (const words of commands) assert.notEqual(await stage.ask(at, ...words), undefined, words.join(' '));
      };
      for (let i = 0; i < 3; i++) await answers(i % nodes, commandsOf(EVERYDAY, i));
      await answers(0, commandsOf(SCANS));
      if (nodes > 1) stage.machines[nodes]?.start();
      await stage.loop.advance(10_000);
      // An unhandled rejection fails the test in the next real tick.
      await setImmediate();
      assert.ok(machine.node === node, 'the node has ended');
      assert.ok(disk.injected.readError > 0);

      disk.faults.readErrorChance = 0;
      if (nodes > 1) {
        await stage.settled([0, 1, 2, 3], 4);
        const members = stage.machines.map((each) => must(each.node, 'it serves'));
        await stage.until(() => rowsToCopy(members) === undefined, 'nothing is left to copy', 100);
        assert.deepEqual(await stage.loop.settle(differingRows(members)), []);
      }
      assert.deepEqual(
        await repliesTo(
          stage,
          0,
          times(KEYS, (i) => ['GET', `kept:${i}`]),
        ),
        times(KEYS, (i) => `$${i}${text(900)}`),
      );
      assert.deepEqual(stage.violations, []);
    });
  }
}
