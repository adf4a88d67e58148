/** The updater of the Helm chart never stops a pod while another is down. It runs against a mock of the Kubernetes API. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { CHECKOUT } from './sandbox.ts';

/** A pod is `fresh` if it has been ready for less than `minReadySeconds`. */
type State = 'ready' | 'fresh' | 'unready' | 'pending' | 'stopping' | 'missing';
type Pod = `${'old' | 'new'} ${State}`;

const STATEFUL_SET = {
  metadata: { generation: 2 },
  spec: { replicas: 3, minReadySeconds: 3_600 },
  status: { observedGeneration: 2, updateRevision: 'new' },
};

function podObject(name: string, pod: Pod): object | undefined {
  const [revision, state] = pod.split(' ') as [string, State];
  if (state === 'missing') return undefined;
  const lastTransitionTime = new Date(state === 'fresh' ? Date.now() : 0).toISOString();
  const status = state === 'unready' || state === 'pending' ? 'False' : 'True';
  const deletion = state === 'stopping' ? { deletionTimestamp: lastTransitionTime } : {};
  return {
    metadata: { name, uid: `uid of ${name}`, labels: { 'controller-revision-hash': revision }, ...deletion },
    status: {
      phase: state === 'pending' ? 'Pending' : 'Running',
      conditions: [{ type: 'Ready', status, lastTransitionTime }],
    },
  };
}

/** The pods, and the one that the updater must evict. */
const CASES: readonly (readonly [pods: readonly Pod[], evicted?: number])[] = [
  [['new ready', 'new ready', 'new ready']],
  [['old ready', 'old ready', 'old ready'], 2],
  [['old ready', 'old ready', 'new ready'], 1],
  ...(['fresh', 'unready', 'pending', 'stopping', 'missing'] as const).flatMap((state) => [
    [[`new ${state}`, 'old ready', 'old ready']] as const,
    [['old ready', 'old ready', `new ${state}`]] as const,
  ]),
  [['old stopping', 'old ready', 'old ready']],
  [['old unready', 'old ready', 'old ready'], 0],
  [['old unready', 'old unready', 'old ready']],
  [['old pending', 'old unready', 'old ready'], 0],
];

test('the updater evicts an outdated pod only while all the others are available', async (context) => {
  /** The updater begins each round by reading the StatefulSet, and gets its answer only when the test is ready. */
  const rounds = new EventEmitter();
  let pods: readonly Pod[] = [];
  let evictions: unknown[] = [];
  let evictionStatus = 201;
  const api = createServer((request, response) => {
    const answer = (status: number, body: object = {}): void =>
      void response.writeHead(status).end(JSON.stringify(body));
    const line = `${request.method} ${request.url}`;
    const [, verb, name = '', index, eviction] =
      /^(GET|POST) \/api\/v1\/namespaces\/shop\/pods\/(kv-(\d))(\/eviction)?$/.exec(line) ?? [];
    if (request.headers.authorization !== 'Bearer token') rounds.emit('error', new Error('the token is missing'));
    else if (line === 'GET /apis/apps/v1/namespaces/shop/statefulsets/kv') rounds.emit('round', answer);
    else if (verb === 'GET' && eviction === undefined) {
      const pod = podObject(name, pods[Number(index)] ?? 'new missing');
      answer(pod === undefined ? 404 : 200, pod);
    } else if (verb === 'POST' && eviction !== undefined) {
      void json(request).then((body) => {
        evictions.push([name, body]);
        answer(evictionStatus);
      });
    } else rounds.emit('error', new Error(`unexpected request: ${line}`));
  });
  await once(api.listen(0, '127.0.0.1'), 'listening');
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-updater-'));
  writeFileSync(join(directory, 'token'), 'token\n');
  const url = `http://127.0.0.1:${(api.address() as AddressInfo).port}`;
  const updater = spawn(
    process.execPath,
    [join(CHECKOUT, 'packaging/helm/kvorum/files/updater.mjs'), url, join(directory, 'token'), 'shop', 'kv'],
    { env: { KVORUM_UPDATER_POLL_MS: '1' }, stdio: ['ignore', 'ignore', 'inherit'] },
  );
  updater.once('exit', (code) => updater.killed || rounds.emit('error', new Error(`the updater exited with ${code}`)));
  context.after(() => {
    updater.kill();
    api.close().closeAllConnections();
    rmSync(directory, { recursive: true, force: true });
  });

  const nextRound = async (): Promise<(status: number, body: object) => void> => (await once(rounds, 'round'))[0];
  let begin = await nextRound();
  const evictionsOf = async (shown: readonly Pod[], statefulSet = STATEFUL_SET, status = 200): Promise<unknown[]> => {
    [pods, evictions] = [shown, []];
    begin(status, statefulSet);
    begin = await nextRound();
    return evictions;
  };
  const evictionOf = (name: string): unknown => [
    name,
    {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name, namespace: 'shop' },
      deleteOptions: { preconditions: { uid: `uid of ${name}` } },
    },
  ];

  const outdated: Pod[] = ['old ready', 'old ready', 'old ready'];
  assert.deepEqual(await evictionsOf(outdated, STATEFUL_SET, 500), []);
  assert.deepEqual(await evictionsOf(outdated, { ...STATEFUL_SET, metadata: { generation: 3 } }), []);
  for (const [shown, evicted] of CASES) {
    assert.deepEqual(
      await evictionsOf(shown),
      evicted === undefined ? [] : [evictionOf(`kv-${evicted}`)],
      shown.join(),
    );
  }
  // The disruption budget refuses. The updater tries no other pod, and asks again in its next round.
  evictionStatus = 429;
  for (let round = 0; round < 2; round++) assert.deepEqual(await evictionsOf(outdated), [evictionOf('kv-2')]);
});
