import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Args } from '../../src/commands/args.ts';
import { failedRun, Run } from '../../src/dispatch/effects/run.ts';
import { SentScripts } from '../../src/routing/sent-scripts.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

void test('a script is sent whole until the member has run it, and again when it lacks it', () => {
  const { server, dispatcher } = new FakeCluster({ nodes: 1 }).node(1);
  const { sha } = server.scripts.load(Buffer.from('return 1'));
  const command = dispatcher.table.get('evalsha');
  assert.ok(command !== undefined);
  const call = { command, args: Args.of('evalsha', sha, '0'), database: 0 };
  const sent = new SentScripts(server.scripts, dispatcher.table);
  const names = (member: number): string[] =>
    sent
      .senderTo(member)([call, call])
      .map((each) => each.command.name);
  assert.deepEqual(names(2), ['eval', 'evalsha'], 'once in a transaction');
  assert.equal(sent.senderTo(2)([call])[0]?.args.text(1), 'return 1');
  const one = [new Run(1)];
  sent.ran(2, [call], one);
  assert.deepEqual(names(2), ['evalsha', 'evalsha']);
  assert.deepEqual(names(3), ['eval', 'evalsha'], 'another member');
  const lacks = [failedRun('NOSCRIPT No matching script. Please use EVAL.')];
  assert.equal(sent.isMissing(2, one), false);
  assert.equal(sent.isMissing(2, lacks), true);
  assert.deepEqual(names(2), ['eval', 'evalsha']);
  sent.ran(2, [call], lacks);
  assert.equal(sent.isMissing(2, lacks), false, 'it was sent whole: nobody has it');
});
