/** `kvorum repair` and `kvorum backup --force` on damaged files: no older value comes back unless its key is named. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Backups, FIRST_INDEX } from './backups.ts';
import { engineOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { MemoryBucket } from './memory-bucket.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Such a value goes into a blob file. */
const large = (text: string): string => text.padEnd(4_000, '.');

const NAMES = Array.from({ length: 400 }, (_, i) => `k${i}`);

type Commands = readonly (readonly string[])[];

/** Returns nodes that have the first commands' records in the last level, and those of the second in level 0. */
async function layered(seed: number, nodes: number, older: Commands, newer: Commands): Promise<[Stage, Machine]> {
  const stage = (await Stage.open({ nodes, seed, requestTimeoutMs: 5_000 })).withFastDisks();
  await stage.until(() => stage.machines.every((machine) => engineOf(machine).formats.request()), 'blob files', 100);
  for (const commands of [older, newer]) {
    await stage.askAll(0, commands);
    await stage.loop.advance(500);
    for (const engine of stage.machines.map(engineOf))
      await stage.loop.settle(commands === older ? engine.compact() : engine.flush());
  }
  return [stage, must(stage.machines[0], 'a machine')];
}

/** Flips a bit of the text in the newest file that has it, or of that file's footer. */
function damage({ disk }: Machine, text: string, where: 'block' | 'footer' = 'block'): void {
  const offsetIn = (path: string): number => Buffer.from(disk.contentOf(path)).indexOf(text);
  const path = must(
    disk.paths.toSorted().findLast((each) => each.endsWith('.sst') && offsetIn(each) >= 0),
    `a file has ${text}`,
  );
  disk.corrupt(path, where === 'block' ? offsetIn(path) : disk.contentOf(path).length - 1, 1);
}

async function start(stage: Stage, machine: Machine): Promise<void> {
  machine.start();
  await stage.until(() => machine.node !== undefined, 'the node serves', 1);
}

/** Returns the list of affected keys. */
async function repaired(stage: Stage, machine: Machine): Promise<string> {
  machine.end('killed');
  assert.match(await stage.loop.settle(machine.repair()), /^WARNING: .*older values/m);
  assert.match(await stage.loop.settle(machine.repair()), /nothing had to be repaired\nWARNING/);
  await start(stage, machine);
  return Buffer.from(machine.disk.contentOf('/data/lost/keys.txt')).toString();
}

/** Starts the node FIRST_INDEX on a forced backup, and returns what the tools have printed. */
async function restored(stage: Stage, { name }: Machine, backups = new Backups(stage)): Promise<string> {
  await start(stage, await stage.loop.settle(backups.copy(name, { force: true })));
  return stage.events.join('\n');
}

function withBlobs(seed: number, nodes: number): Promise<[Stage, Machine]> {
  const writes = (word: string): Commands => [
    ['SET', 'grant', large(`${word} string`)],
    ['HSET', 'grants', ...NAMES.slice(0, 80).flatMap((name) => [name, large(`${word} ${name}`)])],
    ['SET', 'other', large(`${word} other`)],
  ];
  return layered(seed, nodes, writes('ALLOWED'), writes('REVOKED'));
}

scenario('a repair names a damaged value or element, and does not put the previous one in its place', async (seed) => {
  const [stage, machine] = await withBlobs(seed, 1);
  for (const text of ['REVOKED string', 'REVOKED k7.', 'ALLOWED other']) damage(machine, text);
  assert.deepEqual((await repaired(stage, machine)).trimEnd().split('\n').sort(), [
    'lost, wholly or in part: database 0, key "grant"',
    'lost, wholly or in part: database 0, key "grants"',
  ]);
  assert.doesNotMatch(`${await stage.ask(0, 'GET', 'grant')} ${await stage.ask(0, 'HGETALL', 'grants')}`, /ALLOWED/);
  assert.equal(await stage.ask(0, 'HGET', 'grants', 'k8'), `$${large('REVOKED k8')}`);
  assert.equal(await stage.ask(0, 'GET', 'other'), `$${large('REVOKED other')}`);
  assert.match(String(await stage.ask(0, 'KV.EVENTS', 'KIND', 'repair')), /may have older values/);
  // A key without its value would keep every later backup from being restored.
  await restored(stage, machine);
  for (const at of [0, FIRST_INDEX]) assert.equal(await stage.ask(at, 'DBSIZE'), ':2');
});

for (const place of ['a folder', 'an encrypted bucket']) {
  scenario(`a forced backup to ${place} has all but the damaged keys, and names those`, async (seed) => {
    const [stage, machine] = await withBlobs(seed, 1);
    for (const text of ['REVOKED string', 'REVOKED k7.', 'ALLOWED other']) damage(machine, text);
    const backups =
      place === 'a folder' ? new Backups(stage) : new Backups(stage, new MemoryBucket(), new Uint8Array(32));
    await assert.rejects(stage.loop.settle(backups.copy(machine.name)), /no node could be copied/);
    const text = await restored(stage, machine, backups);
    assert.match(text, /NOT COMPLETE: .* 2 slots may be missing(?:\n.*left out: database 0, key "grants?"){2}/);
    assert.equal(await stage.ask(FIRST_INDEX + 1, 'DBSIZE'), ':1');
    assert.equal(await stage.ask(FIRST_INDEX + 1, 'GET', 'other'), `$${large('REVOKED other')}`);
  });
}

scenario('a forced backup is complete if each replica has lost another key', async (seed) => {
  const [stage, machine] = await withBlobs(seed, 3);
  for (const [i, text] of ['k7.', 'string', 'other'].entries())
    damage(must(stage.machines[i], 'a machine'), `REVOKED ${text}`);
  const text = await restored(stage, machine);
  assert.equal(text.match(/left out/g)?.length, 3);
  assert.doesNotMatch(text, /NOT COMPLETE/);
  assert.equal(await stage.ask(FIRST_INDEX, 'GET', 'grant'), `$${large('REVOKED string')}`);
  assert.equal(await stage.ask(FIRST_INDEX, 'HGET', 'grants', 'k7'), `$${large('REVOKED k7')}`);
});

for (const [text, where] of [
  ['new k100', 'block'],
  ['new field k100', 'block'],
  ['new k100', 'footer'],
] as const) {
  scenario(`after damage to the ${where} with "${text}", each changed key is named or left out`, async (seed) => {
    const fields = (word: string): string[] => NAMES.flatMap((name) => [name, `${word} field ${name}`.padEnd(80)]);
    const [stage, machine] = await layered(
      seed,
      1,
      [...NAMES.map((name) => ['SET', name, 'old']), ['HSET', 'hash', ...fields('old')]],
      [
        ...NAMES.slice(0, 200).map((name) => ['SET', name, `new ${name}`.padEnd(80)]),
        ['DEL', ...NAMES.slice(200, 300)],
        ['HSET', 'hash', ...fields('new')],
      ],
    );
    const read = (at: number, key: string): Promise<unknown> => stage.ask(at, key === 'hash' ? 'HGETALL' : 'GET', key);
    const right = new Map<string, unknown>();
    for (const key of [...NAMES, 'hash']) right.set(key, await read(0, key));
    damage(machine, text, where);
    const leftOut = await restored(stage, machine);
    const named = await repaired(stage, machine);
    let changed = 0;
    for (const [key, value] of right) {
      if (leftOut.includes(`key "${key}"`)) assert.equal(await stage.ask(FIRST_INDEX, 'EXISTS', key), ':0');
      else assert.equal(await read(FIRST_INDEX, key), value, key);
      if ((await read(0, key)) === value) continue;
      changed++;
      assert.ok(named.includes(`may have an older value: database 0, key "${key}"`), key);
    }
    assert.ok(changed > 0);
    // The table's filter clears the keys that it never had, apart from a few false positives.
    if (where === 'block') assert.ok(named.split('\n').length < changed + 6, named);
  });
}

scenario('a repair says that a lost flush marker may bring keys back', async (seed) => {
  const older = [
    ['SET', 'kept', 'v'],
    ['SELECT', '1'],
    ['SET', 'gone', 'v'],
  ];
  const [stage, machine] = await layered(seed, 1, older, [['SELECT', '1'], ['FLUSHDB']]);
  damage(machine, 'flush');
  assert.match(await repaired(stage, machine), /FLUSHDB.* may be undone/);
});
