/**
 * Derives the configuration of one shard from that of its machine (docs/shards.md). CONFIG GET, SET and REWRITE still
 * deal in the machine's values.
 *
 * ```
 *                    first shard     shard i
 * dir                dir             dir/shards/i
 * bus, shard ports   the machine's   plus i
 * joins              `join`          the first shard
 * memory, maxmemory  an equal part   an equal part
 * io-threads         an equal part   an equal part
 * ```
 */

import { AUTO_PORT } from '../../config/cluster-options.ts';
import { Config, ConfigError } from '../../config/config.ts';
import { planMemory } from '../../config/memory-budget.ts';
import type { MachineShard } from '../../dispatch/machine.ts';
import { busPortOf, localHostOf, shardPortsOf } from '../../kernel/cluster-config.ts';
import { shardDirectory } from '../../tools/stored-shards.ts';

/** The directives that give an amount for the whole machine. */
const DIVIDED = [
  'memory-budget',
  'memtable-size',
  'block-cache-size',
  'maxmemory',
  'eviction-table-size',
  'compaction-rate-limit',
  'io-threads',
] as const;

/**
 * The automatic shard ports for TLS begin this much higher than that of a single process. `tls-port` is usually next to
 * `port`, so the two ranges would overlap otherwise.
 */
const TLS_RANGE_OFFSET = 1_000;

/** The ports of the shards and their entries in the topology follow from these, so CONFIG SET cannot change them. */
export const FIXED_OPTIONS = ['bind', 'port', 'tls-port'] as const;

const MAX_PORT = 65_535;

/** Returns the ports of the first shard, by their directive. 0 means none. */
function firstPorts(config: Config): Record<'cluster-port' | 'cluster-shard-port' | 'cluster-shard-tls-port', number> {
  const { plain, tls } = shardPortsOf(config);
  const isTlsAutomatic = tls !== 0 && config.get('cluster-shard-tls-port') === AUTO_PORT;
  return {
    'cluster-port': busPortOf(config),
    'cluster-shard-port': plain,
    'cluster-shard-tls-port': isTlsAutomatic ? tls + TLS_RANGE_OFFSET : tls,
  };
}

/** Turns the configuration of a machine into that of one of its shards. `secret` is the one for the bus, unless `cluster-secret` is set. */
export function narrowToShard(
  config: Config,
  { index, count }: Pick<MachineShard, 'index' | 'count'>,
  secret: string,
): void {
  const ports = firstPorts(config);
  const own = (port: number): number => (port === 0 ? 0 : port + index);
  for (const name of DIVIDED) config.narrow(name, (amount) => Math.ceil(amount / count));
  for (const name of ['cluster-port', 'cluster-shard-port', 'cluster-shard-tls-port'] as const) {
    config.narrow(name, () => own(ports[name]));
  }
  config.narrow('cluster-announce-bus-port', own);
  config.narrow('cluster-announce-shard-port', own);
  config.narrow('cluster-announce-shard-tls-port', own);
  config.narrow('cluster-enabled', () => true);
  config.narrow('cluster-secret', (given) => given || secret);
  if (index === 0) return;
  const first = { host: localHostOf(config), port: config.get('port'), busPort: ports['cluster-port'] };
  config.narrow('join', () => [first]);
  config.narrow('cluster-bootstrap', () => false);
  config.narrow('dir', (directory) => shardDirectory(directory, index));
  // The logins of the console are kept in the memory of one process.
  config.narrow('console-port', () => 0);
}

/** Throws `ConfigError` unless the configuration has enough ports and memory for `count` shards. */
export function checkShards(config: Config, count: number): void {
  const problems = portProblems(config, count).map((message) => ({ place: `shards ${count}`, message }));
  if (problems.length > 0) throw new ConfigError(problems);
  const shard = Config.of(config.source);
  narrowToShard(shard, { index: 0, count }, '');
  try {
    planMemory(shard, Number.POSITIVE_INFINITY);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new ConfigError([{ place: `shards ${count}`, message: `each shard gets an equal part of ${error.message}` }]);
  }
}

function portProblems(config: Config, count: number): string[] {
  const clientPort = config.get('port') || config.get('tls-port');
  if (clientPort === 0) return ['shards need port or tls-port'];
  const ports = firstPorts(config);
  const problems: string[] = [];
  for (const kind of ['', 'tls-'] as const) {
    if (config.get(`${kind}port`) !== 0 && ports[`cluster-shard-${kind}port`] === 0) {
      problems.push(
        `each shard needs a port of its own: set cluster-shard-${kind}port to the first of ${count} free ones`,
      );
    }
    if (config.get(`cluster-announce-${kind}port`) !== 0 && config.get(`cluster-announce-shard-${kind}port`) === 0) {
      problems.push(`cluster-announce-${kind}port is set, so cluster-announce-shard-${kind}port must be too`);
    }
  }
  const single = ['port', 'tls-port', 'sentinel-port', 'metrics-port', 'console-port'] as const;
  const ranges = [
    ...Object.entries(ports).map(([name, from]) => ({ name, from, to: from + count - 1 })),
    ...single.map((name) => ({ name, from: config.get(name), to: config.get(name) })),
  ].filter(({ from }) => from !== 0);
  for (const [at, { name, from, to }] of ranges.entries()) {
    if (!Object.hasOwn(ports, name)) continue;
    const other = ranges.slice(at + 1).find((range) => range.from <= to && from <= range.to);
    if (to > MAX_PORT) problems.push(`${name} would need the ports ${from} to ${to}: set it lower`);
    else if (other !== undefined)
      problems.push(`${name} needs the ports ${from} to ${to}, which overlap ${other.name}`);
  }
  return problems;
}
