/** Derives from the configuration where a cluster node listens, which addresses it advertises, and its seeds. */

import type { Config } from '../config/config.ts';
import { AUTO_PORT, BUS_PORT_OFFSET, formatHostPort, SHARD_PORT_OFFSET } from '../config/cluster-options.ts';
import { hasShardPorts } from '../cluster/cluster-id.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import type { Random } from '../env/env.ts';
import { bindingsOf } from './binding.ts';
import { networkInterfaces } from 'node:os';
import { isBusTls } from './tls.ts';
import type { Entry } from '../repl/topology/join-message.ts';

const SECRET_BYTES = 20;

function isLoopback(host: string): boolean {
  return host === '::1' || host === 'localhost' || host.startsWith('127.');
}

/**
 * Returns the secret that nodes prove to each other: `cluster-secret`, or else `masterauth`, which the nodes of a Redis
 * Cluster have in common too.
 */
export function secretOf(config: Config): string {
  return config.get('cluster-secret') || config.get('masterauth');
}

/** Returns an address at which the bus would accept unauthenticated nodes from the network, if there is one. */
function unprotectedHost(config: Config): string | undefined {
  if (secretOf(config) !== '' || isBusTls(config)) return undefined;
  return bindingsOf(config.get('bind')).find(({ host }) => !isLoopback(host))?.host;
}

function newSecret(random: Random): string {
  return Buffer.from(random.bytes(SECRET_BYTES)).toString('hex');
}

/** The secrets that the shards of a machine prove on the bus. */
export interface ShardSecrets {
  readonly secret: string;
  readonly machineSecret?: string;
}

/**
 * A machine that has no secret and is not meant for a cluster makes one up. Beyond loopback it is the cluster secret,
 * so nobody can join. On loopback it only identifies the shards, and bus-access.ts decides about other processes.
 */
export function secretsForShards(config: Config, random: Random): ShardSecrets {
  const secret = secretOf(config);
  if (secret !== '' || config.get('cluster-enabled') || config.get('join').length > 0) return { secret };
  return unprotectedHost(config) === undefined
    ? { secret, machineSecret: newSecret(random) }
    : { secret: newSecret(random) };
}

/** Throws, with a message for the operator, if the bus would accept unauthenticated nodes from the network. */
export function checkBinding(config: Config, random: Random): void {
  const host = unprotectedHost(config);
  if (host === undefined) return;
  const secret = newSecret(random);
  throw new Error(
    `the bus would listen on ${host}, where any host that reaches it could join: set cluster-secret, the same on every node, ` +
      `for example cluster-secret ${secret}, or tls-cluster, or bind loopback addresses only`,
  );
}

/** Returns the default host at which other nodes reach this one: the first required address of `bind`. */
function hostOf(config: Config): string {
  const bindings = bindingsOf(config.get('bind'));
  return (bindings.find(({ optional }) => !optional) ?? bindings[0])?.host ?? '127.0.0.1';
}

/** Returns a host at which a process on this machine reaches this node. */
export function localHostOf(config: Config): string {
  const host = hostOf(config);
  return host === '0.0.0.0' ? '127.0.0.1' : host === '::' ? '::1' : host;
}

/** Returns the client port, preferring the one without TLS. */
function clientPortOf(config: Config): number {
  return config.get('port') || config.get('tls-port');
}

export function busPortOf(config: Config): number {
  const clientPort = clientPortOf(config);
  const port = config.get('cluster-port') || clientPort + BUS_PORT_OFFSET;
  if (clientPort === 0 || port > 65_535) {
    throw new Error(`the bus needs a port, and ${port} is not usable; set cluster-port, or port to at most 55535`);
  }
  return port;
}

/** Returns the host at which others reach this node, or '' if it listens on all addresses and announces none. */
export function announcedHost(config: Config): string {
  const bound = config.get('cluster-announce-ip') || hostOf(config);
  return bound === '0.0.0.0' || bound === '::' ? '' : bound;
}

/** This node's entry in the topology document. */
export function entryOf(config: Config, identity: string): Entry {
  // A machine without an external address can be reached only over loopback.
  const host = announcedHost(config) || (ownAddress() ?? '127.0.0.1');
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

/** The shard ports of this node. 0 means none. */
export interface ShardPorts {
  readonly plain: number;
  readonly tls: number;
}

/** Returns the shard ports to listen on. */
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
 * Returns the client ports that this node advertises while it listens on these shard ports. `clusterId` is undefined
 * before the node has joined a cluster.
 *
 * An automatically chosen shard port is advertised only if clients can be expected to reach it. It is not advertised if
 * `port` is mapped to another number, if the cluster was founded without shard ports (its firewalls may block them), or
 * if `mayGuess` returns false.
 */
export function advertisedPorts(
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
  const sentinel = config.get('sentinel-port');
  return {
    ...(sentinel === 0 ? {} : { sentinel }),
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

/** Returns the bus addresses of the seeds. The `join` option names their client ports, as CLUSTER MEET does. */
export function seedsOf(config: Config): readonly string[] {
  return config.get('join').map(({ host, busPort }) => formatHostPort({ host, port: busPort }));
}

/** Returns the first external address of this machine, preferring IPv4, or undefined if there is none. */
export function ownAddress(): string | undefined {
  const addresses = Object.values(networkInterfaces())
    .flatMap((found) => found ?? [])
    .filter(({ address, internal }) => !internal && !address.startsWith('fe80:'));
  return (addresses.find(({ family }) => family === 'IPv4') ?? addresses[0])?.address;
}
