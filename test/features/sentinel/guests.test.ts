/** `sentinel-port-auth no`: what a client gets at `sentinel-port` without a login. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { freePort } from '../../support/free-port.ts';
import { startMachine } from '../../support/machine-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import { eventually } from '../../support/until.ts';

for (const shards of [1, 2]) {
  void test(`a guest finds the master and nothing else, with ${shards} shards`, async (context) => {
    const port = await freePort();
    const flags = `--requirepass secret --sentinel-port ${port} --sentinel-master-name jobs cache`.split(' ');
    const server = await startMachine(shards, { flags });
    context.after(() => server.stop());
    // The Sentinel port opens after the client port.
    const [guest, owner] = [await eventually(() => RawClient.connect({ port })), await RawClient.connect(server)];
    const say = async (client: RawClient, command: string): Promise<string> =>
      String(await client.callRaw(...command.split(' ')));
    assert.match(await say(guest, 'SENTINEL MASTERS'), /^-NOAUTH/);
    for (const command of [
      'AUTH secret',
      'CONFIG SET sentinel-port-auth no',
      'SET k v',
      'ACL SETUSER deaf on >pw +ping',
    ])
      assert.equal(await say(owner, command), '+OK\r\n');
    assert.match(await say(await RawClient.connect(server), 'SENTINEL MASTERS'), /^-NOAUTH/);

    for (const name of ['jobs', 'cache']) {
      const client = new Redis({ sentinels: [{ host: '127.0.0.1', port }], name, password: 'secret' });
      assert.equal(await client.get('k').finally(() => client.disconnect()), 'v');
    }
    assert.deepEqual(await guest.call('ROLE'), ['sentinel', ['jobs', 'cache']]);
    assert.deepEqual(await guest.call('SENTINEL', 'SENTINELS', 'jobs'), []);
    const fields = (await say(guest, 'INFO everything')).match(/^(?!sentinel_)\w+(?=:)/gm);
    assert.deepEqual(fields, ['redis_version', 'redis_mode', 'run_id', 'master0', 'master1']);

    const open: string[] = [];
    const rows = (await owner.call('COMMAND')) as unknown[][];
    for (const [name, arity, marks] of rows.flatMap((row) => [row, ...(row[9] as unknown[][])])) {
      const words = String(name).split('|');
      if (/^(sentinel|quit|p?(un)?subscribe)$/.test(words[0] ?? '')) continue;
      if (JSON.stringify(marks).includes('no_auth')) continue;
      while (words.length < Math.abs(Number(arity))) words.push('x');
      if (!/^-(.*NOAUTH|ERR unknown subcommand)/.test(await say(guest, words.join(' ')))) open.push(String(name));
    }
    assert.equal(open.sort().join(' '), 'client|getname client|id client|setinfo client|setname info ping role');

    await say(guest, 'HELLO 3');
    guest.send('PSUBSCRIBE *\r\n');
    await guest.nextPush();
    assert.equal(await owner.call('PUBLISH', 'news', 'confidential'), 0);
    assert.equal(await say(guest, 'AUTH deaf pw'), '+OK\r\n');
    assert.equal(await owner.call('PUBSUB', 'NUMPAT'), 0);
    await say(guest, 'RESET');
    assert.doesNotMatch(String(guest.receivedBytes()), /confidential/);
    const replies = await guest.pipeline(Array.from({ length: 33 }, (_, i) => ['SUBSCRIBE', i]));
    assert.match(JSON.stringify(replies.at(-1)), /too many subscriptions/);
  });
}
