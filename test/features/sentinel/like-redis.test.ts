/** The replies and events of three nodes, beside those of three real Sentinels, before and after their master is killed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { startCluster } from '../../support/cluster-process.ts';
import { freePort } from '../../support/free-port.ts';
import { needs } from '../../support/programs.ts';
import { RawClient } from '../../support/raw-client.ts';
import { startRedis, startRedisSentinel } from '../../support/redis-process.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { eventually, until } from '../../support/until.ts';

const NAMED = ['GET-MASTER-ADDR-BY-NAME', 'MASTER', 'REPLICAS', 'SLAVES', 'SENTINELS', 'CKQUORUM'];
const COMMANDS = [
  'ROLE',
  'INFO sentinel',
  'SENTINEL MASTERS',
  'SENTINEL MYID',
  ...NAMED.flatMap((name) => [`SENTINEL ${name} mymaster`, `SENTINEL ${name} other`]),
];

/** Keeps the types, the lengths of arrays and all words, and leaves out ids and numbers. */
async function shapesAt(port: number): Promise<string[]> {
  const client = await RawClient.connect({ port });
  const shapes: string[] = [];
  for (const protocol of [2, 3]) {
    await client.call('HELLO', protocol);
    for (const command of COMMANDS) {
      const reply = String(await client.callRaw(...command.split(' ')));
      shapes.push(`${command}: ${reply.replaceAll(/[\da-f]{40}|(?<![*%\d])\d+/g, 'N').replaceAll('\r\n', ' ')}`);
    }
  }
  await client.close();
  return shapes;
}

/** Kills the master, and returns the events about it. */
async function eventsAt(port: number, master: ServerProcess): Promise<string[]> {
  const [subscriber, client] = [new Redis(port, '127.0.0.1'), new Redis(port, '127.0.0.1')];
  const events: string[] = [];
  subscriber.on('message', (channel: string, text: string) => events.push(`${channel} ${text}`));
  try {
    await subscriber.subscribe('+switch-master', '+sdown');
    await master.kill();
    await until('the old master is a replica that is down', () =>
      events.some((each) => each.startsWith('+sdown slave')),
    );
    const [, next] = (await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as string[];
    // A Sentinel may hear of the switch before it misses the master itself.
    return events
      .filter((each) => each.includes(` ${master.port} `) && !each.startsWith('+sdown master'))
      .map((each) => each.replaceAll(String(master.port), 'OLD').replaceAll(String(next), 'NEW'));
  } finally {
    subscriber.disconnect();
    client.disconnect();
  }
}

void test('replies and events are those of real Sentinels', needs('redis-server 7.0'), async (context) => {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const cluster = await startCluster({ nodes: 3, each: (i) => ({ flags: ['--sentinel-port', String(ports[i])] }) });
  context.after(() => cluster.destroy());
  const flags = ['--bind', '127.0.0.1', '--repl-diskless-sync-delay', '0'];
  const master = await startRedis({ flags });
  const { host, port } = master;
  const all = [master];
  context.after(() => Promise.all(all.map((each) => each.stop())));
  for (let i = 0; i < 2; i++) all.push(await startRedis({ flags: [...flags, '--replicaof', host, String(port)] }));
  for (let i = 0; i < 3; i++) all.push(await startRedisSentinel({ name: 'mymaster', host, port, downAfterMs: 2_000 }));
  const real = (all.at(-1) as ServerProcess).port;

  // Real Sentinels take seconds to find each other and the replicas.
  await eventually(async () => assert.deepEqual(await shapesAt(ports[2]), await shapesAt(real)), 60_000);
  const client = await RawClient.connect({ port: ports[2] });
  const others = (await client.call('SENTINEL', 'SENTINELS', 'mymaster')) as string[][];
  assert.deepEqual(
    others.map((fields) => Number(fields[5])),
    ports.slice(0, 2),
  );
  const [, named] = (await client.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as string[];
  const own = cluster.nodes.findIndex((node) => String(node.port) === named);
  const [ours, theirs] = await Promise.all([
    eventsAt(ports[own === 2 ? 1 : 2], cluster.node(own)),
    eventsAt(real, master),
  ]);
  assert.deepEqual(ours, theirs);
});
