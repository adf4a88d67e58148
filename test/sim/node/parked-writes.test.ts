/** Reads and writes below quorum at a replica that has lost its majority while a journal is open, or while it recovers. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { hasJournalFor } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEY = '{a}key';
const LEVELS = ['one', 'available', 'session'] as const;

function hasJournal(stage: Stage, index: number): boolean {
  return hasJournalFor(must(stage.machines[index]?.node, 'it serves'), KEY);
}

/** Runs transactions on KEY and `other` until all replicas have a journal. Returns whether that happened. */
async function openJournal(stage: Stage, other: string): Promise<boolean> {
  const replicas = stage.replicasOf(KEY);
  for (let i = 0; i < 100; i++) {
    assert.equal(await stage.ask(must(replicas[0], 'a replica'), 'MSET', KEY, 'before', other, 'x'), '+OK');
    if (replicas.every((index) => hasJournal(stage, index))) return true;
  }
  return false;
}

async function expectWrites(stage: Stage, index: number): Promise<void> {
  assert.equal(await stage.ask(index, 'KV.WITH', 'one', 'GET', KEY), '$before');
  for (const level of LEVELS) {
    assert.equal(await stage.ask(index, 'KV.WITH', level, 'SET', KEY, level), '+OK', level);
    assert.equal(await stage.ask(index, 'KV.WITH', level, 'GET', KEY), `$${level}`);
  }
}

async function expectAfterHealing(stage: Stage, value: string): Promise<void> {
  for (const machine of stage.machines) machine.start();
  await stage.loop.advance(15_000);
  for (const index of stage.machines.keys()) assert.equal(await stage.ask(index, 'GET', KEY), value);
}

for (const [name, nodes, other] of [
  ['a wide journal', 3, '{b}other'],
  ['the journal of a slot', 3, '{a}other'],
  ['the journal of a slot among five nodes', 5, '{a}other'],
] as const) {
  for (const survivor of [0, 1]) {
    scenario(`with ${name} open, weak levels are served by replica ${survivor} alone`, async (seed) => {
      // At level `available` a write is answered from hints alone if the replica's disk stalls.
      const stage = (await Stage.open({ nodes, seed })).withFastDisks();
      const replicas = stage.replicasOf(KEY);
      const left = must(replicas[survivor], 'a replica');
      const asked = [...stage.machines.keys()].find((index) => !replicas.includes(index)) ?? left;
      assert.ok(await openJournal(stage, other));
      // The last entry is still pending at a replica that is not the writer.
      for (const index of replicas) if (index !== left) stage.machines[index]?.end('killed');
      await expectWrites(stage, asked);
      // The writer closes its own copy of the journal. Any other replica needs a majority for that.
      assert.equal(hasJournal(stage, left), survivor > 0);
      assert.match((await stage.ask(asked, 'GET', KEY)) ?? '', /^-NOQUORUM/);
      // The parked write is as durable as any other.
      stage.machines[left]?.end('power cut');
      stage.machines[left]?.start();
      await stage.loop.advance(3_000);
      assert.equal(await stage.ask(asked, 'KV.WITH', 'one', 'GET', KEY), '$session');
      await expectAfterHealing(stage, '$session');
      assert.deepEqual(stage.violations, []);
    });
  }
}

scenario('a weak write to a key with a journal is seen at quorum at once while the majority is there', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  assert.ok(await openJournal(stage, '{b}other'));
  assert.equal(await stage.ask(1, 'KV.WITH', 'available', 'SET', KEY, 'weak'), '+OK');
  assert.equal(await stage.ask(2, 'GET', KEY), '$weak');
});

scenario('a replica that recovers from a power loss alone takes writes at level one', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  for (const machine of stage.machines) machine.end('power cut');
  stage.machines[0]?.start();
  await stage.loop.advance(3_000);
  assert.ok(stage.recoveringSlots(0) > 0);
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', KEY, 'alone'), '+OK');
  await expectAfterHealing(stage, '$alone');
});

scenario('cluster-leases decides which journals are opened, and closes the others', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const allow = async (which: string): Promise<void> => {
    for (const index of [0, 1, 2])
      assert.equal(await stage.ask(index, 'CONFIG', 'SET', 'cluster-leases', which), '+OK');
  };
  await allow('no');
  assert.equal(await openJournal(stage, '{a}other'), false);
  await allow('slot');
  assert.equal(await openJournal(stage, '{b}other'), false);
  assert.equal(await openJournal(stage, '{a}other'), true);
  await allow('no');
  await stage.loop.advance(3_500);
  assert.equal(hasJournal(stage, 0), false);
});
