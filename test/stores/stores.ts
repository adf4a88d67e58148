/** Backups in rclone and SeaweedFS: `npm run check -- stores`. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { bucketOf } from '../../src/env/s3/bucket.ts';
import { DEFAULT_PATIENCE } from '../../src/env/s3/requests.ts';
import { ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { needs } from '../support/programs.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { ask, askArchive } from '../tools/archive-fixture.ts';
import { BUCKET, startStore, type StoreProcess } from './store-process.ts';

for (const program of ['rclone', 'weed'] as const) {
  void describe(program, needs(program), () => {
    let store: StoreProcess;
    before(async () => {
      store = await startStore(program);
      Object.assign(process.env, store.variables);
    });
    after(() => store.end());

    void test('objects are written, listed in pages, read in ranges and removed', async () => {
      const bucket = await bucketOf(store.variables, BUCKET, 'a & b+ü');
      const [path, content] = [join(scratch(), 'file'), randomBytes(9_000_000)];
      assert.equal((await bucket.list('many/')).size, 0);
      for (let i = 0; i < 1_010; i++) await bucket.write(`many/${i}`, Buffer.alloc(i % 2));
      assert.deepEqual(await bucket.list('many/'), new Map(Array.from({ length: 1_010 }, (_, i) => [`${i}`, i % 2])));
      writeFileSync(path, content);
      await bucket.upload('large/one', path);
      await bucket.download('large/one', path, { start: 4_000_000, end: 8_500_000 });
      assert.ok(readFileSync(path).equals(content.subarray(4_000_000, 8_500_000)));
      for (let i = 0; i < 2; i++) await bucket.remove('large/one');
      assert.equal(await bucket.readTagged('large/one'), undefined);
      const stranger = await bucketOf({ ...store.variables, AWS_SECRET_ACCESS_KEY: 'wrong' }, BUCKET, '');
      await assert.rejects(stranger.list(''), /signature/i);
    });

    void test('a conditional write reports truly whether it has happened', async () => {
      const bucket = await bucketOf(store.variables, BUCKET, 'conditions');
      const first = await bucket.writeIf('a/b', Buffer.from('first'), undefined);
      assert.notEqual(await bucket.writeIf('a/b', Buffer.from('second'), first), undefined);
      for (const stale of [first, undefined]) {
        const tag = await bucket.writeIf('a/b', Buffer.from(`after ${stale}`), stale);
        assert.equal(
          (await bucket.readTagged('a/b'))?.bytes.toString(),
          tag === undefined ? 'second' : `after ${stale}`,
        );
        // rclone ignores conditions.
        if (program === 'weed') assert.equal(tag, undefined);
      }
    });

    void test('an encrypted archive and its snapshots outlast a hanging store and the loss of files', async (t) => {
      const server = await startKvorum();
      const target = [`s3://${BUCKET}/both`, '--encryption-key-command', `echo ${'5a'.repeat(32)}`];
      const bucket = await bucketOf(store.variables, BUCKET, 'both');
      await ask(server.port, ['SET', 'early', 1]);
      const archiver = new ArchiverProcess(server, target);
      t.after(() => Promise.all([archiver.end('SIGKILL'), server.stop()]));
      await archiver.catchUp();
      store.signal('SIGSTOP');
      await ask(server.port, ['SET', 'k', 'hanging']);
      const moment = await momentNow();
      await sleep(DEFAULT_PATIENCE.silenceMs + 2_000);
      store.signal('SIGCONT');
      await archiver.catchUp();
      assert.equal(await askArchive(target, moment, ['GET', 'k']), 'hanging');

      for (const directory of ['archive-tables.enc/', 'encryption/'])
        for (const name of (await bucket.list(directory)).keys()) await bucket.remove(directory + name);
      for (const line of [/keyring was missing/, /has all its files again/])
        await until(
          () => `the archiver says ${line}:\n${archiver.output}`,
          () => line.test(archiver.output),
        );
      for (let i = 0; i < 2; i++) await succeeds('backup', '--server', server.address, '--keep', '1', ...target);
      await ask(server.port, ['SET', 'k', 'last']);
      assert.equal(await archiver.end(), 0);
      assert.deepEqual(await askArchive(target, 'latest', ['MGET', 'early', 'k']), ['1', 'last']);
      assert.match(await succeeds('backup', 'verify', ...target), /^\S+: OK\narchive: OK\n$/);
      assert.match(await succeeds('restore', ...target, '--dir', scratch()), /^2 keys/m);
      assert.equal((await bucket.list('readers/')).size, 0);
    });
  });
}
