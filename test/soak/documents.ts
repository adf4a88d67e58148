/** One client writes hashes. Now and then it compares its acknowledged writes with the keys, the index and the consumer's copy. */

import assert from 'node:assert/strict';
import { times } from '../bench/patterns/pattern.ts';
import { eventually } from '../support/until.ts';
import type { Application } from './application.ts';
import { type Client, insist } from './client.ts';
import { Consumer } from './consumer.ts';

const PREFIX = 'doc:';
const KEYS = times(200, (i) => PREFIX + i);
const WEIGHT = 20;
const WRITES_PER_CHECK = 300;

/** A write is repeated until it is acknowledged. The guard keeps an uncertain attempt from undoing a later write. */
const WRITE = `if tonumber(redis.call('GET', KEYS[2]) or 0) >= tonumber(ARGV[1]) then return end
redis.call('SET', KEYS[2], ARGV[1])
if ARGV[2] == '' then redis.call('DEL', KEYS[1]) else redis.call('HSET', KEYS[1], 'revision', ARGV[1], 'colour', ARGV[2]) end`;

export class Documents {
  private readonly application: Application;
  private readonly consumer: Consumer;
  private readonly written = new Map<string, { revision: string; colour: string }>();
  private revision = 0;

  static async start(application: Application): Promise<Documents> {
    const { site } = application;
    await site.ask(site.veteran, 'KV.POLICY', 'SET', PREFIX, 'CHANGES');
    await site.ask(site.veteran, ...`FT.CREATE docs PREFIX 1 ${PREFIX} SCHEMA colour TAG revision NUMERIC`.split(' '));
    return new Documents(application);
  }

  private constructor(application: Application) {
    this.application = application;
    this.consumer = new Consumer(application.site, PREFIX);
    application.repeat(WEIGHT, (client) => this.step(client));
  }

  /** Requires: no document is being written. */
  async check(client: Client): Promise<void> {
    const { written, consumer } = this;
    const sinceMs = performance.now();
    const revisions = KEYS.map((key) => written.get(key)?.revision ?? null);
    const stored = await insist(() => client.pipeline(KEYS.map((key) => ['HGET', key, 'revision'])));
    assert.deepEqual({ stored }, { stored: revisions });
    for (const colour of ['red', 'blue']) {
      const query = ['FT.SEARCH', 'docs', `@colour:{${colour}}`, 'NOCONTENT', 'LIMIT', 0, KEYS.length];
      const [count, ...found] = (await insist(() => client.call(...query))) as string[];
      const expected = KEYS.filter((key) => written.get(key)?.colour === colour);
      assert.deepEqual({ count, found: found.sort() }, { count: expected.length, found: expected.sort() });
    }
    await eventually(() => {
      assert.deepEqual({ copied: KEYS.map((key) => consumer.field(key, 'revision')) }, { copied: revisions });
      return Promise.resolve();
    });
    consumer.caughtUp(sinceMs);
    this.application.site.timeline.count("checks: the index and the consumer's copy");
  }

  private async step(client: Client): Promise<void> {
    const { random } = this.application;
    const [key, colour, revision] = [random.pick(KEYS), random.pick(['red', 'blue', '']), String(++this.revision)];
    await insist(() => client.call('EVAL', WRITE, 2, key, `guard:{${key}}`, revision, colour));
    if (colour === '') this.written.delete(key);
    else this.written.set(key, { revision, colour });
    if (this.revision % WRITES_PER_CHECK === 0) await this.check(client);
  }
}
