/** `npm run suite -- systemd`: operates the Debian package in an emulated machine, by the commands of the manual. */

import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { ROOT } from '../check/steps.ts';
import { DebianGuest, guestRoot, HOME } from '../guest/debian-guest.ts';
import { LAST_RELEASE } from '../released/release.ts';
import { commandLine, listOf } from '../support/command-line.ts';
import { enterNamespaces, requirePrograms } from '../support/namespaces.ts';
import { versionOf } from '../support/package-version.ts';
import { buildPackage, fileNameOf, releasedPackage } from './packages.ts';
import { install, RELEASED_VERSION, SCENARIOS } from './scenarios.ts';
import { Service } from './service.ts';

const NAMES = Object.keys(SCENARIOS) as (keyof typeof SCENARIOS)[];

const HELP = `npm run suite -- systemd [options]
  --only LIST     of ${NAMES.join()} (default all)
  --package FILE  what npm run deb has built from this checkout (default: builds it)
It needs root, qemu-system-x86, debootstrap and debhelper.`;

const LOGS = `${ROOT}.check/logs`;

const { values } = commandLine(HELP, { options: { only: { type: 'string' }, package: { type: 'string' } } });
const chosen = NAMES.filter((name) => listOf(values.only, NAMES).includes(name));

// Building needs the registries, which the namespaces do not reach.
requirePrograms('qemu', 'debootstrap', 'debhelper', 'git history');
const root = guestRoot(['nodejs', 'logrotate']);
const released = releasedPackage(LAST_RELEASE);
const built = values.package ?? buildPackage(ROOT);
if (values.package === undefined) process.argv.push('--package', built);
enterNamespaces();

const copies = {
  [`${HOME}/${fileNameOf(versionOf(ROOT))}`]: built,
  [`${HOME}/${fileNameOf(RELEASED_VERSION)}`]: released,
};
const guest = new DebianGuest({ root, memoryMiB: 2048, copies });
const service = new Service(guest);

async function play(name: string, run: (service: Service) => Promise<void>): Promise<void> {
  const startMs = performance.now();
  await run(service);
  const { load } = service;
  await load.progress();
  await load.audit(await service.connect());
  assert.deepEqual(load.errors, []);
  const seconds = Math.round((performance.now() - startMs) / 1000);
  console.log(`${name}: ${seconds} s, no errors, all ${load.acknowledged.length} writes are there`);
}

await guest.boot();
try {
  await play('install', install);
  for (const name of chosen) await play(name, SCENARIOS[name]);
} finally {
  mkdirSync(LOGS, { recursive: true });
  const logs = "sudo journalctl --unit kvorum; sudo find /var/log -path '*/kvorum/*' -exec tail --verbose -n 500 {} +";
  writeFileSync(`${LOGS}/systemd.log`, await guest.shell(logs).catch(String));
}
process.exit();
