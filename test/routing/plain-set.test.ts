/** SET has a short way through the handler of rows with several replicas: it makes the same state as the long one. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { plainStringCommands } from '../../src/commands/strings/string-plain.ts';
import { OK } from '../../src/commands/reply.ts';
import { rowType } from '../../src/keyspace/rows/head.ts';
import { Keyspace } from '../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { deletedRowState, encodeRowState } from '../../src/keyspace/state/row-state.ts';
import { RowHandler } from '../../src/routing/row-handler.ts';
import { Following } from '../../src/dispatch/following.ts';
import type { AnyCommand } from '../../src/dispatch/client.ts';
import { ballot, BENCH_MS, benchClock, rowOf, stringState } from '../repl/replica-bench.ts';
import { argsOf, CommandRunner } from '../support/command-runner.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { NO_ROW_POLICIES } from '../../src/keyspace/state/row-policies.ts';

const ROW = rowOf('key');

void test('the state of a SET is the same by both ways', () => {
  const keyspace = new Keyspace({ store: new MemoryStore(), state: new KeyspaceState(), hlc: benchClock(), actor: 1 });
  const { client, server } = new CommandRunner();
  const clock = { wallMs: () => BENCH_MS, monotonicUs: () => 0 };
  const policies = { ...NO_ROW_POLICIES };
  const handler = new RowHandler(
    {
      following: new Following(keyspace.hooks, () => {}),
      keyspace,
      env: { ...server.env, clock },
      notify: server.notify,
      collector: server.collector,
      machine: server.machine,
    },
    undefined,
    policies,
  );
  const command = plainStringCommands.find(({ name }) => name === 'set') as AnyCommand;
  const before = [
    undefined,
    deletedRowState(ballot(1)),
    stringState('old', ballot(1)),
    stringState('expires', ballot(1), BENCH_MS + 5),
    stringState('has expired', ballot(1), BENCH_MS - 5),
    encodeRowState({ type: rowType.HASH, expiresAtMs: 0, modified: ballot(1), value: Buffer.from([0, 0, 0, 0]) }),
  ];
  for (const state of before) {
    for (const value of ['', 'v', 'x'.repeat(100), 'y'.repeat(1024), 'z'.repeat(1025)]) {
      const call = { command, args: argsOf(['set', 'key', value]), database: 0 };
      const made = [false, true].map((shapesWrites) => {
        policies.shapesWrites = shapesWrites;
        const { ran, state: after } = handler.runOnRow(call, client, ROW, state, ballot(7));
        assert.equal(ran.reply, OK);
        return { ran, after: Buffer.from(after as Uint8Array) };
      });
      assert.deepEqual(made[0], made[1]);
    }
  }
});
