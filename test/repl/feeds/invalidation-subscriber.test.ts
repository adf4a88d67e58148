/** Who follows and who is followed, side by side: what is told, what is lost, and that nothing is lost silently. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Head, rowType } from '../../../src/keyspace/rows/head.ts';
import { InvalidationFeed, FOLLOW, ROWS_WRITTEN } from '../../../src/repl/feeds/invalidation-feed.ts';
import { InvalidationSubscriber } from '../../../src/repl/feeds/invalidation-subscriber.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';
import { testEnv } from '../../support/test-jobs.ts';

const ROW = '\u0012\u0034\u0000k\u0000';

/** A node `self` that follows the member `peer`. */
class Pair {
  readonly loop = new EventLoop();
  readonly told: string[] = [];
  isCut = false;
  private feeds = 1;
  readonly peer: InvalidationFeed;
  readonly self: InvalidationFeed;
  readonly subscriber: InvalidationSubscriber;

  constructor() {
    const life = this.loop.life();
    const nowMs = (): number => this.loop.nowUs / 1000;
    const world = { timers: life, nowMs, newFeed: () => this.feeds++ };
    this.subscriber = new InvalidationSubscriber({
      jobs: testEnv({ timers: life }).jobs,
      timers: life,
      nowMs,
      members: () => ['peer'],
      peers: scriptedPeers((_to, { method, payload }, answered) => {
        assert.equal(method, FOLLOW.number);
        const durationMs = FOLLOW.request.decode(payload);
        life.after(1, () =>
          answered(this.isCut ? undefined : FOLLOW.answer.encode(this.peer.onFollow('self', durationMs), durationMs)),
        );
      }),
      followSelf: (follows) => this.self.followSelf(follows),
      changed: (row) => this.told.push(row),
      anyChanged: () => this.told.push('any'),
    });
    this.peer = new InvalidationFeed({
      ...world,
      peers: scriptedPeers(
        () => assert.fail('a feed asks nothing'),
        (_name, _method, payload) => {
          if (!this.isCut) life.after(1, () => this.subscriber.onWritten('peer', ROWS_WRITTEN.request.decode(payload)));
        },
      ),
      tellSelf: () => assert.fail('the peer does not follow'),
    });
    this.self = new InvalidationFeed({
      ...world,
      peers: { tell: () => assert.fail('nobody follows this node') },
      tellSelf: (row, version) => this.subscriber.onOwn(row, version),
    });
  }

  /** What is told after so long, once the node follows. */
  async after(ms: number): Promise<string[]> {
    await this.loop.advance(ms);
    return this.told.splice(0);
  }

  write(feed: InvalidationFeed, stamp: number): void {
    const name = Buffer.from(ROW, 'latin1');
    const after = new Head();
    after.type = rowType.STRING;
    after.stamp = after.modifiedStamp = stamp;
    after.actor = after.modifiedActor = 1;
    if (feed.isListening) feed.wrote(name, 0, name.length, undefined, after);
  }
}

async function following(): Promise<Pair> {
  const pair = new Pair();
  await pair.loop.settle(pair.subscriber.start());
  pair.told.length = 0;
  return pair;
}

void test('a change is told by whoever has it, and by others no more once this node has it itself', async () => {
  const pair = await following();
  pair.write(pair.peer, 5);
  assert.deepEqual(await pair.after(5), [ROW]);
  pair.write(pair.self, 6);
  pair.write(pair.peer, 6);
  assert.deepEqual(await pair.after(5), [ROW]);
  pair.write(pair.peer, 7);
  assert.deepEqual(await pair.after(5), [ROW]);
  assert.deepEqual(await pair.after(20_000), [], 'while all is well nothing is in doubt');
});

void test('a notice that is lost is missed by the next one, or by the answers', async () => {
  const pair = await following();
  for (const isNext of [true, false]) {
    pair.isCut = true;
    pair.write(pair.peer, 5);
    await pair.after(1);
    pair.isCut = false;
    if (isNext) pair.write(pair.peer, 6);
    assert.deepEqual(await pair.after(2_500), isNext ? [ROW, 'any'] : ['any']);
  }
});

void test('a member that is silent is in doubt, and when it speaks again', async () => {
  const pair = await following();
  pair.isCut = true;
  assert.deepEqual(await pair.after(5_000), ['any']);
  assert.deepEqual(await pair.after(30_000), ['any'], 'others may still hear it');
  pair.isCut = false;
  assert.deepEqual(await pair.after(1_500), ['any']);
});

void test('who does not follow any more is told nothing, and soon nobody tells', async () => {
  const pair = await following();
  pair.subscriber.stop();
  assert.equal(pair.self.isListening, false);
  pair.write(pair.peer, 5);
  assert.deepEqual(await pair.after(11_000), []);
  pair.write(pair.peer, 6);
  await pair.after(1);
  assert.equal(pair.peer.isListening, false);
});
