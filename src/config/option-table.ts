/**
 * The table of all options, for the configuration file, the `--flags` and CONFIG GET, SET and REWRITE. Names, units
 * and defaults are Redis's where it has the directive; the options of the engine are our own.
 */

import { resolve } from 'node:path';
import { clusterOptions } from './cluster-options.ts';
import { evictionOptions } from './eviction-options.ts';
import { ALWAYS_LOGGED } from './redis-options.ts';
import { filterOptions } from '../commands/sketches/directives.ts';
import { seriesOptions } from '../commands/time-series/directives.ts';
import { searchOptions } from './search-options.ts';
import { serviceOptions } from './service-options.ts';
import { tlsOptions } from './tls-options.ts';
import {
  bounded,
  choice,
  integer,
  memory,
  memoryBytes,
  octal,
  type Option,
  OptionError,
  single,
  text,
  words,
  yesNo,
} from './option.ts';

/** The version of Redis that replies are compatible with. */
export const REDIS_VERSION = '7.0.15';

export type LogLevel = (typeof serviceOptions)['loglevel']['initial'];
export type ClientClass = 'normal' | 'replica' | 'pubsub';

/** `client-output-buffer-limit` of one class; 0 is no limit. */
export interface OutputBufferLimit {
  readonly hardBytes: number;
  readonly softBytes: number;
  readonly softSeconds: number;
}

export type OutputBufferLimits = Readonly<Record<ClientClass, OutputBufferLimit>>;

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;
const INT_MAX = 2 ** 31 - 1;

/** `save <seconds> <changes>` pairs. They have no effect, since every write is logged at once. */
export interface SavePoint {
  readonly seconds: number;
  readonly changes: number;
}

const INITIAL_SAVE: readonly SavePoint[] = [
  { seconds: 3600, changes: 1 },
  { seconds: 300, changes: 100 },
  { seconds: 60, changes: 10_000 },
];

function parseSave(given: readonly string[], current: readonly SavePoint[], repeated: boolean): readonly SavePoint[] {
  const numbers = given.flatMap((word) => (word === '' ? [] : word.split(' ')));
  if (numbers.length === 0) return [];
  const points: SavePoint[] = [];
  for (let i = 0; i < numbers.length; i += 2) {
    const [seconds, changes] = [numbers[i] ?? '', numbers[i + 1] ?? ''];
    if (!/^\d{1,10}$/.test(seconds) || !/^\d{1,10}$/.test(changes) || Number(seconds) < 1) {
      throw new OptionError('Invalid save parameters');
    }
    points.push({ seconds: Number(seconds), changes: Number(changes) });
  }
  return repeated ? [...current, ...points] : points;
}

/** Redis accepts both names of the class and shows the older one. */
const CLASS_NAMES: Readonly<Record<string, ClientClass>> = {
  normal: 'normal',
  slave: 'replica',
  replica: 'replica',
  pubsub: 'pubsub',
};

function parseOutputLimits(given: readonly string[], current: OutputBufferLimits): OutputBufferLimits {
  if (given.length === 0 || given.length % 4 !== 0) {
    throw new OptionError('Wrong number of arguments in buffer limit configuration.');
  }
  const limits: Record<ClientClass, OutputBufferLimit> = { ...current };
  for (let i = 0; i < given.length; i += 4) {
    const [name = '', hard = '', soft = '', seconds = ''] = given.slice(i, i + 4);
    const clientClass = CLASS_NAMES[name.toLowerCase()];
    if (clientClass === undefined) {
      throw new OptionError('Invalid client class specified in buffer limit configuration.');
    }
    const hardBytes = memoryBytes(hard);
    const softBytes = memoryBytes(soft);
    if (hardBytes === undefined || softBytes === undefined || !/^\d{1,10}$/.test(seconds)) {
      throw new OptionError('Error in hard, soft or soft_seconds setting in buffer limit configuration.');
    }
    limits[clientClass] = { hardBytes, softBytes, softSeconds: Number(seconds) };
  }
  return limits;
}

function formatOutputLimit(name: string, limit: OutputBufferLimit): string {
  return `${name} ${limit.hardBytes} ${limit.softBytes} ${limit.softSeconds}`;
}

function outputLimitLines(limits: OutputBufferLimits): string[] {
  return [
    formatOutputLimit('normal', limits.normal),
    formatOutputLimit('slave', limits.replica),
    formatOutputLimit('pubsub', limits.pubsub),
  ];
}

const NO_ADDRESS = 'Failed to bind to specified addresses.';

/** Addresses beyond this are refused, as in Redis. */
const MAX_BIND_ADDRESSES = 16;

function parsePercentiles(given: readonly string[]): readonly number[] {
  const numbers = given.filter((word) => word !== '').map(Number);
  if (numbers.some(Number.isNaN)) throw new OptionError('Invalid latency-tracking-info-percentiles parameters');
  if (numbers.some((one) => one < 0 || one > 100)) {
    throw new OptionError('latency-tracking-info-percentiles parameters should sit between [0.0,100.0]');
  }
  return numbers;
}

/** Characters of `notify-keyspace-events` in the order in which Redis shows them. */
const EVENT_CLASSES = 'Ag$lshzxetdanocKEmSTIV';
/** As in Redis 7.0, these together are `A`, which also includes the newer class `a`. */
const EVENTS_OF_A = 'g$lshzxetd';

function parseEvents(word: string): string {
  for (const letter of word) {
    if (!EVENT_CLASSES.includes(letter)) {
      throw new OptionError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
    }
  }
  const all = word.includes('A') || EVENTS_OF_A.split('').every((letter) => word.includes(letter));
  return EVENT_CLASSES.split('')
    .filter((letter) =>
      all && `${EVENTS_OF_A}a`.includes(letter) ? false : word.includes(letter) || (letter === 'A' && all),
    )
    .join('');
}

/** Like Redis, which does not show `n`, `o` and `c` together with `A`. */
function formatEvents(letters: string): string {
  return letters.startsWith('A') ? letters.replaceAll(/[noc]/g, '') : letters;
}

/** The one after them is the system's: SYSTEM_DATABASE of keyspace/rows/row-key.ts. */
const MAX_DATABASES = 255;

/** Redis takes any `hz` and keeps it within these. */
const MIN_HZ = 1;
const MAX_HZ = 500;

export const options = {
  bind: words<readonly string[]>({
    initial: ['127.0.0.1', '-::1'],
    summary: 'addresses to listen on; a leading "-" makes an address optional; "*": all',
    parse(given) {
      const addresses = given.flatMap((word) => word.split(' ')).filter((word) => word !== '');
      if (addresses.length > MAX_BIND_ADDRESSES) throw new OptionError('Too many bind addresses specified.');
      if (addresses.some((address) => address.startsWith('#'))) throw new OptionError(NO_ADDRESS);
      return addresses;
    },
    format: (addresses) => addresses.join(' '),
    lines: (addresses) => [addresses.length === 0 ? [''] : addresses],
  }),
  port: integer({ initial: 6379, min: 0, max: 65_535, summary: 'TCP port for clients; 0: none' }),
  'tcp-backlog': integer({
    initial: 511,
    min: 0,
    max: INT_MAX,
    change: 'start',
    summary: 'length of the queue of connections waiting to be accepted',
  }),
  timeout: integer({
    initial: 0,
    min: 0,
    max: INT_MAX,
    summary: 'seconds after which an idle client is closed; 0: never',
  }),
  'max-queue-wait': integer({
    initial: 0,
    min: 0,
    max: 60_000,
    summary:
      'milliseconds that a command may wait to start before it is refused; 0: an overloaded node slows its clients',
  }),
  'io-threads': integer({
    initial: 1,
    min: 1,
    max: 256,
    change: 'start',
    summary: "threads that serve clients, including the main thread; the others read and write the clients' sockets",
  }),
  maxclients: integer({ initial: 10_000, min: 1, max: 2 ** 32 - 1, summary: 'maximum number of client connections' }),
  'protected-mode': yesNo({ initial: true, summary: 'serve only loopback clients while no password is set' }),
  requirepass: text({ initial: '', summary: 'password of the user "default"' }),
  'requirepass-previous': text({ initial: '', summary: 'also valid while requirepass is being changed' }),
  'proto-max-bulk-len': memory({ initial: 512 * MIB, min: MIB, summary: 'maximum size of one argument of a command' }),
  'client-query-buffer-limit': memory({ initial: GIB, min: MIB, summary: 'maximum unprocessed input of one client' }),
  'client-output-buffer-limit': words<OutputBufferLimits>({
    initial: {
      normal: { hardBytes: 0, softBytes: 0, softSeconds: 0 },
      replica: { hardBytes: 256 * MIB, softBytes: 64 * MIB, softSeconds: 60 },
      pubsub: { hardBytes: 32 * MIB, softBytes: 8 * MIB, softSeconds: 60 },
    },
    summary: '<class> <hard> <soft> <seconds>: limits on the unsent output of one client',
    parse: parseOutputLimits,
    format: (limits) => outputLimitLines(limits).join(' '),
    lines: (limits) => outputLimitLines(limits).map((line) => line.split(' ')),
  }),
  aclfile: text({
    initial: '',
    change: 'start',
    summary: 'ACL file: imported at startup if no users are stored yet, and used by ACL LOAD and ACL SAVE',
  }),
  unixsocket: text({ initial: '', change: 'start', summary: 'path of a Unix socket for local clients; empty: none' }),
  unixsocketperm: octal({
    initial: 0,
    change: 'start',
    summary: 'permissions of the Unix socket, in octal, such as 770',
  }),
  'tcp-keepalive': integer({
    initial: 300,
    min: 0,
    max: INT_MAX,
    summary: 'seconds of silence before TCP keepalive probes are sent to a client; 0: never',
  }),
  dir: single<string>({
    initial: './data',
    change: 'start',
    summary: 'data directory',
    parse(word) {
      if (word === '') throw new OptionError('the data directory must not be an empty string');
      return word;
    },
    format: (path) => resolve(path),
  }),
  'reported-redis-version': text({
    initial: REDIS_VERSION,
    summary:
      'version of Redis that INFO and HELLO report, and whose fields XINFO and ACL LOG have; some libraries use JSON and search only from 8.0.0 on',
    check(word) {
      if (!/^\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(word)) throw new OptionError('argument must be a version such as 8.4.0');
    },
  }),
  databases: bounded(
    integer({
      initial: 16,
      min: 1,
      max: INT_MAX,
      change: 'start',
      summary: 'number of databases, at most 255',
    }),
    1,
    MAX_DATABASES,
  ),
  'checkpoint-dir': text({
    initial: '',
    change: 'start',
    summary: 'where SAVE and BGSAVE put checkpoints, on the file system of dir; empty: <dir>/checkpoints',
  }),
  'checkpoint-keep': integer({
    initial: 1,
    min: 0,
    max: 1000,
    summary: 'number of checkpoints to keep; 0: SAVE and BGSAVE take none',
  }),
  appendonly: yesNo({
    initial: true,
    instead: ALWAYS_LOGGED,
    initialHolds: true,
    summary: 'accepted but ignored: every write goes to the write-ahead log',
  }),
  appenddirname: text({
    initial: 'appendonlydir',
    change: 'start',
    summary: 'directory in dir with Redis append-only files to import at the first start',
  }),
  appendfilename: text({
    initial: 'appendonly.aof',
    change: 'start',
    summary: 'append-only file of Redis 6 or older, in dir, to import at the first start',
  }),
  dbfilename: text({
    initial: 'dump.rdb',
    summary: 'RDB file in dir: imported at the first start, written by SAVE and BGSAVE',
  }),
  'dump-format': choice({
    initial: 'auto',
    choices: ['auto', 'redis7', 'redis8', 'valkey'],
    summary:
      'format of DUMP, SAVE and BGSAVE; auto: readable by every server, but redis8 if hash fields have an expiry',
  }),
  'stream-idmp-duration': integer({
    initial: 100,
    min: 1,
    max: 86_400,
    summary: 'seconds for which a stream remembers an idempotent id of XADD IDMP',
  }),
  'stream-idmp-maxsize': integer({
    initial: 100,
    min: 1,
    max: 10_000,
    summary: 'number of idempotent ids of XADD IDMP that a stream remembers per producer',
  }),
  'save-rdb': yesNo({
    initial: true,
    summary: 'SAVE and BGSAVE also write dbfilename, for Redis and for backup scripts',
  }),
  appendfsync: choice({
    initial: 'everysec',
    choices: ['everysec', 'always', 'no'],
    summary: 'when to fsync the write-ahead log: always (before each reply), everysec, or no (left to the OS)',
  }),
  save: words<readonly SavePoint[]>({
    initial: INITIAL_SAVE,
    instead: ALWAYS_LOGGED,
    summary: 'accepted but ignored: data is always persistent',
    parse: parseSave,
    format: (points) => points.map((point) => `${point.seconds} ${point.changes}`).join(' '),
    lines: (points) =>
      points.length === 0 ? [['']] : points.map((point) => [String(point.seconds), String(point.changes)]),
  }),
  ...evictionOptions,
  hz: bounded(
    integer({ initial: 10, min: 0, max: INT_MAX, summary: 'how often background tasks run per second, at most 500' }),
    MIN_HZ,
    MAX_HZ,
  ),
  'acllog-max-len': integer({ initial: 128, min: 0, summary: 'maximum number of entries in ACL LOG' }),
  'busy-reply-threshold': integer({
    initial: 5000,
    min: 0,
    summary: 'milliseconds a script may run before other clients get BUSY and it can be killed; 0: no limit',
  }),
  'slowlog-log-slower-than': integer({
    initial: 10_000,
    min: -1,
    summary: 'log commands slower than this many microseconds; 0: every command, -1: none',
  }),
  'slowlog-max-len': integer({ initial: 128, min: 0, summary: 'maximum number of entries in SLOWLOG' }),
  'commandlog-request-larger-than': integer({
    initial: 1_048_576,
    min: -1,
    summary: 'log requests of at least this many bytes in COMMANDLOG; -1: none',
  }),
  'commandlog-large-request-max-len': integer({
    initial: 128,
    min: 0,
    summary: 'maximum number of large requests in COMMANDLOG',
  }),
  'commandlog-reply-larger-than': integer({
    initial: 1_048_576,
    min: -1,
    summary: 'log replies of at least this many bytes in COMMANDLOG; -1: none',
  }),
  'commandlog-large-reply-max-len': integer({
    initial: 128,
    min: 0,
    summary: 'maximum number of large replies in COMMANDLOG',
  }),
  'hotkeys-top-k': integer({
    initial: 0,
    min: 0,
    max: 1_000,
    summary: 'number of keys that HOTKEYS GET shows, as in Valkey; 0: off',
  }),
  'hotkeys-sampling-percentage': integer({
    initial: 1,
    min: 1,
    max: 100,
    summary: 'percentage of commands sampled for hotkeys-top-k',
  }),
  'hotkeys-window-seconds': integer({
    initial: 1,
    min: 1,
    max: 300,
    summary: 'length of the sampling window for hotkeys-top-k',
  }),
  'latency-monitor-threshold': integer({
    initial: 0,
    min: 0,
    summary: 'LATENCY records events that take at least this many milliseconds; 0: off',
  }),
  'latency-tracking': yesNo({ initial: true, summary: 'keep a latency histogram for each command' }),
  'latency-tracking-info-percentiles': words<readonly number[]>({
    initial: [50, 99, 99.9],
    summary: 'percentiles that INFO latencystats shows',
    parse: parsePercentiles,
    format: (percentiles) => percentiles.join(' '),
    lines: (percentiles) => [percentiles.length === 0 ? [''] : percentiles.map(String)],
  }),
  'enable-debug-command': choice({
    initial: 'no',
    choices: ['no', 'yes', 'local'],
    change: 'start',
    summary: 'which clients may run DEBUG: no (none), yes (all) or local',
  }),
  'enable-protected-configs': choice({
    initial: 'no',
    choices: ['no', 'yes', 'local'],
    change: 'start',
    instead: 'dir and dbfilename never change while the server runs',
    initialHolds: true,
  }),
  'tracking-table-max-keys': integer({
    initial: 1_000_000,
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    summary: 'maximum number of keys remembered for CLIENT TRACKING; 0: no limit',
  }),
  'notify-keyspace-events': single<string>({
    initial: '',
    summary: 'classes of keyspace events to publish, such as KEA; empty: none',
    parse: parseEvents,
    format: formatEvents,
  }),
  'acl-pubsub-default': choice({
    initial: 'resetchannels',
    choices: ['allchannels', 'resetchannels'],
    summary: 'channels of a new user: allchannels, or resetchannels (none)',
  }),
  'acl-keyspace-commands': choice({
    initial: 'auto',
    choices: ['patterns', 'allkeys', 'auto'],
    summary:
      "patterns: a user's key patterns also limit SCAN, KEYS, FLUSHALL and the like; allkeys: as in Redis; auto: allkeys only for data from version 0.1.0",
  }),
  'memory-budget': memory({
    initial: 0,
    change: 'start',
    summary:
      "memory of the process, which sizes memtables and caches; 0: half of the container's or machine's, at most 1gb",
  }),
  'memtable-size': memory({
    initial: 0,
    min: MIB,
    max: GIB,
    change: 'start',
    summary: 'bytes of writes buffered in memory before they are flushed to an SSTable; 0: derived from memory-budget',
  }),
  'block-cache-size': memory({
    initial: 0,
    min: MIB,
    change: 'start',
    summary: 'bytes of SSTable blocks cached in memory; 0: derived from memory-budget',
  }),
  'string-piece-size': single({
    initial: 1024,
    parse(word) {
      const bytes = memoryBytes(word) ?? 0;
      if (bytes >= 16 && bytes <= MIB && Number.isInteger(Math.log2(bytes))) return bytes;
      throw new OptionError('argument must be a power of two between 16 and 1mb');
    },
    format: String,
    change: 'start',
    summary: 'bytes in a piece of a large string; a longer string is stored in pieces once a part of it is changed',
  }),
  'string-max-whole-size': memory({
    initial: 512 * 1024,
    max: 16 * MIB,
    change: 'start',
    summary: 'bytes of the longest string that SET stores in one record instead of in pieces',
  }),
  'preserve-downgrade': yesNo({
    initial: false,
    summary: 'start to use no stored format that the previous release cannot read, on any member',
  }),
  'changes-retention': integer({
    initial: 86_400,
    min: 1,
    max: 365 * 86_400,
    summary: 'seconds for which a node keeps the entries of the change feed',
  }),
  'changes-max-size': memory({
    initial: 1024 ** 3,
    summary: "maximum size of a node's entries of the change feed; 0: no limit",
  }),
  'archive-max-size': memory({
    initial: 4 * 1024 ** 3,
    summary: 'maximum size of the WAL files that a node retains while the archiver is behind; 0: no limit',
  }),
  'index-backfill-rate': integer({
    initial: 50_000,
    min: 1,
    summary: 'maximum keys per second that are added to a new search index or ordered prefix in the background',
  }),
  'compaction-rate-limit': memory({
    initial: 0,
    change: 'start',
    summary: 'maximum bytes per second that compaction writes; 0: no limit',
  }),
  'blob-min-value-size': memory({
    initial: 512,
    change: 'start',
    summary: 'bytes from which a value is stored in a blob file, where compaction does not rewrite it; 0: never',
  }),
  'ingest-min-size': memory({
    initial: MIB,
    change: 'start',
    summary: 'bytes of sorted keys from which a new replica stores them as an SSTable, past the WAL; 0: never',
  }),
  compression: choice({
    initial: 'none',
    choices: ['none', 'lz4'],
    change: 'start',
    summary: 'compression of SSTable blocks and of the values in blob files: none or lz4',
  }),
  ...searchOptions,
  ...filterOptions,
  ...seriesOptions,
  ...serviceOptions,
  ...clusterOptions,
  ...tlsOptions,
} as const satisfies Readonly<Record<string, Option<unknown>>>;

export type OptionName = keyof typeof options;
export type OptionValue<Name extends OptionName> = (typeof options)[Name] extends Option<infer T> ? T : never;
export type Values = { -readonly [Name in OptionName]: OptionValue<Name> };
