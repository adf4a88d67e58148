/** A forwarded change of a large collection, which runs on the cells of the coordinator's own store. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listCommands } from '../../src/commands/collections/list.ts';
import type { AnyCommand } from '../../src/dispatch/client.ts';
import { NotChosen } from '../../src/repl/coordinator/learner-reply.ts';
import { runsOf } from '../../src/dispatch/effects/run.ts';
import { ByteReader } from '../../src/util/byte-cursor.ts';
import { outcomeOnRow } from '../../src/routing/codecs/forward-codec.ts';
import { RowHandler } from '../../src/routing/row-handler.ts';
import { Following } from '../../src/dispatch/following.ts';
import { ForwardedChange } from '../../src/routing/forwarded-change.ts';
import { lookup } from '../../src/engine/store.ts';
import { Keyspace } from '../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { isDelta } from '../../src/keyspace/state/row-state.ts';
import {
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  benchReplica,
  BenchView,
  rowOf,
  threeMembers,
} from '../repl/replica-bench.ts';
import { argsOf, CommandRunner, show } from '../support/command-runner.ts';
import { MemoryStore } from '../support/memory-store.ts';

const ROW = rowOf('key');

/** What the engine does with memory that nobody may read any more. */
function overwriteAll(store: MemoryStore): void {
  const cursor = store.cursor({});
  while (cursor.next() === lookup.FOUND) {
    const memory: Uint8Array = cursor.value;
    memory.fill(0xdd);
  }
  cursor.close();
}

void test('replies of a change that waits for its replicas are in memory of their own', () => {
  const store = new MemoryStore();
  const replica = benchReplica(store, new BenchView(threeMembers()));
  const keyspace = new Keyspace({ store, state: new KeyspaceState(), hlc: benchClock(), actor: 1 });
  const { client: standIn, server } = new CommandRunner();
  const clock = { wallMs: () => BENCH_MS, monotonicUs: () => 0 };
  const handler = new RowHandler({
    following: new Following(keyspace.hooks, () => {}),
    keyspace,
    env: { ...server.env, clock },
    notify: server.notify,
    collector: server.collector,
    machine: server.machine,
  });
  const call = (...words: string[]) => {
    const command = listCommands.find(({ name }) => name === words[0]) as AnyCommand;
    return { command, args: argsOf(words), database: 0 };
  };
  const values = Array.from({ length: 200 }, (_, i) => `value number ${i}`);
  const { state } = handler.runOnRow(call('rpush', 'key', ...values), standIn, ROW, undefined, ballot(1));
  askNow(replica, { kind: 'accept', row: ROW, ballot: ballot(1), value: state, next: ballot(1) });
  const here = replica.held(ROW)?.value as Uint8Array;
  assert.ok(isDelta(here));
  const answers: unknown[] = [];
  const host = {
    handler,
    standIn,
    transactions: { whenUnlocked: () => assert.fail('there are no locks') },
    submit: () => assert.fail('a change runs once'),
    release: () => undefined,
    postponement: () => assert.fail('no request is tracked'),
    publisher: server.publisher,
    forwarder: { outcomes: undefined, passed: undefined },
    notChosen: new NotChosen(0),
  };
  const begin = (exec: boolean, ...calls: [ReturnType<typeof call>, ...ReturnType<typeof call>[]]): ForwardedChange => {
    const answer = (payload: Uint8Array): void => {
      const outcome = outcomeOnRow(
        new ByteReader(payload).compact(true),
        { keys: [ROW], stats: server.stats.commands },
        exec,
      );
      answers.push(outcome.kind === 'done' ? runsOf(outcome.result).map(({ reply }) => show(reply)) : outcome.kind);
    };
    const request = { row: ROW, isResp3: false, isExec: exec, isCompact: true, learner: 0, marks: [] };
    const run = new ForwardedChange(host, { request, calls, deadlineMs: 0, tracked: undefined, answer });
    run.nextState(here, ballot(2));
    return run;
  };
  const runs = [begin(false, call('lpop', 'key')), begin(true, call('lindex', 'key', '7'), call('rpop', 'key'))];
  overwriteAll(store);
  for (const run of runs) run.done({ kind: 'done', reply: undefined, version: ballot(2) });
  assert.deepEqual(answers, [['value number 0'], ['value number 7', 'value number 199']]);
});
