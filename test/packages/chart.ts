/** What the Helm chart renders. test/kubernetes/ runs it. */

import assert from 'node:assert/strict';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseAllDocuments, stringify } from 'yaml';
import { Config } from '../../src/config/config.ts';
import { parseLine } from '../../src/config/config-file.ts';
import { scratch } from '../support/scratch.ts';
import { CHECKOUT, run } from './sandbox.ts';

const CHART = join(CHECKOUT, 'packaging/helm/kvorum');
const EVERYTHING =
  'backup.bucket=s3://b/f,backup.schedule=@daily,archiver.enabled=true,tls.existingSecret=t,shards=auto,sentinel.enabled=true,' +
  'monitoring.serviceMonitor=true,monitoring.alerts=true,networkPolicy.enabled=true,tools.existingSecret=x';

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data?: Record<string, string>;
  readonly stringData?: Record<string, string>;
  readonly spec?: { selector?: unknown; updateStrategy?: unknown };
  readonly rules?: Record<'verbs' | 'resources' | 'resourceNames', string[]>[];
}

async function render(flags: readonly string[], chart = CHART): Promise<(kind: string, name?: string) => Manifest> {
  const text = await run('helm', ['template', 'kvorum', chart, ...flags]);
  const manifests = parseAllDocuments(text).map((document) => document.toJS() as Manifest | null);
  return (kind, name = 'kvorum') =>
    manifests.find((each) => each?.kind === kind && each.metadata.name === name) ?? assert.fail(`no ${kind} ${name}`);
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

void test('the values of chart 0.5 suffice, as after --reuse-values, and add no directive', async () => {
  const chart = join(scratch(), 'kvorum');
  cpSync(CHART, chart, { recursive: true });
  const released = await run('git', ['-C', CHECKOUT, 'show', 'c29f7863:packaging/helm/kvorum/values.yaml']);
  writeFileSync(join(chart, 'values.yaml'), released);
  for (const each of [chart, CHART]) {
    const find = await render(['--set', 'config=hz 20'], each);
    assert.equal(find('ConfigMap').data?.['directives']?.trim(), 'hz 20');
  }
  (await render(['--set', EVERYTHING], chart))('Deployment', 'kvorum-archiver');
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
