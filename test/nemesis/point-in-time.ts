/**
 * `npm run suite -- point-in-time`: a bank on real processes is archived while a node is killed, another is added, and the
 * archiver is killed. After a FLUSHALL, random moments are restored and audited.
 */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { CUT_MS } from '../../src/keyspace/rows/cut-mark.ts';
import { Prng } from '../sim/prng.ts';
import { archiveField, ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { BankLedger } from '../support/bank-ledger.ts';
import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { S3Store } from '../support/s3-store.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { freePort } from '../support/free-port.ts';
import { eventually, until } from '../support/until.ts';

const HELP = `npm run suite -- point-in-time [options]
  --target KIND    directory (the default); bucket, a mock of S3; or rclone, the S3 server of that program, which must be
                   on the PATH. The last two are encrypted
  --moments N      random moments that are restored (default 20)
  --seed N         of the transfers and the moments (default 1)
`;

const CLIENTS = 6;
const THINK_MS = 20;
const TRANSFERS_PER_PHASE = 300;

const options = {
  target: { type: 'string', default: 'directory' },
  moments: { type: 'string', default: '20' },
  seed: { type: 'string', default: '1' },
} as const;
const { values } = commandLine(HELP, { options }, ['moments', 'seed']);
assert.ok(['directory', 'bucket', 'rclone'].includes(values.target), HELP);

const store = new S3Store();
Object.assign(process.env, await store.listen());
if (values.target === 'rclone')
  process.env['AWS_ENDPOINT_URL'] = process.env['AWS_ENDPOINT_URL_S3'] = await startRclone();
const target =
  values.target !== 'directory'
    ? ['s3://bank/archive', '--encryption-key-command', `echo ${'5a'.repeat(32)}`]
    : [scratch()];
const random = new Prng(Number(values.seed));
const ledger = new BankLedger(random.split('transfers'), Date.now);
// With small memtables, the nodes must retain WAL files while the archiver is away.
const cluster = await startCluster({ nodes: 3, flags: ['--memtable-size', '1mb', '--request-timeout', '30000'] });
const first = cluster.node(0);
const closing = new AbortController();
let archiver: ArchiverProcess | undefined;

/** Returns its URL. It checks the signatures of requests. */
async function startRclone(): Promise<string> {
  const [root, address] = [scratch(), `127.0.0.1:${await freePort()}`];
  mkdirSync(`${root}/bank`);
  // rclone refuses credentials as short as those of the mock.
  const keys = `${(process.env['AWS_ACCESS_KEY_ID'] = 'archiver')},${(process.env['AWS_SECRET_ACCESS_KEY'] = 'a-secret-for-tests')}`;
  const server = spawn('rclone', ['serve', 's3', root, '--addr', address, '--auth-key', keys], { stdio: 'ignore' });
  server.unref();
  process.once('exit', () => server.kill());
  await eventually(() => fetch(`http://${address}`));
  return `http://${address}`;
}

async function ask(port: number, words: readonly string[]): Promise<unknown> {
  const client = await RawClient.connect({ port });
  return client.call(...words).finally(() => client.close());
}

async function work(i: number): Promise<void> {
  let client: RawClient | undefined;
  for (; !closing.signal.aborted; await sleep(THINK_MS)) {
    try {
      const open = (client ??= await RawClient.connect({ port: cluster.node(i % cluster.nodes.length).port }));
      await ledger.transfer(async (commands) =>
        Array.isArray((await Promise.all(commands.map((words) => open.call(...words)))).at(-1)),
      );
    } catch {
      await client?.close();
      client = undefined;
    }
  }
  await client?.close();
}

async function phase(what: string): Promise<void> {
  const wanted = ledger.acknowledged + TRANSFERS_PER_PHASE;
  await until(`transfers go on after ${what}`, () => ledger.acknowledged >= wanted);
  console.log(
    `${what}: ${ledger.acknowledged} transfers; the archive is ${await archiveField(first.port, 'lag_seconds')} s behind`,
  );
}

async function askAt(time: string, words: readonly string[]): Promise<unknown> {
  const directory = scratch();
  await succeeds('restore', ...target, '--at', time, '--dir', directory);
  const server = await startKvorum({ directory });
  return ask(server.port, words).finally(() => server.kill());
}

try {
  const clients = Array.from({ length: CLIENTS }, (_, i) => work(i));
  await until('the bases will have data', () => ledger.acknowledged > 50);
  archiver = new ArchiverProcess(first, target);
  await until('each node has a base', () => archiver?.output.match(/^base of /gm)?.length === 3);
  await archiver.catchUp();
  const fromMs = Date.parse(await momentNow());
  await phase('the start');
  await cluster.node(1).kill();
  await phase('a node was killed');
  await archiver.end('SIGKILL');
  await cluster.restart(1);
  await cluster.add();
  await phase('the archiver was killed, the node is back, and another was added');
  archiver = new ArchiverProcess(first, target);
  await cluster.settleAll();
  await archiver.catchUp();
  await cluster.node(2).kill();
  await phase('the archiver is back, the slots have moved, and a node was killed');
  closing.abort();
  await Promise.all(clients);
  const beforeFlush = await momentNow();
  const toMs = Date.parse(beforeFlush);
  await until('FLUSHALL succeeds', async () => (await ask(first.port, ['FLUSHALL'])) instanceof RespSimple);
  const afterFlush = await momentNow();
  await archiver.catchUp();
  assert.equal(await archiver.end(), 0, archiver.output);
  assert.doesNotMatch(await succeeds('backup', 'verify', ...target), /GAP/, archiver.output);
  console.log((await succeeds('backup', 'list', ...target)).trimEnd());

  await cluster.restart(2);
  await cluster.settleAll();
  // The node that was down may still have its keys, and the restore must wait for it.
  console.log((await succeeds('restore', ...target, '--at', beforeFlush, '--server', first.address)).trimEnd());
  ledger.audit(await ask(first.port, ledger.question), toMs);
  console.log('the FLUSHALL is undone in the running cluster');
  await cluster.destroy();

  assert.equal(await askAt(afterFlush, ['DBSIZE']), 0);
  const cuts = (toMs - fromMs) / CUT_MS;
  const moments = Array.from({ length: Number(values.moments) }, () => fromMs + CUT_MS * random.below(cuts));
  while (moments.length > 0) {
    const pair = moments.splice(0, 2);
    const replies = await Promise.all(pair.map((atMs) => askAt(new Date(atMs).toISOString(), ledger.question)));
    for (const [i, atMs] of pair.entries()) ledger.audit(replies[i], atMs);
  }
  console.log(
    `${values.moments} random moments of ${(toMs - fromMs) / 1000} s are restored from the target ${values.target}, and right`,
  );
} finally {
  closing.abort();
  await archiver?.end('SIGKILL');
  await cluster.destroy();
  await store.close();
}
