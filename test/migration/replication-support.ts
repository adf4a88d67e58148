/** What the tests of REPLICAOF share: asking servers, waiting for conditions, and Redis Clusters. */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';

import { SLOT_COUNT } from '../../src/schema/slot.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess, type StartOptions, startKvorum, startServer } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const TIMEOUT_MS = 60_000;

export interface At {
  readonly port: number;
}

/** The replies to some commands on a new connection. Errors and simple strings are returned as their text. */
export async function askAll({ port }: At, commands: readonly (readonly Word[])[]): Promise<RespValue[]> {
  const client = await RawClient.connect({ port });
  try {
    const replies = await client.pipeline(commands);
    return replies.map((reply) =>
      reply instanceof RespError ? reply.message : reply instanceof RespSimple ? reply.text : reply,
    );
  } finally {
    await client.close();
  }
}

export async function ask(server: At, ...words: readonly Word[]): Promise<RespValue> {
  return (await askAll(server, [words]))[0] as RespValue;
}

export async function infoOf(server: At, section = 'replication'): Promise<Partial<Record<string, string>>> {
  const text = String(await ask(server, 'INFO', section));
  return Object.fromEntries([...text.matchAll(/^(\w+):(.*)\r$/gm)].map(([, name = '', value = '']) => [name, value]));
}

export function untilField(server: At, name: string, value: RegExp): Promise<void> {
  return until(`${name} matches ${value}`, async () => value.test((await infoOf(server))[name] ?? ''));
}

/** Waits until Kvorum has applied everything that these masters have written so far. */
export async function untilCaughtUp(kvorum: At, masters: readonly At[]): Promise<void> {
  await until('the follower has caught up', async () => {
    const offsets = await Promise.all(masters.map(async (master) => (await infoOf(master))['master_repl_offset']));
    const info = await infoOf(kvorum);
    assert.notEqual(info['master_link_stopped'], '1', info['master_link_error'] ?? '');
    const hasAll = masters.every(({ port }, i) =>
      Object.values(info).some((field) => field?.includes(`port=${port},link=up,offset=${offsets[i]},`)),
    );
    return hasAll && info['master_link_status'] === 'up' && info['lag_bytes'] === '0';
  });
}

/** Says REPLICAOF, and waits until the first copy is loaded. */
export async function follow(kvorum: At, source: At): Promise<void> {
  assert.equal(await ask(kvorum, 'REPLICAOF', '127.0.0.1', source.port), 'OK');
  await untilField(kvorum, 'master_link_status', /up/);
}

/** Ends the server and removes its directory when the test is over. */
export async function owned(context: TestContext, started: Promise<ServerProcess>): Promise<ServerProcess> {
  const server = await started;
  context.after(() => server.kill().then(() => server.removeDirectory()));
  return server;
}

/** Stops a node of Kvorum cleanly, and starts it again with its data. */
export async function restart(
  context: TestContext,
  node: ServerProcess,
  flags: readonly string[] = [],
  meanwhile?: () => Promise<void>,
): Promise<ServerProcess> {
  node.disown();
  await node.stop();
  await meanwhile?.();
  return await owned(context, startKvorum({ port: node.port, directory: node.directory, ownsDirectory: true, flags }));
}

/** Starts a Redis or Valkey that begins a full synchronization without delay. */
export function startSource(options: StartOptions = {}, program = 'redis-server'): Promise<ServerProcess> {
  const flags = [
    '--bind',
    '127.0.0.1',
    '--save',
    '',
    '--repl-diskless-sync-delay',
    '0',
    '--enable-debug-command',
    'yes',
  ];
  return startServer(program, flags, options);
}

/** Starts a node of a Redis Cluster that knows no other node yet. */
export async function startClusterNode(flags: readonly string[] = [], program?: string): Promise<ServerProcess> {
  const own = ['--cluster-enabled', 'yes', '--cluster-port', String(await freePort())];
  // A master that has given away its last slot stays a master.
  return await startSource({ flags: [...own, '--cluster-allow-replica-migration', 'no', ...flags] }, program);
}

/** Introduces all these nodes to one another, and waits until each knows all and has all slots. */
export async function meet(nodes: readonly At[]): Promise<void> {
  for (const [i, node] of nodes.entries()) {
    const [, busPort] = (await ask(node, 'CONFIG', 'GET', 'cluster-port')) as string[];
    for (const other of nodes.slice(0, i)) await ask(other, 'CLUSTER', 'MEET', '127.0.0.1', node.port, String(busPort));
  }
  for (const node of nodes) {
    await until('the Redis Cluster has formed', async () => {
      const lines = String(await ask(node, 'CLUSTER', 'NODES'))
        .trim()
        .split('\n');
      const isKnown = lines.length === nodes.length && !lines.some((line) => line.includes('handshake'));
      return isKnown && String(await ask(node, 'CLUSTER', 'INFO')).includes('cluster_state:ok');
    });
  }
}

/** Gives each master an equal range of slots. */
export async function assignSlots(masters: readonly At[]): Promise<void> {
  for (const [i, master] of masters.entries()) {
    const [first, end] = [i, i + 1].map((n) => Math.ceil((n * SLOT_COUNT) / masters.length)) as [number, number];
    await ask(master, 'CLUSTER', 'SET-CONFIG-EPOCH', i + 1);
    await ask(master, 'CLUSTER', 'ADDSLOTSRANGE', first, end - 1);
  }
}

/** The move of a slot from one master to another, step by step as redis-cli does it. */
export class SlotMove {
  readonly slot: number;
  readonly from: At;
  readonly to: At;

  constructor(slot: number, from: At, to: At) {
    this.slot = slot;
    this.from = from;
    this.to = to;
  }

  async all(masters: readonly At[]): Promise<void> {
    await this.begin();
    await this.finish(masters);
  }

  async begin(): Promise<void> {
    await this.setSlot(this.to, 'IMPORTING', this.from);
    await this.setSlot(this.from, 'MIGRATING', this.to);
  }

  /** Moves up to `count` keys. Returns false if there were none. */
  async moveKeys(count: number): Promise<boolean> {
    const keys = (await ask(this.from, 'CLUSTER', 'GETKEYSINSLOT', this.slot, count)) as string[];
    for (const key of keys) {
      const reply = await ask(this.from, 'MIGRATE', '127.0.0.1', this.to.port, key, 0, TIMEOUT_MS, 'REPLACE');
      assert.match(String(reply), /^(?:OK|NOKEY)$/);
    }
    return keys.length > 0;
  }

  /** Moves the remaining keys, and tells all `masters` of the new replica. */
  async finish(masters: readonly At[]): Promise<void> {
    while (await this.moveKeys(100));
    for (const master of new Set([this.to, this.from, ...masters])) await this.setSlot(master, 'NODE', this.to);
  }

  private async setSlot(at: At, state: string, other: At): Promise<void> {
    const id = String(await ask(other, 'CLUSTER', 'MYID'));
    await until('CLUSTER SETSLOT is accepted', async () => {
      const reply = String(await ask(at, 'CLUSTER', 'SETSLOT', this.slot, state, id));
      assert.match(reply, /^(?:OK$|NOREPLICAS)/);
      // Valkey waits for all connected replicas, and the follower may be paused.
      if (reply !== 'OK') await ask(at, 'CLIENT', 'KILL', 'TYPE', 'replica');
      return reply === 'OK';
    });
  }
}
