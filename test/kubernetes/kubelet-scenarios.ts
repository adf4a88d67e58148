/** What only a real kubelet and container engine can show. Each scenario begins and ends with one ready pod under load. */

import assert from 'node:assert/strict';
import { manualCommands } from '../support/manual-commands.ts';
import { eventually } from '../support/until.ts';
import { flushAndRestore, startBucket } from './backups.ts';
import type { GuestMachine } from './guest-machine.ts';
import type { Release } from './release.ts';

type GuestRelease = Release<GuestMachine>;

/** Below the default, with which the node would have the same budget as without a limit. */
const MEMORY_LIMIT_MIB = 1024;
const MIB = 2 ** 20;
/** After a boot, the kubelet and then both containers of the pod must start. */
const RESTART_MS = 600_000;

/** One emulated core is too slow for three nodes. The node leaves a part of it to the updater and the Jobs. */
const VALUES = [
  'nodes=1,replicationFactor=1,minReadySeconds=3,resources.requests.cpu=100m',
  `resources.requests.memory=${MEMORY_LIMIT_MIB}Mi,resources.limits.memory=${MEMORY_LIMIT_MIB}Mi`,
].join();

const inContainer = (release: GuestRelease, command: string): Promise<string> =>
  release.shell(`kubectl exec kvorum-0 --container kvorum -- ${command}`);

const statusOf = (release: GuestRelease, field: string): Promise<string> =>
  release.shell(`kubectl get pod kvorum-0 --output jsonpath={.status.containerStatuses[0].${field}}`);

export async function install(release: GuestRelease): Promise<void> {
  const commands = manualCommands('Kubernetes')
    .replace(/^helm install .*/, `$& --set ${VALUES}`)
    .replace('readyReplicas}=3', 'readyReplicas}=1');
  await release.install(commands, { pods: 1 });
}

async function confinement(release: GuestRelease): Promise<void> {
  const status = await inContainer(release, 'cat /proc/1/status');
  for (const line of [/^Uid:\t10001\t/m, /^CapBnd:\t0+$/m, /^NoNewPrivs:\t1$/m, /^Seccomp:\t2$/m])
    assert.match(status, line);
  assert.equal(await release.info(0, 'process_id'), '1');
  // Everybody may write to that folder of the image.
  await assert.rejects(inContainer(release, 'touch /var/tmp/file'), /Read-only file system/);
  await inContainer(release, 'touch /tmp/file');
  assert.match(await inContainer(release, 'df /data'), /^\/dev\/vdb /m);
  assert.equal(await inContainer(release, 'cat /sys/fs/cgroup/memory.max'), String(MEMORY_LIMIT_MIB * MIB));
  // The budget is a sum of rounded parts.
  assert.equal(Math.round(Number(await release.info(0, 'memory_budget_bytes')) / MIB), MEMORY_LIMIT_MIB / 2);
  assert.match(String(await release.ask(0, 'KV.MEMBERS')), /zone-0/);
}

async function backup(release: GuestRelease): Promise<void> {
  const kept = [...release.load.acknowledged];
  await startBucket(release);
  await release.shell('kubectl create secret generic backup-store --from-env-file=store.env');
  await release.change('--set backup.bucket=s3://bucket/kvorum,backup.envSecret=backup-store');
  await release.follow('Backups', 1);
  await release.load.progress();
  await flushAndRestore(release, kept);
}

/** The node gets SIGKILL, as it would for lack of memory. */
async function crash(release: GuestRelease): Promise<void> {
  const container = (await statusOf(release, 'containerID')).replace('containerd://', '');
  await release.machines.guest.shell(`sudo ctr --namespace k8s.io tasks kill --signal SIGKILL ${container}`);
  await eventually(async () => assert.equal(await statusOf(release, 'restartCount'), '1'));
  assert.equal(await statusOf(release, 'lastState.terminated.exitCode'), '137');
}

/** The updater replaces the pod, and the node ends by itself within the grace period. */
async function update(release: GuestRelease): Promise<void> {
  const oldLog = release.shell('kubectl logs kvorum-0 --container kvorum --follow');
  await release.change('--set "config=maxclients 77"');
  assert.match(await oldLog, /SIGTERM: shutting down[^]*"bye"/);
  await eventually(async () =>
    assert.deepEqual(await release.ask(0, 'CONFIG', 'GET', 'maxclients'), ['maxclients', '77']),
  );
}

/** The pod stays, so its init container runs again. */
async function reboot(release: GuestRelease): Promise<void> {
  const run = await release.info(0, 'run_id');
  await release.machines.guest.reboot();
  await eventually(async () => assert.notEqual(await release.info(0, 'run_id'), run), RESTART_MS);
}

export const SCENARIOS = { confinement, backup, crash, update, reboot } as const;
