/** What an operator watches a running server with: `kvorum status`, the page for Prometheus, hot keys. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, before, test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import type { RespError } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '../../src/env/env.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { ServerClient } from '../../src/tools/ask-server.ts';

let server: ServerProcess;
let metricsPort: number;
before(async () => {
  metricsPort = await freePort();
  server = await startKvorum({ flags: ['--metrics-port', String(metricsPort), '--requirepass', 'sesame'] });
});
after(() => server.stop());

async function page(path = '/metrics', method = 'GET'): Promise<{ status: number; type: string | null; text: string }> {
  const response = await fetch(`http://127.0.0.1:${metricsPort}${path}`, { method });
  return { status: response.status, type: response.headers.get('content-type'), text: await response.text() };
}

function status(...words: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [KVORUM_MAIN, 'status', ...words], (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
}

void test('the page has the names of redis_exporter, and every line is well formed', async () => {
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', 'sesame');
  await client.call('SET', 'greeting', 'hello');
  await client.call('GET', 'greeting');
  await client.call('NOSUCH');
  await client.close();
  const { status: code, type, text } = await page();
  assert.equal(code, 200);
  assert.equal(type, 'text/plain; version=0.0.4; charset=utf-8');
  for (const line of text.trimEnd().split('\n')) {
    assert.match(line, /^(?:# (?:TYPE|HELP) .+|[a-z_0-9]+(?:\{[a-z_]+="[^\n]*"\})? (?:[+-]Inf|-?\d[\d.e+-]*))$/i);
  }
  for (const expected of [
    'redis_up 1',
    'redis_db_keys{db="db0"} 1',
    'redis_db_keys{db="db7"} 0',
    'redis_commands_total{cmd="set"} 1',
    'redis_keyspace_hits_total 1',
    'redis_errors_total{err="ERR"} 1',
    'kvorum_command_duration_seconds_count{cmd="get"} 1',
    'kvorum_writes_refused 0',
  ]) {
    assert.ok(text.includes(`\n${expected}\n`) || text.startsWith(expected), expected);
  }
  assert.equal((await page('/')).status, 404);
  assert.deepEqual([(await page('/live')).status, (await page('/ready')).status], [200, 200]);
  assert.equal((await page('/metrics', 'POST')).status, 405);
});

void test('INFO counts reads and writes of connections, payloads that were checked, and the time of the main thread', async () => {
  const client = await RawClient.connect({ port: server.port, bulk: 'buffer' });
  await client.call('AUTH', 'sesame');
  const fields = async (): Promise<(name: string) => number> => {
    const text = String(await client.call('INFO', 'everything'));
    return (name) => Number(new RegExp(`^${name}:([\\d.]+)\r$`, 'm').exec(text)?.[1]);
  };
  const before = await fields();
  await client.call('SET', 'copied', 'x');
  const payload = (await client.call('DUMP', 'copied')) as Buffer;
  await client.call('RESTORE', 'copy', '0', payload);
  for (let i = 0; i < 2_000; i++) await client.call('PING');
  const now = await fields();
  assert.equal(String(await client.call('GET', 'copy')), 'x');
  await client.close();
  const grown = (name: string): number => now(name) - before(name);
  assert.equal(grown('dump_payload_sanitizations'), 1);
  // One of each for every command that waits for its reply.
  assert.equal(grown('total_reads_processed'), 2_004);
  assert.equal(grown('total_writes_processed'), 2_004);
  if (process.platform !== 'linux') return;
  const main = grown('used_cpu_sys_main_thread') + grown('used_cpu_user_main_thread');
  const all = grown('used_cpu_sys') + grown('used_cpu_user');
  // Ticks of 10 ms.
  assert.ok(main > 0 && main <= all + 0.02, `${main} s of ${all} s`);
});

void test('OBJECT FREQ, and so redis-cli --hotkeys, answers under an LFU policy', async () => {
  const client = await RawClient.connect({ port: server.port });
  await client.call('AUTH', 'sesame');
  await client.call('SET', 'used', 'x');
  const refused = (await client.call('OBJECT', 'FREQ', 'used')) as RespError;
  assert.match(refused.message, /An LFU maxmemory policy is not selected/);
  await client.call('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lfu');
  assert.equal(await client.call('OBJECT', 'FREQ', 'used'), 0);
  await client.call('SET', 'used', 'y');
  await client.call('GET', 'used');
  // Looking does not count.
  for (const expected of [6, 6]) assert.equal(await client.call('OBJECT', 'FREQ', 'used'), expected);
  assert.equal(await client.call('OBJECT', 'FREQ', 'nosuch'), null);
  await client.call('CONFIG', 'SET', 'maxmemory-policy', 'noeviction');
  await client.close();
});

void test('status shows a node on its own, asks for the password, and says what is wrong with its words', async () => {
  const at = `127.0.0.1:${server.port}`;
  const fine = await status(at, '--pass', 'sesame');
  assert.equal(fine.code, 0, fine.out + fine.err);
  assert.match(fine.out, /a standalone node/);
  const locked = await status(at);
  assert.equal(locked.code, 1);
  assert.match(locked.out + locked.err, /NOAUTH/);
  const json = await status(at, '--pass', 'sesame', '--json');
  const told = JSON.parse(json.out) as { nodes: { info: Record<string, string> }[]; findings: { what: string }[] };
  assert.equal(told.nodes[0]?.info['tcp_port'], String(server.port));
  assert.deepEqual(
    told.findings.map(({ what }) => what),
    ['there is no backup yet'],
  );
  assert.equal((await status('nowhere')).code, 2);
  const silent = await status(`127.0.0.1:${await freePort()}`);
  assert.equal(silent.code, 1);
  assert.match(silent.err, /no server answers.*\nstart that node, or ask another one/);
});

void test('the tools see the cluster under emulate-standalone, and a node serves through shutdown-delay', async (context) => {
  const port = await freePort();
  const flags = `--cluster-enabled yes --emulate-standalone yes --shutdown-delay 600000 --metrics-port ${port}`;
  const node = await startKvorum({ flags: flags.split(' ') });
  context.after(() => node.kill().then(() => node.stop()));
  const { network } = createNodeEnv({ log: silentLog });
  const tool = await ServerClient.connect(network, { host: node.host, port: node.port, tls: undefined });
  context.after(() => tool.close());
  await assert.rejects(tool.call('CLUSTER', 'INFO'), /cluster support disabled/);
  await tool.login({ user: '', password: '' });
  assert.match(String(await tool.call('CLUSTER', 'INFO')), /cluster_state:ok/);
  const ready = async (): Promise<number> => (await fetch(`http://127.0.0.1:${port}/ready`)).status;
  assert.equal(await ready(), 200);
  process.kill(node.pid, 'SIGTERM');
  while ((await ready()) === 200) await sleep(20);
  assert.equal(await tool.call('INCR', 'served'), 1);
});
