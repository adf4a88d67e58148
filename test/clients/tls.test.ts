/** Clients that speak TLS: ioredis and redis-cli at `tls-port`. */

import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect } from 'node:tls';
import { Redis } from 'ioredis';
import { needs } from '../support/programs.ts';
import { runProgram } from '../support/redis-process.ts';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { stranger, trusted } from '../support/tls-identity.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-tls-'));
after(() => rmSync(directory, { recursive: true, force: true }));

function fileOf(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

const files = {
  cert: fileOf('cert.pem', trusted.cert),
  key: fileOf('key.pem', trusted.key),
  ca: fileOf('ca.pem', trusted.ca),
};
const flags = ['--tls-cert-file', files.cert, '--tls-key-file', files.key, '--tls-ca-cert-file', files.ca];

/** What a client with this certificate is told, or why it is told nothing. */
async function ping(port: number, identity?: { readonly cert: string; readonly key: string }): Promise<string> {
  const tls = { ca: trusted.ca, ...identity, checkServerIdentity: () => undefined };
  const client = new Redis({ port, tls, retryStrategy: () => null, lazyConnect: true });
  client.on('error', () => undefined);
  try {
    await client.connect();
    return await client.ping();
  } catch {
    return 'refused';
  } finally {
    client.disconnect();
  }
}

void test('tls-port serves clients with a certificate, beside port', needs('redis-cli'), async () => {
  const tlsPort = await freePort();
  const server = await startKvorum({ flags: ['--tls-port', String(tlsPort), ...flags] });
  try {
    assert.equal(await ping(tlsPort, trusted), 'PONG');
    assert.equal(await ping(tlsPort), 'refused');
    assert.equal(await ping(tlsPort, stranger), 'refused');
    const plain = new Redis(server.port);
    await plain.set('k', 'x'.repeat(1_000_000));
    plain.disconnect();
    const words = ['--tls', '--cert', files.cert, '--key', files.key, '--cacert', files.ca, '-p', String(tlsPort)];
    assert.equal((await runProgram('redis-cli', [...words, 'STRLEN', 'k'])).stdout.trim(), '1000000');
    assert.equal((await runProgram('redis-cli', [...words, 'GET', 'k'])).stdout.length, 1_000_001);
  } finally {
    await server.stop();
  }
});

void test('tls-auth-clients: no asks for nothing, optional refuses a stranger only', async () => {
  for (const [wish, bare, strange] of [
    ['no', 'PONG', 'PONG'],
    ['optional', 'PONG', 'refused'],
  ] as const) {
    const tlsPort = await freePort();
    const server = await startKvorum({ flags: ['--tls-port', String(tlsPort), '--tls-auth-clients', wish, ...flags] });
    try {
      assert.equal(await ping(tlsPort), bare, wish);
      assert.equal(await ping(tlsPort, stranger), strange, wish);
      assert.equal(await ping(tlsPort, trusted), 'PONG', wish);
    } finally {
      await server.stop();
    }
  }
});

/** The certificate that is shown at this port, as its digest. */
function shownAt(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false, ...trusted }, () => {
      resolve(socket.getPeerCertificate().fingerprint256);
      socket.destroy();
    });
    socket.once('error', reject);
  });
}

void test('certificates are read again when their files change, for clients and between nodes', async () => {
  const own = { cert: fileOf('own-cert.pem', trusted.cert), key: fileOf('own-key.pem', trusted.key) };
  const port = await freePort();
  const server = await startKvorum({
    flags: [
      '--tls-port',
      String(port),
      '--tls-cert-file',
      own.cert,
      '--tls-key-file',
      own.key,
      '--tls-ca-cert-file',
    ].concat([files.ca, '--tls-auto-reload-interval', '1', '--tls-cluster', 'yes', '--cluster-enabled', 'yes']),
  });
  const client = new Redis({ port, tls: { ...trusted, checkServerIdentity: () => undefined } });
  const bus = server.port + 10_000;
  const until = async (isDone: () => Promise<boolean>): Promise<void> => {
    while (!(await isDone())) await new Promise((resolve) => setTimeout(resolve, 50));
  };
  try {
    await client.set('key', 'value');
    const before = await shownAt(port);
    assert.equal(await shownAt(bus), before);
    // Each warning comes twice: for clients, and for the bus.
    const staysAfter = async (warning: string): Promise<void> => {
      await until(async () => server.output.split(warning).length > 2);
      assert.deepEqual([await shownAt(port), await shownAt(bus)], [before, before], warning);
    };
    writeFileSync(own.cert, stranger.cert);
    await staysAfter('the private key does not match the certificate');
    // As a file is while it is being written.
    writeFileSync(own.key, '');
    await staysAfter('has no private key');
    writeFileSync(own.key, stranger.key);
    await until(async () => (await shownAt(port)) !== before && (await shownAt(bus)) !== before);
    assert.equal(await client.get('key'), 'value', 'the connection from before goes on');
    assert.equal(client.status, 'ready');
  } finally {
    client.disconnect();
    await server.stop();
  }
});

void test('a server does not start with files that would refuse everybody, or trust the authorities of the system', async () => {
  const { privateKey } = generateKeyPairSync('ed25519');
  const ofAnotherType = String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
  for (const [name, text, reason] of [
    ['tls-cert-file', '', /tls-cert-file.*has no certificate/],
    ['tls-key-file', '', /tls-key-file.*has no private key/],
    ['tls-key-file', ofAnotherType, /the private key does not match the certificate/],
    ['tls-ca-cert-file', '', /tls-ca-cert-file.*has no certificate/],
    ['tls-ca-cert-file', trusted.ca + trusted.ca.slice(0, -10), /tls-ca-cert-file.*is truncated/],
    ['tls-ca-cert-file', trusted.ca + trusted.ca.replace('MIIB', 'AAAA'), /CA certificate 2 is damaged/],
  ] as const) {
    const place = [
      '--dir',
      mkdtempSync(join(directory, 'data-')),
      '--port',
      '0',
      '--tls-port',
      String(await freePort()),
    ];
    const words = [KVORUM_MAIN, ...place, ...flags, `--${name}`, fileOf('unusable.pem', text)];
    const { code, stdout, stderr } = await runProgram(process.execPath, words, { timeoutMs: 20_000 });
    assert.equal(code, 1, String(reason));
    assert.match(stdout + stderr, reason);
  }
});
