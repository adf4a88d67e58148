/**
 * Makes the clients of a node that has lost its majority look for another. Otherwise a pool would get
 * errors, and a subscriber or a blocked client nothing at all, for as long as the node is cut off.
 */

import { hostIn } from '../config/cluster-options.ts';
import type { Args } from '../commands/args.ts';
import { keyIndexes } from '../commands/table.ts';
import { ErrorReply } from '../commands/reply.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { isEmulatedFor } from '../dispatch/emulation.ts';
import { isAtSentinelPort } from '../dispatch/sentinel-port.ts';
import type { Server } from '../dispatch/server-state.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { clusterFacadeModule } from './cluster-facade.ts';

const SWEEP_MS = 1_000;
const SLOT_MAPS: ReadonlySet<string> = new Set(['slots', 'shards']);
const NO_MAP = new ErrorReply('CLUSTERDOWN this node reaches no majority; ask another for the slot map');

export const cutOffModule = defineClusterModule({
  name: 'cut-off',
  needs: { facade: clusterFacadeModule },
  create({ env, jobs, server }) {
    // A client goes at its second sweep, so that a new one has time to choose a level, or to ask what is wrong.
    let noted: readonly Client[] = [];
    let isCutOff = false;
    let isLogged = false;
    // Some libraries follow MOVED by asking its sender for the slot map, on a new connection. That would lead them back here.
    const redirectedHosts = new Set<string>();
    let stayingHosts = new Set<string>();
    jobs.every({ name: 'cut-off', intervalMs: SWEEP_MS }, () => {
      isCutOff = server.cluster?.isCutOff === true;
      if (!isCutOff) {
        noted = [];
        redirectedHosts.clear();
        isLogged = false;
        return;
      }
      const leaving = noted.filter((client) => client.connection.isOpen && shouldLeave(server, client));
      for (const client of leaving) disconnect(server, client);
      noted = [...server.clients.values()];
      stayingHosts = new Set(noted.filter((client) => server.rows?.levels.isWeakFor(client) === true).map(hostOf));
      if (isLogged || leaving.length === 0) return;
      isLogged = true;
      env.log.warn('this node reaches no majority; disconnecting clients so that they use another node', {
        clients: leaving.length,
      });
    });
    return {
      gate(client, command, args) {
        if (!isCutOff || !client.connection.portKind.isShard) return undefined;
        const host = hostOf(client);
        if (command.doc.group === 'cluster' && SLOT_MAPS.has(command.name))
          return redirectedHosts.has(host) && !stayingHosts.has(host) ? NO_MAP : undefined;
        const moved = redirect(server, client, command, args);
        if (moved !== undefined) redirectedHosts.add(host);
        return moved;
      },
    };
  },
});

/**
 * Sends a Redis Cluster client to the majority of its key's replicas. No error but MOVED makes all libraries repeat the
 * command and ask for a new slot map.
 */
function redirect({ cluster, rows }: Server, client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
  const [keyAt] = keyIndexes(command, args);
  if (keyAt === undefined || keyAt >= args.count || cluster?.topology === undefined) return undefined;
  const key = args.at(keyAt);
  const row = rowNameOf(client.database, key, 0, key.length);
  const slot = slotOfRow(row);
  const replicas = cluster.topology.slots[slot]?.replicas.current ?? [];
  const beyond = replicas.filter((id) => !cluster.isShown(id));
  if (2 * beyond.length <= replicas.length || rows?.levels.isWeakFor(client, row) === true) return undefined;
  const member = cluster.topology.members.find(({ id }) => id === beyond[0]);
  return (
    member && new ErrorReply(`MOVED ${slot} ${member.host}:${cluster.portFor(member, client.connection.portKind)}`)
  );
}

function hostOf({ connection: { peer } }: Client): string {
  return hostIn(peer);
}

function shouldLeave({ config, rows }: Server, client: Client): boolean {
  if (rows?.levels.isWeakFor(client) === true) return false;
  // The other connections of a Redis Cluster client are redirected.
  if (client.connection.portKind.isShard) return client.isWaiting || client.subscriptions !== undefined;
  return isEmulatedFor(client, config) && !isAtSentinelPort(config, client);
}

function disconnect({ blocked }: Server, client: Client): void {
  if (client.isWaiting) {
    blocked.drop(client);
    client.connection.hangUp?.();
  } else client.connection.closeAfterReply();
}
