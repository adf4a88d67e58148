/** What happens to commands that have begun when a permission is revoked, and what wrapping commands reveal. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startNodes } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { until } from '../support/until.ts';

function errorOf(reply: RespValue | undefined): string {
  return reply instanceof RespError ? reply.message : `no error: ${JSON.stringify(reply)}`;
}

for (const nodes of [1, 2]) {
  test(`permissions on ${nodes === 1 ? 'one node' : 'two nodes'}`, async (context) => {
    const flags = [
      '--request-timeout',
      '60000',
      '--rename-command',
      'config',
      'settings',
      '--rename-command',
      'getdel',
      '',
    ];
    const cluster = await startNodes({ nodes, each: (i) => (i === 0 ? { flags } : {}) });
    context.after(() => cluster.stop());
    const connect = async (node = 0): Promise<RawClient> => {
      const client = await RawClient.connect({ port: cluster.node(node).port });
      context.after(() => client.close());
      return client;
    };
    const [admin, remote] = [await connect(), await connect(nodes - 1)];
    const setUser = (rules: string): Promise<RespValue> => remote.call('ACL', 'SETUSER', 'app', ...rules.split(' '));
    const logIn = async (rules = '~* &* +@all'): Promise<RawClient> => {
      await setUser(`reset on nopass ${rules}`);
      const client = await connect();
      assert.deepEqual(await client.call('AUTH', 'app', 'any'), new RespSimple('OK'));
      return client;
    };
    const untilBlocked = (): Promise<void> =>
      until('a client is blocked', async () => /blocked_clients:1/.test(String(await admin.call('INFO', 'clients'))));

    await context.test('EXEC refuses the commands that are no longer allowed, and runs the others', async () => {
      const app = await logIn();
      await app.pipeline([['MULTI'], ['SET', 'other', 1], ['INCR', 'app:n'], ['FLUSHALL'], ['ECHO', 'x']]);
      await setUser('resetkeys ~app:* -echo');
      const [set, incr, flush, echo] = (await app.call('EXEC')) as RespValue[];
      assert.match(errorOf(set), /^NOPERM ACLs rules changed .* no permission to touch the specified keys$/);
      assert.match(errorOf(flush), /^NOPERM/);
      assert.match(errorOf(echo), /no permission to execute the command or subcommand$/);
      assert.deepEqual([incr, await admin.call('MGET', 'other', 'app:n')], [1, [null, '1']]);
    });

    for (const [what, revoke] of [
      ['its key is revoked', () => setUser('resetkeys')],
      ['its user is deleted', () => remote.call('ACL', 'DELUSER', 'app')],
    ] as const) {
      await context.test(`a blocked command takes nothing after ${what}`, async () => {
        const popped = (await logIn()).call('BLPOP', 'jobs', 0).then(errorOf, () => 'NOPERM, since it was closed');
        await untilBlocked();
        await revoke();
        await admin.call('RPUSH', 'jobs', 'job');
        assert.match(await popped, /^NOPERM/);
        assert.equal(await admin.call('LPOP', 'jobs'), 'job');
      });
    }

    await context.test('a subscriber and a monitor are disconnected when they lose their permission', async () => {
      const [kept, channel, pattern, monitor] = [await logIn(), await logIn(), await logIn(), await logIn()];
      await kept.call('SUBSCRIBE', 'app:news');
      await Promise.all([channel.call('SUBSCRIBE', 'news'), pattern.call('PSUBSCRIBE', '*'), monitor.call('MONITOR')]);
      await setUser('resetchannels &app:* -monitor');
      await Promise.all([channel.closed, pattern.closed, monitor.closed]);
      assert.deepEqual(await kept.call('PING'), ['pong', '']);
    });

    await context.test('CLIENT TRACKING BCAST names only keys that the user may read', async () => {
      const app = await logIn('~app:* +@all');
      await app.pipeline([
        ['HELLO', 3],
        ['CLIENT', 'TRACKING', 'ON', 'BCAST'],
      ]);
      await admin.call('MSET', 'other', 1, 'app:n', 1);
      let told = '';
      while (!told.includes('app:n')) told += JSON.stringify(await app.nextPush());
      await admin.call('SET', 'app:last', 1);
      while (!told.includes('app:last')) told += JSON.stringify(await app.nextPush());
      assert.doesNotMatch(told, /other/);
    });

    await context.test('acl-keyspace-commands allkeys lets SCAN and FLUSHALL ignore key patterns', async () => {
      const app = await logIn('~app:* +@all');
      await admin.pipeline([['FLUSHALL'], ['MSET', 'other', 1, 'app:n', 1]]);
      assert.deepEqual(await app.pipeline([['KEYS', '*'], ['RANDOMKEY'], ['RANDOMKEY']]), [
        ['app:n'],
        'app:n',
        'app:n',
      ]);
      await admin.call('SETTINGS', 'SET', 'acl-keyspace-commands', 'allkeys');
      assert.deepEqual(await app.pipeline([['KEYS', 'o*'], ['FLUSHALL']]), [['other'], new RespSimple('OK')]);
    });

    await context.test('no wrapping command shows a password', async () => {
      const monitor = await connect();
      await monitor.call('MONITOR');
      await admin.call('SETTINGS', 'SET', 'slowlog-log-slower-than', 0);
      const wrappers = [
        '',
        'KV.EXPLAIN',
        'KV.EXPLAIN KV.WITH R 1 W 1',
        'KV.WITH one KV.EXPLAIN',
        'COMMAND GETKEYS',
        'ACL DRYRUN app',
      ];
      const inner = [
        'AUTH app2 hunter2',
        'HELLO 2 AUTH app2 hunter2',
        'ACL SETUSER app3 >hunter2',
        'SETTINGS SET primaryauth hunter2',
      ];
      await admin.pipeline(wrappers.flatMap((outer) => inner.map((line) => `${outer} ${line}`.trim().split(' '))));
      const logs = JSON.stringify(
        await admin.pipeline([
          ['SLOWLOG', 'GET', -1],
          ['ACL', 'LOG'],
          ['ECHO', 'the end'],
        ]),
      );
      let shown = '';
      while (!shown.includes('the end')) shown += JSON.stringify(await monitor.reply());
      for (const text of [logs, shown]) assert.match(text, /KV.EXPLAIN.*redacted/);
      assert.doesNotMatch(logs + shown + cluster.node(0).output, /hunter2/);
    });

    if (nodes === 1) return;

    await context.test('KV.EXPLAIN obeys rename-command, CLIENT PAUSE and read-only scripts', async () => {
      const app = await logIn();
      assert.match(errorOf(await app.call('KV.EXPLAIN', 'GETDEL', 'k')), /unknown command/);
      assert.match(errorOf(await app.call('EVAL_RO', "redis.call('KV.EXPLAIN', 'SET', 'k', 1)", 0)), /not allowed/);
      await admin.call('CLIENT', 'PAUSE', 600_000, 'WRITE');
      const held = [app.call('KV.EXPLAIN', 'SET', 'k', 1), (await logIn()).call('SET', 'k', 2)];
      await until('both wait', async () => String(await admin.call('CLIENT', 'LIST')).match(/cmd=set /g)?.length === 2);
      await setUser('resetkeys');
      await admin.call('CLIENT', 'UNPAUSE');
      for (const reply of held) assert.match(errorOf(await reply), /^NOPERM/);
      assert.equal(await admin.call('GET', 'k'), null);
    });
  });
}
