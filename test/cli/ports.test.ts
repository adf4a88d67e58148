/** Where and how clients come in: TLS with its versions, ciphers, sessions and certificates, and socket files. */

import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect as connectFile, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-ports-'));
after(() => rmSync(root, { recursive: true, force: true }));

function pem(name: string, text: string | Buffer): string {
  const path = join(root, name);
  writeFileSync(path, text);
  return path;
}

const certificate = pem('node.crt', trusted.cert);
const authority = pem('ca.crt', trusted.ca);

/** The first answer to an inline command, as text. */
function ask(socket: Socket, line: string): Promise<string> {
  return new Promise((resolve, reject) => {
    socket.once('data', (bytes: Buffer) => resolve(bytes.toString().trim()));
    socket.once('error', reject);
    socket.write(`${line}\r\n`);
  });
}

function open(port: number, options: ConnectionOptions = {}): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const socket = connectTls({ port, ...trusted, checkServerIdentity: () => undefined, ...options });
    socket.once('secureConnect', () => resolve(socket));
    socket.once('error', reject);
  });
}

async function startTls(...flags: string[]): Promise<{ server: ServerProcess; port: number }> {
  const port = await freePort();
  const keyFile = pem(
    'node.key',
    createPrivateKey(trusted.key).export({
      type: 'pkcs8',
      format: 'pem',
      cipher: 'aes-256-cbc',
      passphrase: 'sesame',
    }),
  );
  const files = ['--tls-cert-file', certificate, '--tls-key-file', keyFile, '--tls-key-file-pass', 'sesame'];
  const server = await startKvorum({
    flags: ['--tls-port', String(port), ...files, '--tls-ca-cert-file', authority, ...flags],
  });
  return { server, port };
}

test('versions, ciphers and sessions of TLS are those of the configuration', async () => {
  const ciphers = 'ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384';
  const { server, port } = await startTls('--tls-protocols', 'TLSv1.2', '--tls-ciphers', ciphers);
  try {
    const client = await open(port);
    assert.equal(client.getProtocol(), 'TLSv1.2');
    assert.equal(await ask(client, 'PING'), '+PONG');
    const session = client.getSession();
    client.destroy();
    const again = await open(port, session === undefined ? {} : { session });
    assert.equal(again.isSessionReused(), true);
    again.destroy();
    await assert.rejects(open(port, { minVersion: 'TLSv1.3' }), /protocol version/);
    await assert.rejects(open(port, { ciphers: 'ECDHE-ECDSA-CHACHA20-POLY1305' }), /handshake failure/);

    const admin = await RawClient.connect({ port: server.port });
    await admin.call('CONFIG', 'SET', 'tls-prefer-server-ciphers', 'yes');
    const backwards = ciphers.split(':').reverse().join(':');
    const chosen = await open(port, { ciphers: backwards });
    assert.equal(chosen.getCipher().name, ciphers.split(':')[0], 'the first of the server');
    chosen.destroy();

    await admin.call('CONFIG', 'SET', 'tls-session-caching', 'no', 'tls-protocols', 'TLSv1.2 TLSv1.3');
    const fresh = await open(port, { maxVersion: 'TLSv1.2' });
    const unkept = fresh.getSession();
    fresh.destroy();
    const newer = await open(port, { maxVersion: 'TLSv1.2', ...(unkept === undefined ? {} : { session: unkept }) });
    assert.equal(newer.isSessionReused(), false);
    newer.destroy();
    const wrong = await admin.call('CONFIG', 'SET', 'tls-key-file-pass', 'wrong');
    assert.ok(wrong instanceof RespError);
    assert.match(wrong.message, /Unable to update TLS configuration/);
    const still = await open(port);
    assert.equal(await ask(still, 'PING'), '+PONG', 'the former certificate stays');
    still.destroy();
    await admin.close();
  } finally {
    await server.stop();
  }
});

test('a certificate says which user a client is', async () => {
  const { server, port } = await startTls('--tls-auth-clients-user', 'CN');
  try {
    const admin = await RawClient.connect({ port: server.port });
    const before = await open(port);
    assert.equal(await ask(before, 'ACL WHOAMI'), '$7\r\ndefault', 'there is no user "node" yet');
    await admin.call('ACL', 'SETUSER', 'node', 'on', 'nopass', '+acl|whoami', '+ping');
    const client = await open(port);
    assert.equal(await ask(client, 'ACL WHOAMI'), '$4\r\nnode');
    assert.match(await ask(client, 'GET k'), /^-NOPERM/);
    await admin.call('ACL', 'SETUSER', 'node', 'off');
    const off = await open(port);
    assert.equal(await ask(off, 'ACL WHOAMI'), '$7\r\ndefault');
    for (const each of [before, client, off]) each.destroy();
    await admin.close();
  } finally {
    await server.stop();
  }
});

test('clients of this machine come in by a socket file, also where a killed server has left one', async () => {
  const path = join(root, 'redis.sock');
  const start = (): Promise<ServerProcess> => startKvorum({ flags: ['--unixsocket', path, '--unixsocketperm', '700'] });
  const killed = await start();
  await killed.kill();
  const server = await start();
  try {
    assert.equal(statSync(path).mode & 0o777, 0o700);
    const client = connectFile(path);
    assert.equal(await ask(client, 'PING'), '+PONG');
    assert.match(await ask(client, 'CLIENT LIST'), new RegExp(`addr=${path}:0 laddr=${path}:0 .* flags=U `));
    client.destroy();
    await assert.rejects(start(), /another server listens on/);
  } finally {
    await server.stop();
  }
  assert.throws(() => statSync(path), /ENOENT/);
});
