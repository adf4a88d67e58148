/** `kvorum demo`: what it decides, and once the whole of it with real processes. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { DemoMistake, demoNodes, goneText, isFormed, parseDemo, passwordIn, readyText } from '../../src/cli/demo.ts';
import { linkSteps } from '../../src/cli/demo-centres.ts';
import { RawClient } from '../support/raw-client.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';

const READY_TIMEOUT_MS = 180_000;

test('its command line: nodes, ports, flags for every node, and what makes no sense', () => {
  const line = parseDemo(['--nodes', '2', '--port', '7101', '--', '--appendfsync', 'always']);
  assert.deepEqual(line, {
    help: false,
    nodes: 2,
    centres: 1,
    port: 7101,
    dir: undefined,
    extra: ['--appendfsync', 'always'],
  });
  const [first, second] = demoNodes(line, '/d');
  assert.deepEqual([first?.port, first?.dir, first?.logfile], [7101, '/d/node-1', '/d/node-1.log']);
  assert.ok(first?.args.join(' ').endsWith('--cluster-enabled yes --appendfsync always'));
  assert.ok(second?.args.join(' ').includes('--join 127.0.0.1:7101'));
  assert.equal(parseDemo(['--help']).help, true);
  assert.equal(demoNodes(parseDemo([]), '/d').length, 3);
  for (const wrong of [['--nodes', '0'], ['--nodes', 'x'], ['--port', '55535', '--nodes', '3'], ['--what'], ['more']]) {
    assert.throws(() => parseDemo(wrong), DemoMistake, wrong.join(' '));
  }
});

test('with --centres, each centre forms a cluster of its own, and all are linked after their policies are set', () => {
  const nodes = demoNodes(parseDemo(['--centres', '2', '--nodes', '2', '--port', '7101']), '/d');
  const seeds = nodes.map(({ args }) => /--join (\S+)/.exec(args.join(' '))?.[1]);
  assert.deepEqual(seeds, [undefined, '127.0.0.1:7101', undefined, '127.0.0.1:7103']);
  const steps = linkSteps(nodes).map(({ node, words }) => `${node.port} ${words.join(' ')}`);
  assert.deepEqual(steps.slice(-3), [
    '7103 KV.POLICY SET note: CONFLICT siblings',
    '7101 KV.LINK ADD west 127.0.0.1:7103 127.0.0.1:7104',
    '7103 KV.LINK ADD east 127.0.0.1:7101 127.0.0.1:7102',
  ]);
  const text = readyText(
    nodes.map((node) => ({ ...node, processId: 1 })),
    1,
    false,
  );
  assert.match(text, /^4 nodes are 2 linked clusters .* stored 2 times in each:[^]*-p 7101 kv\.link pause west/);
  assert.deepEqual(linkSteps(demoNodes(parseDemo([]), '/d')), []);
  assert.throws(() => parseDemo(['--centres', '4']), DemoMistake);
});

test('it is ready when all slots have come to all nodes', () => {
  const info = (state: string, nodes: number, size: number, moving: number): string =>
    `cluster_state:${state}\r\ncluster_known_nodes:${nodes}\r\ncluster_size:${size}\r\ncluster_slots_moving:${moving}\r\ncluster_slots_short_of_replicas:0\r\n`;
  assert.equal(isFormed(info('ok', 3, 3, 0), 3), true);
  for (const not of [info('fail', 3, 3, 0), info('ok', 2, 2, 0), info('ok', 3, 2, 0), info('ok', 3, 3, 5), '']) {
    assert.equal(isFormed(not, 3), false);
  }
  assert.equal(isFormed('cluster_state:ok\r\ncluster_known_nodes:1\r\ncluster_size:1\r\n', 1), true);
});

test('it asks its nodes with the password that they are given', () => {
  assert.equal(passwordIn(['--appendfsync', 'always']), undefined);
  assert.equal(passwordIn(['--requirepass', '']), undefined);
  assert.equal(passwordIn(['--requirepass', 'a', '--requirepass', 'b']), 'b');
  assert.equal(passwordIn(['--requirepass=a=b', '--port', '1']), 'a=b');
});

test('what it says', () => {
  const nodes = demoNodes(parseDemo(['--port', '7101']), '/d').map((node) => ({ ...node, processId: node.number }));
  const text = readyText(nodes, 1.25, false);
  assert.match(text, /Web console: http:\/\/127\.0\.0\.1:8101\//);
  assert.match(text, /^3 nodes are one cluster after 1\.[23] s; each key is stored 3 times:/);
  assert.match(text, /kill -9 2 /);
  assert.match(readyText(nodes.slice(0, 1), 1, true), /^one node is one cluster .* stored once/);
  assert.match(goneText(nodes[1] as (typeof nodes)[1], 'SIGKILL', 'node main.js'), /node 2 has exited \(SIGKILL\)/);
});

test('three nodes with one command: ready, any node takes any command, one is killed, Ctrl-C ends all', async (t) => {
  // Below the ports that the system gives out by itself, and with room for the bus above.
  const port = 11_000 + (process.pid % 9_000);
  const child = spawn(process.execPath, [KVORUM_MAIN, 'demo', '--nodes', '3', '--port', String(port)]);
  t.after(() => child.kill('SIGTERM'));
  let out = '';
  const ended = new Promise<number | null>((resolve) => child.once('exit', resolve));
  const says = (pattern: RegExp): Promise<void> =>
    new Promise((resolve, reject) => {
      const late = setTimeout(() => reject(new Error(`not said: ${pattern}\n${out}`)), READY_TIMEOUT_MS);
      const look = (): void => {
        if (!pattern.test(out)) return;
        clearTimeout(late);
        resolve();
      };
      child.stdout.on('data', look);
      look();
    });
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (out += chunk.toString()));
  await says(/Ctrl-C stops them all/);
  const clients = await Promise.all([0, 1, 2].map((i) => RawClient.connect({ port: port + i })));
  const [first, , third] = clients as [RawClient, RawClient, RawClient];
  await first.call('set', 'greeting', 'hello');
  assert.equal(await third.call('get', 'greeting'), 'hello');
  const victim = Number(/node 2 .*process (\d+)/.exec(out)?.[1]);
  process.kill(victim, 'SIGKILL');
  await says(/node 2 has exited \(SIGKILL\)/);
  let answer: unknown;
  // Until the others have noticed, a read may wait for the one that is gone.
  for (let tries = 0; tries < 10 && answer !== 'hello'; tries++) answer = await third.call('get', 'greeting');
  assert.equal(answer, 'hello');
  await Promise.all([first, third].map((client) => client.close()));

  // Another demo does not take these nodes for its own.
  const other = spawn(process.execPath, [KVORUM_MAIN, 'demo', '--port', String(port)]);
  let said = '';
  for (const stream of [other.stdout, other.stderr]) stream.on('data', (chunk: Buffer) => (said += chunk.toString()));
  assert.equal(await new Promise((resolve) => other.once('close', resolve)), 1);
  assert.match(said, new RegExp(`port ${port} is in use by another server`));
  assert.doesNotMatch(said, /are one cluster/);

  // One that was brought back as it says ends with the others.
  const [, program = '', args = ''] = /restart it:\n {2}(\S+) (.*) &\n/.exec(out) ?? [];
  const again = spawn(program, args.split(' '), { stdio: 'ignore' });
  t.after(() => again.kill('SIGKILL'));
  const successorEnded = new Promise((resolve) => again.once('exit', resolve));
  const isServing = (): Promise<boolean> =>
    RawClient.connect({ port: port + 1 }).then(
      (client) => client.close().then(() => true),
      () => false,
    );
  for (let tries = 0; tries < 200 && !(await isServing()); tries++) await new Promise((next) => setTimeout(next, 100));

  const log = /log (\S+node-1\.log)/.exec(out)?.[1] ?? '';
  assert.ok(existsSync(log));
  child.kill('SIGINT');
  assert.equal(await ended, 0);
  assert.equal(await successorEnded, 0);
  assert.ok(!existsSync(dirname(log)), 'the data is removed');
  await assert.rejects(RawClient.connect({ port }));
});
