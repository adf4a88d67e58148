/** The Containerfile and the Compose file pass their linters, and their containers work. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { after, before, test } from 'node:test';
import { ContainerHost } from './container-host.ts';
import { CONTAINERFILE } from './containerfile.ts';
import { CHECKOUT, eventually, run } from './sandbox.ts';

const PASSWORD = 'open # sesame';
const shared = mkdtempSync(join(tmpdir(), 'kvorum-containers-'));
let host: ContainerHost;

before(async () => {
  host = await ContainerHost.create(shared);
});
after(async () => {
  await host?.sandbox.destroy();
  rmSync(shared, { recursive: true, force: true });
});

function call(name: string, ...args: string[]): Promise<string> {
  return host.sandbox.shell('redis-cli -p 6379 --no-auth-warning "$@"', '-h', name, '-a', PASSWORD, ...args);
}

async function awaitCluster(names: readonly string[]): Promise<void> {
  const settled = [`known_nodes:${names.length}`, 'state:ok', 'slots_moving:0', 'slots_short_of_replicas:0'];
  for (const name of names) {
    await eventually(async () => {
      const info = await call(name, 'CLUSTER', 'INFO');
      for (const field of settled) assert.ok(info.includes(`cluster_${field}`), `${name}: ${info}`);
    });
  }
}

void test('the Containerfile passes its linter', async () => {
  assert.equal(await run('npx', ['--yes', 'dockerfile-utils@0.16.3', 'lint', CONTAINERFILE], { cwd: shared }), '');
});

void test('without arguments, the image is healthy and refuses clients from outside until it has a password', async () => {
  await host.start({ name: 'alone', args: [], files: {} });
  await eventually(() => host.checkHealth('alone'));
  assert.match(await host.sandbox.shell('redis-cli -h alone -p 6379 ping 2>&1 || true'), /DENIED/);
  await host.stop('alone');
  await assert.rejects(host.checkHealth('alone'));
});

interface Compose {
  readonly services: Record<string, { command: string[]; configs: { source: string; target: string }[] }>;
  readonly configs: Record<string, { content: string }>;
}

void test('the Compose file makes a cluster of three nodes', async () => {
  const env = { ...process.env, KVORUM_PASSWORD: PASSWORD, KVORUM_CLUSTER_SECRET: 'secret' };
  const file = join(CHECKOUT, 'packaging/container/compose.yaml');
  const compose = JSON.parse(
    await run('docker-compose', ['--file', file, 'config', '--format', 'json'], { env }),
  ) as Compose;
  const names = Object.keys(compose.services);
  for (const [name, { command, configs }] of Object.entries(compose.services)) {
    const files = configs.map(
      ({ source, target }) => [basename(target), compose.configs[source]?.content ?? ''] as const,
    );
    await host.start({ name, args: command, files: Object.fromEntries(files) });
  }
  await awaitCluster(names);
  for (const name of names) await eventually(() => host.checkHealth(name));
  assert.equal(await call('kvorum-1', 'SET', 'greeting', 'hello'), 'OK');
  await host.stop('kvorum-1');
  assert.equal(await call('kvorum-3', 'GET', 'greeting'), 'hello');
  for (const name of names.slice(1)) await host.stop(name);
});
