/** The map of the slots fits the way a client has come: TLS ports for those with TLS, plain ports for the others. */

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect } from 'node:tls';
import { Cluster, Redis } from 'ioredis';
import { SHARD_PORT_OFFSET } from '../../src/config/cluster-options.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { runProgram } from '../support/redis-process.ts';
import { freePort } from '../support/free-port.ts';
import { trusted, stranger } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-cluster-tls-'));
after(() => rmSync(directory, { recursive: true, force: true }));

function fileOf(name: 'cert' | 'key' | 'ca'): string {
  const path = join(directory, `${name}.pem`);
  writeFileSync(path, trusted[name]);
  return path;
}

const [cert, key, ca] = [fileOf('cert'), fileOf('key'), fileOf('ca')];
const TLS = ['--tls', '--cert', cert, '--key', key, '--cacert', ca];

async function ask(port: number, words: readonly string[]): Promise<string> {
  return (await runProgram('redis-cli', [...words, '-p', String(port), 'CLUSTER', 'SLOTS'])).stdout;
}

/** The ports in the output of CLUSTER SLOTS. */
function portsIn(output: string): Set<number> {
  return new Set([...output.matchAll(/127\.0\.0\.1\n(\d+)/g)].map(([, port]) => Number(port)));
}

void test(
  'CLUSTER SLOTS names TLS ports to clients with TLS; ioredis.Cluster works with TLS',
  needs('redis-cli'),
  async () => {
    const tlsPorts = [await freePort(), await freePort()];
    const files = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', ca];
    const flags = (i: number): string[] => ['--tls-port', String(tlsPorts[i]), ...files];
    const cluster = await startCluster({ nodes: 1, each: (i) => ({ flags: flags(i) }) });
    try {
      const [first] = tlsPorts as [number, number];
      // Alone: the port that the client knows already.
      assert.deepEqual(portsIn(await ask(first, TLS)), new Set([first]));
      assert.deepEqual(portsIn(await ask(cluster.node(0).port, [])), new Set([cluster.node(0).port]));
      await cluster.add();
      await cluster.settle(2);
      const shards = (ports: readonly number[]): Set<number> => new Set(ports.map((port) => port + SHARD_PORT_OFFSET));
      assert.deepEqual(portsIn(await ask(first, TLS)), shards(tlsPorts));
      assert.deepEqual(portsIn(await ask(cluster.node(0).port, [])), shards(cluster.nodes.map(({ port }) => port)));
      const tls = { ca: trusted.ca, cert: trusted.cert, key: trusted.key, checkServerIdentity: () => undefined };
      const client = new Cluster([{ host: '127.0.0.1', port: first }], { redisOptions: { tls } });
      try {
        for (let i = 0; i < 20; i++) assert.equal(await client.set(`k${i}`, 'v'), 'OK');
        const sizes = await Promise.all(client.nodes('master').map((node) => node.dbsize()));
        assert.equal(
          sizes.reduce((sum, size) => sum + size, 0),
          20,
        );
      } finally {
        client.disconnect();
      }
    } finally {
      await cluster.stop();
    }
  },
);

void test('the bus presents a new certificate without a restart', async (context) => {
  const port = await freePort();
  const files = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', ca];
  const flags = ['--tls-cluster', 'yes', '--cluster-port', String(port), '--tls-auto-reload-interval', '1', ...files];
  const cluster = await startCluster({ nodes: 1, each: () => ({ flags }) });
  context.after(() => cluster.stop());
  const presented = async (): Promise<string> => {
    const socket = connect({
      host: '127.0.0.1',
      port,
      cert: trusted.cert,
      key: trusted.key,
      rejectUnauthorized: false,
    });
    await once(socket, 'secureConnect');
    const { fingerprint } = socket.getPeerCertificate();
    socket.destroy();
    return fingerprint;
  };
  assert.equal(await presented(), new X509Certificate(trusted.cert).fingerprint);
  const [newCert, newKey] = [join(directory, 'new-cert.pem'), join(directory, 'new-key.pem')];
  writeFileSync(newCert, stranger.cert);
  writeFileSync(newKey, stranger.key);
  const client = new Redis({ host: '127.0.0.1', port: cluster.node(0).port });
  await client.config('SET', 'tls-cert-file', newCert, 'tls-key-file', newKey).finally(() => client.disconnect());
  const { fingerprint } = new X509Certificate(stranger.cert);
  await until('the bus has read its certificate again', async () => (await presented()) === fingerprint);
});
