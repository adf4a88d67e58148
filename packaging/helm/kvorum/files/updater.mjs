/**
 * Replaces the outdated pods of a StatefulSet, one at a time, and never while another pod is down.
 *
 * Kubernetes cannot be left to do this. The pods must start in parallel, and a rolling update of such a StatefulSet stops
 * the highest pod without looking at the lower ones or at the disruption budget. This program evicts pods instead, so
 * the budget also keeps it from stopping a pod at the same moment as the drain of a machine does.
 *
 * Usage: node updater.mjs API_URL TOKEN_FILE NAMESPACE STATEFUL_SET
 */

import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = Number(process.env.KVORUM_UPDATER_POLL_MS ?? 5_000);
const REQUEST_TIMEOUT_MS = 30_000;
const NOT_FOUND = 404;
const REFUSED_BY_BUDGET = 429;

const [api, tokenFile, namespace, name] = process.argv.slice(2);

/** Sends a GET, or a POST if there is a body. Rejects unless it succeeds or has the status `expected`. */
async function request(path, { body, expected } = {}) {
  // Kubernetes renews the token in its file.
  const token = (await readFile(tokenFile, 'utf8')).trim();
  const response = await fetch(`${api}${path}`, {
    headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
  });
  const text = await response.text();
  if (response.status === expected) return undefined;
  if (!response.ok) throw new Error(`${path} answered ${response.status}: ${text}`);
  return JSON.parse(text);
}

function podPath(pod) {
  return `/api/v1/namespaces/${namespace}/pods/${pod}`;
}

function isAvailable(pod, minReadySeconds) {
  if (pod === undefined || pod.metadata.deletionTimestamp !== undefined) return false;
  const ready = pod.status.conditions?.find(({ type }) => type === 'Ready');
  return ready?.status === 'True' && Date.now() - Date.parse(ready.lastTransitionTime) >= minReadySeconds * 1000;
}

/** Evicts at most one pod. Returns a line for the log. */
async function step() {
  const { metadata, spec, status } = await request(`/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`);
  if (status.observedGeneration !== metadata.generation) return 'waiting for Kubernetes to read the StatefulSet';
  const names = Array.from({ length: spec.replicas }, (_, i) => `${name}-${i}`);
  const pods = await Promise.all(names.map((pod) => request(podPath(pod), { expected: NOT_FOUND })));
  const down = names.filter((_, i) => !isAvailable(pods[i], spec.minReadySeconds ?? 0));
  const outdated = pods.filter(
    (pod) =>
      pod !== undefined &&
      pod.metadata.deletionTimestamp === undefined &&
      pod.metadata.labels['controller-revision-hash'] !== status.updateRevision,
  );
  if (outdated.length === 0) return 'no pod is outdated';
  // A pending pod runs no node. Any other pod may still be a part of a majority, even if it is not ready.
  const next = outdated.findLast(
    (pod) => pod.status.phase === 'Pending' || down.every((each) => each === pod.metadata.name),
  );
  if (next === undefined) return `the update waits for ${down.join(', ')}`;
  const { name: pod, uid } = next.metadata;
  const body = {
    apiVersion: 'policy/v1',
    kind: 'Eviction',
    metadata: { name: pod, namespace },
    deleteOptions: { preconditions: { uid } },
  };
  const answer = await request(`${podPath(pod)}/eviction`, { body, expected: REFUSED_BY_BUDGET });
  return answer === undefined ? `the disruption budget does not let ${pod} stop yet` : `evicted ${pod} to update it`;
}

// The first process of a container ignores the signals that it does not handle.
process.on('SIGTERM', () => process.exit(0));

for (let logged; ; await sleep(POLL_MS)) {
  const line = await step().catch((error) => `failed to update the pods: ${error.cause?.message ?? error.message}`);
  if (line !== logged) console.log((logged = line));
}
