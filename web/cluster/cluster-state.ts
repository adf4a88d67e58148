/** The state of the cluster, which the page polls, with the load of the last minutes. */

import { createContext } from 'preact';
import { useContext, useRef } from 'preact/hooks';
import type { Fields, NodeStatus, Status, Value, Words } from '../../src/console/api.ts';
import { sumOf } from '../lib/format.ts';
import { type Loaded, useLoad } from '../lib/hooks.ts';
import { call, fetchStatus } from '../lib/server.ts';
import { colorOf, DOWN_COLOR } from '../lib/theme.ts';
import { histogramIn, monitorCallsIn, percentileUs } from './latency.ts';

const POLL_MS = 2_000;
const KEPT_SAMPLES = 300;

export interface Load {
  readonly commands: number;
  readonly diskBytes: number;
  /** These need two samples, and latency needs commands in between. */
  readonly cpuShare: number | null;
  readonly medianUs: number | null;
  readonly p99Us: number | null;
}

export interface Node extends NodeStatus {
  /** The member number, or 0 for a standalone server. */
  readonly number: number;
  readonly color: string;
  /** `alive`, `unreachable`, or a state of gossip such as `dead`. */
  readonly state: string;
  readonly keys: number;
  /** Undefined if the node has not reported its state. */
  readonly load: Load | undefined;
}

export interface Cluster extends Status {
  readonly nodes: readonly Node[];
  readonly isStandalone: boolean;
  /** The loads by member number, oldest first. */
  readonly samples: readonly { readonly seconds: number; readonly loads: ReadonlyMap<number, Load | undefined> }[];
}

export const ClusterContext = createContext<Loaded<Cluster>>({ value: undefined, error: undefined, reload() {} });

export const useCluster = (): Loaded<Cluster> => useContext(ClusterContext);

export function useClusterPolling(): Loaded<Cluster> {
  const latest = useRef<Cluster | undefined>(undefined);
  return useLoad(async () => (latest.current = clusterOf(await fetchStatus(), latest.current)), [], POLL_MS);
}

export function numberOf(fields: Fields, name: string): number {
  return Number(fields[name] ?? 0);
}

function clusterOf(status: Status, before: Cluster | undefined): Cluster {
  const nodes = status.nodes.map((node) => nodeOf(node, before?.nodes ?? []));
  const sample = { seconds: Date.now() / 1000, loads: new Map(nodes.map(({ number, load }) => [number, load])) };
  const samples = [...(before?.samples ?? []), sample].slice(-KEPT_SAMPLES);
  return { ...status, nodes, samples, isStandalone: nodes[0]?.number === 0 };
}

function nodeOf(status: NodeStatus, earlier: readonly Node[]): Node {
  const { member, info, failure } = status;
  const number = numberOf(member, 'number');
  const gossip = member['status'] ?? 'alive';
  const state = gossip === 'alive' && member['reachable'] === '0' ? 'unreachable' : gossip;
  // The counters of another run cannot be compared with these.
  const before = earlier.find((node) => node.info['run_id'] === info['run_id']);
  const databases = Object.entries(info).filter(([name]) => /^db\d+$/.test(name));
  return {
    ...status,
    number,
    color: state === 'alive' ? colorOf(number) : DOWN_COLOR,
    state,
    keys: sumOf(databases, ([, counts]) => Number(/keys=(\d+)/.exec(counts)?.[1] ?? 0)),
    load: failure === undefined ? loadOf(status, before) : undefined,
  };
}

function loadOf({ info, latency }: NodeStatus, before: NodeStatus | undefined): Load {
  const diskBytes = numberOf(info, 'tables_bytes') + numberOf(info, 'wal_bytes');
  if (before === undefined) {
    return {
      commands: numberOf(info, 'instantaneous_ops_per_sec'),
      diskBytes,
      cpuShare: null,
      medianUs: null,
      p99Us: null,
    };
  }
  const growth = (name: string): number => numberOf(info, name) - numberOf(before.info, name);
  const seconds = growth('server_time_usec') / 1e6;
  const monitorCalls = monitorCallsIn(latency) - monitorCallsIn(before.latency);
  const [earlier, present] = [histogramIn(before.latency), histogramIn(latency)];
  return {
    commands: Math.max(0, growth('total_commands_processed') - monitorCalls) / seconds,
    diskBytes,
    cpuShare: (growth('used_cpu_user') + growth('used_cpu_sys')) / seconds,
    medianUs: percentileUs(earlier, present, 0.5),
    p99Us: percentileUs(earlier, present, 0.99),
  };
}

export interface NodeReply {
  readonly node: Node;
  readonly reply: Value;
}

/** Runs a command on one node. Rejects if the reply is an error. */
export function callAt({ number }: Node, command: Words): Promise<Value> {
  return call(command, number === 0 ? {} : { member: number });
}

/** Loads the reply of each live node to a command. It is an error only if no node answers. */
export function useEachNode({ nodes }: Cluster, command: Words, everyMs?: number): Loaded<NodeReply[]> {
  const live = nodes.filter(({ state }) => state === 'alive');
  const load = async (): Promise<NodeReply[]> => {
    const outcomes = await Promise.allSettled(live.map(async (node) => ({ node, reply: await callAt(node, command) })));
    const replies = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
    const [first] = outcomes;
    if (replies.length === 0 && first?.status === 'rejected') throw first.reason;
    return replies;
  };
  return useLoad(load, [live.map(({ number }) => number).join()], everyMs);
}
