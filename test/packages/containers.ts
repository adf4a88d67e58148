/** The Containerfile, the Compose file and the Helm chart pass their linters, and their clusters work. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { after, before, test } from 'node:test';
import { parseAllDocuments } from 'yaml';
import { type Container, CONTAINERFILE, ContainerHost } from './container-host.ts';
import { CHECKOUT, eventually, run } from './sandbox.ts';

const CHART = join(CHECKOUT, 'packaging/helm/kvorum');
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

interface PodContainer {
  readonly args: string[];
  readonly env: { name: string; valueFrom: { fieldRef: { fieldPath: string } } }[];
  readonly readinessProbe: { httpGet: { path: string } };
}

interface Manifest {
  readonly kind: string;
  readonly data?: Record<string, string>;
  readonly stringData?: Record<string, string>;
  readonly spec?: { template?: { spec: { containers: PodContainer[] } }; selector?: unknown; updateStrategy?: unknown };
  readonly rules?: Record<'verbs' | 'resources' | 'resourceNames', string[]>[];
}

async function renderChart(): Promise<{ container: PodContainer; files: Container['files'] }> {
  const text = await run('helm', ['template', 'kvorum', CHART, '--set', `auth.password=${PASSWORD}`]);
  const manifests = parseAllDocuments(text).map((document) => document.toJS() as Manifest);
  const find = (kind: string): Manifest | undefined => manifests.find((manifest) => manifest.kind === kind);
  const container = find('StatefulSet')?.spec?.template?.spec.containers[0] ?? assert.fail('no container');
  const secrets = find('Secret')?.stringData?.['secrets.conf'] ?? assert.fail('no secrets');
  return {
    container,
    files: { ...manifests.find(({ data }) => data?.['cluster.conf'] !== undefined)?.data, 'secrets.conf': secrets },
  };
}

void test('the chart passes its linter', async () => {
  await run('helm', ['lint', '--strict', CHART]);
  await run('helm', ['lint', '--strict', CHART, '--set', 'nodes=5,auth.existingSecret=mine,config=hz 20']);
});

void test('on every Kubernetes version, only evictions stop the pods of the chart, and its budget allows one', async () => {
  for (const version of ['1.25.0', '1.35.0']) {
    const text = await run('helm', ['template', 'kvorum', CHART, '--kube-version', version]);
    const manifests = parseAllDocuments(text).map((document) => document.toJS() as Manifest);
    const find = (kind: string): Manifest => manifests.find((each) => each.kind === kind) ?? assert.fail(kind);
    const [nodes, budget] = [find('StatefulSet').spec, find('PodDisruptionBudget').spec];
    assert.deepEqual(nodes?.updateStrategy, { type: 'OnDelete', rollingUpdate: null });
    assert.equal(nodes?.template?.spec.containers[0]?.readinessProbe.httpGet.path, '/ready');
    assert.deepEqual(budget, { maxUnavailable: 1, selector: nodes?.selector });
    assert.notDeepEqual(find('Deployment').spec?.selector, nodes?.selector);
    const pods = 'kvorum-0,kvorum-1,kvorum-2';
    assert.deepEqual(
      find('Role').rules?.map(({ verbs, resources, resourceNames }) => [verbs, resources, resourceNames].join(' ')),
      ['get statefulsets kvorum', `get pods ${pods}`, `create pods/eviction ${pods}`],
    );
    const program = manifests.map(({ data }) => data?.['updater.mjs']).find((each) => each !== undefined);
    assert.equal(program, readFileSync(join(CHART, 'files/updater.mjs'), 'utf8'));
  }
});

void test("the chart's pods make one cluster, and keep it at new addresses and after the loss of a volume", async () => {
  const { container, files } = await renderChart();
  const pods = [0, 1, 2];
  const nameOf = (pod: number): string => `kvorum-${pod}.kvorum-nodes.default.svc`;
  const start = (pod: number): Promise<void> => {
    const fields: Record<string, string> = {
      'metadata.name': `kvorum-${pod}`,
      'status.podIP': host.nextAddress,
      "metadata.labels['topology.kubernetes.io/zone']": pod === 2 ? '' : `zone-${pod}`,
    };
    const env = new Map(container.env.map(({ name, valueFrom }) => [name, fields[valueFrom.fieldRef.fieldPath]]));
    const expand = (word: string): string =>
      word.replace(/\$\((\w+)\)/, (_all, name: string) => env.get(name) ?? assert.fail(name));
    return host.start({ name: nameOf(pod), args: container.args.map(expand), files });
  };
  const awaitReadiness = (pod: number, status: number): Promise<void> =>
    eventually(async () => {
      const url = `http://${nameOf(pod)}:9121${container.readinessProbe.httpGet.path}`;
      const probe = 'fetch(process.argv[1]).then(({ status }) => console.log(String(status)))';
      assert.equal(await host.sandbox.shell('node --eval "$1" "$2"', probe, url), String(status));
    });
  const idsOf = (): Promise<string[]> => Promise.all(pods.map((pod) => call(nameOf(pod), 'CLUSTER', 'MYID')));

  for (const pod of [0, 1]) await start(pod);
  for (const pod of [0, 1]) await awaitReadiness(pod, 503);
  await start(2);
  await awaitCluster(pods.map(nameOf));
  for (const pod of pods) await awaitReadiness(pod, 200);
  assert.match(await call(nameOf(2), 'KV.MEMBERS'), /zone-1/);
  assert.equal(await call(nameOf(0), 'SET', 'greeting', 'hello'), 'OK');
  const ids = await idsOf();

  for (const pod of pods) {
    await host.stop(nameOf(pod));
    await start(pod);
    await awaitCluster(pods.map(nameOf));
  }
  assert.deepEqual(await idsOf(), ids);

  await host.stop(nameOf(0));
  await host.sandbox.shell('rm -r "/volumes/$1"', nameOf(0));
  await start(0);
  await awaitReadiness(0, 200);
  await eventually(async () => assert.equal(await call(nameOf(1), 'CLUSTER', 'FORGET', ids[0] ?? ''), 'OK'));
  await awaitCluster(pods.map(nameOf));
  assert.equal(await call(nameOf(0), 'GET', 'greeting'), 'hello');
});
