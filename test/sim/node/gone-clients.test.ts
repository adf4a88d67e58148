/** A connection that has gone does nothing more, and frees its place at once. */

import assert from 'node:assert/strict';
import { show } from '../../../redis-compat-tests/harness/tree.ts';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { WireClient } from './wire-client.ts';

/** Sends the commands and closes at once. */
async function leaveAfter(stage: Stage, ...commands: string[]): Promise<WireClient> {
  const client = await WireClient.open(stage, 0);
  client.send(commands.map((each) => each.split(' ')));
  client.end();
  await stage.loop.advance(200);
  return client;
}

/** The one connected client is the one that asks. */
async function assertNoneLeft(stage: Stage): Promise<void> {
  const info = (await stage.ask(0, 'INFO', 'clients')) ?? '';
  const counts = ['connected', 'blocked', 'tracking'].map((kind) => infoCounter(info, `${kind}_clients`));
  assert.deepEqual(counts, [1, 0, 0]);
}

for (const nodes of [1, 3]) {
  const open = async (seed: number): Promise<Stage> => (await Stage.open({ nodes, seed })).withFastDisks();

  scenario(`a client that closes before its pop begins takes no job, on ${nodes} nodes`, async (seed) => {
    const stage = await open(seed);
    await stage.ask(0, 'RPUSH', 'ready', 'job');
    // The first command takes so long that the end of the input arrives before the pop begins.
    for (const key of ['jobs', 'ready']) {
      const client = await leaveAfter(stage, nodes === 1 ? 'SAVE' : 'SET alive 1', `BLPOP ${key} 0`);
      assert.deepEqual(client.received.map(show), ['+OK']);
    }
    await assertNoneLeft(stage);
    await stage.ask(0, 'RPUSH', 'jobs', 'job');
    await stage.loop.advance(200);
    assert.equal(await stage.ask(0, 'EXISTS', 'jobs', 'ready'), ':2');
  });

  scenario(`the write of a paused client that has gone is dropped, on ${nodes} nodes`, async (seed) => {
    const stage = await open(seed);
    await stage.ask(0, 'CLIENT', 'PAUSE', '60000', 'WRITE');
    await leaveAfter(stage, 'SET order paid');
    await leaveAfter(stage, 'GET order', 'SET order paid');
    await assertNoneLeft(stage);
    await stage.ask(0, 'CLIENT', 'UNPAUSE');
    await stage.loop.advance(200);
    assert.equal(await stage.ask(0, 'EXISTS', 'order'), ':0');
  });

  scenario(`a write that a backup holds back outlasts its connection, on ${nodes} nodes`, async (seed) => {
    const stage = await open(seed);
    must(stage.machines[0]?.node, 'it serves').server.pause.hold(300);
    await leaveAfter(stage, 'SET order paid');
    await stage.loop.advance(200);
    assert.equal(await stage.ask(0, 'GET', 'order'), '$paid');
  });

  scenario(`QUIT ends a client whose socket stays open, on ${nodes} nodes`, async (seed) => {
    const stage = await open(seed);
    const client = await WireClient.open(stage, 0);
    client.send([['CLIENT', 'TRACKING', 'ON'], ['SET', 'a', '1'], ['QUIT']]);
    await stage.until(() => client.isEnded, 'the server closes');
    assert.deepEqual(client.received.map(show), ['+OK', '+OK', '+OK']);
    await assertNoneLeft(stage);
  });
}
