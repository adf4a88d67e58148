/**
 * Replaces the outdated pods of a StatefulSet, one at a time, and never while another pod is down.
 *
 * Kubernetes cannot be left to do this. The pods must start in parallel, and a rolling update of such a StatefulSet stops
 * the highest pod without looking at the lower ones or at the disruption budget. This program evicts pods instead, so
 * the budget also keeps it from stopping a pod at the same moment as the drain of a machine does.
 *
 * It also grows the pods' volume claims to VOLUME_SIZE, because the size in a StatefulSet cannot be changed.
 *
 * Usage: node updater.mjs API_URL TOKEN_FILE NAMESPACE STATEFUL_SET [VOLUME_SIZE]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { clientOf, NOT_FOUND, reasonOf } from './api.mjs';

const POLL_MS = Number(process.env.KVORUM_UPDATER_POLL_MS ?? 5_000);
const REFUSED_BY_BUDGET = 429;

const [api, tokenFile, namespace, name, volumeSize] = process.argv.slice(2);
const request = clientOf(api, tokenFile);

function podPath(pod) {
  return `/api/v1/namespaces/${namespace}/pods/${pod}`;
}

function isAvailable(pod, minReadySeconds) {
  if (pod === undefined || pod.metadata.deletionTimestamp !== undefined) return false;
  const ready = pod.status.conditions?.find(({ type }) => type === 'Ready');
  return ready?.status === 'True' && Date.now() - Date.parse(ready.lastTransitionTime) >= minReadySeconds * 1000;
}

/** Evicts at most one pod. Returns a line for the log. */
async function updatePods({ metadata, spec, status }) {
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
  const answer = await request(`${podPath(pod)}/eviction`, { method: 'POST', body, expected: REFUSED_BY_BUDGET });
  return answer === undefined ? `the disruption budget does not let ${pod} stop yet` : `evicted ${pod} to update it`;
}

/** Returns the bytes of a quantity of Kubernetes, such as 20Gi or 1.5T. */
function bytesOf(quantity) {
  const [, number, unit, binary] = /^(.*?)(?:([mkKMGTPE])(i)?)?$/.exec(quantity);
  const power = unit === undefined ? 0 : unit === 'm' ? -1 : 'KMGTPE'.indexOf(unit.toUpperCase()) + 1;
  return Number(number) * (binary === undefined ? 1000 : 1024) ** power;
}

/** Returns a line for the log. */
async function growVolumes({ spec }) {
  for (let pod = 0; pod < spec.replicas; pod++) {
    const path = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/data-${name}-${pod}`;
    const claim = await request(path, { expected: NOT_FOUND });
    // Kubernetes can change only a claim that has its volume.
    if (claim?.status.phase !== 'Bound') continue;
    if (bytesOf(claim.spec.resources.requests.storage) >= bytesOf(volumeSize)) continue;
    await request(path, { method: 'PATCH', body: { spec: { resources: { requests: { storage: volumeSize } } } } });
  }
  return `each volume claim asks for ${volumeSize} or more`;
}

// The first process of a container ignores the signals that it does not handle.
process.on('SIGTERM', () => process.exit(0));

const steps = { 'update the pods': updatePods, ...(volumeSize && { 'grow the volumes': growVolumes }) };
for (const logged = new Map(); ; await sleep(POLL_MS)) {
  const statefulSet = request(`/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`);
  for (const [task, step] of Object.entries(steps)) {
    const line = await statefulSet.then(step).catch((error) => `failed to ${task}: ${reasonOf(error)}`);
    if (line !== logged.get(task)) console.log(line);
    logged.set(task, line);
  }
}
