/** A node tests its health when it is asked to, and its errors say what is wrong with the members. */

import assert from 'node:assert/strict';
import { NO_QUORUM } from '../../../src/commands/errors-cluster.ts';
import { must } from '../../../src/util/assert.ts';
import { hasRows } from '../../../src/wiring/topology/own-rows.ts';
import { engineOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

for (const nodes of [1, 3]) {
  scenario(`INFO health writes a row that nobody sees and that does not stay, on ${nodes} nodes`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed })).withFastDisks();
    const machine = must(stage.machines[0], 'a machine');
    assert.equal(await stage.ask(0, 'ACL', 'SETUSER', 'watcher', 'on', 'nopass', '+info'), '+OK');
    await stage.loop.advance(5_000);
    const before = engineOf(machine).lastSequence;
    assert.doesNotMatch(String(await stage.ask(0, 'INFO', 'everything')), /write_test/);
    assert.equal(engineOf(machine).lastSequence, before);
    assert.match(
      String(
        await stage.askAll(0, [
          ['AUTH', 'watcher', 'x'],
          ['INFO', 'health'],
        ]),
      ),
      /write_test:ok/,
    );
    assert.ok(engineOf(machine).lastSequence > before);
    assert.equal(await stage.ask(0, 'DBSIZE'), ':0');
    assert.match(String(await stage.askAll(0, [['MULTI'], ['INFO', 'health'], ['EXEC']])), /^\[/);
    assert.doesNotMatch(String(await stage.ask(0, 'EVAL', "return redis.call('INFO', 'health')", '0')), /^-/);
  });
}

scenario('a node that has tested its health still counts as empty, and fails the test without space', async (seed) => {
  const stage = await Stage.open({ nodes: 1, seed });
  const machine = must(stage.machines[0], 'a machine');
  assert.match(String(await stage.ask(0, 'INFO', 'health')), /write_test:ok/);
  assert.ok(!hasRows(must(machine.node, 'it serves').server.keyspace.state));
  machine.disk.capacityBytes = 0;
  await stage.loop.advance(2_000);
  assert.match(String(await stage.ask(0, 'INFO', 'health')), /write_test:.*the disk is full/);
});

scenario(
  'the test fails without a quorum, and errors name the members that are silent, full or recovering',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
    const [second, third] = [must(stage.machines[1], 'a machine'), must(stage.machines[2], 'a machine')];
    assert.equal(await stage.ask(0, 'SET', 'key', '1'), '+OK');
    await stage.loop.advance(3_000);
    second.disk.capacityBytes = second.disk.usedBytes + 2_500_000;
    third.end('killed');
    await stage.loop.advance(3_000);
    assert.match(
      String(await stage.ask(0, 'KV.WITH', 'all', 'GET', 'key')),
      /^-NOQUORUM .* \(.*10\.0\.0\.2:6379 is full/,
    );
    second.disk.capacityBytes = Infinity;
    second.end('power cut');
    await stage.loop.advance(1_000);
    assert.match(String(await stage.ask(0, 'INFO', 'health')), /write_test:(?:NOQUORUM|it takes more)/);
    second.start();
    await stage.loop.advance(3_000);
    const error = String(await stage.ask(0, 'INCR', 'key'));
    assert.ok(error.startsWith(`-${NO_QUORUM} (`), error);
    assert.match(error, /10\.0\.0\.2:6379 is recovering/);
    assert.match(error, /10\.0\.0\.3:6379 is silent/);
  },
);
