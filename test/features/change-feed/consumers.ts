/** Servers, clients and consumers for the tests of the change feed. */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Redis } from 'ioredis-5';
import { type Change, type ChangeOptions, withKvorum } from '../../../src/client/index.ts';
import { Prng } from '../../sim/prng.ts';
import { type ServerProcess, type StartOptions, startKvorum } from '../../support/server-process.ts';
import { eventually } from '../../support/until.ts';
import { contentsOf, differences, Mirror } from './mirror.ts';
import { randomWrite } from './random-writes.ts';

export function connect(t: TestContext, { port }: Pick<ServerProcess, 'port'>) {
  const client = withKvorum(new Redis({ host: '127.0.0.1', port, retryStrategy: () => null }));
  t.after(() => client.disconnect());
  return client.on('error', () => undefined);
}
export type Client = ReturnType<typeof connect>;

export async function serve(t: TestContext, options: StartOptions = {}): Promise<ServerProcess> {
  const server = await startKvorum(options);
  t.after(() => server.stop());
  return server;
}

/** Returns a function that reads the changes since its last call. */
export async function consumer(
  client: Client,
  options: ChangeOptions = {},
): Promise<(at?: Client) => Promise<Change[]>> {
  let cursor = (await client.kv.changes(options).next()).value?.cursor;
  return async (at = client) => {
    const changes: (readonly Change[])[] = [];
    for await (const page of at.kv.changes({ values: true, ...options, cursor, follow: false })) {
      changes.push(page.changes);
      ({ cursor } = page);
    }
    return changes.flat();
  };
}

export const summary = (changes: Change[]): string[] =>
  changes.map((each) => `${each.kind} ${each.db} ${'key' in each ? each.key : '*'}`);

export async function mirrorRandomWrites(
  clients: readonly Client[],
  rounds: number,
  during: (round: number) => unknown,
): Promise<void> {
  const random = new Prng(1);
  const ask = async (database: number, [name = '', ...words]: string[]): Promise<unknown> => {
    const client = random.pick(clients);
    return (await Promise.all([client.select(database), client.call(name, words)]))[1];
  };
  const write = (): Promise<unknown> => ask(Number(random.chance(0.1)), randomWrite(random));
  for (let i = 0; i < 100; i++) await write();
  const halves = [
    [0, 8_191],
    [8_192, 16_383],
  ] as const;
  const readers = await Promise.all(
    halves.map((slots) => consumer(random.pick(clients), { slots, copy: true, pageSize: 200 })),
  );
  const mirror = new Mirror();
  for (let round = 0; round < rounds; round++) {
    await during(round);
    for (let i = 0; i < 40; i++) await write();
    await eventually(async () => {
      for (const read of readers) for (const change of await read(random.pick(clients))) mirror.apply(change);
      assert.deepEqual(differences(mirror.contents, await contentsOf(ask, [0, 1])), []);
    });
  }
}
