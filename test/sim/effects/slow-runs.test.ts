/** A slow script or EXEC takes long only at the node of its client, whichever path it starts on. */

import assert from 'node:assert/strict';
import { show } from '../../../redis-compat-tests/harness/tree.ts';
import { plainStringCommands } from '../../../src/commands/strings/string-plain.ts';
import { must } from '../../../src/util/assert.ts';
import { scenario } from '../node/scenario.ts';
import { Actor } from './actor.ts';
import { FORCED_PATHS, openStage } from './forced-paths.ts';
import type { Command } from './sessions.ts';

const CALLS = 600;
/** STRLEN takes a millisecond here, and each of the paths that a command may try gives up after some tens. */
const MOST_ELSEWHERE = 200;

let onSlowCall: ((keyspace: unknown) => void) | undefined;

const strlen = must(
  plainStringCommands.find(({ name }) => name === 'strlen'),
  'a command',
);
const handler = must(strlen.run, 'it has a handler');
const slow: typeof handler = (view, args, context) => {
  onSlowCall?.(view.keyspace);
  return handler(view, args, context);
};
Object.assign(strlen, { run: slow });

const LOOP = `for i = 1, ${CALLS} do redis.call('STRLEN', KEYS[1]) end`;

function formsOf(a: string, b: string): Record<string, Command[]> {
  const reads = Array.from({ length: CALLS }, () => ['STRLEN', a]);
  const script = `${LOOP} return redis.call('INCR', KEYS[#KEYS])`;
  return {
    'a script on one key': [['EVAL', script, '1', a]],
    'a script on two keys': [['EVAL', script, '2', b, a]],
    'a pipelined script': [
      ['SET', b, '1'],
      ['EVAL', script, '1', a],
      ['DEL', b],
    ],
    'a script in MULTI': [['MULTI'], ['SET', b, '1'], ['EVAL', script, '1', a], ['EXEC']],
    'an EXEC on one key': [['MULTI'], ['INCR', a], ...reads, ['EXEC']],
    'an EXEC on two keys': [['MULTI'], ['SET', b, '1'], ['INCR', a], ...reads, ['EXEC']],
  };
}

for (const [name, path] of Object.entries(FORCED_PATHS)) {
  scenario(`slow runs leave the path ${name}`, async (seed) => {
    const { stage, home, tags } = await path.force(await openStage(seed, path));
    const client = await Actor.open(stage, home, 'client');
    const keyspaces: unknown[] = stage.machines.map(({ node }) => node?.server.keyspace);
    for (const [i, tag] of tags.slice(0, 3).entries()) {
      const key = `{${tag}}count`;
      for (const [count, [form, commands]] of Object.entries(formsOf(key, `{${tags[i + 1]}}other`)).entries()) {
        const calls = keyspaces.map(() => 0);
        onSlowCall = (keyspace): void => {
          calls[keyspaces.indexOf(keyspace)] = (calls[keyspaces.indexOf(keyspace)] ?? 0) + 1;
          stage.loop.elapse(1_000);
        };
        const replies = (await client.ask(commands)).map(show);
        assert.doesNotMatch(replies.join(), /-[A-Z]+ /, form);
        assert.equal(await stage.ask(home, 'GET', key), `$${count + 1}`, form);
        assert.ok(
          calls.every((made, node) => made <= (node === home ? CALLS : 0) + MOST_ELSEWHERE),
          `${form}: ${calls.join()}`,
        );
      }
    }
  });
}
