/**
 * `npm run suite -- console`: the web console in Chromium, at desktop and phone width, by mouse and by keyboard. The cluster has
 * three nodes, of which one is dead. `-- 'phone, keyboard'` runs the tests whose names match a pattern.
 */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Browser, Locator } from 'playwright-core';
import { DATA_TYPES } from '../../src/commands/families.ts';
import { typeName } from '../../src/commands/key-row.ts';
import { PAGE_BYTES } from '../../src/console/api.ts';
import { ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { startChromium } from './chromium.ts';
import { type Habits, Visitor } from './visitor.ts';

const HELP = 'npm run suite -- console [PATTERN]   runs the scenes whose titles match the regular expression';
const { positionals } = commandLine(HELP, { allowPositionals: true });

/** Quotes, markup, line breaks, a backslash, UTF-8 and binary bytes: as bytes, as shown in a list, and as typed. */
const NASTY = {
  bytes: Buffer.concat([Buffer.from('"\'<img src=x onerror=alert(1)>&amp;\r\n\\ü'), Buffer.from([0, 0xff])]),
  shown: '"\'<img src=x onerror=alert(1)>&amp;\\r\\n\\ü\\x00\\xff',
  typed: '"\'<img src=x onerror=alert(1)>&amp;\\r\\n\\\\ü\\x00\\xff',
};

const nasty = (prefix: string): Buffer => Buffer.concat([Buffer.from(prefix), NASTY.bytes]);

let cluster: ClusterProcess;
let redis: RawClient;
let browser: Browser;
let origin: string;
let stopTraffic: () => Promise<void>;

/** The reply with each string as latin1, which shows all bytes. */
async function read(...words: readonly Word[]): Promise<unknown> {
  const plain = (value: unknown): unknown =>
    Buffer.isBuffer(value) ? value.toString('latin1') : Array.isArray(value) ? value.map(plain) : value;
  return plain(await redis.call(...words));
}

before(async () => {
  const port = await freePort();
  origin = `http://127.0.0.1:${port}`;
  const flags = ['--console-port', `${port}`];
  cluster = await startCluster({ nodes: 3, each: (i) => (i === 0 ? { flags } : {}) });
  redis = await RawClient.connect({ port: cluster.node(0).port, bulk: 'buffer' });
  await redis.pipeline([
    ['KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'SIBLINGS'],
    ['ACL', 'SETUSER', 'admin', 'on', '>secret', '+@all', '~*'],
    ['ACL', 'SETUSER', 'bikes', 'on', '>secret', '+@all', '~bike:*'],
    ['ACL', 'SETUSER', 'reader', 'on', '>secret', '+@read', '~bike:*'],
    ['ACL', 'SETUSER', 'nobody', 'on', '>secret'],
    ['FT.CREATE', 'bikes', 'PREFIX', 1, 'bike:', 'SCHEMA', 'kind', 'TAG', 'price', 'NUMERIC'],
    ['HSET', 'bike:1', 'kind', 'road', 'price', 1200, 'about', NASTY.bytes],
    ['HSET', 'bike:2', 'kind', 'city', 'price', 600],
    ['JSON.SET', 'settings', '$', '{}'],
    ['SET', 'long:string', `${'a'.repeat(3 * PAGE_BYTES)}the end`],
    ['RPUSH', 'long:list', ...Array.from({ length: 5000 }, (_, i) => `job ${i}`)],
    // A new format is switched on only while all nodes are up.
    ['BF.ADD', 'first:filter', 'x'],
    ['TS.ADD', 'first:series', 1, 1],
    ['ARSET', 'first:array', 0, 'x'],
    ['VADD', 'first:vectors', 'VALUES', 1, 1, 'x'],
    ['KV.SET', 'cart:settled', '', 'one value'],
  ]);
  stopTraffic = await startTraffic(cluster.node(1).port);
  await redis.call('ACL', 'SETUSER', 'default', '>unknown');
  await cluster.node(2).kill();
  browser = await startChromium();
});

after(async () => {
  await stopTraffic();
  await browser.close();
  await redis.close();
  await cluster.stop();
});

/** Reads one key a hundred times a second. */
async function startTraffic(port: number): Promise<() => Promise<void>> {
  const client = await RawClient.connect({ port });
  const reads = Array.from({ length: 50 }, () => ['KV.WITH', 'one', 'GET', nasty('hot:')]);
  const timer = setInterval(() => void client.pipeline(reads).catch(() => undefined), 500);
  return () => {
    clearInterval(timer);
    return client.close();
  };
}

async function openKey(visitor: Visitor, prefix: string, shown = prefix): Promise<Locator> {
  await visitor.visit('Keys');
  const list = visitor.region('Keys');
  await visitor.type(list, 'Name', prefix);
  await visitor.pressButton(list, 'Find');
  await list.getByText('1 key', { exact: true }).waitFor();
  await visitor.press(list.getByRole('link').filter({ hasText: prefix }));
  const key = visitor.region('Key');
  await key.getByText('does not expire').waitFor();
  assert.equal(await key.getByRole('heading', { level: 2 }).textContent(), shown);
  return key;
}

async function findsDeadNode(visitor: Visitor): Promise<void> {
  const rowOf = (i: number): Locator =>
    visitor.region('Nodes').locator('tr', { hasText: `127.0.0.1:${cluster.node(i).port}` });
  await rowOf(2).getByText('dead').waitFor();
  await visitor.page
    .getByLabel('Findings')
    .getByText(`:${cluster.node(2).port}`)
    .first()
    .waitFor();
  // The second node has no console, so its figures have come over the bus.
  await rowOf(1).getByText('MiB').first().waitFor();
  await visitor.region('Failures').getByText('is at risk from the failure of one further machine').waitFor();
  await visitor.look('overview');
  await visitor.visit('Ring');
  await visitor.type(visitor.page, 'Key', 'foo');
  await visitor.pressButton(visitor.page, 'Locate');
  await visitor.page.getByText('12,182').waitFor();
  assert.equal(await visitor.page.getByText('holds the key').count(), 3);
  await visitor.look('ring');
}

async function findsHotKey(visitor: Visitor): Promise<void> {
  const other = await RawClient.connect({ port: cluster.node(1).port });
  await other.call('AUTH', 'admin', 'secret');
  await other.call('CLIENT', 'SETNAME', 'worker');
  await visitor.visit('Activity');
  const hottest = visitor.region('Hot keys').locator('tbody tr:first-child', { hasText: 'hot:' }).getByRole('link');
  assert.equal(await hottest.textContent(), `hot:${NASTY.shown}`);
  await visitor.pressButton(visitor.region('Big keys'), 'Scan');
  await visitor.page.getByText('All keys examined').waitFor();
  assert.match(String(await visitor.region('Big keys').getByRole('link').first().textContent()), /^long:/);
  await visitor.look('activity');
  await visitor.pressButton(visitor.region('Clients').locator('tr', { hasText: 'worker' }), 'Disconnect');
  await visitor.confirm('Disconnect');
  await assert.rejects(other.call('PING'));
  await visitor.pressButton(visitor.page, 'Log out');
  await visitor.logIn('bikes', 'secret');
  await visitor.region('Hot keys').getByText('Loading').waitFor({ state: 'detached' });
  await visitor.region('Clients').getByRole('table').waitFor();
  assert.doesNotMatch(String(await visitor.page.locator('main').textContent()), /hot:|long:/);
  await visitor.visit('Overview');
  assert.doesNotMatch(String(await visitor.page.getByLabel('Findings').textContent()), /hot:/);
}

async function groupsActivity(visitor: Visitor): Promise<void> {
  const workers = await Promise.all([0, 0, 1].map((i) => RawClient.connect({ port: cluster.node(i).port })));
  await redis.pipeline([
    ['CONFIG', 'SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 100_000],
    ['SLOWLOG', 'RESET'],
  ]);
  try {
    await visitor.visit('Activity');
    await visitor.pressButton(visitor.region('Big keys'), 'Scan');
    await visitor.page.getByText('All keys examined').waitFor();
    for (const worker of workers) await worker.call('HELLO', 2, 'AUTH', 'admin', 'secret', 'SETNAME', 'pool');
    const busy = 'for i = 1, 3e5 do end';
    for (let i = 0; i < 5; i++) await workers[0]?.call('EVAL', busy, 1, `report:${i}`);
    await redis.call('CONFIG', 'SET', 'slowlog-log-slower-than', 10_000);
    const slow = visitor.region('Slow commands');
    await slow.locator('tr', { hasText: 'EVAL report:*' }).locator('[data-title=Times]', { hasText: /^5$/ }).waitFor();
    assert.match(JSON.stringify(await read('SLOWLOG', 'GET', 128)), /"SCAN"/);
    assert.doesNotMatch(String(await slow.textContent()), /SCAN|console/);
    const clients = visitor.region('Clients');
    await visitor.pressButton(clients, 'Refresh');
    await clients.locator('tr', { hasText: 'pool' }).getByText('2 nodes').waitFor();
    await visitor.look('activity-groups');
    await visitor.type(clients, 'Filter clients', 'pool');
    await clients.locator('tbody tr').nth(2).waitFor();
    assert.equal(await clients.locator('tbody tr').count(), 3);
  } finally {
    await redis.call('CONFIG', 'SET', 'slowlog-log-slower-than', 10_000, 'slowlog-max-len', 128);
    await Promise.all(workers.map((worker) => worker.close()));
  }
}

async function resolvesSiblings(visitor: Visitor): Promise<void> {
  const name = nasty('cart:');
  await redis.call('DEL', name);
  for (const value of ['{"items":["apples"]}', '{"items":["pears","plums"]}'])
    await redis.call('KV.SET', name, '', value);
  await visitor.visit('Siblings');
  await visitor.page.getByText('1 key', { exact: true }).waitFor();
  await visitor.press(visitor.page.getByRole('link').filter({ hasText: '2 siblings' }));
  const siblings = visitor.page.getByRole('article');
  await siblings.first().waitFor();
  assert.deepEqual(await siblings.locator('mark').allTextContents(), ['pears","plum', 'apple']);
  assert.equal((await siblings.first().boundingBox())?.y, (await siblings.last().boundingBox())?.y);
  await visitor.look('siblings');
  await redis.call('KV.SET', name, '', 'written meanwhile');
  await visitor.pressButton(siblings.last(), 'Keep');
  await visitor.confirm('Keep');
  await siblings.getByText('written meanwhile').waitFor();
  await visitor.pressButton(visitor.page, 'Merge');
  await visitor.confirm('Save', { Value: NASTY.typed });
  assert.deepEqual(((await read('KV.GET', name)) as unknown[])[3], [NASTY.bytes.toString('latin1')]);
}

interface TypeCase {
  /** Commands without the key's name, which goes after their first word. */
  readonly create: readonly [string, ...Word[]];
  readonly check: readonly [string, ...Word[]];
  /** A text that the key's view must have. */
  readonly shown: string;
  readonly change: readonly [button: string, verb: string, fields: Record<string, string>];
  readonly expected: unknown;
}

const OLD = nasty('old').toString('latin1');
const NEW = nasty('new').toString('latin1');
const shown = `old${NASTY.shown}`;
const typed = `new${NASTY.typed}`;

const TYPES: Readonly<Record<string, TypeCase>> = {
  string: {
    create: ['SET', nasty('old')],
    shown: shown.replace('\\n', '\n'),
    change: ['Edit', 'Save', { Value: typed }],
    check: ['GET'],
    expected: NEW,
  },
  hash: {
    create: ['HSET', nasty('field'), nasty('old')],
    shown,
    change: ['Edit', 'Save', { Value: typed }],
    check: ['HGETALL'],
    expected: [nasty('field').toString('latin1'), NEW],
  },
  list: {
    create: ['RPUSH', nasty('old'), nasty('old')],
    shown,
    change: ['Edit', 'Save', { Value: typed }],
    check: ['LRANGE', 0, -1],
    expected: [NEW, OLD],
  },
  set: {
    create: ['SADD', nasty('old')],
    shown,
    change: ['Edit', 'Save', { Member: typed }],
    check: ['SMEMBERS'],
    expected: [NEW],
  },
  sorted: {
    create: ['ZADD', 1, nasty('old')],
    shown,
    change: ['Edit', 'Save', { Score: '2.5' }],
    check: ['ZRANGE', 0, -1, 'WITHSCORES'],
    expected: [OLD, '2.5'],
  },
  stream: {
    create: ['XADD', '9999999999999-1', 'field', nasty('old')],
    shown,
    change: ['Add entry', 'Add', { Field: typed, Value: typed }],
    check: ['XRANGE', '(9999999999999-1', '+'],
    expected: [['9999999999999-2', [NEW, NEW]]],
  },
  json: {
    create: ['JSON.SET', '$', '{"html":"<b>\\"x\\"</b>\\n","id":18446744073709551615}'],
    shown: '"html": "<b>\\"x\\"</b>\\n",\n  "id": 18446744073709551615',
    change: ['Edit', 'Save', { Value: '{"html": "<i>\\\\u0000", "weight": 13.0}' }],
    check: ['JSON.GET'],
    expected: '{"html":"<i>\\u0000","weight":13.0}',
  },
};

async function editsEveryType(visitor: Visitor): Promise<void> {
  for (const [type, { create, shown, change, check, expected }] of Object.entries(TYPES)) {
    const name = nasty(`my-${type}:`);
    await redis.call(create[0], name, ...create.slice(1));
    const key = await openKey(visitor, `my-${type}:`, `my-${type}:${NASTY.shown}`);
    const [button, verb, fields] = change;
    const opener = key.getByRole('button', { name: button, exact: true }).first();
    await opener.waitFor();
    assert.ok((await key.textContent())?.includes(shown), `${type} shows ${await key.textContent()}`);
    await visitor.look(type);
    await visitor.press(opener);
    await visitor.confirm(verb, fields);
    assert.deepEqual(await read(check[0], name, ...check.slice(1)), expected, type);
    await visitor.pressButton(key, 'Delete key');
    await visitor.confirm('Delete');
    assert.equal(await redis.call('EXISTS', name), 0, type);
  }
  assert.equal(await visitor.page.locator('main img').count(), 0);
}

async function keepsOtherWrites(visitor: Visitor): Promise<void> {
  await redis.call('DEL', 'race');
  await visitor.visit('Keys');
  await visitor.pressButton(visitor.page, 'New key');
  await visitor.confirm('Create', { Key: 'race', Value: 'mine' });
  await visitor.pressButton(visitor.region('Key'), 'Edit');
  assert.equal(await read('SET', 'race', 'theirs', 'GET'), 'mine');
  await visitor.submit('Save', { Value: 'late' });
  await visitor.page.getByRole('alert').getByText('Another client has changed').waitFor();
  await visitor.look('conflict');
  await visitor.page.keyboard.press('Escape');
  assert.equal(await read('GET', 'race'), 'theirs');

  await redis.pipeline([
    ['DEL', 'twins'],
    ['RPUSH', 'twins', 'same', 'between', 'same'],
  ]);
  const twins = await openKey(visitor, 'twins');
  await visitor.pressButton(twins.locator('tr').last(), 'Remove');
  await visitor.confirm('Remove');
  assert.deepEqual(await read('LRANGE', 'twins', 0, -1), ['same', 'between']);
}

async function pagesLongValues(visitor: Visitor): Promise<void> {
  const text = await openKey(visitor, 'long:string');
  await visitor.type(text, 'Page', '4');
  await visitor.page.keyboard.press('Enter');
  await text.getByText('the end', { exact: true }).waitFor();
  const list = await openKey(visitor, 'long:list');
  await list.getByText('5,000 elements').waitFor();
  await visitor.press(list.getByRole('button', { name: 'Next' }).first());
  await list.getByText('job 50', { exact: true }).waitFor();
  assert.equal(await list.locator('tbody tr').count(), 50);
}

async function searchesAndExplains(visitor: Visitor): Promise<void> {
  await visitor.visit('Search');
  await visitor.type(visitor.page, 'Query', '@price:[1000 2000]');
  await visitor.pressButton(visitor.page, 'Search');
  await visitor.page.getByText('1 match').waitFor();
  assert.ok((await visitor.region('Results').textContent())?.includes(`about${NASTY.shown}`));
  await visitor.look('search');
  await visitor.visit('Explain');
  await visitor.type(visitor.page, 'Command', 'SET "two words" "\\xff"');
  await visitor.pressButton(visitor.page, 'Run and explain');
  await visitor.page.getByLabel('Steps').getByText('runs the command').waitFor();
  assert.equal(await visitor.page.getByText('has the newest version').count(), 2);
  assert.equal(await read('GET', 'two words'), '\xff');
  await visitor.look('explain');
}

async function followsTasks(visitor: Visitor): Promise<void> {
  const [snapshot] = (await read('KV.BACKUP', 'TAKE')) as [string];
  await visitor.visit('Tasks');
  await visitor.region('Backups').getByRole('progressbar').waitFor();
  await visitor.region('Moves').getByText('No slots are moving.').waitFor();
  await visitor.region('Links').getByText('No other data centre is linked.').waitFor();
  const repair = visitor.region('Repair').locator('tr').last();
  await visitor.pressButton(repair, 'Repair now');
  await repair.getByRole('progressbar').waitFor();
  await visitor.look('tasks');
  await visitor.pressButton(repair, 'Cancel');
  await repair.getByText('in the background').waitFor();
  await redis.call('KV.BACKUP', 'END', snapshot);
}

async function readsHistory(visitor: Visitor): Promise<void> {
  const { page } = visitor;
  await visitor.region('Nodes').getByText('dead').waitFor();
  await visitor.visit('History');
  const events = visitor.region('Events');
  await events.getByText('a member is down').first().waitFor();
  await events.getByText(`The events of ${cluster.node(2).address} are missing`).waitFor();
  await page
    .locator('figure', { hasText: 'Memory' })
    .getByText(new RegExp(`${cluster.node(1).address} .*MiB`))
    .waitFor();
  assert.notEqual(await page.getByLabel('Length').inputValue(), String(24 * 3_600_000));
  const down = events.getByRole('row').filter({ hasText: 'a member is down' });
  assert.match(String(await down.textContent()), /\d nodes.*kvorum cluster replace.*node=[0-9a-f]{8} /);
  await visitor.look('history');
  await page.getByLabel('Length').selectOption('1 day');
  await page.getByText(/highest sample in [45] min/).waitFor();
  await events.getByLabel('Kind').selectOption('config');
  await events.getByText('a member is down').first().waitFor({ state: 'detached' });
  await events.getByText('ACL SETUSER admin ...').waitFor();
  // The middle of the chart is twelve hours ago.
  await page.locator('figure .u-over').first().click();
  await events.getByText('No events in this period.').waitFor();
  await visitor.pressButton(page, 'Until now');
  await events.getByText('ACL SETUSER admin ...').waitFor();
}

async function opensPrefixes(visitor: Visitor): Promise<void> {
  const keys = [
    ...Array.from({ length: 250 }, (_, i) => `user:${i}:name`),
    'shop:[eu]:1',
    'shop:[eu]:2',
    'shop:e:1',
    'shop:open',
  ];
  await redis.pipeline([['SELECT', 5], ...keys.map((key) => ['SET', key, '']), ['SELECT', 0]]);
  await visitor.page.goto(`${origin}/#/prefixes?db=5`);
  const tree = visitor.region('Prefixes');
  await tree.getByText('254 keys in all').waitFor();
  await redis.pipeline([
    ['SELECT', 5],
    ['SET', 'shop:open', 'x'.repeat(100_000)],
    ['SELECT', 0],
  ]);
  await visitor.pressButton(tree, 'Measure growth');
  await tree
    .getByRole('listitem')
    .first()
    .getByText(/^4 keys, .*, \+[1-9].*\/s$/)
    .waitFor();
  await tree.getByText('254 keys in all').waitFor();
  await visitor.pressButton(tree, 'Prefixes under user:');
  await tree.getByText(/^under prefixes that are not listed\s*50$/).waitFor();
  await visitor.pressButton(tree, 'Prefixes under user:');
  await visitor.pressButton(tree, 'Prefixes under shop:');
  await visitor.look('prefixes');
  await visitor.press(tree.getByRole('link', { name: 'shop:[eu]:' }));
  await visitor.region('Keys').getByText('2 keys', { exact: true }).waitFor();
}

async function typesCommands(visitor: Visitor): Promise<void> {
  await visitor.visit('Command');
  const card = visitor.region('Command line');
  const replies = {
    'HMGET bike:1 kind none about': /^1\) "road"\s2\) \(nil\)\s3\) .*<img src=x/,
    'INFO cluster': /^# Cluster/,
    'BLPOP jobs 0': /BLPOP may block/,
    'GET "open': /A quote is not closed/,
    'SELECT 7': /OK/,
    'EXISTS bike:1': /\(integer\) 0/,
  };
  for (const [line, reply] of Object.entries(replies)) {
    await visitor.type(card, 'Command', line);
    await visitor.pressButton(card, 'Run');
    await card.locator('pre').first().filter({ hasText: reply }).waitFor();
  }
  await visitor.type(card, 'Command', 'x');
  await visitor.page.keyboard.press('ArrowUp');
  assert.equal(await card.getByLabel('Command', { exact: true }).inputValue(), 'EXISTS bike:1');
  await visitor.look('command');
}

async function respectsRights(visitor: Visitor): Promise<void> {
  const { page } = visitor;
  await visitor.pressButton(page, 'Log out');
  await visitor.logIn('nobody', 'wrong');
  await page.getByText('WRONGPASS').waitFor();
  await visitor.look('login');
  await visitor.logIn('nobody', 'secret');
  for (const title of ['Overview', 'Ring', 'Tasks', 'Activity', 'Keys', 'Search', 'History', 'Prefixes']) {
    await visitor.visit(title);
    await page.getByText('NOPERM').first().waitFor();
    assert.doesNotMatch(String(await page.locator('main').textContent()), /127\.0\.0\.1|bike|cart|long:/, title);
  }
  await visitor.pressButton(page, 'Log out');
  await visitor.logIn('reader', 'secret');
  await visitor.visit('Keys');
  await page.getByText('2 keys', { exact: true }).waitFor();
  await visitor.pressButton(await openKey(visitor, 'bike:2'), 'Delete key');
  await visitor.submit('Delete');
  await page.getByRole('dialog').getByText('NOPERM').waitFor();
  assert.equal(await redis.call('EXISTS', 'bike:2'), 1);
}

/** It walks the list of families, so a new type is covered too. */
async function createsEveryType(visitor: Visitor): Promise<void> {
  const { page } = visitor;
  for (const type of DATA_TYPES.map((each) => typeName(each.type))) {
    const name = `created:${type}`;
    await visitor.visit('Keys');
    await visitor.pressButton(page, 'New key');
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('combobox').selectOption(type);
    for (const field of await dialog.getByRole('textbox').all())
      if ((await field.inputValue()) === '') await field.fill('1');
    await visitor.confirm('Create', { Key: name });
    await visitor.region('Key').getByRole('heading', { name }).waitFor();
    await visitor.region('Key').locator('td, dd').first().waitFor();
    assert.equal(String(await redis.callRaw('TYPE', name)), `+${type}\r\n`);
    await redis.call('DEL', name);
  }
}

const SCENES = {
  'the dead node': findsDeadNode,
  'the hot key, big keys and clients': findsHotKey,
  'groups of slow commands and of clients': groupsActivity,
  'two siblings': resolvesSiblings,
  'a key of each type': editsEveryType,
  'a new key of each family': createsEveryType,
  'the writes of other clients': keepsOtherWrites,
  'long values': pagesLongValues,
  'a query and a timeline': searchesAndExplains,
  'moves, repair, links and backups': followsTasks,
  'the history': readsHistory,
  'the tree of prefixes': opensPrefixes,
  'the command line': typesCommands,
  'users with few rights': respectsRights,
};

for (const device of ['desktop', 'phone'] as const) {
  for (const hand of ['mouse', 'keyboard'] as const) {
    for (const [name, scene] of Object.entries(SCENES)) {
      const title = `${device}, ${hand}: ${name}`;
      if (new RegExp(positionals[0] ?? '').test(title)) test(title, () => play({ device, hand }, scene));
    }
  }
}

async function play(habits: Habits, scene: (visitor: Visitor) => Promise<void>): Promise<void> {
  const visitor = await Visitor.arrive(browser, origin, habits);
  try {
    await visitor.logIn('admin', 'secret');
    await scene(visitor);
    assert.deepEqual(visitor.incidents, []);
  } catch (error) {
    await visitor.look('failed');
    throw error;
  } finally {
    await visitor.page.close();
  }
}
