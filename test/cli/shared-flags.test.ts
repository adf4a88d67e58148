/** `--server` and `--rate` mean the same in every subcommand. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { LineMistake, rateOf, serverNamed } from '../../src/tools/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { runProgram } from '../support/redis-process.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-flags-'));
const file = join(root, 'dump.rdb');
const backups = join(root, 'backups');
let server: ServerProcess;
let client: RawClient;
let address: string;

before(async () => {
  server = await startKvorum({ flags: ['--cluster-enabled', 'yes', '--replicas', '1'] });
  client = await RawClient.connect({ port: server.port });
  address = `127.0.0.1:${server.port}`;
});

after(async () => {
  await client.close();
  await server.stop();
  rmSync(root, { recursive: true, force: true });
});

/** Runs a subcommand with `--server`, checks its exit code if one is expected, and returns its output. */
async function kvorum(expected: number | undefined, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram(process.execPath, [KVORUM_MAIN, ...words, '--server', address]);
  if (expected !== undefined) assert.equal(code, expected, `kvorum ${words.join(' ')}: ${stdout}${stderr}`);
  return stdout + stderr;
}

test('every subcommand reaches the server that --server names', async () => {
  await client.call('SET', 'k', 'v');
  // The exit code of status also depends on the free space of this machine's disk.
  assert.match(await kvorum(undefined, 'status'), new RegExp(`^${address} +ok`, 'm'));
  await kvorum(0, 'compare', address);
  assert.match(await kvorum(1, 'cutover', address, '--close-with', 'none'), new RegExp(`${address} .*follow`));
  await kvorum(0, 'export', file);
  await kvorum(0, 'backup', backups, '--rate', '50mb');
  for (const words of [
    ['restore', backups],
    ['import', file],
  ]) {
    await client.call('FLUSHALL');
    await kvorum(0, ...words);
    assert.equal(await client.call('GET', 'k'), 'v');
  }
});

test('a plain number means megabytes after --rate, and bytes after --limit', async () => {
  for (const [flag, value, bytes] of [
    ['--rate', '5', 5_000_000],
    ['--limit', '700000', 700_000],
  ] as const) {
    await kvorum(0, 'cluster', 'set', flag, value);
    assert.match(String(await client.call('KV.REBALANCE', 'STATUS')), new RegExp(`limit[\\w-]*,${bytes}\\b`));
  }
});

test('a server or a rate that is named twice is a mistake', async () => {
  for (const words of [
    ['status', address],
    ['cluster', 'wait', '--via', address],
    ['cluster', 'set', '--rate', '1mb', '--limit', '1mb'],
    ['backup', backups, '--cluster', address],
    ['import', file, '--to', address],
    ['export', file, '--from', address],
    ['compare', address, address],
    ['cutover', '--reopen', address],
  ]) {
    assert.match(await kvorum(2, ...words), /give only one/);
  }
});

test('the forms of an address and of a rate', () => {
  assert.equal(serverNamed({ server: '[::1]:7000' }, '--to', undefined), '[::1]:7000');
  for (const text of ['', 'host', '7000', ':7000', 'host:0', 'host:65536']) {
    assert.throws(() => serverNamed({ server: text }, '--to', undefined), LineMistake, text);
  }
  const rates = ['0', '0.5', '50', '50m', '50MB', '2kb', '9b'].map((rate) => rateOf({ rate }));
  assert.deepEqual(rates, [0, 500_000, 50_000_000, 50_000_000, 52_428_800, 2048, 9]);
  for (const rate of ['', '-1', 'fast', 'mb']) assert.throws(() => rateOf({ rate }), LineMistake, rate);
});
