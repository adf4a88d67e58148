/** Under `emulate-standalone`, what crosses nodes takes bounded memory, and a full disk leaves no setting half changed. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const NAMED_TOOL = ['CLIENT', 'SETNAME', 'kvorum'];
const MIB = 1024 * 1024;
const LINE = 'x'.repeat(60_000);

async function open(seed: number): Promise<Stage> {
  const stage = (await Stage.open({ nodes: 3, seed, flags: ['--emulate-standalone', 'yes'] })).withFastDisks();
  await stage.loop.advance(2_000);
  return stage;
}

/** Connects a client that reads the reply to MONITOR and nothing after it. */
async function startSlowMonitor(stage: Stage, node: number): Promise<void> {
  let isMonitoring = false;
  const client = stage.connect(node, {
    onOpen: () => client.send([['MONITOR']]),
    onReply: () => void (isMonitoring = true),
    onBroken() {},
  });
  await stage.until(() => isMonitoring, 'MONITOR is answered');
  client.stopReading();
}

/** Has a node run commands whose lines in MONITOR have about this size. */
async function makeLines(stage: Stage, node: number, bytes: number): Promise<void> {
  const commands = Array.from({ length: Math.ceil(bytes / LINE.length) }, () => ['EXISTS', LINE]);
  assert.equal(await stage.askAll(node, commands), ':0');
}

scenario('a MONITOR client that does not read the lines of other nodes is closed at its output limit', async (seed) => {
  const stage = await open(seed);
  assert.equal(await stage.ask(2, 'CONFIG', 'SET', 'client-output-buffer-limit', 'pubsub 2mb 0 0'), '+OK');
  await startSlowMonitor(stage, 0);
  await makeLines(stage, 1, MIB);
  await stage.loop.advance(100);
  assert.match((await stage.ask(2, 'CLIENT', 'LIST')) ?? '', / flags=O /);
  await makeLines(stage, 1, 2 * MIB);
  await stage.loop.advance(100);
  assert.doesNotMatch((await stage.ask(2, 'CLIENT', 'LIST')) ?? '', / flags=O /);
  assert.deepEqual([await stage.ask(0, 'INCR', 'a'), ...stage.violations], [':1']);
});

scenario('the lines for a monitor behind a slow link do not hold up writes', async (seed) => {
  const stage = await open(seed);
  await startSlowMonitor(stage, 0);
  stage.network.lag(machineName(1), machineName(0), 50_000);
  const echoes = Array.from({ length: (24 * MIB) / LINE.length }, () => ['ECHO', LINE]);
  assert.equal(await stage.askAll(1, [...echoes, ['PING']]), '$PONG');
  stage.machines[2]?.end('killed');
  assert.deepEqual([await stage.ask(1, 'INCR', 'a'), ...stage.violations], [':1']);
});

scenario('a CLIENT LIST that is too long for the bus is an error, and not a shorter list', async (seed) => {
  const stage = await open(seed);
  const addClients = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      const heard = sendPipeline(stage, 1, [['CLIENT', 'SETNAME', 'n'.repeat(MIB)]]);
      await stage.until(() => heard.length > 0, 'the client has its name', 1);
    }
  };
  await addClients(4);
  assert.equal((await stage.ask(0, 'CLIENT', 'LIST'))?.match(/ name=n/g)?.length, 4);
  await addClients(28);
  assert.match((await stage.ask(0, 'CLIENT', 'LIST'))?.slice(0, 100) ?? '', /^-ERR .* exceeds 32 MiB/);
  assert.equal(await stage.ask(0, 'CLIENT', 'LIST', 'TYPE', 'pubsub'), '$');
  assert.deepEqual([await stage.ask(0, 'INCR', 'a'), ...stage.violations], [':1']);
});

scenario('a setting changes at all nodes beside one full disk, and at none beside two', async (seed) => {
  const stage = await open(seed);
  const name = 'slowlog-max-len';
  const values = async (): Promise<unknown[]> => {
    await stage.loop.advance(3_000);
    const found = [];
    for (const node of [0, 1, 2])
      found.push(/ \$(.*)]/.exec((await stage.askAll(node, [NAMED_TOOL, ['CONFIG', 'GET', name]])) ?? '')?.[1]);
    return found;
  };
  const setCapacity = async (node: number, bytes: number): Promise<void> => {
    must(stage.machines[node], 'a machine').disk.capacityBytes = bytes;
    await stage.loop.advance(3_000);
  };
  await setCapacity(0, 0);
  for (const node of [0, 1]) {
    assert.equal(await stage.ask(node, 'CONFIG', 'SET', name, `1${node}`), '+OK');
    assert.deepEqual(await values(), [`1${node}`, `1${node}`, `1${node}`]);
  }
  await setCapacity(1, 0);
  for (const node of [0, 2]) {
    assert.match((await stage.ask(node, 'CONFIG', 'SET', name, '20')) ?? '', /^-LOADING/);
    assert.deepEqual(await values(), ['11', '11', '11']);
  }
  for (const node of [0, 1]) await setCapacity(node, Number.POSITIVE_INFINITY);
  assert.deepEqual(await values(), ['11', '11', '11']);
  assert.equal(await stage.ask(0, 'CONFIG', 'SET', name, '30'), '+OK');
  assert.deepEqual([...(await values()), ...stage.violations], ['30', '30', '30']);
});
