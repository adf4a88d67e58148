/** The options by topic, as `kvorum --help` and docs/directives.md list them. */

import { clusterOptionNames } from './cluster-options.ts';
import { evictionOptionNames } from './eviction-options.ts';
import { filterOptionNames } from '../commands/sketches/directives.ts';
import { seriesOptionNames } from '../commands/time-series/directives.ts';
import { searchOptionNames } from './search-options.ts';
import { serviceOptionNames } from './service-options.ts';
import { tlsOptionNames } from './tls-options.ts';
import type { Option } from './option.ts';
import { type OptionName, options } from './option-table.ts';

export interface OptionGroup {
  /** The word after `--help`. It must not be the name of a subcommand. */
  readonly topic: string;
  readonly title: string;
  readonly names: readonly OptionName[];
}

export const optionGroups: readonly OptionGroup[] = [
  {
    topic: 'clients',
    title: 'Clients',
    names: [
      'bind',
      'port',
      'requirepass',
      'requirepass-previous',
      'protected-mode',
      'aclfile',
      'acl-keyspace-commands',
      'acl-pubsub-default',
      'acllog-max-len',
      'maxclients',
      'io-threads',
      'timeout',
      'max-queue-wait',
      'tcp-backlog',
      'tcp-keepalive',
      'unixsocket',
      'unixsocketperm',
      'databases',
      'reported-redis-version',
      'proto-max-bulk-len',
      'client-query-buffer-limit',
      'client-output-buffer-limit',
      'busy-reply-threshold',
      'tracking-table-max-keys',
      'notify-keyspace-events',
    ],
  },
  {
    topic: 'data',
    title: 'Data',
    names: [
      'dir',
      'appendfsync',
      'appendonly',
      'appenddirname',
      'appendfilename',
      'dbfilename',
      'save-rdb',
      'dump-format',
      'stream-idmp-duration',
      'stream-idmp-maxsize',
      'save',
      'checkpoint-dir',
      'checkpoint-keep',
      'memory-budget',
      'memtable-size',
      'block-cache-size',
      'string-piece-size',
      'string-max-whole-size',
      'preserve-downgrade',
      'changes-retention',
      'changes-max-size',
      'archive-max-size',
      'index-backfill-rate',
      'compaction-rate-limit',
      'compression',
      'blob-min-value-size',
      'ingest-min-size',
    ],
  },
  { topic: 'cache', title: 'Cache use', names: evictionOptionNames },
  { topic: 'replication', title: 'Replication', names: clusterOptionNames },
  { topic: 'search', title: 'Search', names: searchOptionNames },
  { topic: 'filters', title: 'Bloom and cuckoo filters', names: filterOptionNames },
  { topic: 'series', title: 'Time series', names: seriesOptionNames },
  { topic: 'tls', title: 'TLS', names: tlsOptionNames },
  {
    topic: 'monitoring',
    title: 'Monitoring',
    names: [
      ...serviceOptionNames,
      'hz',
      'slowlog-log-slower-than',
      'slowlog-max-len',
      'commandlog-request-larger-than',
      'commandlog-large-request-max-len',
      'commandlog-reply-larger-than',
      'commandlog-large-reply-max-len',
      'hotkeys-top-k',
      'hotkeys-sampling-percentage',
      'hotkeys-window-seconds',
      'latency-monitor-threshold',
      'latency-tracking',
      'latency-tracking-info-percentiles',
      'enable-debug-command',
    ],
  },
];

/** Returns the default as CONFIG GET shows it, except that `dir` stays a relative path. */
export function defaultText(name: OptionName): string {
  const option: Option<unknown> = options[name];
  return name === 'dir' ? options.dir.initial : option.format(option.initial);
}
