/** What a leaseholder does with a round whose outcome is unknown. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import type { RowTask } from '../../../src/repl/coordinator/row-tasks.ts';
import type { LeaseEvent } from '../../../src/repl/lease/lease-core.ts';
import { Leaseholder, type LeaseholderDeps } from '../../../src/repl/lease/leaseholder.ts';
import { encodeJournal } from '../../../src/repl/replica/journal-state.ts';

const ID = { stamp: 5, actor: 1 };
const BALLOT = { stamp: 9, actor: 1 };
const JOURNAL = { isOpen: true, isWide: true, id: ID, chosen: ZERO_VERSION, discarded: [], past: [], last: undefined };
const ROW = '\0\x07\0key\0';

/** Lets one round write a row in slot 7 and end as `uncertain`. Returns what the leaseholder has done from the start. */
function afterUncertainRound(coveredSlots: readonly number[]): string[] {
  const done: string[] = [];
  const proposed: RowTask[] = [];
  const deps = {
    home: 0,
    core: { mayStartRound: true, countWrite: () => {}, standingOf: () => 'ours' },
    step: ({ kind }: LeaseEvent) => done.push(kind),
    submit: (_row: string, round: RowTask) => {
      proposed.push(round);
      done.push('proposed');
    },
    stillCovers: (slot: number) => coveredSlots.includes(slot),
    isSuperseded: () => false,
    past: () => [],
    held: () => ({ version: ZERO_VERSION, value: undefined }),
    interest: { watched: (_row: string, task: RowTask) => task },
    atTickEnd: (run: () => void) => run(),
    nowMs: () => 0,
  };
  const write: RowTask = {
    elements: 'none',
    nextState: (_state, ballot) => deletedRowState(ballot),
    done: ({ kind }) => void done.push(`write ${kind}`),
  };
  new Leaseholder(deps as unknown as LeaseholderDeps).change(ROW, write, 1_000);
  const [round] = proposed;
  assert.ok(round !== undefined);
  round.nextState(encodeJournal(JOURNAL, ID), BALLOT, (state) => state);
  round.done({ kind: 'uncertain' });
  return done;
}

void test('the round looks for its entry in the journal, although other slots have begun to move', () => {
  assert.deepEqual(afterUncertainRound([7]), ['round-started', 'proposed', 'proposed']);
});

void test('the round is left to a revocation at once if the slot that it writes has begun to move', () => {
  assert.deepEqual(afterUncertainRound([0]), ['round-started', 'proposed', 'round-abandoned', 'write uncertain']);
});
