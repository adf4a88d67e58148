/** Two real nodes that are linked over TLS, behind a password, and what their operator sees. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';
import { long } from '../support/long-tests.ts';

const PASSWORD = 'for-clients';
const { skip } = long();
const directory = mkdtempSync(join(tmpdir(), 'kvorum-links-'));
const servers: ServerProcess[] = [];

after(async () => {
  await Promise.all(servers.map((server) => server.stop()));
  rmSync(directory, { recursive: true });
});

function fileOf(name: 'cert' | 'key' | 'ca'): string {
  writeFileSync(join(directory, name), trusted[name]);
  return join(directory, name);
}

async function startCentre(name: string) {
  const [tlsPort, metricsPort] = [await freePort(), await freePort()];
  const directives = {
    'data-centre': name,
    requirepass: PASSWORD,
    'link-secret': 'for-centres',
    'link-tls': 'yes',
    'tls-port': String(tlsPort),
    'tls-cert-file': fileOf('cert'),
    'tls-key-file': fileOf('key'),
    'tls-ca-cert-file': fileOf('ca'),
    'metrics-port': String(metricsPort),
  };
  const server = await startKvorum({
    flags: Object.entries(directives).flatMap(([key, value]) => [`--${key}`, value]),
  });
  servers.push(server);
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', PASSWORD);
  await client.call('KV.POLICY', 'SET', 'n:', 'conflict', 'crdt');
  return { server, client, tlsPort, metricsPort };
}

async function until(client: RawClient, words: readonly string[], pattern: RegExp): Promise<void> {
  let reply = '';
  for (let tries = 0; tries < 1_200 && !pattern.test(reply); tries++) {
    await sleep(50);
    reply = String(await client.callRaw(...words));
  }
  assert.match(reply, pattern);
}

void test('centres converge over TLS, and a lost one shows in INFO, the metrics and the status', { skip }, async () => {
  const east = await startCentre('east');
  const west = await startCentre('west');
  await east.client.call('INCRBY', 'n:1', 20);
  await west.client.call('INCRBY', 'n:1', 22);
  assert.ok((await east.client.call('KV.LINK', 'ADD', 'west', `127.0.0.1:${west.server.port}`)) instanceof RespError);
  await east.client.call('KV.LINK', 'ADD', 'west', `127.0.0.1:${west.tlsPort}`);
  for (const { client } of [east, west]) await until(client, ['GET', 'n:1'], /^42\r$/m);
  await until(west.client, ['INFO', 'links'], /^link0:name=east,id=\w+,state=up,unsent_keys=0,lag_ms=0,/m);
  await until(east.client, ['INFO', 'links'], /unsent_keys=0,.*comparing=0/);

  await west.server.kill();
  await east.client.call('INCR', 'n:1');
  await until(east.client, ['INFO', 'links'], /^link_floor_held_by:west: the link is down/m);
  const metrics = await (await fetch(`http://127.0.0.1:${east.metricsPort}/metrics`)).text();
  for (const sample of ['up{centre="west"} 0', 'unsent_keys{centre="west"} 1', 'floor_held{by="west"} 1']) {
    assert.ok(metrics.includes(`\nkvorum_link_${sample}\n`), sample);
  }
  const words = [KVORUM_MAIN, 'status', `127.0.0.1:${east.server.port}`, '--pass', PASSWORD];
  const { status, stdout } = spawnSync(process.execPath, words, { encoding: 'utf8' });
  assert.match(stdout, /^link to west: down, 1 unsent key, lag [\d,]+ ms, 0 conflicts$/m);
  assert.match(stdout, /^PROBLEM the link to west is down/m);
  assert.equal(status, 1);
  await east.client.close();
});
