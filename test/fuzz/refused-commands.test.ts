/**
 * No refused command ever ends a node: every command of the table with random words, alone, in MULTI and in a script, at
 * one node and at three. Only the answers' coming is checked here; that they are right is for other tests.
 */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';

import { startCluster } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

/** Requests in all, in each of the two tests. */
const RUNS = Number(process.env['KVORUM_FUZZ_RUNS'] ?? 1_200);
const SEED = Number(process.env['KVORUM_FUZZ_SEED'] ?? Math.floor(Math.random() * 2 ** 31));
// An error in a node's log fails the file without an assertion that could name the seed.
console.log(`KVORUM_FUZZ_SEED=${SEED}`);

/** Requests on one connection, which may by then be blocked, subscribed or silent. */
const RUN_LENGTH = 40;
const PATIENCE_MS = 400;

/** They end the server or make it deaf because they are asked to. */
const OBEYED = new Set(['shutdown', 'debug', 'failover']);

/** Words with a meaning in many commands, and some that fit nowhere. */
const WORDS: readonly Word[] = [
  'a',
  'b',
  'c',
  '{a}1',
  'x:',
  '',
  '*',
  '0',
  '1',
  '2',
  '-1',
  '3.5',
  '99999999999999999999',
  'nan',
  'inf',
  '-inf',
  '(1',
  '[a',
  '+',
  '-',
  '>',
  '$',
  '0-0',
  '5-1',
  'bla',
  'nosuch',
  'return 1',
  'level',
  'maxmemory',
  'appendfsync',
  Uint8Array.of(0, 255, 13, 10),
];

/** Mulberry32. */
function randomOf(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) % below;
  };
}

interface Form {
  readonly name: readonly string[];
  /** The fixed words of its arguments. */
  readonly tokens: readonly string[];
  readonly arity: number;
}

/** The commands that the node lists, with subcommands. */
async function formsOf(node: ServerProcess): Promise<Form[]> {
  const client = await RawClient.connect({ port: node.port });
  const names = (await client.call('COMMAND', 'LIST')) as string[];
  const infos = (await client.call('COMMAND', 'INFO', ...names)) as (readonly unknown[])[];
  const docs = await client.callRaw('COMMAND', 'DOCS', ...names);
  await client.close();
  const tokens = [...new Set(docs.toString('latin1').match(/(?<=token\r\n\$\d+\r\n)[^\r]+/g))];
  return infos.flatMap((info) => {
    const subcommands = (info[9] ?? []) as (readonly unknown[])[];
    return [info, ...subcommands].map(([name, arity]) => {
      return { name: String(name).split('|'), arity: Math.abs(Number(arity)), tokens };
    });
  });
}

function wordsOf(form: Form, random: (below: number) => number): Word[] {
  const wanted = Math.max(0, form.arity - form.name.length + [0, 0, 1, 2, 3, -1][random(6)]!);
  const words = Array.from({ length: wanted }, () => {
    const pool = random(4) === 0 ? form.tokens : WORDS;
    return pool[random(pool.length)] as Word;
  });
  return [...form.name, ...words];
}

/** Some requests of one connection: a command alone, several in MULTI, or one in a script. */
function requestsOf(forms: readonly Form[], random: (below: number) => number): (readonly Word[])[] {
  const draw = (): Word[] => wordsOf(forms[random(forms.length)] as Form, random);
  switch (random(4)) {
    case 0:
      return [['MULTI'], ['SET', 'a', '1'], draw(), draw(), ['EXEC']];
    case 1:
      return [['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...draw()]];
    case 2:
      return [['EVAL', 'return redis.call(unpack(ARGV))', '1', 'a', ...draw()]];
    default:
      return [draw()];
  }
}

async function pester(nodes: readonly ServerProcess[]): Promise<void> {
  const random = randomOf(SEED);
  const forms = (await formsOf(nodes[0] as ServerProcess)).filter(({ name }) => !OBEYED.has(name[0] as string));
  assert.ok(forms.length > 300, 'COMMAND INFO lists the table');
  for (let run = 0; run < RUNS; run += RUN_LENGTH) {
    const client = await RawClient.connect({ port: (nodes[run % nodes.length] as ServerProcess).port });
    const requests: (readonly Word[])[] = [];
    while (requests.length < RUN_LENGTH) requests.push(...requestsOf(forms, random));
    const answered = client.pipeline(requests).catch(() => undefined);
    await Promise.race([answered, new Promise((resolve) => setTimeout(resolve, PATIENCE_MS).unref())]);
    await client.close();
    for (const node of nodes) {
      const shown = requests.map((words) => JSON.stringify(words.map(String))).join('\n');
      assert.ok(node.running, `seed ${SEED}: a node has ended after\n${shown}\n${node.output.slice(-3_000)}`);
    }
  }
  for (const node of nodes) {
    const client = await RawClient.connect({ port: node.port });
    assert.equal(String(await client.call('ECHO', 'well')), 'well', `seed ${SEED}`);
    await client.close();
  }
}

void test('one node outlives whatever it is asked', async () => {
  const node = await startKvorum({ flags: ['--appendfsync', 'no'] });
  after(() => node.stop());
  await pester([node]);
});

void test('three nodes outlive whatever they are asked', async () => {
  const cluster = await startCluster({ nodes: 3, flags: ['--appendfsync', 'no'] });
  after(() => cluster.stop());
  await pester(cluster.nodes);
});
