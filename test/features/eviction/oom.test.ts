/** Above `maxmemory`, Kvorum refuses the commands that redis-server refuses. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { needs } from '../../support/programs.ts';
import { RawClient } from '../../support/raw-client.ts';
import { startRedis } from '../../support/redis-process.ts';
import { type ServerProcess, startKvorum } from '../../support/server-process.ts';

const SET = "redis.call('set', 'a', '1')";
const LIBRARY = `#!lua name=library
redis.register_function('plain', function() return 1 end)
redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
redis.register_function{function_name='allowed', callback=function() return ${SET} end, flags={'allow-oom'}}`;

const SCRIPTS = [
  `return ${SET}`,
  `return ${SET.replace('call', 'pcall')}`,
  `redis.call('get', 'a') return ${SET}`,
  `redis.call('del', 'absent') return ${SET}`,
  '#!lua\nreturn 1',
  '#!lua flags=no-writes\nreturn 1',
  `#!lua flags=allow-oom\nreturn ${SET}`,
];

const PLAIN =
  'SET a 1;GET a;INCR a;APPEND a 1;EXPIRE a 100;PERSIST a;RENAME a b;RENAME b a;COPY a b;GETEX a;LPOP l;DEL b';
const TRANSACTIONS = 'MULTI;GET a;DEL a;EXEC;MULTI;SET a 1;DISCARD;MULTI;MULTI;WATCH a;RESET';
const FUNCTIONS = 'FCALL plain 0;FCALL_RO plain 0;FCALL reads 0;FCALL allowed 0;FCALL absent 0;FLUSHALL';

function commandsIn(text: string): string[][] {
  return text.split(';').map((command) => command.split(' '));
}

/** Returns each command with its raw reply. */
async function repliesOf(starting: Promise<ServerProcess>): Promise<string[]> {
  const server = await starting;
  const [client, other] = [await RawClient.connect(server), await RawClient.connect(server)];
  const replies: string[] = [];
  const run = async (commands: readonly (readonly string[])[]): Promise<void> => {
    for (const words of commands) replies.push(`${words.join(' ')}: ${String(await client.callRaw(...words))}`);
  };
  try {
    await run([['FUNCTION', 'LOAD', LIBRARY], ...commandsIn('SET a 1')]);
    for (const queued of [
      ['SET', 'a', '2'],
      ['DEL', 'absent'],
      ['EVAL', '#!lua\nreturn 1', '0'],
      ['EVAL', SET, '0'],
    ]) {
      await run([...commandsIn('CONFIG SET maxmemory 0;MULTI'), queued]);
      await other.call('CONFIG', 'SET', 'maxmemory', '1');
      await run([['EXEC']]);
    }
    await run([...commandsIn(PLAIN), ...commandsIn(TRANSACTIONS), ['FUNCTION', 'LOAD', 'REPLACE', LIBRARY]]);
    await run([...SCRIPTS.map((script) => ['EVAL', script, '0']), ...commandsIn(FUNCTIONS)]);
    return replies;
  } finally {
    await Promise.all([client.close(), other.close()]);
    await server.stop();
  }
}

void test('noeviction refuses what Redis refuses', needs('redis-server'), async () => {
  const replies = await repliesOf(startKvorum({ flags: ['--eviction', 'yes'] }));
  assert.ok(replies.some((reply) => reply.includes('-OOM')));
  assert.deepEqual(replies, await repliesOf(startRedis()));
});
