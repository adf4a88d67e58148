/** Strings in pieces where a cluster treats strings specially: the feature switch, levels below quorum, and siblings. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import type { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { insist, machineAt } from './restart-steps.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Long enough for failure detection, or for the delivery of hints. */
const NOTICED_MS = 2_000;

/** Far more than a state may hold. */
const HIGH_BIT = '4000000000';

const FILLER = '.'.repeat(3_000);

function keyspaceOf(stage: Stage, index: number): Keyspace {
  return must(machineAt(stage, index).node, 'the node is running').server.keyspace;
}

function isInPieces(stage: Stage, index: number, key: string): boolean {
  const view = keyspaceOf(stage, index).newView();
  view.begin(0, 0);
  return view.row(Buffer.from(key)).isInPieces;
}

/** A cluster in which FILLER is long enough for pieces. */
async function open(nodes: number, seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed });
  // A feature can be switched on only after all members have announced their capabilities.
  await stage.loop.advance(1_000);
  for (const index of stage.machines.keys())
    keyspaceOf(stage, index).pieceSizes = { pieceBytes: 256, wholeBytes: 2_000 };
  return stage;
}

async function switchOn(stage: Stage): Promise<void> {
  for (const index of stage.machines.keys()) {
    assert.equal(await stage.loop.settle(keyspaceOf(stage, index).features.enable('string-pieces')), undefined);
  }
}

scenario('the first SETBIT with a high offset waits for the feature, on every path', async (seed) => {
  const stage = await open(3, seed);
  const replies = [...stage.machines.keys()].map((index) => stage.begin(index, 'SETBIT', 'k', HIGH_BIT, '1'));
  assert.deepEqual((await stage.loop.settle(Promise.all(replies))).toSorted(), [':0', ':1', ':1']);
  for (const index of stage.machines.keys()) assert.equal(await stage.ask(index, 'BITPOS', 'k', '1'), `:${HIGH_BIT}`);
  assert.deepEqual(stage.violations, []);
});

scenario('an overwrite below quorum does not wait for the feature', async (seed) => {
  const stage = await open(3, seed);
  stage.isolate(0, 'both');
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'k', FILLER), '+OK');
  assert.equal(isInPieces(stage, 0, 'k'), false);
  stage.network.mendAll();
  await stage.loop.advance(NOTICED_MS);
  assert.equal(await insist(stage, 0, 'EXPIRE', 'k', '100'), ':1');
  await stage.loop.advance(100);
  assert.equal(isInPieces(stage, 0, 'k'), true, 'a new deadline moves it into pieces');
  assert.equal(await stage.ask(1, 'GET', 'k'), `$${FILLER}`);
  assert.deepEqual(stage.violations, []);
});

scenario('the last write wins between strings in pieces, and the loser is in the ledger', async (seed) => {
  const stage = await open(3, seed);
  await switchOn(stage);
  stage.isolate(0, 'both');
  await stage.loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'k', `loser${FILLER}`), '+OK');
  assert.equal(isInPieces(stage, 0, 'k'), true);
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'GET', 'k'), `$loser${FILLER}`);
  await stage.loop.advance(10);
  assert.equal(await stage.ask(1, 'SET', 'k', `winner${FILLER}`), '+OK');
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'alone', `alone${FILLER}`), '+OK');
  stage.network.mendAll();
  await stage.loop.advance(2 * NOTICED_MS);
  assert.equal(await insist(stage, 2, 'APPEND', 'alone', '!'), `:${FILLER.length + 6}`);
  await stage.loop.advance(100);
  for (const index of stage.machines.keys()) {
    assert.equal(await stage.ask(index, 'KV.WITH', 'one', 'GET', 'k'), `$winner${FILLER}`);
    assert.equal(await stage.ask(index, 'KV.WITH', 'one', 'GET', 'alone'), `$alone${FILLER}!`);
  }
  assert.match((await stage.ask(0, 'KV.LEDGER')) ?? '', /\$loser\.{200}/);
  assert.deepEqual(stage.violations, []);
});

scenario('a node without a copy reads a string in pieces from the only replica that is left', async (seed) => {
  const stage = await open(5, seed);
  await switchOn(stage);
  const [left, ...lost] = stage.replicasOf('k');
  const other = must(
    [...stage.machines.keys()].find((index) => index !== left && !lost.includes(index)),
    'a node',
  );
  assert.equal(await stage.ask(other, 'KV.WITH', 'all', 'SET', 'k', `start${FILLER}`), '+OK');
  assert.match((await stage.ask(other, 'KV.RANGE', '-', '+', 'WITHVALUES')) ?? '', /\$start\.{3000}/);
  assert.match((await stage.ask(other, 'SCAN', '0', 'TYPE', 'string', 'COUNT', '100000')) ?? '', /\$k/);
  for (const index of lost) machineAt(stage, index).end('killed');
  await stage.loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(other, 'KV.WITH', 'one', 'GETRANGE', 'k', '0', '5'), '$start.');
  assert.deepEqual(stage.violations, []);
});

scenario('a string in pieces becomes the first sibling once its policy keeps them', async (seed) => {
  const stage = await open(3, seed);
  await switchOn(stage);
  for (const key of ['cart:a', 'cart:b', 'plain']) assert.equal(await stage.ask(0, 'SET', key, `old${FILLER}`), '+OK');
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'), '+OK');
  await stage.loop.advance(NOTICED_MS);
  assert.doesNotMatch(await insist(stage, 1, 'KV.SET', 'cart:a', '', `new${FILLER}`), /^-/);
  assert.match((await stage.ask(2, 'KV.GET', 'cart:a')) ?? '', /\$new\.{3000}.*\$old\.{3000}/);
  assert.equal(await stage.ask(1, 'SETRANGE', 'cart:b', '0', 'c'), `:${FILLER.length + 3}`);
  assert.equal(await stage.ask(1, 'COPY', 'plain', 'cart:c'), ':1');
  assert.equal(await stage.ask(2, 'GET', 'cart:b'), `$cld${FILLER}`);
  assert.equal(await stage.ask(2, 'GET', 'cart:c'), `$old${FILLER}`);
  await stage.loop.advance(100);
  const keys = ['cart:a', 'cart:b', 'cart:c', 'plain'];
  assert.deepEqual(
    keys.filter((key) => isInPieces(stage, 0, key)),
    ['plain'],
  );
  assert.match((await stage.ask(0, 'SETBIT', 'cart:b', HIGH_BIT, '1')) ?? '', /^-.*31 MiB/);
  assert.deepEqual(stage.violations, []);
});
