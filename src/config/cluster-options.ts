/**
 * The options of the cluster, a part of the option table (`option-table.ts`). Names are those of Redis Cluster where
 * it has them.
 */

import { LEVEL_NAMES } from './levels.ts';
import { choice, integer, memory, type Option, OptionError, single, text, words, yesNo } from './option.ts';
import { shardsOption } from './shard-options.ts';

/** The bus listens on the port of clients plus this, as in Redis Cluster. */
export const BUS_PORT_OFFSET = 10_000;

/** Addresses in `join`, at most; one that answers is enough. */
const MAX_SEEDS = 64;

/** Maximum of replicas per slot; equal to MAX_REPLICAS of cluster/topology.ts. */
const MAX_REPLICAS = 9;

/** Weights are relative; this leaves room for any unit. */
const MAX_WEIGHT = 1_000_000;

/** A node is one shard of a Redis Cluster at the port of clients plus this. See dispatch/cluster/shard.ts. */
export const SHARD_PORT_OFFSET = 5_000;

/** The value `auto` of a shard port. */
export const AUTO_PORT = -1;

/** Texts in the topology document have a length of one byte. */
const MAX_TEXT_BYTES = 255;

/** As text: `host:port`, `[v6]:port`. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Parses `host:port` or `[v6]:port`; undefined for anything else. */
export function parseHostPort(word: string): HostPort | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(word);
  const port = Number(match?.[3]);
  if (match === null || port < 1 || port > 65_535) return undefined;
  return { host: match[1] ?? match[2] ?? '', port };
}

export function formatHostPort({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Returns the host of a socket's `host:port`, without the brackets of IPv6. It checks nothing, since a Unix socket has port 0. */
export function hostIn(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).replaceAll(/^\[|\]$/g, '');
}

/** A node to join: the port of its clients, and that of its bus. */
export interface Seed extends HostPort {
  readonly busPort: number;
}

/** Parses `host:port`, or `host:port@busPort` as in CLUSTER NODES. */
function parseSeed(word: string): Seed {
  const [, address = '', bus] = /^([^@]*)(?:@(\d{1,5}))?$/.exec(word) ?? [];
  const at = parseHostPort(address);
  if (at === undefined) throw new OptionError(`'${word}' is not a valid host:port`);
  const busPort = bus === undefined ? at.port + BUS_PORT_OFFSET : Number(bus);
  if (busPort < 1 || busPort > 65_535) {
    throw new OptionError(`'${word}': ${busPort} is not a valid cluster bus port; use host:port@busport`);
  }
  return { ...at, busPort };
}

function formatSeed(seed: Seed): string {
  return formatHostPort(seed) + (seed.busPort === seed.port + BUS_PORT_OFFSET ? '' : `@${seed.busPort}`);
}

function parseSeeds(given: readonly string[]): readonly Seed[] {
  const seeds = given
    .flatMap((word) => word.split(/[\s,]+/))
    .filter((word) => word !== '')
    .map(parseSeed);
  if (seeds.length > MAX_SEEDS) throw new OptionError(`at most ${MAX_SEEDS} addresses are allowed`);
  return seeds;
}

/** As a node of its own, this one would take writes that the master never sees. */
function parseMaster([host = '', port = '', ...more]: readonly string[]): '' {
  if (more.length > 0 || (host === '') !== (port === '')) throw new OptionError('wrong number of arguments');
  if (host === '' || (host.toLowerCase() === 'no' && port.toLowerCase() === 'one')) return '';
  const seed = host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
  throw new OptionError(
    `replicaof is not supported in the configuration: write "join ${seed}" to join that node's cluster, ` +
      'which needs "cluster-enabled yes" there, or remove the line to run standalone',
  );
}

export function shortText(word: string): void {
  if (Buffer.byteLength(word) > MAX_TEXT_BYTES) throw new OptionError(`at most ${MAX_TEXT_BYTES} bytes are allowed`);
}

export function parseWeight(word: string): number {
  const weight = Number(word);
  if (!/^\d+(\.\d+)?$/.test(word) || weight > MAX_WEIGHT) {
    throw new OptionError(`argument must be between 0 and ${MAX_WEIGHT} inclusive`);
  }
  return weight;
}

function shardPort(summary: string): Option<number> {
  const port = integer({ initial: 0, min: 0, max: 65_535 });
  return single<number>({
    initial: AUTO_PORT,
    change: 'start',
    summary,
    parse: (word) => (word.toLowerCase() === 'auto' ? AUTO_PORT : port.parse([word], 0, false)),
    format: (value) => (value === AUTO_PORT ? 'auto' : String(value)),
  });
}

function announced(summary: string): Option<number> {
  return integer({ initial: 0, min: 0, max: 65_535, change: 'restart', summary });
}

export const clusterOptions = {
  shards: shardsOption,
  'cluster-enabled': yesNo({
    initial: false,
    change: 'start',
    summary: 'open the cluster bus; creates a new cluster unless join is set or dir already belongs to one',
  }),
  join: words<readonly Seed[]>({
    initial: [],
    change: 'start',
    summary:
      'seed nodes of the cluster to join, as host:port,... ' +
      '(host:port@busport if their cluster-port is set); implies cluster-enabled',
    parse: parseSeeds,
    format: (seeds) => seeds.map(formatSeed).join(','),
    lines: (seeds) => [[seeds.map(formatSeed).join(',')]],
  }),
  'cluster-bootstrap': yesNo({
    initial: false,
    change: 'start',
    summary: 'the first node in join founds the cluster, once all others in join say that they belong to none',
  }),
  'cluster-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'TCP port of the cluster bus; 0: port + 10000',
  }),
  'cluster-announce-ip': text({
    initial: '',
    change: 'restart',
    check: shortText,
    summary: "address advertised to other nodes and clients; empty: the first bind address, or the machine's",
  }),
  'cluster-announce-port': announced('client port to advertise; 0: port'),
  'cluster-announce-tls-port': announced('TLS client port to advertise; 0: tls-port'),
  'cluster-announce-bus-port': announced('cluster bus port to advertise; 0: cluster-port'),
  'cluster-shard-port': shardPort('port for Redis Cluster clients; auto: port + 5000; 0: they use port'),
  'cluster-shard-tls-port': shardPort(
    'TLS port for Redis Cluster clients; auto: tls-port + 5000, or + 6000 with shards; 0: they use tls-port',
  ),
  'cluster-announce-shard-port': announced(
    'shard port to advertise; 0: cluster-shard-port, or none if that is auto and cluster-announce-port is set',
  ),
  'cluster-announce-shard-tls-port': announced(
    'TLS shard port to advertise; 0: like cluster-announce-shard-port, from the TLS ports',
  ),
  'cluster-secret': text({
    initial: '',
    summary: 'shared secret with which nodes authenticate each other; required beyond loopback; empty: masterauth',
  }),
  'cluster-secret-previous': text({ initial: '', summary: 'also valid while cluster-secret is being changed' }),
  'link-secret': text({
    initial: '',
    summary: 'shared secret with which linked centres authenticate each other; empty: no links',
  }),
  'link-secret-previous': text({ initial: '', summary: 'also valid while link-secret is being changed' }),
  'link-tls': yesNo({
    initial: false,
    summary: 'connect to linked centres with TLS, and accept their connections only at tls-port',
  }),
  'link-max-lag': integer({
    initial: 0,
    min: 0,
    max: 2 ** 31 - 1,
    summary: 'milliseconds that a linked centre may be behind before writes of linked keys are refused; 0: no limit',
  }),
  'link-compare-interval': integer({
    initial: 3_600,
    min: 0,
    max: 2 ** 31 - 1,
    summary: 'seconds between comparisons of the linked keys with each linked centre; 0: only when links change',
  }),
  'sentinel-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'extra port for Sentinel clients, usually 26379; 0: they use port',
  }),
  'sentinel-port-auth': yesNo({
    initial: true,
    summary: 'no: sentinel-port answers Sentinel clients without a login; keys still need one',
  }),
  'sentinel-master-name': words<readonly string[]>({
    initial: ['mymaster'],
    summary: 'master names that Sentinel clients ask for',
    parse(names) {
      // The refusal makes the rest of a line in a file a comment.
      if (names.slice(1).some((name) => name.startsWith('#'))) throw new OptionError('a name cannot begin with #');
      return names.length === 0 ? [''] : [...new Set(names)];
    },
    format: (names) => names.join(' '),
    lines: (names) => [names],
  }),
  'sentinel-replica-role': yesNo({
    initial: false,
    summary: 'ROLE says slave at the nodes that Sentinel lists as replicas, for clients that check it',
  }),
  masterauth: text({
    initial: '',
    change: 'restart',
    summary: 'password for the source of REPLICAOF; also used as cluster-secret if that is empty',
  }),
  masteruser: text({ initial: '', summary: 'user name for the source of REPLICAOF; empty: default' }),
  'repl-timeout': {
    ...integer({
      initial: 60,
      min: 1,
      max: 2 ** 31 - 1,
      change: 'live',
      summary: 'seconds of silence after which the source of REPLICAOF, or a follower, is considered down',
    }),
    ignoresBadValue: true,
  },
  'repl-backlog-ttl': {
    ...integer({
      initial: 3600,
      min: 0,
      change: 'live',
      summary: 'seconds for which the changes are kept for a follower that has disconnected; 0: no limit',
    }),
    ignoresBadValue: true,
  },
  replicaof: words<''>({
    initial: '',
    change: 'start',
    summary: 'only "no one" is accepted: use join, or the command REPLICAOF for a migration',
    parse: parseMaster,
    format: (nobody) => nobody,
  }),
  'cluster-copy-threshold': memory({
    initial: 1024 * 1024,
    change: 'live',
    summary: 'values above this many bytes are copied between nodes in parts; new ones from four times this size',
  }),
  'emulate-standalone': yesNo({
    initial: false,
    change: 'live',
    summary: 'make the client port act as one Redis: its errors, health checks, clients, settings and keyspace events',
  }),
  'cluster-direct-changes': yesNo({
    initial: true,
    change: 'live',
    summary: "use the one-round fast path for small writes; no: send every write to the key's coordinator",
  }),
  'cluster-leases': choice({
    initial: 'all',
    choices: ['no', 'slot', 'all'],
    change: 'live',
    summary:
      'leases that this node may take to speed up frequent transactions: no (none), ' +
      'slot (on single slots) or all (also on many slots)',
  }),
  'cluster-gathering': yesNo({
    initial: true,
    change: 'live',
    summary: 'move busy slots that transactions use together into one replica set; set it alike on all nodes',
  }),
  'cluster-replace-after': integer({
    initial: 0,
    min: 0,
    max: 2 ** 31 - 1,
    change: 'live',
    summary:
      'seconds after which a dead member is removed and the others get its slots; 0: never; set it alike on all nodes',
  }),
  'cluster-pipeline-order': choice({
    initial: 'all',
    choices: ['all', 'slot'],
    summary: 'order of pipelined commands: all (in order per connection) or slot (in order per slot)',
  }),
  replicas: integer({
    initial: 3,
    min: 1,
    max: MAX_REPLICAS,
    change: 'start',
    summary: 'replication factor (N) of a cluster that this node creates',
  }),
  rack: text({
    initial: '',
    change: 'start',
    check: shortText,
    summary: 'failure domain of this node, such as a rack or a machine; replicas are spread across racks',
  }),
  'data-centre': text({ initial: '', change: 'start', check: shortText, summary: 'the data centre of this node' }),
  weight: single<number>({
    initial: 1,
    change: 'start',
    summary: "this node's share of the data, relative to the other nodes; 0: none",
    parse: parseWeight,
    format: String,
  }),
  'default-level': choice({
    initial: 'quorum',
    choices: LEVEL_NAMES,
    summary: 'default consistency level of reads and overwrites',
  }),
  'request-timeout': integer({
    initial: 5_000,
    min: 1,
    max: 3_600_000,
    summary: 'milliseconds after which a command that has not reached a quorum fails',
  }),
} as const satisfies Readonly<Record<string, Option<unknown>>>;

export const clusterOptionNames = Object.keys(clusterOptions) as readonly (keyof typeof clusterOptions)[];
