/** `kvorum --help` and its topics. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { optionGroups } from '../../src/config/option-groups.ts';
import { parseCommandLine } from '../../src/cli/cli.ts';
import { helpText } from '../../src/cli/help.ts';
import { subcommands } from '../../src/cli/subcommands.ts';

function flagsIn(help: string): string[] {
  return help.match(/(?<=^ +--)[\w-]+/gm) ?? [];
}

test('the help fits on a screen of 80 by 24, and leads to that of every subcommand', async () => {
  const help = await helpText(undefined, 80);
  assert.ok(help.split('\n').length < 24);
  assert.doesNotMatch(help, /.{81}/);
  for (const { name } of subcommands) {
    assert.ok(help.includes(`\n  ${name} `), name);
    assert.deepEqual(parseCommandLine(['--help', name]), parseCommandLine([name, '--help']));
  }
});

test('a topic lists its own directives, and a pipe gets those of all topics', async () => {
  for (const { topic, names } of optionGroups) {
    assert.deepEqual(parseCommandLine(['--help', topic]), { kind: 'help', topic });
    assert.deepEqual(parseCommandLine([topic, '--help']), { kind: 'help', topic });
    assert.deepEqual(flagsIn(await helpText(topic, 80)), names);
  }
  const all = optionGroups.flatMap(({ names }) => names);
  assert.deepEqual(flagsIn(await helpText('directives', 80)), all);
  const withReleased = all.flatMap((name) => (name === 'cluster-leases' ? [name, 'cluster-journals'] : [name]));
  assert.deepEqual(flagsIn(await helpText(undefined, undefined)), withReleased);
});
