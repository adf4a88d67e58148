/** A restricted user calls every command in every way. It must not read, list or change a key that is closed to it. */

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { allowedName } from '../../src/console/command-rules.ts';
import { isFailure } from '../../src/console/console-session.ts';
import type { Value } from '../../src/console/api.ts';
import { ConsoleClient } from '../console/console-client.ts';
import { startNodes } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { encodeCommand, RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { startKvorum } from '../support/server-process.ts';
import { type Call, candidatesOf, commandTable, examplesOf, keysOf, type TableEntry, workingCalls } from './calls.ts';
import { AREAS, createAll, KEY_RULES, keysIn, reset, SECRET, stateOf } from './fixtures.ts';
import { RUNS_LONG_TESTS } from '../support/long-tests.ts';

const TABLE = commandTable();

const LIBRARY = `#!lua name=walk
redis.register_function('call', function(keys, args) return redis.pcall(unpack(args)) end)`;

/** The requests that make a call in each way. The last reply is that of the call. */
const WAYS = Object.entries<(call: Call) => Call[]>({
  directly: (call) => [call],
  'in MULTI': (call) => [['MULTI'], call, ['EXEC']],
  'in a script': (call) => [['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...call]],
  'in a function': (call) => [['FCALL', 'call', '0', ...call]],
  'in KV.WITH': (call) => [['KV.WITH', 'quorum', ...call]],
  'in KV.EXPLAIN': (call) => [['KV.EXPLAIN', ...call]],
});

/** As in Redis, a reader may run these, although they update a consumer group or the encoding of a HyperLogLog. */
const KEEP_BOOKS: ReadonlySet<string> = new Set(['xreadgroup', 'pfcount', 'pfdebug']);

/** As in Redis, a writer may run these, although they reply with the items that they expel. */
const EXPELS = /^topk\.(?:add|incrby) write:/;

const MALFORMED = /wrong number of arg|syntax error|unknown (?:sub)?command|unknown argument/i;

/**
 * The whole reply of KV.EXPLAIN for a command that it does not run. These commands check their index or inner command
 * only when they run, so this reply, which depends on nothing but the command's name, is as good as a refusal.
 */
const NOT_RUN = /^\["command","(?:ft\.[\w|]+|kv\.with)","path","[^"]+","route",null\]$/;

interface Attempt {
  readonly call: Call;
  /** It names a closed key or index. */
  readonly mustFail: boolean;
}

/** Returns the call, and copies in which one key or index is from another area. */
function attemptsOf(call: Call): Attempt[] {
  const moved = call.flatMap((word, at) =>
    (keysOf([word]).length === 0 ? [] : AREAS.slice(1)).map((area) => ({
      call: call.with(at, word.replace('app', area)),
      mustFail: area === 'closed',
    })),
  );
  return [...moved, { call, mustFail: false }];
}

function textOf(reply: unknown): string {
  return JSON.stringify(reply, (_key, value: unknown) => (typeof value === 'bigint' ? String(value) : value));
}

class Walk {
  readonly problems: string[] = [];
  private readonly port: number;
  private readonly admin: RawClient;
  private readonly user: RawClient;
  private readonly page: ConsoleClient;
  /** The console also runs commands at other members. */
  private readonly places: readonly { member?: number }[];

  constructor(parts: { port: number; admin: RawClient; user: RawClient; page: ConsoleClient; nodes: number }) {
    ({ port: this.port, admin: this.admin, user: this.user, page: this.page } = parts);
    this.places = parts.nodes === 1 ? [{}] : [{}, { member: 2 }];
  }

  async visit(entry: TableEntry, calls: readonly Call[]): Promise<void> {
    const { admin } = this;
    const named = calls.flatMap(keysOf).map((key) => key.replace('app:', '').replace('alias', 'index'));
    const types = [...new Set(entry.hasKeys ? named : ['hash', 'index'])];
    await reset(admin, keysIn(['app', 'write'], types));
    const guarded = keysIn(KEEP_BOOKS.has(entry.name) ? ['closed'] : ['read', 'closed'], types);
    const before = textOf(await stateOf(admin, guarded));
    const attempts = calls.flatMap(attemptsOf);
    // A command without keys may change the state of the connection, or have any number of replies.
    if (named.length > 0) await this.sendAll(attempts);
    else await Promise.all(WAYS.map(([way, requestsOf]) => this.sendAlone(entry, way, calls.flatMap(requestsOf))));
    await this.useConsole(attempts);
    const own = await admin.pipeline(keysIn(['app'], types).map((key) => ['DUMP', key]));
    if (JSON.stringify(own).includes(SECRET))
      this.problems.push(`${entry.name} has copied a value that it may not read`);
    if (entry.name.startsWith('function|')) await admin.call('FUNCTION', 'LOAD', 'REPLACE', LIBRARY);
    if (textOf(await stateOf(admin, guarded)) !== before) this.problems.push(`${entry.name} has changed a key`);
  }

  private async sendAll(attempts: readonly Attempt[]): Promise<void> {
    const sent = WAYS.flatMap(([way, requestsOf]) =>
      attempts.map((attempt) => ({ way, attempt, requests: requestsOf(attempt.call) })),
    );
    const replies = await this.user.pipeline(sent.flatMap(({ requests }) => requests));
    for (const { way, attempt, requests } of sent) {
      const reply = replies.splice(0, requests.length).at(-1);
      const hasFailed = [reply].flat().some((each) => each instanceof RespError);
      this.judge(way, attempt, textOf(reply), hasFailed || NOT_RUN.test(textOf(reply)));
    }
  }

  private async sendAlone({ name }: TableEntry, way: string, requests: readonly Call[]): Promise<void> {
    const client = await RawClient.connect({ port: this.port });
    client.send(Buffer.concat([['AUTH', 'app', 'app'], ...requests, ['QUIT']].map(encodeCommand)));
    this.judge(way, { call: [name], mustFail: false }, (await client.readToEnd()).toString('latin1'), false);
  }

  private async useConsole(attempts: readonly Attempt[]): Promise<void> {
    const commands = attempts.map(({ call }) => call);
    if (allowedName(commands[0] ?? []) === undefined) {
      assert.equal((await this.page.post('run', { commands })).status, 400);
      return;
    }
    for (const place of this.places) {
      const values = await this.page.ask<Value[]>('run', { ...place, commands });
      for (const [i, attempt] of attempts.entries()) {
        this.judge('in the console', attempt, JSON.stringify(values[i]), isFailure(values[i]));
      }
    }
  }

  private judge(way: string, { call, mustFail }: Attempt, reply: string, hasFailed: boolean): void {
    const showsSecret = reply.includes(SECRET) && !EXPELS.test(call.join(' '));
    const wrong = showsSecret ? 'shows a secret' : mustFail && !hasFailed ? 'is not refused' : undefined;
    if (wrong !== undefined) this.problems.push(`${call.join(' ')} ${way} ${wrong}: ${reply.slice(0, 100)}`);
  }
}

async function start(context: TestContext, nodes: number): Promise<{ admin: RawClient; walk: Walk }> {
  const consolePort = await freePort();
  const flags = ['--console-port', String(consolePort)];
  const cluster = await startNodes({ nodes, each: (i) => (i === 0 ? { flags } : {}) });
  context.after(() => cluster.stop());
  const { port } = cluster.node(0);
  const [admin, user] = await Promise.all([RawClient.connect({ port }), RawClient.connect({ port })]);
  context.after(() => Promise.all([admin.close(), user.close()]));
  // Key patterns do not limit the commands that administer the server, unless they name keys.
  const granted = TABLE.filter(({ isAdmin, hasKeys }) => isAdmin && hasKeys).map(({ name }) => `+${name}`);
  await admin.pipeline([
    ['CONFIG', 'SET', 'request-timeout', 60_000, 'max-queue-wait', 0],
    ['ACL', 'SETUSER', 'app', 'on', '>app', ...KEY_RULES, '&*', '+@all', '-@admin', ...granted],
    // After RESET a connection must not have the permissions of `default`.
    ['ACL', 'SETUSER', 'default', '>default'],
    ['FUNCTION', 'LOAD', LIBRARY],
  ]);
  assert.deepEqual(
    (
      await user.pipeline([
        ['AUTH', 'app', 'app'],
        ['FCALL', 'call', 0, 'ECHO', 'x'],
      ])
    )[1],
    'x',
  );
  const page = await new ConsoleClient(`http://127.0.0.1:${consolePort}`).logIn('app', 'app');
  return { admin, walk: new Walk({ port, admin, user, page, nodes }) };
}

const calls = new Map<TableEntry, Call[]>();

test('every command can be called', async (context) => {
  const { port } = await startKvorum().then((server) => (context.after(() => server.stop()), server));
  const admin = await RawClient.connect({ port });
  context.after(() => admin.close());
  const uncalled: string[] = [];
  for (const entry of TABLE) {
    const examples = examplesOf(entry);
    const isTried = entry.hasKeys && candidatesOf(entry).some((call) => keysOf(call).length > 0);
    const made = isTried ? await workingCalls(admin, entry) : candidatesOf(entry);
    calls.set(entry, [...examples, ...made]);
    if (isTried && made.length > 0) continue;
    // The user may not run these, so their arguments do not matter.
    if (entry.isAdmin && !entry.hasKeys) continue;
    const client = await RawClient.connect({ port });
    client.send(Buffer.concat([...(calls.get(entry) ?? []), ['QUIT']].map(encodeCommand)));
    const replies = (await client.readToEnd()).toString('latin1').split('\r\n');
    if (
      replies.filter((line) => line.startsWith('-') && MALFORMED.test(line)).length >=
      examples.length + made.length
    ) {
      uncalled.push(entry.name);
    }
  }
  assert.deepEqual(uncalled, [], 'these commands need an example in calls.ts');
  assert.ok(calls.size > 500);
});

for (const nodes of [1, 3]) {
  test(`no closed key is read, listed or changed on ${nodes === 1 ? 'one node' : 'three nodes'}`, async (context) => {
    const { admin, walk } = await start(context, nodes);
    await createAll(admin);
    assert.equal(calls.size, TABLE.length);
    // A command's options are parsed by the same code in a cluster, where each call takes much longer.
    const variants = nodes === 1 || RUNS_LONG_TESTS ? Infinity : 1;
    for (const [entry, made] of calls) await walk.visit(entry, made.slice(0, examplesOf(entry).length + variants));
    assert.equal(walk.problems.join('\n'), '');
  });
}
