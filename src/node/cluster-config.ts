/** The configuration of a cluster node: where it listens, what it tells others of itself, and whom it joins. */

import type { Config } from '../config/config.ts';
import { AUTO_PORT, BUS_PORT_OFFSET, formatHostPort, SHARD_PORT_OFFSET } from '../config/cluster-options.ts';
import { hasShardPorts } from '../cluster/cluster-id.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import type { Random } from '../env/env.ts';
import { bindingsOf } from './binding.ts';
import { ownAddress } from './machine.ts';
import { isBusTls } from './tls.ts';
import type { Entry } from '../repl/topology/topology-join.ts';

const SECRET_BYTES = 20;

function isLoopback(host: string): boolean {
  return host === '::1' || host === 'localhost' || host.startsWith('127.');
}

/**
 * What nodes prove to one another. Without a directive of its own it is `masterauth`, which the nodes of a Redis Cluster
 * have in common, too.
 */
export function secretOf(config: Config): string {
  return config.get('cluster-secret') || config.get('masterauth');
}

/** Throws, with a message for the operator, if the bus would be open to strangers. */
export function checkBinding(config: Config, random: Random): void {
  const open = bindingsOf(config.get('bind')).find(({ host }) => !isLoopback(host));
  if (open === undefined || secretOf(config) !== '' || isBusTls(config)) return;
  const secret = Buffer.from(random.bytes(SECRET_BYTES)).toString('hex');
  throw new Error(
    `the bus would listen on ${open.host}, where whoever reaches it could join: set cluster-secret, the same on every node, ` +
      `for example cluster-secret ${secret}, or tls-cluster, or bind loopback addresses only`,
  );
}

/** Where others reach this node, unless configured: the first required address of `bind`. */
function hostOf(config: Config): string {
  const bindings = bindingsOf(config.get('bind'));
  return (bindings.find(({ optional }) => !optional) ?? bindings[0])?.host ?? '127.0.0.1';
}

/** Where clients reach this node; of two ports the one without TLS. */
function clientPortOf(config: Config): number {
  return config.get('port') || config.get('tls-port');
}

export function busPortOf(config: Config): number {
  const clientPort = clientPortOf(config);
  const port = config.get('cluster-port') || clientPort + BUS_PORT_OFFSET;
  if (clientPort === 0 || port > 65_535) {
    throw new Error(`the bus needs a port: ${port} is none; set cluster-port, or port to at most 55535`);
  }
  return port;
}

/** This node's entry in the topology document. */
export function entryOf(config: Config, identity: string): Entry {
  const bound = config.get('cluster-announce-ip') || hostOf(config);
  // A machine without any other address can only be reached from itself.
  const host = bound === '0.0.0.0' || bound === '::' ? (ownAddress() ?? '127.0.0.1') : bound;
  return {
    identity,
    host,
    port: config.get('cluster-announce-port') || clientPortOf(config),
    busPort: config.get('cluster-announce-bus-port') || busPortOf(config),
    weight: config.get('weight'),
    rack: config.get('rack'),
    dataCentre: config.get('data-centre'),
  };
}

/** Shard ports of this node; 0: none. */
export interface ShardPorts {
  readonly plain: number;
  readonly tls: number;
}

/** Those to listen on. */
export function shardPortsOf(config: Config): ShardPorts {
  const near = (port: number): number =>
    port === 0 || port + SHARD_PORT_OFFSET > 65_535 ? 0 : port + SHARD_PORT_OFFSET;
  const [plain, tls] = [config.get('cluster-shard-port'), config.get('cluster-shard-tls-port')];
  return {
    plain: plain === AUTO_PORT ? near(config.get('port')) : plain,
    tls: tls === AUTO_PORT ? near(config.get('tls-port')) : tls,
  };
}

/**
 * Where clients reach this node while it listens on these shard ports. One that was never configured is told only if
 * clients can be expected to reach it: not if `port` is mapped to another one, nor in a cluster that is older than shard
 * ports, whose firewalls do not know them, nor if `mayGuess` says no. `clusterId`: undefined before this node has joined.
 */
export function toldPorts(
  config: Config,
  shards: ShardPorts,
  clusterId: string | undefined,
  mayGuess: (port: number) => boolean,
): MemberPorts {
  const isNew = clusterId === undefined || hasShardPorts(clusterId);
  const told = (listened: number, set: number, announced: number, mapped: number): number => {
    if (listened === 0) return 0;
    return announced || (set !== AUTO_PORT || (isNew && mapped === 0 && mayGuess(listened)) ? listened : 0);
  };
  const [mapped, mappedTls] = [config.get('cluster-announce-port'), config.get('cluster-announce-tls-port')];
  return {
    plain: mapped || config.get('port'),
    tls: mappedTls || config.get('tls-port'),
    shard: told(shards.plain, config.get('cluster-shard-port'), config.get('cluster-announce-shard-port'), mapped),
    shardTls: told(
      shards.tls,
      config.get('cluster-shard-tls-port'),
      config.get('cluster-announce-shard-tls-port'),
      mappedTls,
    ),
  };
}

/** The bus addresses of the seeds: `join` has the ports of clients, as CLUSTER MEET does. */
export function seedsOf(config: Config): readonly string[] {
  return config.get('join').map(({ host, busPort }) => formatHostPort({ host, port: busPort }));
}
