/** A command that only reads never answers UNCERTAIN, whenever and however many nodes fail. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ErrorReply, type Reply } from '../../src/commands/reply.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const READ_BOTH = "redis.call('GET', KEYS[2]) return redis.call('GET', KEYS[1])";
const NO_WRITES = '#!lua flags=no-writes\n';

const reads: readonly (readonly (readonly string[])[])[] = [
  [['GET', '{a}expired']],
  [['MULTI'], ['GET', '{a}1'], ['EXEC']],
  [['MULTI'], ['GET', '{a}expired'], ['EXEC']],
  [['MULTI'], ['GET', '{a}1'], ['GET', '{a}expired'], ['EXEC']],
  [['MULTI'], ['GET', '{a}1'], ['GET', 'b'], ['EXEC']],
  [['EVAL_RO', READ_BOTH, '2', '{a}1', '{a}expired']],
  [['EVAL', `${NO_WRITES}return redis.call('GET', KEYS[1])`, '1', '{a}expired']],
  [['EVAL', NO_WRITES + READ_BOTH, '2', '{a}1', 'b']],
];

/** The last reply of the commands at this node, if the two other nodes fall silent this long after the last one began. */
async function replyWithoutMajority(
  commands: readonly (readonly string[])[],
  id: number,
  afterMs: number,
): Promise<Reply> {
  const cluster = new FakeCluster();
  await cluster.run(id, 'MSET', '{a}1', 'v', 'b', 'v');
  await cluster.run(id, 'SET', '{a}expired', 'v', 'PX', '5');
  await cluster.loop.advance(10);
  for (const words of commands.slice(0, -1)) await cluster.run(id, ...words);
  const reply = cluster.node(id).reply(commands.at(-1) ?? []);
  await cluster.loop.advance(afterMs);
  for (const other of [1, 2, 3]) if (other !== id) cluster.silent.add(other);
  return await cluster.loop.settle(reply);
}

for (const commands of reads) {
  void test(`${commands.map((words) => words.join(' ').replaceAll('\n', ' ')).join('; ')} is never uncertain`, async () => {
    let refused = 0;
    for (const id of [1, 2, 3]) {
      for (let afterMs = 0.25; afterMs < 4; afterMs += 0.5) {
        const reply = await replyWithoutMajority(commands, id, afterMs);
        if (!(reply instanceof ErrorReply)) continue;
        assert.match(reply.message, /^NOQUORUM /, `at node ${id} after ${afterMs} ms`);
        refused++;
      }
    }
    assert.ok(refused > 0);
  });
}
