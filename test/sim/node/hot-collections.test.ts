/** Pops of many clients share an ACCEPT, and each still gets an element of its own. */

import assert from 'node:assert/strict';
import { sendPipeline } from './pipeline-schedules.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const MEMBERS = Array.from({ length: 300 }, (_, i) => `member${1000 + i}`);
const CLIENTS = 15;

scenario('concurrent pops return every member once, also those that were added in the same batch', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  const kinds = [
    { add: (member: string) => ['SADD', 's', member], pop: ['SPOP', 's'] },
    { add: (member: string) => ['ZADD', 'z', '1', member], pop: ['ZPOPMIN', 'z'] },
    { add: (member: string) => ['ZADD', 'z', '1', member], pop: ['ZPOPMAX', 'z'] },
  ];
  for (const { add, pop } of kinds) {
    const stored = MEMBERS.filter((_, i) => i % 3 > 0);
    const added = MEMBERS.filter((_, i) => i % 3 === 0);
    const first = add('');
    await stage.ask(0, ...first.slice(0, 2), ...stored.flatMap((member) => add(member).slice(2)));
    const pipelines = Array.from({ length: CLIENTS }, (_, client) =>
      added.filter((_member, i) => i % CLIENTS === client).flatMap((member) => [add(member), pop, pop, pop]),
    );
    const replies = pipelines.map((commands, client) => sendPipeline(stage, client % 3, commands));
    await stage.until(() => replies.flat().length === pipelines.flat().length, 'all are answered', 5);
    const popped = replies.flat().flatMap((reply) => /member\d+/.exec(reply) ?? []);
    assert.deepEqual(popped.sort(), MEMBERS, pop[0]);
  }
  assert.deepEqual(stage.violations, []);
});
