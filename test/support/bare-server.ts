/** A server without a node around it, for the harnesses of single layers. */

import { Eviction } from '../../src/features/eviction/eviction.ts';
import { BACKUP_CONTROL, EVICTION_CONTROL, INDEX_CATALOG } from '../../src/dispatch/node-services.ts';
import { Server } from '../../src/dispatch/server-state.ts';

/** It tracks the uses of keys, but evicts none, and has neither indexes nor backups. */
export function bareServer(options: ConstructorParameters<typeof Server>[0]): Server {
  const server = new Server(options);
  server.hooks.provide(EVICTION_CONTROL, new Eviction(server));
  server.hooks.provide(BACKUP_CONTROL, { lastMs: 0, afterMoment: (action) => action() });
  server.hooks.provide(INDEX_CATALOG, { stamp: () => 0, saved: () => [], dropAll: () => Promise.resolve() });
  return server;
}
