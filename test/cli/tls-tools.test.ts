/** Every tool works with a cluster over TLS, and outgoing TLS suits managed services. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { createServer } from 'node:tls';
import { startCluster } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { succeeds, kvorum } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-tls-tools-'));
after(() => rmSync(root, { recursive: true, force: true }));

function fileWith(name: string, text: string): string {
  writeFileSync(join(root, name), text);
  return join(root, name);
}

const [cert, key, ca] = [fileWith('cert', trusted.cert), fileWith('key', trusted.key), fileWith('ca', trusted.ca)];
const TLS = ['--tls', '--cacert', ca, '--cert', cert, '--key', key];

test('the tools reach every node at its TLS port', async (context) => {
  const ports = [await freePort(), await freePort()];
  const files = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', ca];
  const flags = (i: number): string[] => ['--tls-port', String(ports[i]), ...files];
  const cluster = await startCluster({ nodes: 2, each: (i) => ({ flags: flags(i) }) });
  context.after(() => cluster.stop());
  const client = await RawClient.connect({ port: cluster.node(0).port });
  await client.call('SET', 'k', 'v');
  await client.close();
  const [first, second] = ports.map((port) => `127.0.0.1:${port}`) as [string, string];

  const { stdout: status } = await kvorum('status', first, ...TLS);
  assert.match(status, /2 nodes, 2 copies of each key/);
  for (const address of [first, second]) assert.match(status, new RegExp(`^${address} +ok `, 'm'));
  assert.match(status, /kvorum backup --tls --cacert \S+ --cert \S+ --key \S+ --server /);
  assert.match((await kvorum('status', first)).stderr, /if that is a TLS port, give --tls/);

  assert.match(await succeeds('backup', '--cluster', first, ...TLS, join(root, 'all')), new RegExp(second));
  const conf = fileWith(
    'kvorum.conf',
    `port 0\ntls-port ${ports[0]}\n${files.join(' ').replaceAll(/ ?--tls-/g, '\ntls-')}\n`,
  );
  await succeeds('backup', conf, join(root, 'one'));
  assert.match(await succeeds('compare', first, second, ...TLS), /1 keys compared, 0 differ/);
});

test('the server and the tools send SNI, and need no client certificate', async (context) => {
  const names: unknown[] = [];
  const peer = createServer({ cert: trusted.cert, key: trusted.key }, (socket) => {
    names.push(socket.servername);
    socket.on('error', () => undefined);
    socket.once('data', () => socket.end('-ERR hello from the peer\r\n'));
  });
  await new Promise<void>((resolve) => peer.listen(0, 'localhost', resolve));
  context.after(() => peer.close());
  const { port } = peer.address() as AddressInfo;
  const server = await startKvorum({ flags: ['--tls-replication', 'yes', '--tls-ca-cert-file', ca] });
  context.after(() => server.stop());
  const client = await RawClient.connect({ port: server.port });
  await client.call('SET', 'k', 'v');
  assert.match(JSON.stringify(await client.call('MIGRATE', 'localhost', port, 'k', 0, 20_000)), /hello from the peer/);
  assert.match(JSON.stringify(await client.call('REPLICAOF', 'localhost', port)), /hello from the peer/);
  await client.close();
  assert.deepEqual(new Set(names.splice(0)), new Set(['localhost']));

  const from = [join(root, 'dump.rdb'), '--from', `localhost:${port}`];
  assert.match((await kvorum('export', ...from, '--cacert', ca, '--sni', 'cache.test')).stderr, /hello from the peer/);
  assert.deepEqual(names, ['cache.test']);
  assert.match((await kvorum('export', ...from, '--tls')).stderr, /certificate/, 'no public authority has signed it');
});
