/** Short sessions whose effects a lease has got wrong, with their right values. */

import assert from 'node:assert/strict';
import { show } from '../../../redis-compat-tests/harness/tree.ts';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { scenario } from '../node/scenario.ts';
import { Actor, textOf } from './actor.ts';
import { FORCED_PATHS, openStage, type Venue } from './forced-paths.ts';

class Scene {
  readonly venue: Venue;

  constructor(venue: Venue) {
    this.venue = venue;
  }

  /** A word that begins with `#` is a key under the lease. */
  commands(lines: readonly string[]): string[][] {
    return lines.map((line) => line.replaceAll('#', `{${this.venue.tags[0]}}`).split(' '));
  }

  client(node = this.venue.home): Promise<Actor> {
    return Actor.open(this.venue.stage, node, 'client');
  }

  async ask(client: Actor, ...lines: string[]): Promise<string[]> {
    return (await client.ask(this.commands(lines))).map(show);
  }

  pause(ms = 50): Promise<void> {
    return this.venue.stage.loop.advance(ms);
  }
}

const CASES: Readonly<Record<string, (scene: Scene, client: Actor) => Promise<void>>> = {
  async "a script's message keeps its place among those of its connection"(scene, client) {
    const listener = await scene.client();
    const heard: string[] = [];
    listener.onMessage = (_, message) => heard.push(message);
    await scene.ask(listener, 'HELLO 3', 'PSUBSCRIBE news');
    const script = (n: number): string => `EVAL redis.call('incr',KEYS[1]);redis.call('publish','news',${n}) 1 #count`;
    await scene.ask(client, 'SET #a 1', 'PUBLISH news 1', script(2), 'PUBLISH news 3', script(4), 'PUBLISH news 5');
    await scene.pause();
    assert.deepEqual(heard, ['1', '2', '3', '4', '5']);
  },

  async 'an element that is put back keeps the expiry time of its list'(scene, client) {
    const { stage, home } = scene.venue;
    await scene.ask(client, 'RPUSH #jobs a', 'PEXPIREAT #jobs 4000000000000');
    const leaver = await scene.client();
    stage.isolate(home, 'in');
    leaver.send(scene.commands(['BLPOP #jobs 0']));
    await scene.pause(5);
    leaver.wire.end();
    await scene.pause(5);
    stage.network.mendAll();
    await scene.pause(500);
    assert.deepEqual(leaver.replies, []);
    assert.deepEqual(await scene.ask(client, 'LRANGE #jobs 0 -1', 'PEXPIRETIME #jobs'), ['["a"]', ':4000000000000']);
  },

  async 'WATCH sees a key that came and went beside one that has expired'(scene, client) {
    const other = await scene.client(scene.venue.away);
    await scene.ask(client, 'WATCH #lock');
    await scene.ask(other, 'SET #brief 1 PX 1');
    await scene.pause(2);
    await scene.ask(other, 'SET #lock 1', 'GET #brief', 'DEL #lock');
    assert.equal((await scene.ask(client, 'MULTI', 'INCR #guarded', 'EXEC'))[2], '(null-array)');
  },

  async "relayed reads and scripts count at their client's node"(scene, client) {
    await scene.ask(client, 'CONFIG RESETSTAT', 'CONFIG SET slowlog-log-slower-than 0');
    await scene.ask(
      client,
      'SET #a 1',
      'GET #a',
      'GET #b',
      "EVAL redis.call('incr',KEYS[1]);redis.call('get',KEYS[1]) 1 #a",
    );
    const info = textOf((await client.ask([['INFO', 'everything']]))[0]);
    assert.deepEqual([infoCounter(info, 'keyspace_hits'), infoCounter(info, 'keyspace_misses')], [2, 1]);
    assert.match(info, /cmdstat_incr:calls=1,/);
    assert.match((await scene.ask(client, 'SLOWLOG GET'))[0] ?? '', /"EVAL" .*?\] "[^"]+" "client"/);
  },

  async "a relayed script's read is tracked"(scene, client) {
    await scene.ask(client, 'HELLO 3', 'CLIENT TRACKING ON');
    await scene.ask(client, 'MULTI', 'INCR #count', "EVAL return(redis.call('get',KEYS[1])) 1 #cached", 'EXEC');
    await scene.ask(await scene.client(scene.venue.away), 'SET #cached new');
    await scene.pause();
    assert.deepEqual([...client.invalidated], scene.commands(['#cached'])[0]);
  },

  async 'two keys that are filled together serve their waiters one after the other'(scene, client) {
    const waiters = [await scene.client(), await scene.client(), await scene.client()];
    for (const waiter of waiters) {
      waiter.send(scene.commands(['BLPOP #a #b 0']));
      await scene.pause();
    }
    await scene.ask(client, 'MULTI', 'RPUSH #a 1 2', 'RPUSH #b 3 4', 'EXEC');
    await scene.pause();
    assert.deepEqual(
      waiters.map(({ replies }) => replies[0]?.slice(-4)),
      ['"1"]', '"2"]', '"3"]'],
    );
  },

  async 'a push is answered after the moves that it sets off'(scene, client) {
    for (const move of ['BLMOVE #a #b LEFT RIGHT 0', 'BLMOVE #b #c LEFT RIGHT 0']) {
      (await scene.client()).send(scene.commands([move]));
      await scene.pause();
    }
    await scene.ask(client, 'RPUSH #a job');
    assert.deepEqual(await scene.ask(client, 'LLEN #a', 'LLEN #b', 'LLEN #c'), [':0', ':0', ':1']);
  },
};

for (const name of ['lease-at-holder', 'lease-at-no-replica']) {
  for (const [title, play] of Object.entries(CASES)) {
    scenario(`${title}, on the path ${name}`, async (seed) => {
      const path = must(FORCED_PATHS[name], 'a path');
      const scene = new Scene(await path.force(await openStage(seed, path)));
      await play(scene, await scene.client());
    });
  }
}
