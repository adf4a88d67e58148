/** Tells subscribers, client-side caches and blocked clients of keys that expire or are evicted. */

import { latin1 } from '../util/bytes.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import { BlockedClients } from './blocking/blocked-clients.ts';
import { NotifyFeed } from './pubsub/notify-feed.ts';
import { TrackingFeed } from './pubsub/tracking-feed.ts';

interface KeyAudience {
  readonly keyspace: Keyspace;
  readonly notify: NotifyFeed;
  readonly tracking: TrackingFeed;
  readonly blocked: BlockedClients;
}

export function announceExpiries(server: KeyAudience): void {
  server.keyspace.onExpired.listen((head) => {
    server.notify.expiredRow(server.keyspace, head);
    vanished(server, head);
  });
  server.keyspace.onExpiredFields.listen((head, fields, isGone) => {
    server.notify.expiredFields(server.keyspace, head, fields, isGone);
    if (server.tracking.isActive) server.tracking.changed(keyOfHead(head), undefined);
  });
}

/** Reports that this node has evicted the row with this physical key. */
export function announceEviction(server: KeyAudience, head: Uint8Array): void {
  server.keyspace.state.changes?.noteEviction(head);
  server.notify.evictedRow(server.keyspace, head);
  vanished(server, head);
}

/** Tells clients of a row that was deleted without a command. */
function vanished(server: KeyAudience, head: Uint8Array): void {
  if (server.tracking.isActive) server.tracking.changed(keyOfHead(head), undefined);
  // Wake clients that wait for this key in XREADGROUP or TS.READ, so that they learn that it is gone.
  if (server.blocked.count > 0) server.blocked.changed(latin1(head));
}
