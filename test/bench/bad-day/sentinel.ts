/** Redis as a primary with two replicas and three Sentinels. The events happen to the current primary. */

import { Redis } from 'ioredis';
import { must } from '../../../src/util/assert.ts';
import { startRedis, startRedisSentinel } from '../../support/redis-process.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { kill, type Load, pause, RespRequests, type Subject } from './subject.ts';

const NAME = 'bad-day';
const FLAGS = ['--bind', '127.0.0.1', '--appendonly', 'yes', '--repl-diskless-sync-delay', '0'];

/** The default is 30 seconds. This equals etcd's election timeout. */
const DOWN_AFTER_MS = 1_000;

export async function startSentinelSubject(load: Load): Promise<Subject> {
  const first = await startRedis({ flags: FLAGS });
  const following = { flags: [...FLAGS, '--replicaof', first.host, String(first.port)] };
  const servers = [first, await startRedis(following), await startRedis(following)];
  const sentinels = [await startSentinel(first), await startSentinel(first), await startSentinel(first)];
  const client = new Redis({
    name: NAME,
    sentinels: sentinels.map(({ host, port }) => ({ host, port })),
    failoverDetector: true,
    maxRetriesPerRequest: null,
    retryStrategy: () => 100,
  }).on('error', () => undefined);
  const requests = new RespRequests(load);
  await requests.fill(client);
  await until('the Sentinels know each other and the replicas', () =>
    sentinels.every(({ output }) => (output.match(/\+sentinel |\+slave /g)?.length ?? 0) >= 4),
  );
  const primary = (): ServerProcess =>
    must(
      servers.find(({ port }) => port === client.stream.remotePort),
      'the client is connected',
    );
  return {
    events: { pause: () => pause(primary()), kill: () => kill(primary()) },
    request: () => requests.send(client),
    audit: () => requests.audit(client),
    stop() {
      client.disconnect();
      return Promise.all([...sentinels, ...servers].map((server) => server.stop()));
    },
  };
}

function startSentinel({ host, port }: ServerProcess): Promise<ServerProcess> {
  return startRedisSentinel({ name: NAME, host, port, downAfterMs: DOWN_AFTER_MS });
}
