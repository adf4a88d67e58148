/** An encrypted place over a folder and over a bucket: what it returns, and what it refuses. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { NodeDisk } from '../../src/env/disk.ts';
import { BucketPlace } from '../../src/tools/backup/bucket-place.ts';
import { EncryptedPlace } from '../../src/tools/backup/encrypted-place.ts';
import { FolderPlace } from '../../src/tools/backup/folder-place.ts';
import { ForeignKeyring, Keyring, rotateKey } from '../../src/tools/backup/keyring.ts';
import type { BackupPlace } from '../../src/tools/backup/place.ts';
import { CHUNK_BYTES, HEADER_BYTES, seal, unseal } from '../../src/tools/backup/sealed-file.ts';
import { must } from '../../src/util/assert.ts';
import { MemoryBucket } from '../sim/node/memory-bucket.ts';
import { Prng } from '../sim/prng.ts';
import { scratch } from '../support/scratch.ts';

const disk = new NodeDisk();
const random = new Prng(1);
const [current, next] = [random.bytes(32), random.bytes(32)];
const copy = `${scratch()}/copy`;

function folder(): BackupPlace {
  const place = new FolderPlace(disk, scratch());
  place.create([]);
  return place;
}

function bucket(objects = new MemoryBucket()): BackupPlace {
  return new BucketPlace({ name: 's3://b', disk, bucket: objects.open(disk), directory: scratch() });
}

async function opened(inner: BackupPlace, key = current): Promise<EncryptedPlace> {
  const { dataKeys } = (await Keyring.read(inner, key)) ?? (await Keyring.create(inner, key, random));
  return new EncryptedPlace({ inner, dataKeys, disk, random, directory: scratch() });
}

for (const make of [folder, bucket]) {
  void test(`${make.name}: files of any directory come back whole and in parts`, async () => {
    const place = await opened(make());
    for (const size of [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1]) {
      const [name, content] = [`any/${size}`, Buffer.from(random.bytes(size))];
      writeFileSync(place.scratch(name), content);
      await place.put(name, place.scratch(name));
      assert.equal((await place.list('any')).get(String(size)), size);
      assert.deepEqual(await place.read(name), content);
      assert.deepEqual(readFileSync(await place.fetch(name, copy)), content);
      const edges = [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, size].filter((edge) => edge <= size);
      for (const start of edges) {
        for (const end of edges.filter((edge) => edge >= start)) {
          await place.fetchPart(name, copy, { start, end });
          assert.deepEqual(readFileSync(copy), content.subarray(start, end));
        }
      }
      await place.remove(name);
    }
    assert.equal((await place.list('any')).size, 0);
  });

  void test(`${make.name}: every kind of read refuses a changed, truncated or swapped file`, async () => {
    const [inner, other] = [make(), bucket()];
    const place = await opened(inner);
    const content = random.bytes(3 * CHUNK_BYTES);
    for (const name of ['tables/a', 'tables/b']) await place.write(name, content);
    await (await opened(other)).write('tables/a', content);
    const good = await inner.read('tables.enc/a');
    const second = HEADER_BYTES + CHUNK_BYTES + 16;
    for (const [bytes, message] of [
      [good.map((byte, i) => (i === second ? byte ^ 1 : byte)), /tables.enc\/a fails authentication/],
      [Uint8Array.from(good).copyWithin(second, HEADER_BYTES, second), /fails authentication/],
      [await inner.read('tables.enc/b'), /fails authentication/],
      [await other.read('tables.enc/a'), /another target/],
      [good.subarray(0, second), /is truncated/],
      [good.subarray(0, 10), /is truncated/],
      [content, /is not an encrypted file/],
    ] as const) {
      await inner.write('tables.enc/a', bytes);
      await assert.rejects(place.read('tables/a'), message);
      await assert.rejects(place.fetch('tables/a', copy), message);
      await assert.rejects(place.fetchPart('tables/a', copy, { start: 5, end: CHUNK_BYTES + 5 }), message);
      assert.ok(!existsSync(copy));
    }
  });
}

void test('no byte of a file can be changed, removed or added', () => {
  const good = seal('a', current, random.bytes(20), random);
  for (let at = 0; at < good.length; at++) {
    const changed = good.map((byte, i) => (i === at ? byte ^ 1 : byte));
    for (const bytes of [changed, good.subarray(0, at), Buffer.concat([good, Buffer.alloc(at + 1)])])
      assert.throws(() => unseal('a', [current], bytes), /was changed|is truncated/);
  }
});

void test('a file of the first format stays readable', () => {
  const stored =
    'S1ZTRUFMAAFmT8G01WQ6hwkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJAAAAAAAAAAfnTMDzMk+PMbbPZzlHSs/9z+Q3Vl9uVw==';
  assert.equal(String(unseal('a/b', [Buffer.alloc(32, 7)], Buffer.from(stored, 'base64'))), 'content');
});

void test('a range read downloads only the header and its chunks', async () => {
  const objects = new MemoryBucket();
  const place = await opened(bucket(objects));
  await place.write('tables/a', new Uint8Array(10 * CHUNK_BYTES));
  await place.fetchPart('tables/a', copy, { start: 5 * CHUNK_BYTES, end: 5 * CHUNK_BYTES + 9 });
  assert.deepEqual(objects.downloads, [HEADER_BYTES, CHUNK_BYTES + 16]);
});

for (const isStored of [false, true]) {
  void test(`a rotation that fails ${isStored ? 'after' : 'before'} its write can be repeated`, async (t) => {
    const inner = bucket();
    const before = await opened(inner);
    await before.write('tables/old', Buffer.from('old'));
    const write = inner.writeIf.bind(inner);
    const failing = t.mock.method(inner, 'writeIf', async (name: string, bytes: Uint8Array, tag?: string) => {
      assert.equal(name, 'encryption/keyring');
      if (isStored) await write(name, bytes, tag);
      throw new Error('interrupted');
    });
    await assert.rejects(rotateKey(inner, { current, next }, random), /interrupted/);
    failing.mock.restore();
    assert.equal(await rotateKey(inner, { current, next }, random), !isStored);
    assert.equal(must(await Keyring.read(inner, next), 'there is a keyring').dataKeys.length, 2);
    await assert.rejects(opened(inner), /wrong key/);
    const after = await opened(inner, next);
    assert.equal(String(await after.read('tables/old')), 'old');
    await after.write('tables/new', Buffer.from('new'));
    await assert.rejects(before.read('tables/new'), /a key that the keyring lacks/);
  });
}

void test('plain and encrypted backups are never mixed, even if the keyring is lost', async () => {
  const [plain, inner] = [bucket(), bucket()];
  await plain.write('tables/a', next);
  await assert.rejects(Keyring.read(plain, current), /is not encrypted/);
  await (await opened(inner)).write('tables/a', next);
  await assert.rejects(Keyring.read(inner, undefined), /give --encryption-key-file/);
  await inner.remove('encryption/keyring');
  for (const key of [current, undefined]) await assert.rejects(Keyring.read(inner, key), /keyring is missing/);
});

const KEYRING = 'encryption/keyring';

void test('two commands that begin together on a new target share one keyring', async () => {
  const [path, objects] = [scratch(), new MemoryBucket()];
  const folders = ['incoming', 'archive-incoming'].map((incoming) => new FolderPlace(disk, path, incoming));
  for (const each of folders) each.create([]);
  for (const places of [folders, [bucket(objects), bucket(objects)]]) {
    const together = await Promise.all(places.map((place) => Keyring.create(place, current, random)));
    const place = must(places[0], 'there are two');
    const late = await Keyring.create(place, current, random);
    for (const { dataKeys } of [...together, late])
      assert.deepEqual(dataKeys, (await Keyring.read(place, current))?.dataKeys);
    await assert.rejects(Keyring.create(place, next, random), /wrong key/);
  }
});

for (const make of [folder, bucket]) {
  void test(`${make.name}: a keyring that is lost, damaged or overwritten is repaired, unless it is foreign`, async () => {
    const [inner, twin, stranger] = [make(), make(), make()];
    const keyring = await Keyring.create(inner, current, random);
    const stored = async (key = current) => (await Keyring.read(inner, key))?.dataKeys;
    assert.equal(await keyring.confirm(random), undefined);
    await inner.remove(KEYRING);
    assert.match(String(await keyring.confirm(random)), /was missing/);
    await inner.write(KEYRING, (await inner.read(KEYRING)).subarray(0, -1));
    assert.match(String(await keyring.confirm(random)), /was damaged/);
    assert.deepEqual(await stored(), keyring.dataKeys);

    const { dataKeys } = await Keyring.create(twin, current, random);
    await inner.write(KEYRING, await twin.read(KEYRING));
    assert.match(String(await keyring.confirm(random)), /had lost a data key/);
    assert.deepEqual(await stored(), [...keyring.dataKeys, ...dataKeys]);

    await rotateKey(inner, { current, next }, random);
    assert.match(String(await keyring.confirm(random)), /was rotated/);
    await inner.remove(KEYRING);
    await keyring.confirm(random);
    assert.equal((await stored(next))?.length, 3);

    await Keyring.create(stranger, random.bytes(32), random);
    await inner.write(KEYRING, await stranger.read(KEYRING));
    await assert.rejects(keyring.confirm(random), ForeignKeyring);
  });
}
