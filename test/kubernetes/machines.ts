/** Stands in for the kubelets of six machines in three zones: it runs the pods that the scheduler assigns to them. */

import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/util/assert.ts';
import type { Api, Pod } from './api.ts';
import { RunningPod } from './running-pod.ts';
import { Volumes } from './volumes.ts';

const MACHINES = 6;
const ZONES = 3;
const POLL_MS = 1_000;

export class Machines {
  /** Every pod that has run, by its uid, the oldest first. */
  private readonly pods = new Map<string, RunningPod>();
  private readonly api: Api;
  private readonly logs: string;
  private readonly volumes: Volumes;

  constructor(api: Api, logs: string) {
    this.api = api;
    this.logs = logs;
    this.volumes = new Volumes(api);
  }

  async start(): Promise<void> {
    await this.volumes.addStorageClass();
    for (let i = 0; i < MACHINES; i++) {
      const name = `machine-${i}`;
      const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': `zone-${i % ZONES}` };
      const capacity = { cpu: '8', memory: '32Gi', pods: '100' };
      const addresses = [{ type: 'InternalIP', address: `10.246.0.${i + 1}` }];
      await this.api.send('POST', '/api/v1/nodes', {
        metadata: { name, labels },
        status: { capacity, allocatable: capacity, addresses, conditions: [{ type: 'Ready', status: 'True' }] },
      });
    }
    void this.follow();
  }

  /** Returns the latest pod whose name begins with this. */
  pod(prefix: string): RunningPod {
    return must(
      [...this.pods.values()].findLast(({ name }) => name.startsWith(prefix)),
      `a pod ${prefix} has run`,
    );
  }

  isReady(name: string): boolean {
    const { isReady, isDeleted } = this.pod(name);
    return isReady && !isDeleted;
  }

  private async follow(): Promise<void> {
    const { api, volumes, logs, pods } = this;
    for (; ; await sleep(POLL_MS)) {
      await volumes.provision();
      for (const pod of await api.list<Pod>('/api/v1/pods?resourceVersion=0')) {
        if (pod.spec.nodeName === undefined) continue;
        const { uid, deletionTimestamp } = pod.metadata;
        const running = pods.get(uid) ?? new RunningPod({ api, volumes, pod, number: pods.size, logs });
        pods.set(uid, running);
        if (deletionTimestamp !== undefined && !running.isDeleted) void running.delete();
      }
    }
  }
}
