/** What needs time, several nodes or a restart: XADD IDMP, a waiting XREADGROUP CLAIM, and the cache of PFCOUNT. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('XADD IDMP may be retried at any node after UNCERTAIN, and after a restart of all nodes', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const add = (node: number, i: number): Promise<string | undefined> =>
    stage.ask(node, 'XADD', 's', 'IDMP', 'producer', `message${i}`, '*', 'n', String(i));
  const addSurely = async (node: number, i: number): Promise<string> => {
    for (let attempt = 0; attempt < 20; attempt++) {
      const reply = await add(node, i);
      if (reply?.startsWith('$') === true) return reply;
      await stage.loop.advance(200);
    }
    throw new Error(`message ${i} is never added`);
  };
  const ids = [];
  let uncertain = 0;
  for (let i = 0; i < 3; i++) {
    // The node's requests arrive, but the answers to it are lost.
    stage.isolate(i, 'in');
    if ((await add(i, i))?.startsWith('-UNCERTAIN') === true) uncertain++;
    stage.network.mendAll();
    await stage.loop.advance(3000);
    ids.push(await addSurely((i + 1) % 3, i));
  }
  assert.ok(uncertain > 0);
  for (const machine of stage.machines) machine.end('killed');
  for (const machine of stage.machines) machine.start();
  await stage.settled([0, 1, 2], 3);
  for (const [i, id] of ids.entries()) assert.equal(await addSurely((i + 2) % 3, i), id);
  assert.equal(await stage.ask(0, 'XLEN', 's'), ':3');
  assert.deepEqual(stage.violations, []);
});

for (const nodes of [1, 3]) {
  scenario(
    `a waiting XREADGROUP CLAIM gets an entry when it has become idle, or is released: ${nodes} nodes`,
    async (seed) => {
      const stage = await Stage.open({ nodes, seed });
      const read = (consumer: string, idleMs: number): Promise<string | undefined> =>
        stage.begin(nodes - 1, ...`XREADGROUP GROUP g ${consumer} BLOCK 0 CLAIM ${idleMs} STREAMS s >`.split(' '));
      await stage.ask(0, 'XGROUP', 'CREATE', 's', 'g', '0', 'MKSTREAM');
      // The first gets the new entry; the second, which already waits, gets it 1.5 s later.
      const both = Promise.all([read('first', 1500), stage.loop.advance(10).then(() => read('second', 1500))]);
      await stage.loop.advance(100);
      await stage.ask(0, 'XADD', 's', '1-1', 'a', 'b');
      const [fresh, claimed] = await stage.loop.settle(both);
      assert.match(fresh ?? '', /:0 :0\]/);
      const idleMs = Number(/:(\d+) :1\]/.exec(claimed ?? '')?.[1]);
      assert.ok(idleMs >= 1500 && idleMs < (nodes === 1 ? 1600 : 2700), claimed);

      const released = read('third', 3_600_000);
      await stage.loop.advance(500);
      assert.equal(await stage.ask(0, 'XNACK', 's', 'g', 'SILENT', 'IDS', '1', '1-1'), ':1');
      assert.match((await stage.loop.settle(released)) ?? '', /1-1.* :1\]/);
    },
  );

  scenario(`PFCOUNT stores its count in the header, unless the client watches keys: ${nodes} nodes`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    const isStale = (): Promise<string | undefined> => stage.ask(0, 'GETBIT', 'h', String(15 * 8));
    await stage.ask(0, 'PFADD', 'h', 'a', 'b', 'c');
    assert.equal(await isStale(), ':1');
    const watched = [['WATCH', 'h'], ['PFCOUNT', 'h'], ['PING'], ['MULTI'], ['PFCOUNT', 'h'], ['EXEC']];
    assert.equal(await stage.askAll(nodes - 1, watched), '[:3]');
    assert.equal(await stage.askAll(nodes - 1, [['PFCOUNT', 'h']]), ':3');
    await stage.loop.advance(50);
    assert.equal(await isStale(), ':0');
    await stage.ask(0, 'PFADD', 'h', 'd');
    assert.equal(await isStale(), ':1');
    assert.equal(await stage.ask(0, 'PFCOUNT', 'h'), ':4');
  });
}
