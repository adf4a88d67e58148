/** The consumers of a group that wait at one node are served in their order of arrival, whenever the entry is added. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const LAG_US = 3_000;

/** The entry is added at each of these times after the write that makes the consumers try in vain. Their tries take as long. */
const DELAYS_MS = Array.from({ length: 12 }, (_, i) => 3 * i);

async function open(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  for (const from of stage.machines) for (const to of stage.machines) stage.network.lag(from.name, to.name, LAG_US);
  return stage;
}

/** Blocks a consumer at the first node, and returns its replies. */
async function consumer(stage: Stage, words: string): Promise<readonly ReplyText[]> {
  const replies = sendPipeline(stage, 0, [`XREADGROUP GROUP ${words}`.split(' ')]);
  await stage.loop.advance(100);
  assert.deepEqual(replies, []);
  return replies;
}

for (const [stirred, how] of [
  ['jobs', 'the same stream'],
  ['mails', 'another stream of the first consumer'],
] as const) {
  scenario(`the first consumer gets an entry that follows a write to ${how}`, async (seed) => {
    const stage = await open(seed);
    for (const delayMs of DELAYS_MS) {
      const keys = { jobs: `jobs${delayMs}`, mails: `mails${delayMs}` };
      for (const key of Object.values(keys)) await stage.ask(1, 'XGROUP', 'CREATE', key, 'team', '$', 'MKSTREAM');
      const consumers = [
        await consumer(stage, `team first BLOCK 0 STREAMS ${keys.jobs} ${keys.mails} > >`),
        await consumer(stage, `team second BLOCK 0 STREAMS ${keys.jobs} >`),
        await consumer(stage, `team third BLOCK 0 STREAMS ${keys.jobs} >`),
      ];
      sendPipeline(stage, 1, [['XGROUP', 'CREATE', keys[stirred], 'other', '$']]);
      await stage.loop.advance(delayMs);
      for (const [i, replies] of consumers.entries()) {
        await stage.ask(1, 'XADD', keys.jobs, `${i + 1}-1`, 'field', 'value');
        await stage.until(() => consumers.flat().length > i, 'a consumer is served', 1);
        assert.match(replies[0] ?? 'still blocked', new RegExp(`${i + 1}-1`), `consumer ${i} after ${delayMs} ms`);
      }
    }
  });
}

scenario('a group that has nothing holds up neither another group nor a consumer that claims', async (seed) => {
  const stage = await open(seed);
  await stage.ask(1, 'XGROUP', 'CREATE', 'jobs', 'late', '5-0', 'MKSTREAM');
  await stage.ask(1, 'XGROUP', 'CREATE', 'jobs', 'team', '$');
  const late = await consumer(stage, 'late only BLOCK 0 STREAMS jobs >');
  const first = await consumer(stage, 'team first BLOCK 0 STREAMS jobs >');
  const second = await consumer(stage, 'team second BLOCK 0 STREAMS jobs >');
  const claiming = await consumer(stage, 'team third BLOCK 0 CLAIM 500 STREAMS jobs >');
  await stage.ask(1, 'XADD', 'jobs', '1-1', 'field', 'value');
  await stage.until(() => claiming.length > 0, 'the idle entry is claimed');
  for (const replies of [first, claiming]) assert.match(must(replies[0], 'a reply'), /1-1/);
  assert.deepEqual([late, second], [[], []]);
});
