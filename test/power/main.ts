/** `npm run suite -- power`: cuts the power of a node on ext4 under load, and checks the table in docs/consistency.md. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Prng } from '../sim/prng.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine, listOf } from '../support/command-line.ts';
import { enterNamespaces } from '../support/namespaces.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/until.ts';
import { Guest } from './guest.ts';
import { buildImages, GUEST_HOST, NO_FSYNC } from './images.ts';
import { serveTime } from './time-server.ts';
import { Writes } from './writes.ts';
import type { Address } from '../support/server-process.ts';

const KINDS = ['no-fsync', 'always', 'everysec', 'member'] as const;

const HELP = `npm run suite -- power [options]
  --cuts N      of each kind (default 7); the build without fsync gets one, at which it must lose data
  --only LIST   of ${KINDS.join()} (default all)
  --kernel DIR  where Debian's linux-image-cloud-amd64 is installed or unpacked (default /)
  --seed N      chooses the moments (default 1)
It needs root, qemu-system-x86 and busybox-static.`;

/** The manual allows this much if the disk is slow, as that of an emulated machine is. */
const AT_RISK_MS = 3_000;
const MIN_WRITES = 100;
const PEERS_HOST = '10.9.0.1';

const { values } = commandLine(
  HELP,
  {
    options: {
      cuts: { type: 'string', default: '7' },
      only: { type: 'string' },
      kernel: { type: 'string', default: '/' },
      seed: { type: 'string', default: '1' },
    },
  },
  ['cuts', 'seed'],
);
const kinds = listOf(values.only, KINDS);
enterNamespaces('qemu', 'busybox');
execFileSync('ip', ['addr', 'add', `${PEERS_HOST}/32`, 'dev', 'lo']);
// The guest could not answer a connection that comes from its own address.
execFileSync('ip', ['route', 'add', 'local', GUEST_HOST, 'dev', 'lo', 'src', PEERS_HOST]);
serveTime();
const images = buildImages(values.kernel);
const random = new Prng(Number(values.seed));

/** Returns the time of the cut. */
async function cutUnderLoad(guest: Guest, writes: Writes, target: Address = guest): Promise<number> {
  const written = writes.start(target);
  await until(
    () => `writes are acknowledged (the last error: ${writes.lastError})`,
    () => writes.count >= MIN_WRITES,
  );
  await sleep(AT_RISK_MS + random.below(3_000));
  const cutMs = performance.now();
  writes.stop();
  await guest.cutPower();
  await written;
  return cutMs;
}

function judge(name: string, { count }: Writes, agesMs: readonly number[], allowedMs: number): void {
  const oldestMs = Math.ceil(agesMs.reduce((a, b) => Math.max(a, b), 0));
  console.log(`${name}: of ${count} acknowledged writes, ${agesMs.length} are lost, from the last ${oldestMs} ms`);
  assert.ok(agesMs.length === 0 || oldestMs < allowedMs, 'an acknowledged write is lost');
}

async function standalone(policy: 'always' | 'everysec', cuts: number, nodeFlags = ''): Promise<void> {
  const [guest, writes] = [new Guest(images, `--appendfsync ${policy}`, nodeFlags), new Writes()];
  await guest.boot();
  try {
    for (let cut = 1; cut <= cuts; cut++) {
      const cutMs = await cutUnderLoad(guest, writes);
      await guest.boot();
      const lost = await writes.audit(await RawClient.connect(guest), cut === cuts ? 'all' : 'recent');
      judge(
        `${policy}, cut ${cut}`,
        writes,
        lost.map((atMs) => cutMs - atMs),
        policy === 'always' ? 0 : AT_RISK_MS,
      );
    }
  } finally {
    await guest.cutPower();
  }
}

/** Reads the guest's own copy, while the other members are paused. */
async function auditAlone(guest: Guest, { nodes }: ClusterProcess, writes: Writes): Promise<number[]> {
  const client = await RawClient.connect(guest);
  await client.call('KV.LEVEL', 'one');
  await until('the member has caught up', async () => /rows_to_copy:0/.test(String(await client.call('INFO'))));
  for (const node of nodes) node.signal('SIGSTOP');
  const lost = await writes.audit(client, 'recent');
  for (const node of nodes) node.signal('SIGCONT');
  return lost;
}

async function member(cuts: number): Promise<void> {
  const flags = ['--bind', PEERS_HOST, '--protected-mode', 'no', '--cluster-secret', 'power'];
  const cluster = await startCluster({ nodes: 2, flags, each: () => ({ host: PEERS_HOST }) });
  const [guest, writes] = [new Guest(images, `--cluster-secret power ${cluster.joining(0).join(' ')}`), new Writes()];
  await guest.boot();
  for (let cut = 1; cut <= cuts; cut++) {
    await cluster.settle(3);
    // Every acknowledged write then rests on the guest's vote.
    cluster.node(1).signal('SIGSTOP');
    const cutMs = await cutUnderLoad(guest, writes, cluster.node(0));
    await cluster.node(1).kill();
    await Promise.all([guest.boot(), cluster.restart(1)]);
    await guest.logged(/recovering this node's slots[^]*recovery is complete/);
    judge(
      `member, cut ${cut}`,
      writes,
      (await auditAlone(guest, cluster, writes)).map((atMs) => cutMs - atMs),
      0,
    );
  }
  await Promise.all([guest.cutPower(), cluster.destroy()]);
}

for (const kind of kinds) {
  if (kind === 'member') await member(Number(values.cuts));
  else if (kind !== 'no-fsync') await standalone(kind, Number(values.cuts));
  else {
    await assert.rejects(standalone('always', 1, `--require ${NO_FSYNC}`), /write is lost|damaged/);
    console.log('that was the build without fsync, which has failed as it must');
  }
}
