/** One cluster in several data centres: long round trips, local reads, and the loss of a centre. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Centres, incrementAll, KEYS, machineOf, together, topologyAt, TRANSFER, Transfers } from './centres.ts';
import { clusterOf, idOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { expectLogErrors } from '../../support/log-errors.ts';

expectLogErrors(/declared this node's data centre lost/);

const THREE_COPIES = { centres: ['east', 'east', 'west', 'west'], replicas: 3 };
const SIX_COPIES = { centres: ['east', 'east', 'east', 'west', 'west', 'west'], replicas: 6 };

/** Returns the centre that has a majority of the voters, and the other one. */
async function sidesOf(centres: Centres): Promise<{ strong: string; weak: string }> {
  const strong = await centres.field(0, 'cluster_centres_critical_for_topology');
  return { strong, weak: strong === 'east' ? 'west' : 'east' };
}

scenario('with 200 ms between three centres, every kind of command works and no node seems to fail', async (seed) => {
  const centres = await Centres.open({ seed, centres: ['a', 'b', 'c'], replicas: 3 });
  const { stage } = centres;
  centres.distance(200);
  await stage.loop.advance(15_000);
  let failures = 0;
  for (const { node } of stage.machines) clusterOf(must(node, 'it serves'))?.bus.onHealth(() => failures++);
  assert.equal(await centres.field(0, 'cluster_centres_critical_for_slots'), '');
  const steps: [commands: string, reply: string][] = [
    ['SET s 1; INCR s; GET s', '$2'],
    ['MSET a 1 b 2; MGET a b', '[$1 $2]'],
    ['WATCH a; MULTI; INCR a; INCR b; EXEC', '[:2 :3]'],
    ['MSET a 7 b 8; KV.WITH one GET b', '$8'],
    ['RENAME a c; DEL b c', ':2'],
    ['RPUSH l x y; BLMOVE l m LEFT LEFT 1', '$x'],
    ['SET w 1; WAIT 2 2000', ':2'],
    ['SET w 2; WAITAOF 1 2 3000', '[:1 :2]'],
    ['KV.WITH all SET w 3; KV.WITH each-quorum GET w', '$3'],
    ['KV.POLICY SET cart: conflict siblings', '+OK'],
    ['JSON.SET j $ 1', '+OK'],
    ['FT.CREATE i PREFIX 1 h SCHEMA n NUMERIC; HSET h n 1; FT.SEARCH i * NOCONTENT', '[:1 $h]'],
    ['ACL SETUSER u on', '+OK'],
    ['KEYS s*', '[$s]'],
    ['FLUSHALL; DBSIZE', ':0'],
  ];
  for (const [i, [text, reply]] of steps.entries()) {
    const commands = text.split('; ').map((command) => command.split(' '));
    assert.equal(await stage.askAll(i % 3, commands), reply, text);
  }
  // All centres contend for a counter, for two keys in one slot, and for two in different slots.
  const rounds = 6;
  const contend = async (index: number, ...words: string[]): Promise<void> => {
    for (let i = 0; i < rounds; i++) assert.match(String(await stage.begin(index, ...words)), /^:/, words.join(' '));
  };
  const clients = [0, 1, 2].flatMap((index) => [
    contend(index, 'INCR', 'n'),
    contend(index, 'EVAL', TRANSFER, '2', '{t}from', '{t}to'),
    contend(index, 'EVAL', TRANSFER, '2', 'from', 'to'),
  ]);
  await stage.loop.settle(Promise.all(clients));
  assert.equal(await stage.ask(0, 'MGET', 'n', '{t}to', 'to'), `[$${3 * rounds} $${3 * rounds} $${3 * rounds}]`);
  assert.equal(failures, 0);
  assert.deepEqual(stage.violations, []);
});

scenario('a read at local-quorum asks other centres only when its own cannot answer', async (seed) => {
  const centres = await Centres.open({ seed, ...SIX_COPIES });
  const { stage } = centres;
  assert.equal(await stage.ask(0, 'KV.WITH', 'all', 'SET', 'key', 'v'), '+OK');
  centres.distance(60);
  const read = (key: string): ReturnType<Centres['timed']> => centres.timed(0, ['KV.WITH', 'local-quorum', 'GET', key]);
  // The round trips have not been measured since they grew, so only the names of the centres tell what is near.
  for (const [key, expected] of [
    ['key', '$v'],
    ['absent', 'nil'],
  ] as const) {
    for (let i = 0; i < 8; i++) {
      const { reply, ms } = await read(key);
      assert.ok(reply === expected && ms < 30, `${key}: ${reply} after ${ms} ms`);
    }
  }
  machineOf(stage, 1).end('killed');
  assert.ok((await read('key')).ms < 30);
  machineOf(stage, 2).end('killed');
  assert.equal((await read('key')).reply, '$v');
});

for (const [copies, shape] of [
  ['three', THREE_COPIES],
  ['six', SIX_COPIES],
] as const) {
  scenario(`with ${copies} copies, the centre without a majority of voters takes over all keys`, async (seed) => {
    const centres = await Centres.open({ seed, ...shape });
    const { stage } = centres;
    const { strong, weak } = await sidesOf(centres);
    const [survivors, lost] = [centres.of(weak), centres.of(strong)];
    const [first = 0, second = 0] = survivors;
    const [doomed = 0] = lost;
    assert.equal(await centres.field(0, 'cluster_centres_critical_for_slots'), 'east,west');
    await incrementAll(stage, doomed, 1);
    assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'CONFIRM', strong)), /^-ERR .* is not lost/);
    assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'CONFIRM', weak)), /^-ERR .* its own data centre/);
    assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'CONFIRM', 'north')), /^-ERR no member is in/);

    // The centre is lost while it holds locks and leases.
    const transfers = await Transfers.start(stage, doomed, 7);
    for (const index of lost) machineOf(stage, index).end('power cut');
    await stage.loop.advance(3_000);
    assert.ok(stage.events.some((event) => event.includes('warn: the loss of one data centre would stop')));
    const lostId = topologyAt(stage, first).members.find(({ dataCentre }) => dataCentre === strong)?.identity ?? '';
    assert.match(String(await stage.ask(first, 'CLUSTER', 'FORGET', lostId)), /^-ERR .*KV.FORGETCENTRE DRYRUN/);
    const { epoch } = topologyAt(stage, first);
    assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'DRYRUN', strong)), /\$slots-at-risk :[1-9]/);
    assert.equal(topologyAt(stage, first).epoch, epoch);

    assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'CONFIRM', strong)), /^\[\$dry-run :0 \$lost \[\$10/);
    await incrementAll(stage, second, 2);
    await transfers.check(second);
    assert.match(String(await stage.ask(second, 'KV.FORGETCENTRE', 'CONFIRM', strong)), /\$lost \[\]/);
    await stage.settled(survivors, survivors.length);
    await incrementAll(stage, first, 3);
    assert.deepEqual(stage.violations, []);
  });
}

scenario('a centre that was only cut off, and went on alone, stays out after an interrupted command', async (seed) => {
  const centres = await Centres.open({ seed, ...THREE_COPIES });
  const { stage } = centres;
  const { strong, weak } = await sidesOf(centres);
  const [survivors, lost] = [centres.of(weak), centres.of(strong)];
  const [first = 0, second = 0] = survivors;
  const [doomed = 0] = lost;
  await incrementAll(stage, doomed, 1);
  centres.cut();
  await stage.loop.advance(1_000);
  for (let i = 0; i < 12; i++)
    assert.equal(await stage.ask(doomed, 'KV.POLICY', 'SET', `p${i}`, 'level', 'one'), '+OK');
  await together(
    stage,
    doomed,
    KEYS.map((key) => ['KV.WITH', 'one', 'SET', key, 'from the lost side']),
  );

  machineOf(stage, second).end('killed');
  assert.match(String(await stage.ask(first, 'KV.FORGETCENTRE', 'CONFIRM', strong)), /^-TRYAGAIN .* does not answer/);
  const restart = async (): Promise<void> => {
    for (const index of survivors) machineOf(stage, index).start();
    const isMet = (index: number): boolean => {
      const { node } = machineOf(stage, index);
      const others = survivors.filter((other) => other !== index).map((other) => idOf(machineOf(stage, other).node));
      return node !== undefined && others.every((id) => clusterOf(node)?.bus.isHealthy(id ?? '') === true);
    };
    await stage.until(() => survivors.every(isMet), 'the survivors meet', 10);
    // A node that has just started cannot issue ballots until the wall clock has passed its stored ceiling.
    await stage.loop.advance(7_000);
  };
  await restart();
  void stage.begin(first, 'KV.FORGETCENTRE', 'CONFIRM', strong);
  const fences = (): number => stage.events.filter((event) => event.includes('refuses the lost members')).length;
  await stage.until(() => fences() === survivors.length, 'the survivors fence');
  await stage.loop.advance(seed % 8);
  for (const index of survivors) machineOf(stage, index).end('killed');
  await restart();
  assert.match(String(await stage.ask(second, 'KV.FORGETCENTRE', 'CONFIRM', strong)), /^\[\$dry-run :0/);
  await incrementAll(stage, first, 2);
  assert.ok(topologyAt(stage, doomed).epoch > topologyAt(stage, first).epoch);

  stage.network.mendAll();
  await stage.until(() => lost.every((index) => machineOf(stage, index).fatals > 0), 'the lost nodes exit', 10);
  // A supervisor starts them again, with no more success.
  await stage.loop.advance(500);
  for (const index of lost) machineOf(stage, index).end('killed');
  assert.ok(stage.violations.every((each) => each.endsWith('has ended by itself')));
  await incrementAll(stage, second, 3);
  assert.deepEqual(topologyAt(stage, first).policies, []);

  // With an empty directory, a machine joins again. Its seed is the next machine.
  const returning = must(
    lost.find((index) => survivors.includes((index + 1) % 4)),
    'a seed survives',
  );
  machineOf(stage, returning).loseDisk();
  machineOf(stage, returning).start();
  await stage.settled([...survivors, returning], 3);
  await incrementAll(stage, returning, 4);
});
