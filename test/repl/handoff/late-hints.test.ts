/** What becomes of a write that only a hint has, once its replicas refuse its version. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LateHint } from '../../../src/repl/handoff/hints.ts';
import { Ledger } from '../../../src/repl/eventual/ledger.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { LateHints, type LateHintsOptions } from '../../../src/repl/handoff/late-hints.ts';
import { silent } from '../../support/silent-log.ts';
import { ballot, rowOf, stringState } from '../replica-bench.ts';
import { PURGE } from '../../../src/repl/purge/purge.ts';
import { wire } from '../../../src/util/wire.ts';
import { type AskScript, scriptedPeers } from '../../support/scripted-peers.ts';

const row = rowOf('a');
const hint: LateHint = { row, version: ballot(5), state: stringState('late', ballot(5)) };

/** Brings the hint where the target has this floor (undefined: it does not answer) and the row has this state. */
function bring(
  floor: number | undefined,
  found: Uint8Array | undefined,
  { passed, ledger }: { passed: number | undefined; ledger: Ledger } = { passed: 0, ledger: new Ledger() },
): { isDone: boolean; state: unknown } {
  const seen: { isDone?: boolean; state: unknown } = { state: found };
  const coordinator = {
    nowMs: () => 0,
    changeHead: (_row, change, _deadlineMs, done) => {
      const { state, reply } = change(found, ballot(9));
      seen.state = state;
      done({ kind: 'done', reply, version: ballot(9) });
    },
  } satisfies LateHintsOptions['coordinator'];
  const ask: AskScript = (_to, { method }, answered) => {
    assert.equal(method, PURGE.number);
    answered(floor === undefined ? undefined : wire.u64.encode(floor));
  };
  const late = new LateHints({
    env: { clock: { wallMs: () => 0, monotonicUs: () => 0 }, log: silent },
    weakWrites: { announce() {}, passed },
    ledger,
    coordinator,
    peers: scriptedPeers(ask),
    view: { topology: undefined, replicas: () => assert.fail('no owners are needed'), isHealthy: () => true, self: 1 },
    floorOf: () => 0,
  });
  late.bring(2, hint, (isDone) => (seen.isDone = isDone));
  return { isDone: seen.isDone === true, state: seen.state };
}

void test('it is made, unless something was written later', () => {
  assert.deepEqual(bring(0, undefined), { isDone: true, state: hint.state });
  assert.deepEqual(bring(0, deletedRowState(ballot(4))), { isDone: true, state: hint.state });
  const newer = stringState('newer', ballot(6));
  assert.deepEqual(bring(0, newer), { isDone: true, state: newer });
});

void test('it is not made if its row may be gone already, nor while that cannot be told', () => {
  assert.deepEqual(bring(ballot(5).stamp, undefined), { isDone: true, state: undefined });
  assert.deepEqual(bring(undefined, undefined), { isDone: false, state: undefined });
});

void test('where a purge has passed its node it makes no row, and is in the ledger once; an older row it overwrites', () => {
  const ledger = new Ledger();
  const passed = ballot(5).stamp;
  for (let i = 0; i < 2; i++)
    assert.deepEqual(bring(0, undefined, { passed, ledger }), { isDone: true, state: undefined });
  const older = stringState('older', ballot(4));
  assert.deepEqual(bring(passed, older, { passed, ledger }), { isDone: true, state: hint.state });
  assert.deepEqual(
    ledger.entries().map(({ version }) => version),
    [hint.version],
  );
  assert.deepEqual(bring(0, undefined, { passed: undefined, ledger }), { isDone: false, state: undefined });
});
