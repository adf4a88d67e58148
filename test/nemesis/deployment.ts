/** Three machines in network namespaces, and the way in which applications reach them. */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/util/assert.ts';
import { startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis, startRedisSentinel } from '../support/redis-process.ts';
import type { Address, ServerProcess } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import type { Bridge } from './bridge.ts';
import { HaProxy } from './haproxy.ts';
import type { Endpoint } from './queue-load.ts';

export const MACHINES = [0, 1, 2];
export const FAULTS = ['killed', 'frozen', 'cut-off', 'silent'] as const;
export type Fault = (typeof FAULTS)[number];

const PORT = 7379;
const SENTINEL_PORT = 27_379;
const METRICS_PORT = 9121;
/** HAProxy needs one second to notice. */
const SHUTDOWN_DELAY_MS = 1_500;
/** Redis's Sentinels get Kvorum's time. Their default is 30 seconds. */
const DOWN_AFTER_MS = 2_000;

export interface Deployment {
  readonly endpoint: Endpoint;
  readonly sentinels: readonly Address[];
  processesOf(machine: number): readonly ServerProcess[];
  /** Returns the machine to which the applications are sent. */
  used(): Promise<number>;
  /** Stops the machine's processes if they still run, and starts them again. */
  restart(machine: number): Promise<unknown>;
  allReady(): Promise<void>;
  close(): Promise<unknown>;
}

export async function deployKvorum(bridge: Bridge, way: 'haproxy' | 'sentinel'): Promise<Deployment> {
  const flags = `--emulate-standalone yes --shutdown-delay ${SHUTDOWN_DELAY_MS} --sentinel-port ${SENTINEL_PORT} --metrics-port ${METRICS_PORT} --metrics-bind 0.0.0.0 --cluster-secret applications`;
  const cluster = await startCluster({
    nodes: MACHINES.length,
    flags: flags.split(' '),
    each: (i) => ({ ...bridge.place(i), port: PORT }),
  });
  const sentinels = cluster.nodes.map(({ host }) => ({ host, port: SENTINEL_PORT }));
  const backends = cluster.nodes.map(({ host, port }) => ({ host, port, metricsPort: METRICS_PORT }));
  const proxy = way === 'haproxy' ? await HaProxy.start(backends) : undefined;
  return {
    endpoint: proxy?.process.port ?? sentinels,
    sentinels,
    processesOf: (i) => [cluster.node(i)],
    async used() {
      if (proxy === undefined) return await masterOf(sentinels);
      const counts = await Promise.all(MACHINES.map(async (i) => (await proxy.statusOf(i)).connections));
      return counts.indexOf(Math.max(...counts));
    },
    restart: (i) => cluster.restart(i),
    async allReady() {
      for (const [i, { host }] of backends.entries()) {
        await until(
          () => `node ${i} is ready:\n${cluster.node(i).output}`,
          async () =>
            (await fetch(`http://${host}:${METRICS_PORT}/ready`)).ok && (await proxy?.statusOf(i))?.isReady !== false,
        );
      }
      await until('all nodes name one master', async () => (await masterOf(sentinels)) >= 0);
    },
    close: () => Promise.all([proxy?.process.stop(), cluster.destroy()]),
  };
}

/** Each machine has a redis-server and a Sentinel. */
export async function deployRedis(bridge: Bridge): Promise<Deployment> {
  const sentinels = MACHINES.map((i) => ({ host: must(bridge.place(i).host, 'it has a host'), port: SENTINEL_PORT }));
  const machines: ServerProcess[][] = [];
  const start = async (i: number, host: string): Promise<void> => {
    const place = bridge.place(i);
    const role = host === place.host ? [] : ['--replicaof', host, String(PORT)];
    const flags = [...(place.flags ?? []), '--repl-diskless-sync-delay', '0', ...role];
    machines[i] = [
      await startRedis({ ...place, port: PORT, flags }),
      await startRedisSentinel(
        { name: 'mymaster', host, port: PORT, downAfterMs: DOWN_AFTER_MS, id: String(i + 1).repeat(40) },
        { ...place, port: SENTINEL_PORT },
      ),
    ];
  };
  const sentinelOf = (i: number): Address => must(sentinels[i % sentinels.length], 'the machine exists');
  for (const i of MACHINES) await start(i, sentinelOf(0).host);
  const isWatching = async (at: Address): Promise<boolean> =>
    /status=ok.*slaves=2,sentinels=3/.test(String(await ask(at, 'INFO'))) &&
    String(await ask(at, 'INFO')).includes('sentinel_tilt:0');
  return {
    endpoint: sentinels,
    sentinels,
    processesOf: (i) => machines[i] ?? [],
    used: () => masterOf(sentinels),
    async restart(i) {
      await Promise.all((machines[i] ?? []).map((each) => each.stop()));
      await start(i, must(await masterHostAt(sentinelOf(i + 1)), 'a Sentinel names a master'));
    },
    async allReady() {
      await until(
        'the master has both replicas',
        async () => {
          const info = await ask({ ...sentinelOf(await masterOf(sentinels)), port: PORT }, 'INFO');
          return String(info).match(/state=online/g)?.length === 2;
        },
        60_000,
      );
      for (const at of sentinels) await until('the Sentinel knows all others', () => isWatching(at), 60_000);
    },
    close: () => Promise.all(machines.flat().map((each) => each.stop())),
  };
}

/** Makes a machine fail until `meanwhile` has ended. */
export async function inflict(
  fault: Fault,
  on: {
    readonly deployment: Pick<Deployment, 'processesOf' | 'restart'>;
    readonly bridge: Bridge;
    readonly machine: number;
  },
  meanwhile: () => Promise<unknown>,
): Promise<void> {
  const { deployment, bridge, machine } = on;
  const processes = deployment.processesOf(machine);
  assert.ok(processes.length > 0);
  const set = (isOn: boolean): void => {
    if (fault === 'frozen') for (const each of processes) each.signal(isOn ? 'SIGSTOP' : 'SIGCONT');
    if (fault === 'silent') bridge.silence(machine, isOn);
    if (fault !== 'cut-off') return;
    for (const other of MACHINES.filter((i) => i !== machine)) {
      bridge[isOn ? 'cut' : 'mend'](machine, other);
      bridge[isOn ? 'cut' : 'mend'](other, machine);
    }
  };
  if (fault === 'killed') await Promise.all(processes.map((each) => each.kill()));
  set(true);
  await meanwhile();
  set(false);
  if (fault === 'killed') await deployment.restart(machine);
}

/** Asks every Sentinel once a second, and fails unless all answers name the same master in the same epoch. */
export async function watchMaster({ sentinels }: Deployment, seconds: number): Promise<void> {
  const seen = new Set<string>();
  for (let i = 0; i < seconds; i++) {
    for (const at of sentinels) {
      const fields = (await ask(at, 'SENTINEL', 'MASTER', 'mymaster')) as string[];
      seen.add(['ip', 'flags', 'config-epoch'].map((name) => fields[fields.indexOf(name) + 1]).join(' '));
    }
    await sleep(1_000);
  }
  assert.equal(seen.size, 1, `the master has changed: ${[...seen].join(', ')}`);
  console.log(`  ok     ${seconds * sentinels.length} answers of the Sentinels name the same master`);
}

/** Returns -1 unless all Sentinels name the same machine. */
async function masterOf(sentinels: readonly Address[]): Promise<number> {
  const named = await Promise.all(sentinels.map(masterHostAt));
  return sentinels.findIndex(({ host }) => named.every((each) => each === host));
}

async function masterHostAt(sentinel: Address): Promise<string | undefined> {
  const reply = await ask(sentinel, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster');
  return Array.isArray(reply) ? String(reply[0]) : undefined;
}

async function ask(at: Address, ...words: readonly string[]): Promise<unknown> {
  const client = await RawClient.connect(at);
  try {
    return await client.call(...words);
  } finally {
    await client.close();
  }
}
