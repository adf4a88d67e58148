/**
 * Directives of Redis 2.8 to 8 and of Valkey 9 that have no effect here, by what happens instead. A file may have them,
 * CONFIG GET shows the value, and CONFIG SET takes the values that Redis takes. Defaults are those of Redis 7.0 where it
 * has the directive.
 */

import {
  choice,
  integer,
  memory,
  memoryOrPercent,
  type Option,
  OptionError,
  text,
  withoutEffect,
  words,
  yesNo,
} from './option.ts';

const INT_MIN = -(2 ** 31);
const INT_MAX = 2 ** 31 - 1;
const PORT_MAX = 65_535;
const MIB = 1024 * 1024;

const yes = yesNo({ initial: true });
const no = yesNo({ initial: false });
const fixedYes = yesNo({ initial: true, change: 'start' });
const fixedNo = yesNo({ initial: false, change: 'start' });
const fixedText = text({ initial: '', change: 'start' });
const whole = (initial: number, min = 0, max?: number): Option<number> =>
  integer({ initial, min, ...(max === undefined ? {} : { max }) });
const size = (initial: number, min = 0): Option<number> => memory({ initial, min });

function checkHostname(word: string): void {
  if (word.length > 255) throw new OptionError('Hostnames must be less than 256 characters');
  if (!/^[A-Za-z0-9.-]*$/.test(word)) {
    throw new OptionError('Hostnames may only contain alphanumeric characters, hyphens or dots');
  }
}

function oomScores(given: readonly string[]): string {
  if (given.length !== 3) throw new OptionError('wrong number of arguments');
  if (!given.every((word) => /^-?\d{1,4}$/.test(word) && Math.abs(Number(word)) <= 2000)) {
    throw new OptionError('Invalid oom-score-adj-values, elements must be between -2000 and 2000.');
  }
  return given.map(Number).join(' ');
}

const shutdownKinds = words<string>({
  initial: 'default',
  parse(given) {
    const kinds = given.map((word) => word.toLowerCase());
    const known = ['default', 'save', 'nosave', 'now', 'force', 'safe', 'failover'];
    if (kinds.length > 0 && kinds.every((kind) => known.includes(kind))) return kinds.join(' ');
    throw new OptionError('argument(s) must be one of the following: default, save, nosave, now, force');
  },
  format: (kinds) => kinds,
});

/** Also of `save` and `appendonly`. */
export const ALWAYS_LOGGED =
  'every write goes to the write-ahead log in dir and survives a restart; appendfsync sets when the log is fsynced';

const files = withoutEffect(ALWAYS_LOGGED, {
  'aof-disable-auto-gc': no,
  'aof-load-corrupt-tail-max-size': whole(0),
  'aof-load-truncated': yes,
  'aof-rewrite-incremental-fsync': yes,
  'aof-timestamp-enabled': no,
  'aof-use-rdb-preamble': yes,
  'auto-aof-rewrite-min-size': size(64 * MIB),
  'auto-aof-rewrite-percentage': whole(100, 0, INT_MAX),
  'no-appendfsync-on-rewrite': no,
  'rdb-del-sync-files': no,
  'rdb-save-incremental-fsync': yes,
  'rdb-version-check': choice({ initial: 'strict', choices: ['strict', 'relaxed'] }),
  rdbchecksum: fixedYes,
  rdbcompression: yes,
  'shutdown-on-sigint': shutdownKinds,
  'shutdown-on-sigterm': shutdownKinds,
  'shutdown-timeout': whole(10, 0, INT_MAX),
  'stop-writes-on-bgsave-error': yes,
});

const DATA_ON_DISK = 'data lives on disk, and memory-budget bounds the memory';

const eviction = withoutEffect(DATA_ON_DISK, {
  'active-defrag-cycle-max': whole(25, 1, 99),
  'active-defrag-cycle-min': whole(1, 1, 99),
  'active-defrag-cycle-us': whole(500, 0, 100_000),
  'active-defrag-ignore-bytes': size(100 * MIB),
  'active-defrag-max-scan-fields': whole(1000, 1),
  'active-defrag-threshold-lower': whole(10, 0, 1000),
  'active-defrag-threshold-upper': whole(100, 0, 1000),
  'active-expire-effort': whole(1, 1, 10),
  activedefrag: no,
  activerehashing: yes,
  'jemalloc-bg-thread': yes,
  'key-memory-histograms': no,
  'lazyfree-lazy-eviction': no,
  'lazyfree-lazy-expire': no,
  'lazyfree-lazy-server-del': no,
  'lazyfree-lazy-user-del': no,
  'lazyfree-lazy-user-flush': no,
  'maxmemory-clients': memoryOrPercent({ initial: '0' }),
  'maxmemory-eviction-tenacity': whole(10, 0, 100),
});

const encodings = withoutEffect(
  'values have one encoding on disk; these limits only affect the reply of OBJECT ENCODING',
  {
    'array-slice-size': whole(4096, 256, 65_536),
    'array-sparse-kmax': whole(10, 0, 256),
    'array-sparse-kmin': whole(5, 0, 256),
    'hash-max-listpack-entries': whole(512),
    'hash-max-listpack-value': size(64),
    'hll-sparse-max-bytes': size(3000),
    'list-compress-depth': whole(0, 0, INT_MAX),
    'list-max-listpack-size': whole(-2, INT_MIN, INT_MAX),
    'set-max-intset-entries': whole(512),
    'set-max-listpack-entries': whole(128),
    'set-max-listpack-value': size(64),
    'stream-node-max-bytes': size(4096),
    'stream-node-max-entries': whole(100),
    'zset-max-listpack-entries': whole(128),
    'zset-max-listpack-value': size(64),
  },
);

const replication = withoutEffect(
  'data is replicated between the nodes of a cluster (see join), not from a master to replicas',
  {
    'dual-channel-replication-enabled': no,
    'min-replicas-max-lag': whole(10, 0, INT_MAX),
    'min-replicas-to-write': whole(0, 0, INT_MAX),
    'propagation-error-behavior': choice({ initial: 'ignore', choices: ['ignore', 'panic', 'panic-on-replicas'] }),
    'repl-backlog-size': size(MIB, 1),
    'repl-disable-tcp-nodelay': no,
    'repl-diskless-load': choice({
      initial: 'disabled',
      choices: ['disabled', 'on-empty-db', 'swapdb'],
      newer: ['flushdb', 'flush-before-load'],
    }),
    'repl-diskless-sync': yes,
    'repl-diskless-sync-delay': whole(5, 0, INT_MAX),
    'repl-diskless-sync-max-replicas': whole(0, 0, INT_MAX),
    'repl-mptcp': fixedNo,
    'repl-ping-replica-period': whole(10, 1, INT_MAX),
    'replica-announce-ip': text({ initial: '' }),
    'replica-announce-port': whole(0, 0, PORT_MAX),
    'replica-announced': yes,
    'replica-full-sync-buffer-limit': size(0),
    'replica-ignore-disk-write-errors': no,
    'replica-ignore-maxmemory': yes,
    'replica-lazy-flush': no,
    'replica-priority': whole(100, 0, INT_MAX),
    'replica-read-only': yes,
    'replica-serve-stale-data': yes,
  },
);

const redisCluster = withoutEffect('nodes assign slots and detect failures automatically', {
  'cluster-allow-pubsubshard-when-down': yes,
  'cluster-allow-reads-when-down': no,
  'cluster-allow-replica-migration': yes,
  'cluster-announce-client-ipv4': text({ initial: '' }),
  'cluster-announce-client-ipv6': text({ initial: '' }),
  'cluster-announce-client-port': whole(0, 0, PORT_MAX),
  'cluster-announce-client-tls-port': whole(0, 0, PORT_MAX),
  'cluster-announce-hostname': text({ initial: '', check: checkHostname }),
  'cluster-announce-human-nodename': text({ initial: '' }),
  'cluster-blacklist-ttl': whole(60),
  'cluster-compatibility-sample-ratio': whole(0, 0, 100),
  'cluster-config-file': text({ initial: 'nodes.conf', change: 'start' }),
  'cluster-config-save-behavior': choice({ initial: 'sync', choices: ['sync', 'best-effort'] }),
  'cluster-databases': integer({ initial: 1, min: 1, max: INT_MAX, change: 'start' }),
  'cluster-link-sendbuf-limit': size(0),
  'cluster-manual-failover-timeout': whole(5000, 1, INT_MAX),
  'cluster-migration-barrier': whole(1, 0, INT_MAX),
  'cluster-node-timeout': whole(15_000),
  'cluster-preferred-endpoint-type': choice({ initial: 'ip', choices: ['ip', 'hostname', 'unknown-endpoint'] }),
  'cluster-replica-no-failover': no,
  'cluster-replica-validity-factor': whole(10, 0, INT_MAX),
  'cluster-require-full-coverage': yes,
  'cluster-slot-migration-handoff-max-lag-bytes': size(MIB),
  'cluster-slot-migration-log-max-len': whole(1000),
  'cluster-slot-migration-write-pause-timeout': whole(10_000),
  'cluster-slot-stats-enabled': no,
  'slot-migration-max-failover-repl-bytes': size(0),
});

const machine = withoutEffect('the process leaves its threads and its memory to the operating system', {
  'always-show-logo': fixedNo,
  'aof-rewrite-cpulist': fixedText,
  'bgsave-cpulist': fixedText,
  'bio-cpulist': fixedText,
  'crash-log-enabled': yes,
  'crash-memcheck-enabled': yes,
  'disable-thp': fixedYes,
  'dynamic-hz': yes,
  'hide-user-data-from-log': no,
  'ignore-warnings': text({ initial: '' }),
  lookahead: whole(16, 1, INT_MAX),
  'oom-score-adj': choice({ initial: 'no', choices: ['no', 'yes', 'relative', 'absolute'] }),
  'oom-score-adj-values': words<string>({ initial: '0 200 800', parse: oomScores, format: (values) => values }),
  'prefetch-batch-max-size': whole(16, 0, 128),
  'proc-title-template': text({ initial: '{title} {listen-addr} {server-mode}' }),
  'server-cpulist': fixedText,
  'set-proc-title': fixedYes,
  'vset-force-single-threaded-execution': no,
});

const ioThreads = withoutEffect('I/O threads always read as well as write', { 'io-threads-do-reads': fixedNo });

const network = withoutEffect('connections use the defaults of the operating system', {
  'bind-source-addr': text({ initial: '' }),
  'max-new-connections-per-cycle': whole(10, 1, 1000),
  'max-new-tls-connections-per-cycle': whole(1, 1, 1000),
  mptcp: fixedNo,
  'rdma-bind': text({ initial: '' }),
  'rdma-completion-vector': integer({ initial: -1, min: -1, max: 1024, change: 'start' }),
  'rdma-port': whole(0, 0, PORT_MAX),
  'rdma-rx-size': integer({ initial: MIB, min: 65_536, max: 16 * MIB, change: 'start' }),
  'socket-mark-id': integer({ initial: 0, min: 0, max: 2 ** 32 - 1, change: 'start' }),
  unixsocketgroup: fixedText,
});

const watching = withoutEffect('SLOWLOG and the server log have a fixed format', {
  'availability-zone': text({ initial: '' }),
  'log-timestamp-format': choice({ initial: 'legacy', choices: ['legacy', 'iso8601', 'milliseconds'] }),
  'slowlog-entry-max-argc': whole(32, 2, INT_MAX),
  'slowlog-entry-max-string-len': whole(128, 1),
});

const modules = withoutEffect('Redis modules are not supported', {
  'enable-module-command': choice({ initial: 'no', choices: ['no', 'yes', 'local'], change: 'start' }),
  'extended-redis-compatibility': no,
  'hash-seed': fixedText,
  'import-mode': no,
  'ts-libmr-protocol': text({ initial: 'INTERNAL', change: 'start' }),
  'ts-num-threads': integer({ initial: 3, min: 1, max: 16, change: 'start' }),
  'ts-topology-events': yes,
});

const sorting = withoutEffect('SORT ALPHA compares bytes', { 'locale-collate': text({ initial: '' }) });

const payloads = withoutEffect('RESTORE payloads are always validated', {
  'sanitize-dump-payload': choice({ initial: 'no', choices: ['no', 'yes', 'clients'] }),
});

/** Redis itself has dropped these, or only its port to Windows had them. New versions refuse some of them. */
const retired = withoutEffect('Redis has dropped this directive', {
  'gopher-enabled': no,
  glueoutputbuf: yes,
  'hash-max-zipmap-entries': whole(512),
  'hash-max-zipmap-value': size(64),
  heapdir: text({ initial: '' }),
  'list-max-ziplist-entries': whole(512),
  'list-max-ziplist-value': size(64),
  'lua-enable-deprecated-api': no,
  'lua-replicate-commands': yes,
  maxheap: size(0),
  'persistence-available': yes,
  'really-use-vm': no,
  shareobjects: no,
  shareobjectspoolsize: whole(1024),
  'vm-enabled': no,
  'vm-max-memory': size(0),
  'vm-max-threads': whole(4),
  'vm-page-size': size(32),
  'vm-pages': whole(134_217_728),
  'vm-swap-file': text({ initial: '/tmp/redis.swap' }),
});

/** Settings with which Redis and Valkey test themselves. */
const testing = withoutEffect("it only serves Redis's own tests", {
  'cluster-message-gossip-perc': whole(10, 0, 100),
  'cluster-ping-interval': whole(0),
  'cluster-slot-migration-max-archived-tasks': whole(32),
  'cluster-slot-migration-sync-buffer-drain-timeout': whole(60_000),
  'debug-context': text({ initial: '' }),
  'enable-debug-assert': fixedNo,
  'events-per-io-thread': whole(2),
  'io-threads-always-active': no,
  'key-load-delay': integer({ initial: 0, min: INT_MIN, max: INT_MAX }),
  'lazyexpire-nested-arbitrary-keys': yes,
  'loading-process-events-interval-bytes': whole(2 * MIB, 1024),
  'lua-enable-insecure-api': no,
  'min-io-threads-avoid-copy-reply': whole(7),
  'min-string-size-avoid-copy-reply': whole(16_384),
  'min-string-size-avoid-copy-reply-threaded': whole(65_536),
  'rdb-key-save-delay': integer({ initial: 0, min: INT_MIN, max: INT_MAX }),
  'repl-rdb-channel': yes,
  'use-exit-on-panic': no,
  'watchdog-period': whole(0, 0, INT_MAX),
});

/** Names that are newer than Redis 7.0, the version that INFO reports. CONFIG GET does not show them for a pattern. */
const NEWER = new Set(
  `
active-defrag-cycle-us aof-load-corrupt-tail-max-size aof-rewrite-cpulist array-slice-size array-sparse-kmax
array-sparse-kmin availability-zone bgsave-cpulist bio-cpulist cluster-announce-client-ipv4
cluster-announce-client-ipv6 cluster-announce-client-port cluster-announce-client-tls-port
cluster-announce-human-nodename cluster-blacklist-ttl cluster-compatibility-sample-ratio
cluster-config-save-behavior cluster-databases cluster-manual-failover-timeout
cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len
cluster-slot-migration-write-pause-timeout cluster-slot-stats-enabled commandlog-execution-slower-than
commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than
commandlog-request-larger-than commandlog-slow-execution-max-len dual-channel-replication-enabled
extended-redis-compatibility hash-seed hide-user-data-from-log import-mode key-memory-histograms locale-collate log-timestamp-format
lookahead max-new-connections-per-cycle max-new-tls-connections-per-cycle mptcp prefetch-batch-max-size
primaryauth primaryuser rdb-version-check rdma-bind rdma-completion-vector rdma-port rdma-rx-size repl-mptcp
replica-full-sync-buffer-limit server-cpulist slot-migration-max-failover-repl-bytes slowlog-entry-max-argc
slowlog-entry-max-string-len stream-idmp-duration stream-idmp-maxsize tls-auth-clients-user
tls-auto-reload-interval unixsocketgroup vset-force-single-threaded-execution
`
    .trim()
    .split(/\s+/),
);

/** Whether CONFIG GET shows this name, of an option or an alias, only if it is asked for in full. */
export function isShownByName(name: string): boolean {
  return NEWER.has(name) || Object.hasOwn(retired, name) || Object.hasOwn(testing, name);
}

export const redisOptions: Readonly<Record<string, Option<unknown>>> = {
  ...files,
  ...eviction,
  ...encodings,
  ...replication,
  ...redisCluster,
  ...machine,
  ...ioThreads,
  ...network,
  ...watching,
  ...modules,
  ...sorting,
  ...payloads,
  ...retired,
  ...testing,
};

/**
 * The names that earlier releases have for directives, by the current name. CONFIG REWRITE adds a line under that name,
 * since those releases would not start with the current one.
 */
export const RELEASED_NAMES: Readonly<Record<string, string>> = { 'cluster-leases': 'cluster-journals' };

/** Older and other names that Redis, Valkey or an earlier release accept: name → current name. */
export const ALIASES: Readonly<Record<string, string>> = {
  ...Object.fromEntries(Object.entries(RELEASED_NAMES).map(([name, released]) => [released, name])),
  aof_rewrite_cpulist: 'aof-rewrite-cpulist',
  bgsave_cpulist: 'bgsave-cpulist',
  bio_cpulist: 'bio-cpulist',
  'cluster-slave-no-failover': 'cluster-replica-no-failover',
  'cluster-slave-validity-factor': 'cluster-replica-validity-factor',
  'commandlog-execution-slower-than': 'slowlog-log-slower-than',
  'commandlog-slow-execution-max-len': 'slowlog-max-len',
  'hash-max-ziplist-entries': 'hash-max-listpack-entries',
  'hash-max-ziplist-value': 'hash-max-listpack-value',
  'list-max-ziplist-size': 'list-max-listpack-size',
  'lua-time-limit': 'busy-reply-threshold',
  'min-slaves-max-lag': 'min-replicas-max-lag',
  'min-slaves-to-write': 'min-replicas-to-write',
  primaryauth: 'masterauth',
  primaryuser: 'masteruser',
  'repl-ping-slave-period': 'repl-ping-replica-period',
  server_cpulist: 'server-cpulist',
  'slave-announce-ip': 'replica-announce-ip',
  'slave-announce-port': 'replica-announce-port',
  'slave-ignore-maxmemory': 'replica-ignore-maxmemory',
  'slave-lazy-flush': 'replica-lazy-flush',
  'slave-priority': 'replica-priority',
  'slave-read-only': 'replica-read-only',
  'slave-serve-stale-data': 'replica-serve-stale-data',
  slaveof: 'replicaof',
  'zset-max-ziplist-entries': 'zset-max-listpack-entries',
  'zset-max-ziplist-value': 'zset-max-listpack-value',
};
