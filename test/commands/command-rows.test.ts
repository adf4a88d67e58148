/** What a row of the table must say of its command. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import type { CommandRow } from '../../src/commands/command.ts';
import { noEvents } from '../../src/commands/events.ts';
import { CommandTable } from '../../src/commands/table.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { transactionCommands } from '../../src/dispatch/transaction.ts';
import { commandsOfNode } from '../support/node-commands.ts';

const { server } = new CommandRunner();
const rows = [...commandsOfNode(server), ...transactionCommands(server, () => null)];
const byName = new Map<string, CommandRow>(
  rows.flatMap((row) => [
    [row.name, row],
    ...(row.subcommands ?? []).map((sub): [string, CommandRow] => [`${row.name}|${sub.name}`, sub]),
  ]),
);

void test('a command that takes words without saying their syntax is refused at the start', () => {
  const { syntax: _, ...forgotten } = byName.get('get') as CommandRow;
  assert.throws(() => new CommandTable([forgotten]), /get takes arguments, so it must declare their syntax/);
  assert.equal(new CommandTable([{ ...forgotten, arity: 1 }]).rows.length, 1);
});

void test('a command whose flags and access disagree is refused at the start', () => {
  const append = byName.get('append') as CommandRow;
  assert.throws(
    () => new CommandTable([{ ...append, access: 'read' }]),
    /append must have the write flag if it writes keys/,
  );
  assert.throws(
    () => new CommandTable([{ ...append, flags: ['denyoom'] }]),
    /append must have the write flag if it writes keys/,
  );
});

void test('a command that writes keys without saying which events it has is refused at the start', () => {
  const set = byName.get('set') as CommandRow;
  const { events: _, ...forgotten } = set;
  assert.throws(() => new CommandTable([forgotten]), /set writes keys, so it must declare its keyspace events/);
  assert.equal(new CommandTable([{ ...forgotten, events: noEvents }]).rows.length, 1);
});
