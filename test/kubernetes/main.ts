/** `npm run suite -- kubernetes`: operates the Helm chart on a real control plane, by the commands of the manual. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { ROOT } from '../check/steps.ts';
import { builtRelease } from '../released/build.ts';
import { LAST_RELEASE } from '../released/release.ts';
import { commandLine, listOf, refuse } from '../support/command-line.ts';
import { enterNamespaces } from '../support/namespaces.ts';
import { versionOf } from '../support/package-version.ts';
import { scratch } from '../support/scratch.ts';
import { startControlPlane } from './control-plane.ts';
import { buildImage } from './images.ts';
import { Machines } from './machines.ts';
import { REGISTRY, Release } from './release.ts';
import { install, installReleased, type Scenario, SCENARIOS } from './scenarios.ts';

const NAMES = Object.keys(SCENARIOS) as (keyof typeof SCENARIOS)[];

const HELP = `npm run suite -- kubernetes [options]
  --only LIST    of ${NAMES.join()} (default all)
  --release NAME the release that "upgrade" begins with: c29f7863 or a later one (default ${LAST_RELEASE})
  --program DIR  what packaging/stage.sh has built from this checkout (default: builds it)
It needs root, iptables, and conda-forge's kubernetes-server, kubernetes-client, kubernetes-helm, etcd and coredns on PATH.`;

const LOGS = `${ROOT}.check/logs/kubernetes`;
const WATCH_MS = 100;

const { values } = commandLine(HELP, {
  options: { only: { type: 'string' }, release: { type: 'string' }, program: { type: 'string' } },
});
const chosen = NAMES.filter((name) => listOf(values.only, NAMES).includes(name));
if (chosen.includes('restore') && !chosen.includes('backup')) refuse('restore needs backup');

// Building needs the registry, which the namespaces do not reach.
const released = builtRelease(values.release ?? LAST_RELEASE);
const program = values.program ?? scratch();
if (values.program === undefined) {
  execFileSync('sh', [`${ROOT}packaging/stage.sh`, program], { stdio: 'inherit' });
  process.argv.push('--program', program);
}
enterNamespaces('iptables', 'kubernetes', 'helm', 'etcd', 'coredns');

for (const [context, built] of [
  [ROOT, program],
  [released, released],
] as const) {
  buildImage(`${REGISTRY}/kvorum:${versionOf(built)}`, context, built);
}
rmSync(LOGS, { recursive: true, force: true });
mkdirSync(LOGS, { recursive: true });
const machines = new Machines(await startControlPlane(LOGS), LOGS);
await machines.start();
const release = new Release(machines);

async function play(name: string, { run, isOutage = false }: Scenario): Promise<void> {
  const startMs = performance.now();
  const overlaps = new Set<string>();
  const watch = setInterval(() => {
    if (!release.isInstalled) return;
    const down = ['kvorum-0', 'kvorum-1', 'kvorum-2'].filter((pod) => !machines.isReady(pod));
    if (down.length > 1) overlaps.add(down.join(' and '));
  }, WATCH_MS);
  await run(release);
  await release.settle(3);
  clearInterval(watch);
  const { load } = release;
  await load.progress();
  await load.audit(await release.connect());
  const errors = load.errors.splice(0);
  const seconds = Math.round((performance.now() - startMs) / 1000);
  console.log(`${name}: ${seconds} s, ${errors.length} errors, all ${load.acknowledged.length} writes are there`);
  if (isOutage) return;
  // The cluster is still whole, so the other scenarios can run.
  for (const failure of [...errors, ...[...overlaps].map((pods) => `${pods} were down at once`)]) {
    console.error(`FAILED in ${name}: ${failure}`);
    process.exitCode = 1;
  }
}

await play('install', { run: chosen.includes('upgrade') ? () => installReleased(release, released) : install });
for (const name of chosen) await play(name, SCENARIOS[name]);
process.exit();
