/** Redis as a primary with two replicas and three Sentinels. The events happen to the current primary. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { must } from '../../../src/util/assert.ts';
import { startRedis } from '../../support/redis-process.ts';
import { scratch } from '../../support/scratch.ts';
import { type ServerProcess, startServer } from '../../support/server-process.ts';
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
  const file = join(scratch(), 'sentinel.conf');
  const lines = [
    'bind 127.0.0.1',
    `sentinel monitor ${NAME} ${host} ${port} 2`,
    `sentinel down-after-milliseconds ${NAME} ${DOWN_AFTER_MS}`,
    // Sentinel starts no second failover within twice this time.
    `sentinel failover-timeout ${NAME} 3000`,
  ];
  writeFileSync(file, `${lines.join('\n')}\n`);
  return startServer('redis-server', [file, '--sentinel'], {});
}
