/** The two command references have a section for every KV.* command, and their examples work on a real cluster. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { splitWords } from '../../src/config/config-file.ts';
import { readTable } from '../../src/engine/manifest/manifest.ts';
import { VarintReader } from '../../src/engine/varint.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespMap, RespSet, RespSimple, type RespValue } from '../support/resp-decoder.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const pages = ['commands', 'internal-commands'].map((name) => readFileSync(`${root}docs/${name}.md`, 'utf8'));
const page = pages.join('\n');

/** The text of each section, by its heading. */
const sections = new Map(
  page.split(/^#{2,3} /m).map((section) => [section.slice(0, section.indexOf('\n')), section] as const),
);

/** A section without ACL categories has those of its command, or those at the top of its page. */
function categoriesOf(heading: string): string[] {
  const [top] = pages.find((each) => each.includes(`## ${heading}\n`))?.split('\n## ') ?? [];
  const texts = [sections.get(heading), sections.get(heading.replace(/ .*/, '')), top];
  return /\*\*ACL categories:\*\*(.*)/.exec(texts.join('\n'))?.[1]?.match(/@\w+/g) ?? [];
}

function blocksIn(text: string, language: string): string[] {
  return [...text.matchAll(new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, 'gms'))].map((match) => match[1] ?? '');
}

function textOf(value: RespValue | undefined): string {
  if (value instanceof RespSimple) return value.text;
  assert.ok(typeof value === 'string' || value instanceof Buffer);
  return value.toString();
}

function itemsOf(value: RespValue | undefined): RespValue[] {
  if (value instanceof RespSet) return value.members;
  assert.ok(Array.isArray(value));
  return value;
}

function fieldOf(map: RespValue, name: string): RespValue | undefined {
  assert.ok(map instanceof RespMap);
  return map.entries.find(([key]) => textOf(key) === name)?.[1];
}

/** The names of all map fields in a reply, at any depth. */
function fieldNamesIn(reply: RespValue): string[] {
  if (reply instanceof RespMap) return reply.entries.flatMap(([key, value]) => [textOf(key), ...fieldNamesIn(value)]);
  return Array.isArray(reply) ? reply.flatMap(fieldNamesIn) : [];
}

/** A reply of one line as redis-cli prints it, without quotes. */
function lineOf(reply: RespValue): string {
  if (reply instanceof RespError) return `(error) ${reply.message}`;
  if (typeof reply === 'boolean') return `(${reply})`;
  if (typeof reply === 'number') return `(integer) ${reply}`;
  if (Array.isArray(reply) && reply.length === 0) return '(empty array)';
  return textOf(reply);
}

/** Of a reply of one line, the text up to any `…` must match. Of a longer one, the fields shown must exist. */
function assertShown(command: string, reply: RespValue, shown: string): void {
  if (reply instanceof RespError && !shown.startsWith('(error)')) assert.fail(`${command}: ${reply.message}`);
  if (shown === '…') return;
  if (shown.includes('\n')) {
    const names = fieldNamesIn(reply);
    for (const [, name = ''] of shown.matchAll(/"([\w-]+)" =>/g))
      assert.ok(names.includes(name), `${command}: ${name}`);
    return;
  }
  const [start = '', omitted] = shown.replaceAll('"', '').split('…');
  assert.equal(omitted === undefined ? lineOf(reply) : lineOf(reply).slice(0, start.length), start, command);
}

function firstTableIn(snapshot: RespValue): number {
  return readTable(new VarintReader(itemsOf(fieldOf(snapshot, 'tables'))[0] as Buffer)).table.number;
}

/** For each command whose reply later examples use: the placeholder, and how to get its value from the reply. */
const PLACEHOLDERS: readonly (readonly [command: string, name: string, valueIn: (reply: RespValue) => unknown])[] = [
  ['KV.TOKEN', '<token>', (reply) => reply],
  ['KV.GET', '<context>', (reply) => fieldOf(reply, 'context')],
  ['KV.BACKUP TAKE', '<name>', (reply) => itemsOf(reply)[0]],
  ['KV.BACKUP TABLES', '<table>', firstTableIn],
  ['DUMP template', '<payload>', (reply) => reply],
  ['DUMP part', '<elements>', (reply) => reply],
];

let cluster: ClusterProcess;
let clients: RawClient[] = [];
let client: RawClient;

before(async () => {
  // Policies and siblings need a cluster. Two nodes are enough, and start faster than three.
  cluster = await startCluster({ nodes: 2, flags: ['--request-timeout', '30000'] });
  clients = await Promise.all(cluster.nodes.map(({ port }) => RawClient.connect({ port, bulk: 'buffer' })));
  await Promise.all(clients.map((each) => each.call('HELLO', 3)));
  client = clients[0] as RawClient;
});

after(async () => {
  await Promise.all(clients.map((each) => each.close()));
  await cluster.stop();
});

/** Waits until all nodes have the same policies, as the page tells its readers to. */
async function policiesHaveSpread(): Promise<void> {
  for (let tries = 0; tries < 3_000; tries++) {
    const lists = await Promise.all(clients.map((each) => each.callRaw('KV.POLICY', 'LIST')));
    if (new Set(lists.map(String)).size === 1) return;
    await sleep(10);
  }
  assert.fail('the nodes do not agree on the policies');
}

test('every KV.* command and subcommand has a complete section, with its ACL categories', async () => {
  const names = itemsOf(await client.call('COMMAND', 'LIST', 'FILTERBY', 'PATTERN', 'kv.*'))
    .map(textOf)
    .filter((name) => !name.endsWith('|help'));
  const headingOf = (name: string): string => name.toUpperCase().replace('|', ' ');
  const documented = [...sections.keys()].filter((heading) => heading.startsWith('KV.'));
  assert.deepEqual(documented.sort(), names.map(headingOf).sort());

  for (const name of names.filter((each) => !names.some((other) => other.startsWith(`${each}|`)))) {
    const heading = headingOf(name);
    const section = sections.get(heading) ?? '';
    for (const part of [`\`\`\`\n${heading}`, '**Reply:**', '**Errors:**', `\n> ${heading}`]) {
      assert.ok(section.includes(part), `${heading} lacks ${part}`);
    }
    const info = itemsOf(itemsOf(await client.call('COMMAND', 'INFO', name))[0]);
    const categories = categoriesOf(heading);
    assert.deepEqual([...categories].sort(), itemsOf(info[6]).map(textOf).sort(), heading);
  }
});

test('the redis-cli examples get the replies that they show', async () => {
  const values = new Map<string, Word>();
  const steps = blocksIn(page, 'console').flatMap((block) => block.split(/^> /m).slice(1));
  assert.ok(steps.length > 30);
  for (const step of steps) {
    const [command = '', ...shown] = step.trimEnd().split('\n');
    const reply = await client.call(...(splitWords(command) ?? []).map((word) => values.get(word) ?? word));
    assertShown(command, reply, shown.join('\n'));
    for (const [start, name, valueIn] of PLACEHOLDERS) {
      if (command.startsWith(start) && !values.has(name)) values.set(name, valueIn(reply) as Word);
    }
    if (command.startsWith('KV.POLICY')) await policiesHaveSpread();
  }
});

for (const library of ['ioredis', 'node-redis']) {
  test(`the example for ${library} prints what its comments say`, async () => {
    await client.call('KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'SIBLINGS');
    await policiesHaveSpread();
    const [program = ''] = blocksIn(sections.get(library) ?? '', 'js');
    const expected = [...program.matchAll(/\/\/ => (.*)/g)].map((match) => match[1]);
    const env = { REDIS_URL: `redis://127.0.0.1:${cluster.node(0).port}` };
    const flags = ['--input-type=module', '--eval', program];
    const { stdout } = await promisify(execFile)(process.execPath, flags, { cwd: root, env, timeout: 120_000 });
    assert.deepEqual(stdout.trimEnd().split('\n'), expected);
  });
}
