/** Every way of copying keeps all that a client can observe, except where the table in docs/copies.md says otherwise. */

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { itemsOf } from '../../src/client/replies.ts';
import { rowType, traitsOf } from '../../src/keyspace/rows/head.ts';
import { ArchiverProcess } from '../support/archiver-process.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { RespError } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { owned } from '../migration/replication-support.ts';
import { differences, type Fact, observe } from './observe.ts';
import { everything, SCRIPT } from './samples.ts';
import { inSession, runAll } from './session.ts';
import { ASPECTS, aspectsWith, COLUMNS } from './table.ts';
import { type Copy, WAYS } from './ways.ts';

async function start(t: TestContext, nodes: number): Promise<ClusterProcess> {
  const cluster = await startNodes({ nodes, flags: ['--request-timeout', '30000'] });
  t.after(() => cluster.destroy());
  return cluster;
}

/** Returns the directory with the backups. */
async function fillAndBackUp(source: ServerProcess, isCluster: boolean): Promise<string> {
  const backups = scratch();
  const archiver = new ArchiverProcess(source, [backups]);
  try {
    await archiver.catchUp();
    await runAll(source, everything(isCluster));
    await archiver.catchUp();
  } finally {
    await archiver.end();
  }
  await succeeds('backup', '--server', source.address, backups);
  return backups;
}

function empty(server: ServerProcess): Promise<void> {
  return inSession(server, async ({ run }) => {
    for (const line of ['REPLICAOF NO ONE', 'FLUSHALL', 'FUNCTION FLUSH', 'ACL DELUSER reader']) await run(line);
    for (const policy of itemsOf(await run('KV.POLICY LIST')))
      await run(['KV.POLICY', 'DEL', String(itemsOf(policy)[1])]);
  });
}

function check(column: string, original: readonly Fact[], { facts, report }: Copy): void {
  assert.deepEqual(
    original.filter(({ answer }) => answer instanceof RespError),
    [],
  );
  const output = `${report?.stdout}${report?.stderr}`;
  const reported = aspectsWith(column, 'exit 1');
  assert.deepEqual(
    aspectsWith(column, 'yes').flatMap((aspect) => differences(aspect, original, facts)),
    [],
  );
  for (const aspect of [...aspectsWith(column, 'no'), ...reported])
    assert.ok(differences(aspect, original, facts).length > 0, `the table says that this is lost: ${ASPECTS[aspect]}`);
  assert.equal(report?.code ?? 0, Number(reported.length > 0), output);
  for (const word of reported.flatMap((aspect) => ASPECTS[aspect].split(' and ')))
    assert.ok(output.includes(word), output);
}

test('each column of the table is a way of copying', () => assert.deepEqual(Object.keys(WAYS), COLUMNS));

for (const [shape, nodes] of Object.entries({ 'a standalone server': 1, 'a cluster': 3 })) {
  test(`the copies of ${shape}`, long(nodes === 1), async (outer) => {
    const sources = await start(outer, nodes);
    const target = (await start(outer, nodes)).node(nodes - 1);
    const member = nodes > 1 ? target : await owned(outer, startKvorum({ flags: ['--cluster-enabled', 'yes'] }));
    const source = sources.node(0);
    const backups = await fillAndBackUp(source, nodes > 1);
    for (const [name, type] of Object.entries(rowType))
      assert.equal(await runAll(source, [`TYPE ${name}:small`]), traitsOf(type).name, `the sample of ${name}`);
    const whileStopped = async (work: () => Promise<void>): Promise<void> => {
      await sources.restart(0, {}, work);
      if (nodes > 1) await sources.settleAll();
      await runAll(source, [`SCRIPT LOAD ${SCRIPT}`]);
    };
    for (const [column, ways] of Object.entries(WAYS)) {
      for (const [name, way] of Object.entries(ways)) {
        await outer.test(`${column}: ${name}`, async (t) => {
          for (const server of new Set([target, member])) await empty(server);
          const copy = await way({ t, source, target, member, backups, whileStopped });
          check(column, await inSession(source, observe), copy);
        });
      }
    }
  });
}
