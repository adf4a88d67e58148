/** Connects the RESP server to the dispatcher. */

import { type ClusterView, isPrompt } from '../cluster/cluster-view.ts';
import type { Engine } from '../engine/engine.ts';
import { type SessionLimits, defaultSessionLimits } from '../resp/limits.ts';
import { RespServer } from '../resp/server.ts';
import type { Client } from '../dispatch/client.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import type { Server } from '../dispatch/server-state.ts';
import { admit, silence, dismiss } from '../admin/client-registry.ts';
import { emulatedError, isEmulatedFor } from '../dispatch/emulation.ts';

export function newFront(
  server: Server,
  dispatcher: Dispatcher,
  engine: Engine,
  view: () => ClusterView | undefined,
): RespServer<Client> {
  const { env, keyspace } = server;
  return new RespServer<Client>({
    env,
    stats: server.stats.traffic,
    limits: followLimits(server),
    peers: {
      remoteRttMs: () => view()?.remoteRttMs() ?? 0,
      nearRttMs: () => nearRttMs(view()),
      areAllHealthy: () => {
        const keeper = view();
        return keeper?.topology?.members.every(({ id }) => keeper.isHealthy(id)) ?? true;
      },
    },
    port: {
      open: (connection) => admit(server, connection),
      expect: (client, keys) => keyspace.expected.expect(keyspace.physicalDatabase(client.database), keys),
      readAhead: (client, keys) => {
        if (engine.wantsReadAhead) keyspace.readAhead(client.database, keys);
      },
      onRequest: (client, args, follows) => dispatcher.execute(client, args, follows),
      isLoad: (client, args) => dispatcher.isLoad(client, args),
      refuse: (client, args) => dispatcher.refuse(client, args),
      sequenceToAwait: () => dispatcher.sequenceToAwait(),
      shownError: (client, error) =>
        isEmulatedFor(client, server.config) ? emulatedError(error) : (server.health?.explained(error) ?? error),
      leaving: (client) => silence(server, client),
      closed: (client) => dismiss(server, client),
    },
    release: {
      beforeReplies: () => engine.flushGroup(),
      durableSequence: () => engine.durableSequence,
      onDurable: (listener) => engine.onDurable(listener),
    },
  });
}

/** The limits of the RESP server, updated when the configuration changes. */
function followLimits({ config, memoryPlan }: Server): SessionLimits {
  const limits = defaultSessionLimits();
  limits.memoryBytes = memoryPlan.requestBytes;
  config.follow('max-queue-wait', (ms) => {
    limits.maxQueueWaitMs = ms;
  });
  config.follow('proto-max-bulk-len', (bytes) => {
    limits.protoMaxBulkBytes = bytes;
  });
  config.follow('client-query-buffer-limit', (bytes) => {
    limits.queryBufferBytes = bytes;
  });
  config.follow('timeout', (seconds) => {
    limits.idleTimeoutSeconds = seconds;
  });
  config.follow('client-output-buffer-limit', ({ normal, pubsub }) => {
    limits.output = { normal, pubsub };
  });
  return limits;
}

function nearRttMs(view: ClusterView | undefined): number {
  const members = view?.topology?.members;
  if (view === undefined || members === undefined) return 0;
  const centre = members.find(({ id }) => id === view.self)?.dataCentre;
  const near = members.filter(({ id, dataCentre }) => dataCentre === centre && isPrompt(view, id));
  return near.reduce(
    (longest, { id }) => (Number.isFinite(view.rttMs(id)) ? Math.max(longest, view.rttMs(id)) : longest),
    0,
  );
}
