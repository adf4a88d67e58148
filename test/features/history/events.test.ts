/** `kvorum events`, KV.EVENTS and KV.HISTORY on real nodes that have no console. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { EVENT_KINDS } from '../../../src/dispatch/observe/command-events.ts';
import type { EventsReport } from '../../../src/tools/run-events.ts';
import { needs } from '../../support/programs.ts';
import { releasedMain } from '../../released/release.ts';
import { startCluster } from '../../support/cluster-process.ts';
import { long } from '../../support/long-tests.ts';
import { startMachine } from '../../support/machine-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import { kvorum, succeeds } from '../../support/run-tool.ts';
import { scratch } from '../../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../../support/server-process.ts';
import { eventually } from '../../support/until.ts';
import { shown } from '../../tour/tour.ts';

/** Returns the last reply as text. */
async function send({ port }: ServerProcess, ...lines: string[]): Promise<string> {
  const client = await RawClient.connect({ port });
  let reply = '';
  for (const line of lines) reply = shown(await client.call(...line.split(' ')));
  await client.close();
  return reply;
}

async function report({ address }: ServerProcess, ...flags: string[]): Promise<EventsReport> {
  return JSON.parse(await succeeds('events', '--server', address, '--json', ...flags)) as EventsReport;
}

test('the history survives a stop and kill -9, and holds no secret', async (t) => {
  const options = { directory: scratch() };
  let server = await startKvorum(options);
  t.after(() => server.stop());
  await send(
    server,
    'CONFIG SET loglevel warning',
    'CONFIG SET timeout nonsense',
    'SET a b',
    'MULTI',
    'FLUSHALL',
    'DISCARD',
  );
  await server.stop();
  server = await startKvorum(options);
  await send(server, 'ACL SETUSER app on >hunter2', 'MULTI', 'CONFIG SET masterauth hunter2', 'EXEC');
  await send(server, 'config set timeout 9 RequirePass hunter2');
  await server.kill();
  server = await startKvorum(options);
  // This run has had no command yet, so the latency is that of an earlier one.
  assert.match(await send(server, 'KV.HISTORY POINTS 1'), /p99-us \[(?:nil )?\d.* disk-bytes \[(?:nil )?[1-9]/);
  const { events } = await report(server, '--kind', 'node,config,data');
  assert.deepEqual(
    events.map(({ message }) => message),
    [
      'the node has started',
      'CONFIG SET loglevel warning',
      'the node has stopped',
      'the node has started',
      'ACL SETUSER app ...',
      'CONFIG SET masterauth (redacted)',
      'CONFIG SET timeout 9 RequirePass (redacted)',
      'the node has started; its previous run did not record a clean stop',
    ],
  );
  const history = join(options.directory, 'history');
  for (const name of readdirSync(history)) assert.doesNotMatch(readFileSync(join(history, name), 'utf8'), /hunter2/);
  const { stdout, stderr } = await kvorum(
    'events',
    server.address,
    '--kind',
    'config',
    '--since',
    '1h',
    '--count',
    '1',
  );
  assert.match(stdout, /^[\d-]+ [\d:.]+ +127\.0\.0\.1:\d+ +config +CONFIG SET timeout .* user=default client=\S+\n$/);
  assert.match(stderr, /earlier events match too/);
});

test('only administrators read the history, and mistakes are explained', async (t) => {
  const server = await startKvorum();
  t.after(() => server.stop());
  await send(server, 'ACL SETUSER app on >pass ~* +@all -@admin');
  for (const command of ['KV.EVENTS', 'KV.HISTORY']) {
    assert.match(await send(server, 'AUTH app pass', command), /^-NOPERM/);
    assert.match(await send(server, 'MULTI', command), /^-ERR .*transaction/);
    for (const options of ['SINCE', 'SINCE -1', 'UNTIL x', 'SINCE 2 UNTIL 1', 'COUNT 0', 'POINTS 1441']) {
      assert.match(await send(server, `${command} ${options}`), /^-ERR (?:syntax|[A-Z]+ )/, options);
    }
  }
  assert.equal((await kvorum('events', server.address, '--since', 'noon')).code, 2);
  const commands = (await send(server, 'COMMAND LIST')).toLowerCase().slice(1, -1).split(' ');
  assert.deepEqual(
    [...EVENT_KINDS.keys()].filter((name) => !commands.includes(name)),
    [],
  );
});

test('each shard has a name of its own', long(), async (t) => {
  const machine = await startMachine(2);
  t.after(() => machine.stop());
  const { events } = await eventually(() => report(machine, '--kind', 'node'));
  assert.equal(new Set(events.map(({ node }) => node)).size, 2);
});

const WITH_RELEASE = { skip: long().skip || needs('git history').skip };

test('a dead member and one of an earlier release are named as missing', WITH_RELEASE, async (t) => {
  const main = releasedMain('9acbb08');
  const cluster = await startCluster({ nodes: 3, each: (i) => (i === 1 ? { main } : {}) });
  t.after(() => cluster.destroy());
  const [asked, released, dead] = [cluster.node(0), cluster.node(1), cluster.node(2)];
  await dead.kill();
  await eventually(async () => assert.match(await send(asked, 'KV.EVENTS KIND member'), /a member is down/));
  const { code, stderr } = await kvorum('events', asked.address);
  assert.equal(code, 1);
  assert.ok(stderr.includes(`${released.address} are missing: its release keeps no history`), stderr);
  assert.ok(stderr.includes(`${dead.address} are missing: it is unreachable`), stderr);
  assert.match(await send(asked, 'KV.HISTORY POINTS 1'), /missing .*keeps no history/);
  assert.match((await kvorum('events', released.address)).stderr, /keeps no event log/);
});

test('the first release opens a directory that has a history', WITH_RELEASE, async (t) => {
  const directory = scratch();
  let server = await startKvorum({ directory });
  t.after(() => server.stop());
  await send(server, 'SET a b');
  await server.stop();
  assert.ok(readdirSync(directory).includes('history'));
  server = await startKvorum({ directory, main: releasedMain('967697f') });
  assert.equal(await send(server, 'GET a'), 'b');
});
