/** Long replies in a cluster, made in slices: the same bytes as in one turn, as EXEC makes them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BulksReply } from '../../src/commands/collections/bulks-reply.ts';
import type { Reply } from '../../src/commands/reply.ts';
import { BufferPool } from '../../src/resp/buffer-pool.ts';
import { Output } from '../../src/resp/output.ts';
import { writeReply } from '../../src/resp/reply-writer.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** More than one slice has. */
const MEMBERS = 3_500;

const LINES = [
  'HGETALL h',
  'HKEYS h',
  'HVALS h',
  'HSCAN h 0 COUNT 2400',
  'SMEMBERS s',
  'SSCAN s 0 COUNT 2400 MATCH *7',
  'LRANGE l 0 -1',
  'LRANGE l 10 2300',
  'LPOS l 2400 COUNT 0',
  'ZRANGE z 0 -1',
  'ZRANGE z 0 -1 WITHSCORES',
  'ZRANGEBYSCORE z 3 3490 WITHSCORES',
  'ZREVRANGE z 0 -1',
  'ZSCAN z 0 COUNT 2400',
  'XRANGE x - +',
  'DUMP l',
  'SORT_RO l DESC',
  'SORT s LIMIT 10 20',
  'SUNION s t',
  'SINTER s t',
  'SDIFF s t',
  'SINTERCARD 2 s t',
  'ZUNION 2 z s WITHSCORES',
  'ZINTER 2 z s',
  'ZDIFF 2 z t WITHSCORES',
];

function written(reply: Reply, protocol: 2 | 3): string {
  const output = new Output(new BufferPool());
  writeReply(output, reply, protocol);
  output.seal();
  let text = '';
  for (let chunk = output.first(); chunk !== undefined; chunk = output.first()) {
    text += chunk.buffer.toString('latin1', 0, chunk.length);
    output.shift(true);
  }
  return text;
}

async function filled(): Promise<FakeCluster> {
  const cluster = new FakeCluster({ nodes: 4, replicas: 3, delayMs: 0 });
  const numbers = Array.from({ length: MEMBERS }, (_, i) => String(i));
  await cluster.run(1, 'HSET', 'h', ...numbers.flatMap((number) => [`f${number}`, number]));
  await cluster.run(1, 'SADD', 's', ...numbers);
  await cluster.run(1, 'SADD', 't', ...numbers.filter((number) => Number(number) % 3 > 0), 'other');
  await cluster.run(1, 'RPUSH', 'l', ...numbers);
  await cluster.run(1, 'ZADD', 'z', ...numbers.flatMap((number) => [number, number]));
  for (const number of numbers) await cluster.run(1, 'XADD', 'x', `${Number(number) + 1}-0`, 'f', number);
  return cluster;
}

void test('a long reply is the same in slices as in one turn, in both protocols', async () => {
  const cluster = await filled();
  for (const protocol of [2, 3] as const) {
    for (const line of LINES) {
      const words = line.split(' ');
      let expected = '';
      for (const id of [1, 4]) {
        const client = cluster.node(id).client();
        client.protocol = protocol;
        if (expected === '') {
          await cluster.run(id, 'MULTI');
          await cluster.run(id, ...words);
          expected = written(((await cluster.run(id, 'EXEC')) as Reply[])[0] as Reply, protocol);
          assert.ok(!expected.startsWith('-'), expected.slice(0, 100));
        }
        const { loop } = cluster;
        let turns = 0;
        const { postTickEnd } = loop;
        loop.postTickEnd = (run) => {
          turns++;
          postTickEnd.call(loop, run);
        };
        const reply = await cluster.run(id, ...words);
        loop.postTickEnd = postTickEnd;
        assert.equal(written(reply, protocol), expected, `${line} at ${id}, RESP${protocol}`);
        assert.ok(turns >= 3, `${line}: ${turns} turns`);
        if (line === 'HGETALL h') assert.ok(reply instanceof BulksReply);
      }
    }
  }
});
