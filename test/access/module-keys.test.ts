/** Which permissions for its keys each command of a module needs. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { startKvorum } from '../support/server-process.ts';

/** These show or copy stored values, or have Redis's default key specification for modules. */
const ALSO_READ = `cms.merge ft.sugadd ft.sugdel json.arrpop json.numincrby json.nummultby json.numpowby json.toggle
  tdigest.merge ts.createrule vadd vrem vsetattr`.split(/\s+/);

type Described = [name: string, arity: number, flags: RespSimple[]];

void test('a write-only user may write to the types of modules, and a read-only user may read them', async (t) => {
  const server = await startKvorum();
  const admin = await RawClient.connect({ port: server.port });
  t.after(() => admin.close().then(() => server.stop()));
  for (const user of ['R', 'W']) await admin.call('ACL', 'SETUSER', user, `%${user}~*`, '+@all');
  const refusedWrites: string[] = [];
  for (const [name, arity, flags] of (await admin.call('COMMAND')) as Described[]) {
    const has = (flag: string): boolean => flags.some(({ text }) => text === flag);
    const call = [
      name,
      ...(name === 'json.debug' ? ['MEMORY'] : []),
      ...Array.from({ length: Math.abs(arity) - 1 }, () => '1'),
    ];
    if (!has('module') || !Array.isArray(await admin.call('COMMAND', 'GETKEYS', ...call))) continue;
    const allows = async (user: string): Promise<boolean> =>
      (await admin.call('ACL', 'DRYRUN', user, ...call)) instanceof RespSimple;
    if (has('write')) {
      assert.equal(await allows('R'), false, name);
      if (!(await allows('W'))) refusedWrites.push(name);
    } else assert.deepEqual([await allows('R'), await allows('W')], [true, false], name);
  }
  assert.deepEqual(refusedWrites.sort(), ALSO_READ);
});
