/**
 * The options of the cluster, a part of the option table (`option-table.ts`). Names are those of Redis Cluster where
 * it has them.
 */

import { LEVEL_NAMES } from './levels.ts';
import { choice, integer, memory, type Option, OptionError, single, text, words, yesNo } from './option.ts';

/** The bus listens on the port of clients plus this, as in Redis Cluster. */
export const BUS_PORT_OFFSET = 10_000;

/** Addresses in `join`, at most; one that answers is enough. */
const MAX_SEEDS = 64;

/** Maximum of replicas per slot; equal to MAX_REPLICAS of cluster/topology.ts. */
const MAX_REPLICAS = 9;

/** Weights are relative; this leaves room for any unit. */
const MAX_WEIGHT = 1_000_000;

/** A node is one shard of a Redis Cluster at the port of clients plus this. See run/cluster/shard.ts. */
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

/** A node to join: the port of its clients, and that of its bus. */
export interface Seed extends HostPort {
  readonly busPort: number;
}

/** Parses `host:port`, or `host:port@busPort` as in CLUSTER NODES. */
function parseSeed(word: string): Seed {
  const [, address = '', bus] = /^([^@]*)(?:@(\d{1,5}))?$/.exec(word) ?? [];
  const at = parseHostPort(address);
  if (at === undefined) throw new OptionError(`'${word}' is no host:port of a node of the cluster`);
  const busPort = bus === undefined ? at.port + BUS_PORT_OFFSET : Number(bus);
  if (busPort < 1 || busPort > 65_535) {
    throw new OptionError(`'${word}': ${busPort} is no port of a bus; say host:port@busport`);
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
  if (seeds.length > MAX_SEEDS) throw new OptionError(`at most ${MAX_SEEDS} addresses`);
  return seeds;
}

/** As a node of its own, this one would take writes that the master never sees. */
function parseMaster([host = '', port = '', ...more]: readonly string[]): '' {
  if (more.length > 0 || (host === '') !== (port === '')) throw new OptionError('wrong number of arguments');
  if (host === '' || (host.toLowerCase() === 'no' && port.toLowerCase() === 'one')) return '';
  const seed = host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
  throw new OptionError(
    `no node copies a master here: write "join ${seed}" to become a member of its cluster, which needs ` +
      '"cluster-enabled yes" there; without either line this node has data of its own',
  );
}

function shortText(word: string): void {
  if (Buffer.byteLength(word) > MAX_TEXT_BYTES) throw new OptionError(`at most ${MAX_TEXT_BYTES} bytes`);
}

function parseWeight(word: string): number {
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
  'cluster-enabled': yesNo({
    initial: false,
    change: 'start',
    summary: 'open the bus to other nodes; without join and without a cluster in dir: found one',
  }),
  join: words<readonly Seed[]>({
    initial: [],
    change: 'start',
    summary:
      'host:port,... of nodes of the cluster to become a member of, host:port@busport where cluster-port is set; ' +
      'implies cluster-enabled',
    parse: parseSeeds,
    format: (seeds) => seeds.map(formatSeed).join(','),
    lines: (seeds) => [[seeds.map(formatSeed).join(',')]],
  }),
  'cluster-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'TCP port of the bus; 0: port + 10000',
  }),
  'cluster-announce-ip': text({
    initial: '',
    change: 'restart',
    check: shortText,
    summary: 'host that others reach this node at; empty: the first of bind, or of the machine',
  }),
  'cluster-announce-port': announced('port that clients reach it at; 0: port'),
  'cluster-announce-tls-port': announced('port that clients with TLS reach it at; 0: tls-port'),
  'cluster-announce-bus-port': announced('port that nodes reach it at; 0: cluster-port'),
  'cluster-shard-port': shardPort('port for clients of Redis Cluster; auto: port + 5000; 0: they use port'),
  'cluster-shard-tls-port': shardPort('the same with TLS; auto: tls-port + 5000; 0: they use tls-port'),
  'cluster-announce-shard-port': announced(
    'port that they reach it at; 0: cluster-shard-port, or none if that is auto and cluster-announce-port is set',
  ),
  'cluster-announce-shard-tls-port': announced('the same with TLS'),
  'cluster-secret': text({
    initial: '',
    change: 'start',
    summary: 'what nodes prove to one another; needed beyond loopback; empty: masterauth',
  }),
  'sentinel-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    change: 'start',
    summary: 'another port for clients that ask a Sentinel for their master, usually 26379; 0: they ask at port',
  }),
  'sentinel-master-name': text({ initial: 'mymaster', summary: 'the name that they ask for' }),
  masterauth: text({
    initial: '',
    change: 'restart',
    summary: 'password at the source of REPLICAOF; in a cluster also cluster-secret, if that is empty',
  }),
  masteruser: text({ initial: '', summary: 'user at the source of REPLICAOF; empty: default' }),
  'repl-timeout': {
    ...integer({
      initial: 60,
      min: 1,
      max: 2 ** 31 - 1,
      change: 'live',
      summary: 'seconds of silence after which the source of REPLICAOF counts as down',
    }),
    ignoresBadValue: true,
  },
  replicaof: words<''>({ initial: '', change: 'start', parse: parseMaster, format: (nobody) => nobody }),
  'cluster-copy-threshold': memory({
    initial: 1024 * 1024,
    change: 'live',
    summary: 'collections of more bytes are copied between nodes in parts; others are sent in one message',
  }),
  'cluster-direct-changes': yesNo({
    initial: true,
    change: 'live',
    summary: 'this node makes short changes of its keys itself; no: it sends all to the coordinator of the key',
  }),
  'cluster-journals': choice({
    initial: 'all',
    choices: ['no', 'slot', 'all'],
    change: 'live',
    summary:
      'the journals that this node opens to speed up frequent transactions: none, those of one slot, or all kinds',
  }),
  'cluster-pipeline-order': choice({
    initial: 'all',
    choices: ['all', 'slot'],
    summary:
      'which pipelined commands of a connection take effect in order: all, or those of one slot, which is faster',
  }),
  replicas: integer({
    initial: 3,
    min: 1,
    max: MAX_REPLICAS,
    change: 'start',
    summary: 'copies of the data (N) in a cluster that is founded here',
  }),
  rack: text({ initial: '', change: 'start', check: shortText, summary: 'what fails together: a rack, a machine' }),
  'data-centre': text({ initial: '', change: 'start', check: shortText, summary: 'the data centre of this node' }),
  weight: single<number>({
    initial: 1,
    change: 'start',
    summary: 'its share of the data in proportion to the others; 0: none',
    parse: parseWeight,
    format: String,
  }),
  'default-level': choice({
    initial: 'quorum',
    choices: LEVEL_NAMES,
    summary: 'consistency of reads and overwrites that name no level',
  }),
  'request-timeout': integer({
    initial: 5_000,
    min: 1,
    max: 3_600_000,
    summary: 'milliseconds until a command without a quorum is an error',
  }),
} as const satisfies Readonly<Record<string, Option<unknown>>>;

export const clusterOptionNames = Object.keys(clusterOptions) as readonly (keyof typeof clusterOptions)[];
