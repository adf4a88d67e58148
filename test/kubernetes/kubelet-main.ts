/** `npm run suite -- kubelet`: runs the image and the Helm chart under a real kubelet and containerd, in an emulated machine. */

import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { ROOT } from '../check/steps.ts';
import { commandLine, listOf } from '../support/command-line.ts';
import { enterNamespaces, requirePrograms } from '../support/namespaces.ts';
import { versionOf } from '../support/package-version.ts';
import { scratch } from '../support/scratch.ts';
import { buildImages } from './built-images.ts';
import { startControlPlane } from './control-plane.ts';
import { GuestMachine, machineRoot } from './guest-machine.ts';
import { install, SCENARIOS } from './kubelet-scenarios.ts';
import { REGISTRY, Release } from './release.ts';

const NAMES = Object.keys(SCENARIOS) as (keyof typeof SCENARIOS)[];

const HELP = `npm run suite -- kubelet [options]
  --only LIST   of ${NAMES.join()} (default all)
  --images DIR  keeps the images there, and uses those that it has already
It needs what the suite kubernetes needs, conda-forge's kubernetes-node, and qemu-system-x86, debootstrap, buildah and busybox-static.`;

const LOGS = `${ROOT}.check/logs/kubelet`;

const { values } = commandLine(HELP, { options: { only: { type: 'string' }, images: { type: 'string' } } });
const chosen = NAMES.filter((name) => listOf(values.only, NAMES).includes(name));

// Building needs the registries, which the namespaces do not reach.
requirePrograms(
  'iptables',
  'kubernetes',
  'kubelet',
  'helm',
  'etcd',
  'coredns',
  'qemu',
  'debootstrap',
  'buildah',
  'busybox',
);
machineRoot();
const images = values.images ?? scratch();
if (values.images === undefined) process.argv.push('--images', images);
buildImages(`${REGISTRY}/kvorum:${versionOf(ROOT)}`, images);
enterNamespaces();

rmSync(LOGS, { recursive: true, force: true });
mkdirSync(LOGS, { recursive: true });
const machine = new GuestMachine(await startControlPlane(LOGS), images);
await machine.start();
const release = new Release(machine, { commandSeconds: 900 });

async function play(name: string, run: () => Promise<void>): Promise<void> {
  const startMs = performance.now();
  await run();
  await release.settle(1);
  const { load } = release;
  await load.progress();
  await load.audit(await release.connect());
  assert.deepEqual(load.errors, []);
  const seconds = Math.round((performance.now() - startMs) / 1000);
  console.log(`${name}: ${seconds} s, no errors, all ${load.acknowledged.length} writes are there`);
}

try {
  await play('install', () => install(release));
  for (const name of chosen) await play(name, () => SCENARIOS[name](release));
} finally {
  const logs =
    'sudo journalctl --unit kubelet --unit containerd; sudo find /var/log/pods -type f -exec tail --verbose -n 500 {} +';
  writeFileSync(`${LOGS}/guest.log`, await machine.guest.shell(logs).catch(String));
  writeFileSync(`${LOGS}/events.log`, await release.shell('kubectl get events,pods').catch(String));
}
process.exit();
