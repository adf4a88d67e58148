/** Centres of one node each, over stores in memory. The test carries the parts between them, and sets their floors. */

import assert from 'node:assert/strict';
import { type LinkHeader, linkHeaderOf } from '../../../src/keyspace/linked/link-header.ts';
import { garbageIndex, readUnsentKey, UNSENT_PREFIX } from '../../../src/keyspace/linked/link-index.ts';
import { NO_EPOCH } from '../../../src/keyspace/linked/linked-keys.ts';
import { keyPastPrefix } from '../../../src/keyspace/cells/elements.ts';
import { firstKeys } from '../../../src/keyspace/rows/first-keys.ts';
import { Head, readHead } from '../../../src/keyspace/rows/head.ts';
import { readNow } from '../../../src/keyspace/rows/read-now.ts';
import { headKey, keyOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { type Part, LinkedRows } from '../../../src/links/linked-rows.ts';
import { bytesOf, latin1 } from '../../../src/util/bytes.ts';
import { CommandRunner } from '../../support/command-runner.ts';
import { LOCAL_RUNNER } from '../../../src/dispatch/local-runner.ts';
import { commandsOfNode } from '../../support/node-commands.ts';

export class TestCentre extends CommandRunner {
  readonly id: number;
  readonly rows: LinkedRows;
  private readonly peers: readonly number[];

  /** All keys are under `conflict crdt`, except those that begin with `sib:` or `local:`. */
  constructor(id: number, count: number) {
    super(commandsOfNode, id);
    this.id = id;
    this.peers = Array.from({ length: count }, (_, i) => i + 1).filter((peer) => peer !== id);
    this.rows = new LinkedRows(this.server);
    this.server.hooks.provide(LOCAL_RUNNER, {
      run: (_client, words) => this.reply(...Array.from({ length: words.count }, (_, i) => words.at(i))),
      deleteIndexed: () => Promise.reject(new Error('these centres have no indexes')),
    });
    this.setFloor(0);
    this.link();
  }

  link(): void {
    const policies = [
      { prefix: '', conflict: 'crdt' },
      { prefix: 'sib:', conflict: 'siblings' },
      { prefix: 'local:', conflict: 'register' },
    ] as const;
    this.keyspace.linkedKeys.follow(policies, NO_EPOCH);
  }

  unlink(): void {
    this.keyspace.linkedKeys.follow([], NO_EPOCH);
  }

  setFloor(floor: number): void {
    this.keyspace.centre.known = { id: this.id, peers: this.peers, floor, garbageFloor: floor };
  }

  /** Returns the stored head of a key. */
  async head(key: string): Promise<Head> {
    const head = new Head();
    const bytes = await readNow(this.store, headKey(0, bytesOf(key)));
    if (bytes !== undefined) readHead(head, bytes, 0, bytes.length);
    return head;
  }

  async header(key: string): Promise<LinkHeader | undefined> {
    return linkHeaderOf(await this.head(key));
  }

  /** The entries of the unsent index. */
  async unsent(): Promise<{ peer: number; since: number; key: string }[]> {
    const entries = (await this.keysUnder(UNSENT_PREFIX)).map(readUnsentKey);
    return entries.map(({ peer, since, head }) => ({ peer, since, key: latin1(keyOfHead(head)) }));
  }

  /** The keys in the index of rows with garbage. */
  async withGarbage(): Promise<string[]> {
    const { prefix } = garbageIndex;
    return (await this.keysUnder(prefix)).map((entry) => latin1(keyOfHead(entry, prefix.length + 8)));
  }

  async read(key: string, peer: TestCentre): Promise<Part | undefined> {
    const part = await this.rows.read(rowOf(key), peer.id);
    assert.notEqual(part, undefined, `the read of ${key} has failed`);
    return part === 'clean' ? undefined : part;
  }

  /** Sends everything that the peer lacks. Returns the number of parts. */
  async sendTo(peer: TestCentre): Promise<number> {
    let parts = 0;
    for (const { key } of await this.unsent()) {
      for (let part = await this.read(key, peer); part !== undefined; part = await this.read(key, peer)) {
        const outcome = await peer.rows.merge(rowOf(key), part.payload, { from: this.id, agreed: MAX_STAMP });
        assert.ok('conflicts' in outcome, JSON.stringify(outcome));
        assert.ok(await this.rows.clear(rowOf(key), peer.id, part.receipt));
        parts++;
      }
    }
    return parts;
  }

  /** Does the background work that is due. Returns true if there was any. */
  async tidy(): Promise<boolean> {
    await this.keyspace.sweepExpired(this.nowMs);
    let hasWorked = false;
    for (const key of await this.withGarbage()) if (await this.rows.tidy(rowOf(key))) hasWorked = true;
    return hasWorked;
  }

  /** Returns the type and content of a key, in an order that does not depend on how it is stored. */
  async content(key: string): Promise<unknown> {
    const type = await this.run('type', key);
    if (type === 'none') return null;
    if (type === 'string') return await this.run('get', key);
    if (type === 'ReJSON-RL') return await this.run('json.get', key);
    if (type === 'set') return { set: ((await this.run('smembers', key)) as string[]).toSorted() };
    const words = type === 'hash' ? ['hgetall', key] : ['zrange', key, 0, -1, 'withscores'];
    const flat = ((await this.run(...words)) as unknown[]).flat().map(String);
    const pairs = flat.flatMap((name, i) => (i % 2 === 0 ? [`${name}=${flat[i + 1]}`] : []));
    return { [type as string]: pairs.toSorted() };
  }

  private keysUnder(prefix: Uint8Array): Promise<Uint8Array[]> {
    return firstKeys(this.store, { lower: prefix, upper: keyPastPrefix(prefix) as Uint8Array }, Infinity);
  }
}

const MAX_STAMP = Number.MAX_SAFE_INTEGER;

export function rowOf(key: string): string {
  return latin1(headKey(0, bytesOf(key)));
}

export function makeCentres(count: number): TestCentre[] {
  return Array.from({ length: count }, (_, i) => new TestCentre(i + 1, count));
}

export function twoCentres(): [TestCentre, TestCentre] {
  return makeCentres(2) as [TestCentre, TestCentre];
}

export function advance(centres: readonly TestCentre[], ms: number): void {
  for (const centre of centres) centre.nowMs += ms;
}

/** Sends until no centre lacks anything. */
export async function exchange(centres: readonly TestCentre[]): Promise<void> {
  for (let parts = 1; parts > 0;) {
    parts = 0;
    for (const from of centres) for (const to of centres) if (from !== to) parts += await from.sendTo(to);
  }
}

/** Exchanges, raises the floor and tidies, until nothing is left to do. The clocks advance by 100 ms in each round. */
export async function settle(centres: readonly TestCentre[]): Promise<void> {
  for (let round = 0, hasWorked = true; hasWorked; round++) {
    assert.ok(round < 100, 'the background work does not end');
    await exchange(centres);
    advance(centres, 100);
    const floor = (Math.min(...centres.map(({ nowMs }) => nowMs)) - 1) * STAMPS_PER_MS;
    hasWorked = false;
    for (const centre of centres) centre.setFloor(floor);
    for (const centre of centres) if (await centre.tidy()) hasWorked = true;
  }
}
