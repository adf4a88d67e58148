/** A data directory that was copied while its node runs: two processes with one identity. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type ClusterProcess, isSettled, startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

/** How long a machine may be too busy for a start. */
const PATIENCE_MS = 30_000;

let cluster: ClusterProcess;
const root = mkdtempSync(join(tmpdir(), 'kvorum-copied-'));

before(async () => {
  cluster = await startCluster({ nodes: 3 });
});
after(async () => {
  await cluster.stop();
  rmSync(root, { recursive: true, force: true });
});

/** A copy of the data of a node, as `cp -r` makes it. */
function copyOf(node: ServerProcess): string {
  const directory = mkdtempSync(join(root, 'copy-'));
  cpSync(node.directory, directory, { recursive: true, filter: (source) => !source.endsWith('kvorum.lock') });
  return directory;
}

/** Starts a server on it that has to end by itself, and returns what it printed. */
async function refused(directory: string, ...flags: string[]): Promise<string> {
  const port = String(await freePort());
  const words = [KVORUM_MAIN, '--port', port, '--dir', directory, '--cluster-enabled', 'yes', ...flags];
  const child = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const patience = setTimeout(() => child.kill('SIGKILL'), PATIENCE_MS);
  const [code] = (await once(child, 'close')) as [number | null];
  clearTimeout(patience);
  assert.equal(code, 1, output);
  return output;
}

function endedConnections(): number {
  return cluster.nodes.reduce(
    (sum, { output }) => sum + output.split('the connection to a node has ended').length - 1,
    0,
  );
}

test('a copy ends and says why, whoever tells it, and the original keeps its connections', async () => {
  const [first, second] = [cluster.node(0), cluster.node(1)];
  const ended = endedConnections();
  const address = `127.0.0.1:${second.port + 10_000}`;
  const why = new RegExp(
    `another process with the same identity is alive, at ${address}.*start this one with an empty dir`,
  );
  assert.match(await refused(copyOf(second), '--join', `127.0.0.1:${first.port}`), why);
  // This one takes itself to be where the original is: only the members can tell.
  const announced = ['--cluster-announce-port', String(second.port), '--cluster-announce-bus-port'];
  assert.match(await refused(copyOf(second), ...announced, String(second.port + 10_000)), why);
  assert.equal(endedConnections(), ended);
  assert.ok(await isSettled({ port: second.port }, 3));
});

test('a copy takes the place of a killed node at once, at another address; then the original is the one to end', async () => {
  const killed = cluster.node(2);
  killed.disown();
  const copy = copyOf(killed);
  await killed.kill();
  cluster.nodes[2] = await startKvorum({ directory: copy, flags: ['--cluster-enabled', 'yes'] });
  const client = await RawClient.connect({ port: cluster.node(2).port });
  assert.deepEqual(await client.call('SET', 'k', 'v'), new RespSimple('OK'));
  await client.close();
  await cluster.settle(3);
  assert.match(await refused(killed.directory), /another process with the same identity is alive/);
  rmSync(killed.directory, { recursive: true });
  assert.ok(await isSettled({ port: cluster.node(2).port }, 3));
});
