/**
 * Runs before Helm changes the release, and does what must come before Kubernetes stops a pod for good. It ends archiving
 * if the archiver is turned off, and removes surplus nodes from the cluster. Each step may be repeated.
 *
 * Usage: node prepare.mjs API_URL TOKEN_FILE NAMESPACE STATEFUL_SET NODES keep-archive|stop-archive [TOOL_FLAG ...]
 */

import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { clientOf, NOT_FOUND, reasonOf } from './api.mjs';
import { startTool } from './login.mjs';

const POLL_MS = 1_000;

const [api, tokenFile, namespace, name, nodes, archive, ...flags] = process.argv.slice(2);
const request = clientOf(api, tokenFile);
const apps = `/apis/apps/v1/namespaces/${namespace}`;

async function runTool(server, ...words) {
  const [code] = await once(startTool([...words, '--server', server, ...flags]), 'exit');
  if (code !== 0) throw new Error(`kvorum ${words.join(' ')} has failed`);
}

/** Asks the pods that stay for the members. Returns the address that has answered, and each member's id and pod. */
async function askCluster() {
  const host = new RegExp(String.raw`^${name}-(\d+)\.${name}-nodes\.${namespace}\.svc:`);
  for (let pod = 0; pod < Number(nodes); pod++) {
    const server = `${name}-${pod}.${name}-nodes.${namespace}.svc:6379`;
    // The exit code is 1 whenever something is wrong, such as a surplus pod that is down.
    const output = await text(startTool(['status', '--json', '--server', server, ...flags], 'pipe').stdout);
    const listed = output.startsWith('{') ? JSON.parse(output).nodes.flatMap(({ member }) => member ?? []) : [];
    const members = listed.map(({ id, address }) => ({ id, pod: Number(host.exec(address)?.[1]) }));
    if (members.some((member) => member.pod === pod)) return { server, members };
  }
  throw new Error('no pod that stays is a member of a cluster under its own name');
}

/** The nodes would otherwise retain their WAL for an archiver that never returns, and could not be removed. */
async function stopArchive() {
  const path = `${apps}/deployments/${name}-archiver`;
  if ((await request(path, { expected: NOT_FOUND })) === undefined) return;
  const { server } = await askCluster();
  await request(path, { method: 'DELETE', body: { propagationPolicy: 'Foreground' } });
  while ((await request(path, { expected: NOT_FOUND })) !== undefined) await sleep(POLL_MS);
  await runTool(server, 'backup', '--stop');
}

async function shrink() {
  const statefulSet = await request(`${apps}/statefulsets/${name}`, { expected: NOT_FOUND });
  if ((statefulSet?.spec.replicas ?? 0) <= Number(nodes)) return;
  // Further surplus pods may join meanwhile, if the cluster has only just grown.
  for (;;) {
    const { server, members } = await askCluster();
    const surplus = members.filter(({ pod }) => pod >= Number(nodes));
    if (surplus.length === 0) return;
    await runTool(server, 'cluster', 'remove', ...surplus.map(({ id }) => id));
    // A removed node cannot join again from its volume. Kubernetes keeps each claim until its pod has ended.
    for (const pod of new Set(surplus.map((member) => member.pod))) {
      const path = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/data-${name}-${pod}`;
      await request(path, { method: 'DELETE', expected: NOT_FOUND });
      console.log(`deleted the volume claim of ${name}-${pod}`);
    }
  }
}

// The first process of a container ignores the signals that it does not handle.
process.on('SIGTERM', () => process.exit(1));

try {
  if (archive === 'stop-archive') await stopArchive();
  await shrink();
} catch (error) {
  console.error(`failed to prepare the change: ${reasonOf(error)}`);
  process.exitCode = 1;
}
