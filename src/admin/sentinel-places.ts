/** The cluster as a Sentinel describes it: one machine is the master, and the others are its replicas. */

import { hostIn } from '../config/cluster-options.ts';
import { byMachine } from '../cluster/machines.ts';
import type { Member } from '../cluster/member.ts';
import type { Client } from '../dispatch/client.ts';
import type { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import type { Server } from '../dispatch/server-state.ts';

/** A machine, whose shards share their client ports. */
export interface Place {
  /** 40 hex digits. */
  readonly id: string;
  readonly host: string;
  readonly port: number;
  /** The machine's `sentinel-port`: 0 if it has none, and undefined if it has not announced the setting. */
  readonly sentinelPort: number | undefined;
  readonly isUp: boolean;
  readonly isOwn: boolean;
}

export interface Places {
  readonly all: readonly Place[];
  /** Undefined while this node cannot know it. It then names no replicas either. */
  readonly master: Place | undefined;
  readonly replicas: readonly Place[];
  readonly term: number;
}

export function machinesOf(cluster: ClusterFacade, isTls: boolean): Place[] {
  return [...byMachine(cluster.topology?.members ?? [])].map(([id, shards]) => {
    const first = shards[0] as Member;
    const ports = cluster.portsOf(first.id);
    return {
      id,
      host: first.host,
      port: (isTls ? ports?.tls : ports?.plain) || first.port,
      sentinelPort: ports?.sentinel ?? (cluster.capabilitiesOf(first.id).includes('sentinel-master') ? 0 : undefined),
      isUp: shards.every((shard) => cluster.isShown(shard.id)),
      isOwn: shards.some((shard) => shard.id === cluster.self),
    };
  });
}

/** Returns the machines, with addresses that this client can use. */
export function placesFor(server: Server, client: Client): Places {
  const { cluster } = server;
  const isAlone = cluster === undefined || (cluster.self !== 0 && cluster.topology?.members.length === 1);
  const all = isAlone ? [ownPlace(server, client)] : machinesOf(cluster, client.connection.portKind.isTls);
  const named = server.sentinel?.named;
  const master = all.find(({ id, isOwn }) => (all.length === 1 ? isOwn : id === named?.master));
  if (master === undefined) return { all, master, replicas: [], term: 0 };
  const others = all.filter((place) => place !== master);
  // A client that reads from replicas needs at least one.
  const replicas = others.some(({ isUp }) => isUp) ? others : [...others, master];
  return { all, master, replicas, term: named?.term ?? 0 };
}

/** The host by which the client has come works, whatever is between; but the port may be that for Sentinel clients. */
function ownPlace(server: Server, { connection: { local, portKind } }: Client): Place {
  const host = hostIn(local) || '127.0.0.1';
  const port = portKind.isTls ? server.config.get('tls-port') : server.port;
  return { id: server.nodeId, host, port, sentinelPort: undefined, isUp: true, isOwn: true };
}
