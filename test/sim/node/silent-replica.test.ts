/** One replica refuses a direct batch, and the other takes it but is not heard for a while. */

import assert from 'node:assert/strict';
import { sendPipeline } from './pipeline-schedules.ts';
import { distantNodes, ROUND_TRIP_MS } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';

const KEYS = ['{k}a', '{k}b', '{k}c'] as const;

/** The proposer does not hear the replica at all, and the third node only for `heardMs`. Returns all replies. */
async function contest(seed: number, heardMs: number, silentMs: number): Promise<string> {
  const stage = await distantNodes(3, seed);
  const { network, loop } = stage;
  const [refusing = 0, proposer = 0, silent = 0] = stage.replicasOf('k');
  const cut = (to: number): void => network.cut(machineName(silent), machineName(to));
  cut(proposer);
  loop.life().after(heardMs, () => cut(refusing));
  const replies = sendPipeline(
    stage,
    proposer,
    KEYS.map((key) => ['INCR', key]),
  );
  await loop.advance(0.25 * ROUND_TRIP_MS);
  const rivals = [stage.begin(refusing, 'INCRBY', KEYS[0], '10')];
  await loop.advance(0.4 * ROUND_TRIP_MS);
  rivals.push(stage.begin(silent, 'INCRBY', KEYS[1], '100'));
  await loop.advance(silentMs);
  network.mendAll();
  await stage.until(() => replies.length === KEYS.length, 'the pipeline is answered', 1);
  const others = await loop.settle(Promise.all(rivals));
  assert.deepEqual(stage.violations, []);
  return [...replies, ...others, await stage.ask(proposer, 'MGET', ...KEYS)].join(' ');
}

const ALL_ONCE = /^:(1|11) :(1|101) :1 :1[01] :10[01] \[\$11 \$101 \$1\]$/;

scenario('a contested pipeline gets its replies whenever the silent replica returns', async (seed) => {
  for (let silentMs = 60; silentMs < 260; silentMs += 8) assert.match(await contest(seed, 0, silentMs), ALL_ONCE);
});

scenario('it gets them if the replica has built on one of its writes before it fell silent', async (seed) => {
  assert.match(await contest(seed, 1.3 * ROUND_TRIP_MS, 600), ALL_ONCE);
});
