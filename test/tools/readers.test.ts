/** Pins, and the pruning of snapshots beside their readers. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeDisk } from '../../src/env/disk.ts';
import { backupNamesIn, writeList } from '../../src/tools/backup/backup-list.ts';
import { BucketPlace } from '../../src/tools/backup/bucket-place.ts';
import { ARCHIVE_SUBJECT, Readers } from '../../src/tools/backup/readers.ts';
import { keepNewest } from '../../src/tools/backup/retention.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { MemoryBucket } from '../sim/node/memory-bucket.ts';
import { Prng } from '../sim/prng.ts';
import { scratch } from '../support/scratch.ts';

/** Makes the backups 1, 2 and 3, each with a table of that name. */
async function setUp() {
  const [loop, disk] = [new EventLoop(), new NodeDisk()];
  const place = new BucketPlace({ name: 's3://b', disk, bucket: new MemoryBucket().open(disk), directory: scratch() });
  const [life, lines] = [loop.life(), [] as string[]];
  const print = (line: string): void => void lines.push(line);
  const readers = new Readers(place, { env: { clock: loop.clock, timers: life, random: new Prng(1) }, print });
  for (const file of ['1', '2', '3']) {
    const nodes = [{ node: '', address: '', version: '', clockCeiling: 0, tables: [{ file, bytes: 1, record: '' }] }];
    await place.write(`tables/${file}`, Buffer.of(0));
    await writeList(place, file, { moment: 0, heldMs: 0, sentBytes: 0, unsureSlots: 0, nodes });
  }
  /** Returns the backups and the tables that `--keep 1` leaves. */
  const prune = async (): Promise<string> => {
    await keepNewest({ place, readers, confirmKeyring: () => Promise.resolve() }, 1, print);
    return `${(await backupNamesIn(place)).join('')} ${[...(await place.names('tables'))].join('')}`;
  };
  return { loop, life, lines, place, readers, prune };
}

void test('--keep spares a snapshot for as long as it is read', async () => {
  const { loop, place, readers, prune } = await setUp();
  await readers.pinning('2', async () => {
    await loop.advance(3_600_000);
    assert.equal(await prune(), '23 23');
  });
  assert.equal(await readers.pinning(ARCHIVE_SUBJECT, prune), '3 3');
  assert.equal((await place.names('readers')).size, 0);
});

void test('a reader keeps its tables if its list was removed as it began', async () => {
  const { place, readers, prune } = await setUp();
  await place.remove('backups/1.list');
  assert.equal(await readers.pinning('1', prune), '3 123');
  assert.equal(await prune(), '3 3');
});

void test('the pin of a killed reader expires', async () => {
  const { loop, life, place, readers, prune } = await setUp();
  void readers.pinning('1', () => new Promise(() => life.kill()));
  await loop.advance(500_000);
  assert.equal(await prune(), '123 123');
  await loop.advance(200_000);
  assert.equal(await prune(), '3 3');
  assert.equal((await place.names('readers')).size, 0);
});

void test('a reader that may not write runs all the same, with a warning', async (t) => {
  const { lines, place, readers } = await setUp();
  t.mock.method(place, 'write', () => Promise.reject(new Error('Access Denied')));
  assert.deepEqual(await readers.pinning('1', () => backupNamesIn(place)), ['1', '2', '3']);
  assert.match(lines.join(), /^warning: .*--keep may remove files meanwhile: Access Denied$/);
});
