/** What the Helm chart renders. test/kubernetes/ runs it. */

import assert from 'node:assert/strict';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseAllDocuments, stringify } from 'yaml';
import { Config } from '../../src/config/config.ts';
import { parseLine } from '../../src/config/config-file.ts';
import { builtRelease } from '../released/build.ts';
import { releasesFrom } from '../released/release.ts';
import { scratch } from '../support/scratch.ts';
import { CHECKOUT, run } from './sandbox.ts';

const FOLDER = 'packaging/helm/kvorum';

/** A copy shows that the chart needs nothing outside its folder. */
const CHART = copyOfChart();
const EVERYTHING =
  'backup.bucket=s3://b/f,backup.schedule=@daily,archiver.enabled=true,tls.existingSecret=t,shards=auto,sentinel.enabled=true,' +
  'monitoring.serviceMonitor=true,monitoring.alerts=true,networkPolicy.enabled=true,tools.existingSecret=x';

interface Pod {
  readonly containers: { command: string[]; volumeMounts: { name: string; mountPath: string; subPath?: string }[] }[];
  readonly volumes: { name: string; secret?: { secretName: string }; configMap?: { name: string } }[];
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data?: Record<string, string>;
  readonly stringData?: Record<string, string>;
  readonly spec?: Partial<Record<'selector' | 'updateStrategy' | 'serviceName' | 'volumeClaimTemplates', unknown>> & {
    template?: { spec: Pod };
  };
  readonly rules?: Record<'verbs' | 'resources' | 'resourceNames', string[]>[];
}

function copyOfChart(): string {
  const chart = join(scratch(), 'kvorum');
  cpSync(join(CHECKOUT, FOLDER), chart, { recursive: true, verbatimSymlinks: true });
  return chart;
}

async function manifestsOf(flags: readonly string[], chart: string): Promise<Manifest[]> {
  const text = await run('helm', ['template', 'kvorum', chart, ...flags]);
  return parseAllDocuments(text).flatMap((document) => (document.toJS() as Manifest | null) ?? []);
}

async function render(flags: readonly string[], chart = CHART): Promise<(kind: string, name?: string) => Manifest> {
  const manifests = await manifestsOf(flags, chart);
  return (kind, name = 'kvorum') =>
    manifests.find((each) => each.kind === kind && each.metadata.name === name) ?? assert.fail(`no ${kind} ${name}`);
}

void test('the chart passes its linter', async () => {
  for (const values of ['nodes=3', 'nodes=5,auth.existingSecret=mine,config=hz 20', EVERYTHING]) {
    await run('helm', ['lint', '--strict', CHART, '--set', values]);
  }
});

void test('on every Kubernetes version, only evictions stop the pods of the chart, and its budget allows one', async () => {
  for (const version of ['1.25.0', '1.35.0']) {
    const find = await render(['--kube-version', version]);
    const nodes = find('StatefulSet').spec;
    assert.deepEqual(nodes?.updateStrategy, { type: 'OnDelete', rollingUpdate: null });
    assert.deepEqual(find('PodDisruptionBudget').spec, { maxUnavailable: 1, selector: nodes?.selector });
    assert.notDeepEqual(find('Deployment', 'kvorum-updater').spec?.selector, nodes?.selector);
    const rulesOf = (name: string): string[] | undefined =>
      find('Role', name).rules?.map(({ verbs, resources, resourceNames }) =>
        [verbs, resources, resourceNames.slice(0, 3)].join(' '),
      );
    const pods = 'kvorum-0,kvorum-1,kvorum-2';
    assert.deepEqual(rulesOf('kvorum-updater'), [
      'get statefulsets kvorum',
      `get pods ${pods}`,
      `create pods/eviction ${pods}`,
      'get,patch persistentvolumeclaims data-kvorum-0,data-kvorum-1,data-kvorum-2',
    ]);
    assert.equal(
      rulesOf('kvorum-prepare')?.at(-1),
      'delete persistentvolumeclaims data-kvorum-3,data-kvorum-4,data-kvorum-5',
    );
  }
});

for (const release of releasesFrom('53a3ffc2')) {
  void test(`the values of chart ${release} suffice, as after --reuse-values, and its objects can be upgraded`, async () => {
    const released = join(builtRelease(release), FOLDER);
    const chart = copyOfChart();
    cpSync(join(released, 'values.yaml'), join(chart, 'values.yaml'));
    for (const each of [chart, CHART]) {
      const find = await render(['--set', 'config=hz 20'], each);
      assert.equal(find('ConfigMap').data?.['directives']?.trim(), 'hz 20');
    }
    (await render(['--set', EVERYTHING], chart))('Deployment', 'kvorum-archiver');

    // Kubernetes refuses to change these fields.
    const fixed = ({ spec }: Manifest): unknown[] => [spec?.selector, spec?.serviceName, spec?.volumeClaimTemplates];
    const find = await render([], chart);
    for (const before of (await manifestsOf([], released)).filter(({ spec }) => spec !== undefined))
      assert.deepEqual(fixed(find(before.kind, before.metadata.name)), fixed(before));
  });
}

void test('with TLS in "config", the tools get its files and no other volume', async () => {
  const values = {
    config: `port 0
      TLS-Port 6379
      tls-cert-file /secrets/node.crt
      tls-key-file /secrets/node.key
      tls-client-cert-file "/secrets/client.crt"
      tls-client-key-file /secrets/client.key
      # tls-ca-cert-file /old.crt
      tls-ca-cert-file /ca.crt`,
    extraVolumes: [
      { name: 'secrets', secret: { secretName: 'keys' } },
      { name: 'ca', configMap: { name: 'authority' } },
      { name: 'other', persistentVolumeClaim: { claimName: 'other' } },
    ],
    extraVolumeMounts: [
      { name: 'secrets', mountPath: '/secrets' },
      { name: 'ca', mountPath: '/ca.crt', subPath: 'root' },
      { name: 'other', mountPath: '/sec' },
    ],
    backup: { bucket: 's3://b/f' },
    archiver: { enabled: true },
  };
  const file = join(scratch(), 'values.yaml');
  writeFileSync(file, stringify(values));
  const find = await render(['--values', file]);
  for (const { spec } of [find('Job', 'kvorum-prepare'), find('Deployment', 'kvorum-archiver')]) {
    const { containers: [tool] = [], volumes = [] } = spec?.template?.spec ?? {};
    const { command, volumeMounts } = tool ?? assert.fail('no container');
    const sourceOf = (flag: string): unknown[] => {
      const path = command[command.indexOf(flag) + 1] ?? '';
      const mount = volumeMounts.find(({ mountPath }) => `${path}/`.startsWith(`${mountPath}/`)) ?? assert.fail(flag);
      const { secret, configMap } = volumes.find(({ name }) => name === mount.name) ?? assert.fail(mount.name);
      return [secret?.secretName ?? configMap?.name, mount.subPath ?? path.slice(mount.mountPath.length + 1)];
    };
    assert.deepEqual(['--cacert', '--cert', '--key'].map(sourceOf), [
      ['authority', 'root'],
      ['keys', 'client.crt'],
      ['keys', 'client.key'],
    ]);
    assert.equal(new Set(volumes.map(({ name }) => name)).size, volumes.length);
    assert.doesNotMatch(JSON.stringify(volumes), /other/);
  }
  const beside = await render(['--set', 'config=tls-port 6380']);
  assert.doesNotMatch(JSON.stringify(beside('Job', 'kvorum-prepare')), /--tls|--cacert/);
});

void test('backups without exactly one place are refused', async () => {
  for (const values of [
    'backup.schedule=@daily',
    'archiver.enabled=true',
    'backup.bucket=s3://b,backup.existingClaim=c',
  ]) {
    await assert.rejects(render(['--set', values]), /backup.bucket or backup.existingClaim/);
  }
});

void test('Prometheus accepts the alerts', async () => {
  const file = join(scratch(), 'rules.yml');
  writeFileSync(file, stringify((await render(['--set', EVERYTHING]))('PrometheusRule').spec));
  const countIn = async (path: string): Promise<unknown> =>
    /SUCCESS: \d+ rules/.exec(await run('promtool', ['check', 'rules', path]))?.[0] ?? assert.fail(path);
  assert.equal(await countIn(file), await countIn(join(CHECKOUT, 'monitoring/alerts.yml')));
});

void test('the tools read the password that the nodes read', async () => {
  const { passwordIn } = (await import(join(CHART, 'files/login.mjs'))) as { passwordIn: (text: string) => string };
  const password = `a "b" \\ # 'à' \t\u0001`;
  const rendered = await render(['--set-json', `auth=${JSON.stringify({ password })}`]);
  const texts = [
    rendered('Secret').stringData?.['secrets.conf'] ?? '',
    "# requirepass no\r\n  REQUIREPASS 'it\\'s'\r\n",
    'requirepass first\nrequirepass voilà',
    'requirepass-previous old\nrequirepass new',
    'requirepass new\nrequirepass-previous ""',
  ].map((text) => Buffer.from(text).toString('latin1'));
  assert.equal(passwordIn(texts[0] ?? ''), password);
  for (const text of texts) {
    const directives = text.split('\n').flatMap((line) => {
      const { name, words } = parseLine(line) ?? assert.fail(line);
      return name === undefined ? [] : [{ name, words, place: 'secrets.conf' }];
    });
    assert.equal(passwordIn(text), Config.of({ path: undefined, directives }).secrets('requirepass').at(-1));
  }
});
