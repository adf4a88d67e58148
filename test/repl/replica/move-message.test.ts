/** The claims for which a replica keeps a move waiting. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { ClaimSet, ClaimTable } from '../../../src/repl/replica/claim-table.ts';
import { answerMove, type MoveQuestion, YES } from '../../../src/repl/replica/move-message.ts';
import { slotRanges } from '../../../src/repl/replica/slot-list.ts';
import { rowOf } from '../replica-bench.ts';

const EPOCH = 7;
const BALLOT = { stamp: 100, actor: 1 };
const ROW = rowOf('claimed');
const slots = slotRanges([slotOfRow(ROW)]);

async function agrees(question: MoveQuestion, claimEpoch: number): Promise<boolean> {
  const claims = new ClaimTable();
  const set = new ClaimSet(BALLOT, 600, false, claimEpoch);
  claims.open(set);
  claims.seize(set, ROW, true);
  const answer = await answerMove(question, EPOCH, EPOCH, {
    claims,
    recall: { votes: () => true },
    journals: { endWide: () => true },
    hasUploadBefore: () => false,
    highestPromise: () => ZERO_VERSION,
    raisePromises: () => true,
    isInherited: () => false,
    sync: () => Promise.resolve(),
  });
  return answer[0] === YES;
}

void test('the fence waits only for claims in its slots from before the move', async () => {
  assert.equal(await agrees({ kind: 'fence', slots }, EPOCH - 1), false);
  assert.equal(await agrees({ kind: 'fence', slots }, EPOCH), true);
  assert.equal(await agrees({ kind: 'fence', slots: slotRanges([slotOfRow(ROW) + 1]) }, EPOCH - 1), true);
});

void test('promises are not raised above the ballot of a claim', async () => {
  assert.equal(await agrees({ kind: 'raise', slots, version: { stamp: 101, actor: 2 } }, EPOCH), false);
  assert.equal(await agrees({ kind: 'raise', slots, version: { stamp: 99, actor: 2 } }, EPOCH), true);
});
