/** What the operator sees when a target loses files, and when shards change. test/sim/archive/ has the interleavings. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { archiveField, ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { isSettled, startCluster } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { freePorts, startMachine } from '../support/machine-process.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, startKvorum, startProgram } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { ask, askArchive, fails, setUp } from './archive-fixture.ts';

void test('a lost base is reported, and the next archiver brings it back', async (t) => {
  const { port, folder, archive, askAt } = await setUp(t);
  await ask(port, ['SET', 'a', 1]);
  const first = await archive();
  await ask(port, ['SET', 'b', 'just before the signal']);
  assert.equal(await first.end(), 0);
  const [, end = ''] = /^the archive ends at (.*)/m.exec(first.output) ?? [];
  rmSync(join(folder, 'archive-tables'), { recursive: true });
  assert.match(await succeeds('backup', 'list', folder), /no moment can be restored.*\nTHE ARCHIVE HAS LOST FILES/);
  const second = await archive();
  await second.end();
  assert.match(second.output, /^THE ARCHIVE HAS LOST FILES: tables\/.*\nbase of [^]*archiving; /);
  assert.deepEqual(await askAt(end, ['MGET', 'a', 'b']), ['1', 'just before the signal']);
});

void test('a lost segment is a gap until it is put back, and never shortens --at latest', async (t) => {
  const { port, address, folder, archive, askAt } = await setUp(t);
  const [log, aside] = [join(folder, 'archive-log'), join(scratch(), 'segment')];
  const first = await archive();
  await ask(port, ['SET', 'k', 'before']);
  await first.catchUp();
  await ask(port, ['SET', 'k', 'lost']);
  await first.end();
  const moment = await momentNow();
  const segment = join(log, String(readdirSync(log).sort().at(-1)));
  renameSync(segment, aside);
  await fails(/HAS LOST FILES[^]*is not in the archive/, 'restore', folder, '--at', 'latest', '--dir', scratch());
  const second = await archive();
  assert.equal(await archiveField(port, 'lost_files'), 1);
  await fails(/PROBLEM the target of the archive has lost 1 file/, 'status', '--server', address);
  await fails(/GAP IN THE ARCHIVE/, 'restore', folder, '--at', moment, '--dir', scratch());
  await second.end();
  assert.equal(await askAt('latest', ['GET', 'k']), 'lost');
  renameSync(aside, segment);
  assert.equal(await askAt(moment, ['GET', 'k']), 'lost');
});

void test('after a repair has lost a key, the archive agrees with the server', async (t) => {
  const { nodes, port, directory, archive, askAt } = await setUp(t);
  await ask(port, ['SET', 'k', 'lost']);
  const first = await archive();
  const before = await momentNow();
  await first.end();
  await nodes.restart(0, {}, async () => {
    for (const name of readdirSync(directory)) if (name.endsWith('.sst')) rmSync(join(directory, name));
    await succeeds('repair', directory);
  });
  await (await archive()).end();
  assert.equal(await ask(port, ['GET', 'k']), null);
  assert.equal(await askAt('latest', ['GET', 'k']), null);
  assert.equal(await askAt(before, ['GET', 'k']), 'lost');
});

void test('a shard that comes and goes while the archiver is down leaves no gap', long(), async (t) => {
  const [place, folder] = [{ port: await freePorts(2), directory: scratch() }, scratch()];
  let server = await startKvorum(place);
  let archiver = new ArchiverProcess(server, [folder]);
  t.after(() => Promise.all([archiver.end('SIGKILL'), server.stop()]));
  await archiver.catchUp();
  await archiver.end();
  await server.stop();
  server = await startMachine(2, place);
  await until('both shards have their slots', () => isSettled(server, 2));
  await ask(server.port, ['MSET', ...Array.from({ length: 200 }, (_, i) => i)]);
  const moment = await momentNow();
  await server.stop();
  server = await startMachine(1, place);
  await until('the supervisor waits', () => server.output.includes('its WAL is not archived yet'));
  archiver = new ArchiverProcess(server, [folder]);
  await until(
    () => `the shard is gone:\n${archiver.output}`,
    () => !existsSync(join(place.directory, 'shards/1')),
  );
  await archiver.catchUp();
  await archiver.end();
  assert.equal(await askArchive([folder], moment, ['DBSIZE']), 100);
  assert.doesNotMatch(await succeeds('backup', 'list', folder), /GAP/);
});

void test('beside a stopped archiver, cluster remove names a way on, and the archive continues', async (t) => {
  const [cluster, folder] = [await startCluster({ nodes: 3 }), scratch()];
  t.after(() => cluster.destroy());
  const [staying, leaving] = [cluster.node(0), cluster.node(2)];
  const archiveUntilNow = (): Promise<void> => {
    const archiver = new ArchiverProcess(staying, [folder]);
    return archiver.catchUp().finally(() => archiver.end());
  };
  await archiveUntilNow();
  await ask(leaving.port, ['SET', 'k', 'unarchived']);
  const remove = ['cluster', 'remove', leaving.address, '--replicas', '2', '--server', staying.address];
  const tool = startProgram([process.execPath, KVORUM_MAIN, ...remove], { directory: scratch() });
  await until(
    () => `the tool waits:\n${tool.output}`,
    () => tool.output.includes('--skip-archive'),
  ).finally(() => tool.kill());
  assert.match(await succeeds(...remove, '--skip-archive'), /removed .* from the cluster/);
  await leaving.kill();
  await archiveUntilNow();
  assert.equal(await askArchive([folder], 'latest', ['GET', 'k']), 'unarchived');
});
