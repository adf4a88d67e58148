import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { NodeDisk } from '../../src/env/disk.ts';
import { linux } from '../../src/env/linux.ts';

const skip = process.platform !== 'linux';
const root = mkdtempSync(join(tmpdir(), 'kvorum-page-cache-'));
after(() => rmSync(root, { recursive: true }));
const content = randomBytes(1_000_003);
const disk = new NodeDisk();

function newFile(name: string): string {
  const path = join(root, name);
  writeFileSync(path, content, { flush: true });
  return path;
}

/** Returns false if the file system, such as tmpfs, keeps its files in memory. */
function dropFromPageCache(path: string): boolean {
  execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0'], { stdio: 'ignore' });
  return !isCached(path);
}

function isCached(path: string): boolean {
  const descriptor = openSync(path, 'r');
  const answer = (linux() ?? assert.fail('koffi must load')).isCached(descriptor, 500_000, 5000);
  closeSync(descriptor);
  return answer;
}

test('readCached reads what the page cache has, and declines the rest', { skip }, async (t) => {
  const path = newFile('lookups');
  const file = await disk.openForLookups(path);
  t.after(() => file.close());
  const target = Buffer.alloc(5003).subarray(3);
  for (const startsRead of [true, false]) {
    // The first attempt also finds out whether the file system can read without waiting.
    assert.ok(file.readCached?.(target.fill(0), 70_001, startsRead) || file.readCached?.(target, 70_001, startsRead));
    assert.deepEqual(target, content.subarray(70_001, 75_001));
    assert.equal(file.readCached?.(target, content.length - 10, startsRead), false);
  }
  if (!dropFromPageCache(path)) return;
  assert.equal(file.readCached?.(target, 500_000, false), false);
  assert.equal(isCached(path), false);
  assert.equal(await file.read(target, 500_000), target.length);
  assert.equal(file.readCached?.(target, 500_000, false), true);
});

test('an uncached file is read at any offset, and stays out of the page cache', { skip }, () => {
  const path = newFile('scrub');
  const isDropped = dropFromPageCache(path);
  const file = disk.openUncached(path);
  for (const position of [0, 4095, 300_001, content.length - 1, content.length]) {
    const target = Buffer.alloc(600_000);
    const count = file.readSync(target, position);
    assert.ok(target.subarray(0, count).equals(content.subarray(position, position + target.length)), `at ${position}`);
  }
  file.close();
  assert.equal(isCached(path), !isDropped);
});
