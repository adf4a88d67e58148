/** Passes the directives that CONFIG SET can change on to the parts of the server that they govern. */

import { Config } from '../config/config.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { AclUsers } from './acl/acl-users.ts';
import { HotKeys } from './observe/hot-keys.ts';
import { LatencyMonitor } from './observe/latency-monitor.ts';
import { NotifyFeed } from './pubsub/notify-feed.ts';
import { CommandLog } from './observe/slowlog-ring.ts';
import { TrackingFeed } from './pubsub/tracking-feed.ts';
import type { CommandSettings } from './client.ts';

interface ConfiguredServer {
  readonly config: Config;
  readonly settings: CommandSettings;
  readonly keyspace: Keyspace;
  readonly users: AclUsers;
  readonly slowlog: CommandLog;
  readonly largeRequests: CommandLog;
  readonly largeReplies: CommandLog;
  readonly latency: LatencyMonitor;
  readonly hotKeys: HotKeys;
  readonly tracking: TrackingFeed;
  readonly notify: NotifyFeed;
}

export function followConfig(server: ConfiguredServer): void {
  const { config } = server;
  config.follow('proto-max-bulk-len', (bytes) => {
    server.settings.maxBulkBytes = bytes;
  });
  config.follow('preserve-downgrade', (isHeld) => {
    server.keyspace.features.isHeld = isHeld;
  });
  for (const name of ['requirepass', 'requirepass-previous'] as const) {
    config.follow(name, () => server.users.followPasswords());
  }
  for (const [log, threshold, length] of [
    [server.slowlog, 'slowlog-log-slower-than', 'slowlog-max-len'],
    [server.largeRequests, 'commandlog-request-larger-than', 'commandlog-large-request-max-len'],
    [server.largeReplies, 'commandlog-reply-larger-than', 'commandlog-large-reply-max-len'],
  ] as const) {
    config.follow(threshold, (amount) => {
      log.threshold = amount;
    });
    config.follow(length, (entries) => log.limit(entries));
  }
  config.follow('latency-monitor-threshold', (ms) => {
    server.latency.thresholdMs = ms;
  });
  const watchKeys = (): void =>
    server.hotKeys.watch(
      config.get('hotkeys-top-k'),
      config.get('hotkeys-sampling-percentage'),
      config.get('hotkeys-window-seconds'),
    );
  for (const name of ['hotkeys-top-k', 'hotkeys-sampling-percentage', 'hotkeys-window-seconds'] as const) {
    config.follow(name, watchKeys);
  }
  config.follow('tracking-table-max-keys', (keys) => server.tracking.limit(keys));
  config.follow('notify-keyspace-events', (letters) => server.notify.setEvents(letters));
  config.follow('appendfsync', (policy) => server.keyspace.store.setFsyncPolicy(policy));
}
