/** Finds out whether a server is a member of a Redis Cluster, and which masters that cluster has. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Network } from '../../env/env.ts';
import { RemoteError, type RemoteReply, RemoteServer, type ServerAddress } from '../remote-server.ts';

export interface ClusterShard {
  readonly host: string;
  readonly port: number;
  /** Whether the master owns the slot. */
  has(slot: number): boolean;
}

type Asked = Pick<RemoteServer, 'call' | 'address'>;

/** Replies of a server that is not a member of a cluster to CLUSTER SLOTS. */
const NO_CLUSTER = /cluster support disabled|cluster mode is not enabled/i;

/**
 * The masters of the server's cluster; empty if the server is certainly not a member of one. Rejects if the server does
 * not answer, or does not reveal its shape: a guess could mistake one shard for all the data.
 */
export async function mastersOf(network: Network, address: ServerAddress): Promise<ClusterShard[]> {
  const server = await RemoteServer.connect(network, address);
  try {
    return await mastersAt(server);
  } finally {
    server.close();
  }
}

/** Does what `mastersOf` does, over an open connection. */
export async function mastersAt(server: Asked): Promise<ClusterShard[]> {
  const info = await replyOf(server, 'INFO', 'cluster');
  const enabled = info instanceof RemoteError ? undefined : /^cluster_enabled:(\d)/m.exec(String(info))?.[1];
  if (enabled === '0') return [];
  const ranges = await replyOf(server, 'CLUSTER', 'SLOTS');
  if (Array.isArray(ranges)) return await shardsOf(server, ranges as readonly RemoteReply[]);
  const refusal = ranges instanceof RemoteError ? ranges.message : 'its reply is not a list';
  if (enabled === undefined) {
    if (NO_CLUSTER.test(refusal)) return [];
    // HELLO needs no permission, so it works for a user who may only replicate.
    const mode = modeOf(await replyOf(server, 'HELLO', '2'));
    if (mode === 'standalone') return [];
    // Redis 2.8 and most proxies answer INFO, and have neither clusters nor HELLO.
    if (mode === undefined && !(info instanceof RemoteError) && /unknown command/i.test(refusal)) return [];
  }
  throw unknownShape(server, `it refuses CLUSTER SLOTS (${refusal.trim()})`);
}

function unknownShape({ address }: Asked, reason: string): Error {
  return new Error(`cannot determine which servers hold the data of ${formatHostPort(address)}: ${reason}`);
}

/** The reply, which may be an error. Rejects if the connection fails. */
async function replyOf(server: Asked, name: string, argument: string): Promise<RemoteReply> {
  try {
    return await server.call(name, argument);
  } catch (error) {
    if (error instanceof RemoteError) return error;
    throw error;
  }
}

function modeOf(hello: RemoteReply): string | undefined {
  if (!Array.isArray(hello)) return undefined;
  const words = (hello as readonly RemoteReply[]).map(String);
  return words.includes('mode') ? words[words.indexOf('mode') + 1] : undefined;
}

interface Master {
  readonly host: string;
  readonly port: number;
  /** 1 for each slot that it owns. */
  readonly slots: Uint8Array;
}

async function shardsOf(server: Asked, ranges: readonly RemoteReply[]): Promise<ClusterShard[]> {
  const masters = new Map<string, Master>();
  const add = (announced: string, port: number): Master => {
    // An empty host means the host that was asked.
    const host = announced || server.address.host;
    const name = formatHostPort({ host, port });
    const master = masters.get(name) ?? { host, port, slots: new Uint8Array(SLOT_COUNT) };
    masters.set(name, master);
    return master;
  };
  const ids = new Set<string>();
  let covered = 0;
  for (const range of ranges) {
    const [first, last, [host, port, id]] = range as readonly [number, number, readonly RemoteReply[]];
    add(String(host ?? ''), Number(port)).slots.fill(1, first, last + 1);
    ids.add(String(id));
    covered += last - first + 1;
  }
  if (covered < SLOT_COUNT) throw unknownShape(server, `${SLOT_COUNT - covered} slots of its cluster have no master`);
  // CLUSTER SLOTS leaves out a new master, which holds keys as soon as it imports its first slot.
  const nodes = await replyOf(server, 'CLUSTER', 'NODES');
  for (const line of nodes instanceof RemoteError ? [] : String(nodes).split('\n')) {
    const [, id = '', host = '', port, flags = ''] = /^(\S+) ([^\s@,]*):(\d+)\S* (\S+)/.exec(line) ?? [];
    const isLiveMaster = /\bmaster\b/.test(flags) && !/fail(?!\?|over)|handshake|noaddr/.test(flags);
    const ownsSlots = line.split(' ').some((word, i) => i >= 8 && /^\d/.test(word));
    if (isLiveMaster && !ownsSlots && !ids.has(id)) add(host, Number(port));
  }
  return [...masters.values()].map(({ host, port, slots }) => ({ host, port, has: (slot) => slots[slot] === 1 }));
}
