/** What an operator does with the chart. Each scenario begins and ends with three ready pods under load. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { manualCommands } from '../support/manual-commands.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { trusted } from '../support/tls-identity.ts';
import { eventually, until } from '../support/until.ts';
import { flushAndRestore, startBucket } from './backups.ts';
import type { Machines } from './machines.ts';
import { hostOf, type Release as AnyRelease, SERVICE } from './release.ts';

type Release = AnyRelease<Machines>;

export interface Scenario {
  run(release: Release): Promise<void>;
  /** Whether several pods may be down, and clients may get errors. */
  readonly isOutage?: boolean;
}

const PODS = [0, 1, 2];
const QUICKER = '--set minReadySeconds=3';
const CHANGING_SECRETS = 'Changing the password and the cluster secret';

const idsOf = (release: Release): Promise<unknown[]> =>
  Promise.all(PODS.map((pod) => release.ask(pod, 'CLUSTER', 'MYID')));

function untilClaims(release: Release, count: number): Promise<void> {
  return eventually(async () => {
    const claims = await release.shell('kubectl get pvc,pod --selector app.kubernetes.io/name=kvorum --output name');
    assert.equal(claims.split('\n').length, 2 * count, claims);
  });
}

/** Restarts the container of a pod, but not the pod. */
async function restartContainer(release: Release, pod: number): Promise<void> {
  const running = release.machines.pod(`kvorum-${pod}`);
  const { starts } = running;
  running.signal('SIGTERM');
  await until(
    () => `the container is ready again:\n${running.output.slice(-1_000)}`,
    () => running.starts > starts && running.isReady,
    60_000,
  );
  await release.settle(3);
}

async function askSentinel(release: Release, port: number): Promise<void> {
  const sentinel = await eventually(() => release.connect(SERVICE, { port }));
  const [host, masterPort] = (await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as [
    string,
    string,
  ];
  await sentinel.close();
  await release.load.audit(await release.connect(host, { port: Number(masterPort) }));
}

export async function install(release: Release): Promise<void> {
  await release.install(manualCommands('Kubernetes'));
  await release.change(QUICKER);
}

/** `checkout` is that of an earlier release. */
export function installReleased(release: Release, checkout: string): Promise<void> {
  return release.install(manualCommands('Kubernetes'), { cwd: checkout });
}

async function upgrade(release: Release): Promise<void> {
  const ids = await idsOf(release);
  const version = await release.info(0, 'kvorum_version');
  await release.follow('Upgrades and changed values');
  // Release 0.5 does not know this directive. The updater takes the first pod last.
  await release.change('--set updater.enabled=false --set sentinel.enabled=true --set "config=cluster-gathering no"');
  await release.settle(3);
  await restartContainer(release, 0);
  assert.equal(await release.info(0, 'kvorum_version'), version);
  await release.change(`--set updater.enabled=true ${QUICKER}`);
  await release.untilUpdated();
  for (const pod of PODS) {
    assert.notEqual(await release.info(pod, 'kvorum_version'), version);
    assert.deepEqual(await release.ask(pod, 'CONFIG', 'GET', 'cluster-gathering'), ['cluster-gathering', 'no']);
  }
  assert.deepEqual(await idsOf(release), ids);
  await askSentinel(release, 26_379);
}

async function restart(release: Release): Promise<void> {
  await release.change('--set updater.enabled=false --set "config=directive-of-a-later-release yes"');
  await restartContainer(release, 1);
  await release.shell('helm rollback kvorum');
}

/** Two machines are drained at once, and the disruption budget must make one wait. */
async function drain(release: Release): Promise<void> {
  const machineOf = (pod: number): Promise<string> =>
    release.shell(`kubectl get pod kvorum-${pod} --output jsonpath={.spec.nodeName}`);
  const drained = [await machineOf(0), await machineOf(1)];
  await Promise.all(drained.map((MACHINE) => release.follow('Draining a machine', 0, { MACHINE })));
  await release.settle(3);
  for (const pod of PODS) assert.ok(!drained.includes(await machineOf(pod)));
  await release.shell(`kubectl uncordon ${drained.join(' ')}`);
}

async function addresses(release: Release): Promise<void> {
  const ids = await idsOf(release);
  await release.shell('kubectl delete pod kvorum-0 kvorum-1 kvorum-2');
  await release.settle(3);
  assert.deepEqual(await idsOf(release), ids);
}

async function volume(release: Release): Promise<void> {
  const lost = String(await release.ask(1, 'CLUSTER', 'MYID'));
  await release.follow('A lost volume');
  await eventually(async () => assert.notEqual(await release.ask(1, 'CLUSTER', 'MYID'), lost));
  await until('the pod is ready', () => release.machines.pod('kvorum-1').isReady);
  await release.settle(3);
  // The new copy is one of the two that remain.
  await restartContainer(release, 0);
}

async function backup(release: Release): Promise<void> {
  await startBucket(release);
  await release.follow('Backups', 0, { BUCKET: 'bucket' });
  await release.follow('Backups', 1);
  assert.ok(Number(await release.info(0, 'last_backup_time')) > 0);
  await untilArchived(release, Date.now());
}

function untilArchived(release: Release, momentMs: number): Promise<void> {
  return until(
    'the archive has that moment',
    async () => Number(await release.info(0, 'archive_last_time')) * 1000 > momentMs,
  );
}

async function secretOf(release: Release): Promise<string> {
  const [, secret] = (await release.ask(0, 'CONFIG', 'GET', 'cluster-secret')) as [string, string];
  return secret;
}

async function assertRefused(password: string): Promise<void> {
  for (const pod of PODS) {
    const client = await eventually(() => RawClient.connect({ host: hostOf(pod), port: 6379 }));
    assert.ok((await client.call('AUTH', password)) instanceof RespError);
    await client.close();
  }
}

async function secrets(release: Release): Promise<void> {
  const [old, oldSecret, NEW_PASSWORD] = [release.password, await secretOf(release), 'a "new" word, #2'];
  await release.follow(CHANGING_SECRETS, 0, { NEW_PASSWORD });
  await release.untilUpdated();
  release.password = NEW_PASSWORD;
  await release.follow(CHANGING_SECRETS, 1);
  await release.untilUpdated();
  assert.notEqual(await secretOf(release), oldSecret);
  await assertRefused(old);
}

/** Changes both values again, now in a Secret of the operator. The archiver and the Jobs of later scenarios log in with it. */
async function ownSecret(release: Release): Promise<void> {
  const update = async (directives: Record<string, string>): Promise<void> => {
    const lines = Object.entries(directives).map(([name, value]) => `${name} ${JSON.stringify(value)}\n`);
    writeFileSync(join(release.folder, 'secrets.conf'), lines.join(''));
    await release.follow(CHANGING_SECRETS, 2);
    await release.untilUpdated();
  };
  const old = release.password;
  const next = { requirepass: 'the "third" word', 'cluster-secret': randomBytes(32).toString('hex') };
  await update({ ...next, 'requirepass-previous': old, 'cluster-secret-previous': await secretOf(release) });
  release.password = next.requirepass;
  await update(next);
  assert.equal(await secretOf(release), next['cluster-secret']);
  await assertRefused(old);
}

async function disks(release: Release): Promise<void> {
  const first = release.machines.pod('kvorum-2');
  await release.follow('Growing the disks');
  await release.untilUpdated();
  assert.ok(!first.isDeleted);
}

async function size(release: Release): Promise<void> {
  await release.follow('Growing and shrinking', 0);
  await release.settle(5);
  await eventually(async () => {
    const sizes = await release.shell('kubectl get pvc --output "jsonpath={.items[*].status.capacity.storage}"');
    assert.equal(new Set(sizes.split(' ')).size, 1, sizes);
  });
  await release.moveClients([3, 4]);
  await release.follow('Growing and shrinking', 1);
  await release.settle(3);
  await untilClaims(release, 3);
  await release.change('--set nodes=4');
  await release.settle(4);
  await release.shell('helm rollback kvorum');
  await release.settle(3);
  await untilClaims(release, 3);
  await assert.rejects(release.change('--set nodes=2'), /kvorum-prepare/);
  assert.match(release.machines.pod('kvorum-prepare').output, /replication factor/);
  await release.settle(3);
  await untilClaims(release, 3);
}

/** Requires: the scenario `backup` has run. */
async function restore(release: Release): Promise<void> {
  const kept = [...release.load.acknowledged];
  const momentMs = Date.now();
  await sleep(1_000);
  await release.load.progress();
  await untilArchived(release, momentMs);
  await release.follow('Restoring', 1, { MOMENT: new Date(momentMs).toISOString() });
  await flushAndRestore(release, kept);
  await release.change('--set archiver.enabled=false');
  for (const pod of PODS) assert.equal(await release.info(pod, 'archive_enabled'), '0');
}

function customResource(kind: string): object {
  const plural = `${kind.toLowerCase()}s`;
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const versions = [{ name: 'v1', served: true, storage: true, schema }];
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.monitoring.coreos.com` },
    spec: { group: 'monitoring.coreos.com', scope: 'Namespaced', names: { kind, plural }, versions },
  };
}

/** Installs the chart anew with its other features, and backs it up on schedule into an encrypted volume. */
async function options(release: Release): Promise<void> {
  await release.load.stop();
  release.isInstalled = false;
  await release.follow('Uninstalling');
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'backups' },
    spec: { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '1Gi' } } },
  };
  const items = [customResource('ServiceMonitor'), customResource('PrometheusRule'), claim];
  const files = {
    'tls.crt': trusted.cert,
    'tls.key': trusted.key,
    'ca.crt': trusted.ca,
    key: randomBytes(32).toString('hex'),
    'objects.json': JSON.stringify({ apiVersion: 'v1', kind: 'List', items }),
  };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(release.folder, name), content);
  await release.shell(`kubectl create --filename objects.json
    kubectl wait crd --all --for=condition=established
    kubectl create secret generic backup-key --from-file=key`);
  release.authority = trusted.ca;
  release.shards = 2;
  const rest = manualCommands('Kubernetes').replace(/^helm install .*\n/, '');
  await release.install(manualCommands('TLS, shards, Sentinel and monitoring') + rest);
  await release.shell('kubectl get servicemonitor/kvorum prometheusrule/kvorum networkpolicy/kvorum');
  assert.match(await (await fetch(`http://${hostOf(0)}:9121/metrics`)).text(), /kvorum_shard_up{shard="1"} 1/);
  await askSentinel(release, 6379);

  const kept = [...release.load.acknowledged];
  await release.shell(
    'kubectl create secret generic operator --from-literal=user=operator --from-literal=password=word',
  );
  await release.ask(0, 'ACL', 'SETUSER', 'operator', 'on', '>word', '~*', '+@all');
  await release.change(
    '--set nodes=4,tools.existingSecret=operator,backup.existingClaim=backups,backup.encryptionSecret=backup-key --set "backup.schedule=* * * * *"',
  );
  await release.settle(4);
  await until('a backup is made', async () => Number(await release.info(0, 'last_backup_time')) > 0);
  await release.change('--set backup.schedule=');
  await release.follow('Growing and shrinking', 1);
  await release.settle(3);
  await untilClaims(release, 3);
  await release.load.progress();
  await flushAndRestore(release, kept);
}

/** Installs the chart anew with TLS set through "config", the only way in chart 0.5, and shrinks the cluster. */
async function configTls(release: Release): Promise<void> {
  await release.load.stop();
  release.isInstalled = false;
  await release.follow('Uninstalling');
  const values = {
    nodes: 4,
    config: [
      'port 0',
      'tls-port 6379',
      'tls-cluster yes',
      'tls-auth-clients optional',
      'tls-cert-file /tls/cert',
      'tls-key-file /tls/key',
      'tls-ca-cert-file /tls/ca',
    ].join('\n'),
    extraVolumes: [{ name: 'tls', secret: { secretName: 'own-tls' } }],
    extraVolumeMounts: [{ name: 'tls', mountPath: '/tls' }],
  };
  const files = { cert: trusted.cert, key: trusted.key, ca: trusted.ca, 'values.json': JSON.stringify(values) };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(release.folder, name), content);
  await release.shell('kubectl create secret generic own-tls --from-file=cert --from-file=key --from-file=ca');
  release.authority = trusted.ca;
  release.shards = 1;
  await release.install(manualCommands('Kubernetes').replace(/^helm install .*/, '$& --values values.json'), {
    pods: 4,
  });
  await release.follow('Growing and shrinking', 1);
  await release.settle(3);
  await untilClaims(release, 3);
}

/** The archiver runs from `backup` to `restore`, so its archive must outlast all between them. */
export const SCENARIOS = {
  upgrade: { run: upgrade },
  restart: { run: restart },
  drain: { run: drain },
  addresses: { run: addresses, isOutage: true },
  volume: { run: volume },
  backup: { run: backup },
  secrets: { run: secrets },
  'own-secret': { run: ownSecret },
  disks: { run: disks },
  size: { run: size },
  restore: { run: restore },
  options: { run: options },
  'config-tls': { run: configTls },
} as const satisfies Record<string, Scenario>;
