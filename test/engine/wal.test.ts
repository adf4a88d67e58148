import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Arena } from '../../src/engine/log/arena.ts';
import { Memtable } from '../../src/engine/memtable/memtable.ts';
import type { FsyncPolicy } from '../../src/engine/store.ts';
import { Wal, type WalFile } from '../../src/engine/log/wal.ts';
import { WriteBatch } from '../../src/engine/log/write-batch.ts';
import { DiskError, type DiskFile, type Timers } from '../../src/env/env.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { silent } from '../support/silent-log.ts';

const MEMTABLE_BYTES = 4096;

/** Its first sync takes until `finish`; a file that is closed refuses to be synced, as on the real disk. */
class SlowDisk extends MemoryDisk {
  finish = (): void => {};
  readonly #first = new Promise<void>((resolve) => {
    this.finish = resolve;
  });
  #syncs = 0;

  override open(path: string, mode: 'read' | 'create' | 'write'): DiskFile {
    const file = super.open(path, mode);
    const close = file.close.bind(file);
    let isClosed = false;
    file.close = () => {
      isClosed = true;
      close();
    };
    file.sync = async () => {
      assert.ok(!isClosed, 'file is open');
      if (this.#syncs++ === 0) await this.#first;
    };
    return file;
  }
}

/** Writes elsewhere what replaces old bytes, for which there is no space until a file is removed. */
class CopyOnWriteDisk extends MemoryDisk {
  isTight = false;

  override open(path: string, mode: 'read' | 'create' | 'write'): DiskFile {
    const file = super.open(path, mode);
    const write = file.writeSync.bind(file);
    file.writeSync = (bytes, position) => {
      if (this.isTight) throw new DiskError('ENOSPC', path, 'no space left');
      write(bytes, position);
    };
    return file;
  }

  override unlink(path: string): void {
    super.unlink(path);
    this.isTight = false;
  }
}

function newWal(disk: MemoryDisk, policy: FsyncPolicy, timers: Timers): Wal {
  disk.makeDirectory();
  return new Wal(
    {
      disk,
      clock: { wallMs: () => 0, monotonicUs: () => 0 },
      timers,
      log: silent,
      directory: 'wal',
      policy,
      fileBytes: MEMTABLE_BYTES,
      onFatal: (error) => assert.fail(error),
    },
    0,
  );
}

function append(wal: Wal, number: number): WalFile {
  const arena = new Arena(2 * MEMTABLE_BYTES, number, number, number);
  const memtable = new Memtable(arena, MEMTABLE_BYTES, { seed: 1, multiplier: 3 });
  const batch = new WriteBatch();
  batch.put(Uint8Array.of(number), Uint8Array.of(number));
  wal.prepare();
  const walFile = wal.start(arena);
  memtable.append(batch);
  return walFile;
}

for (const policy of ['always', 'everysec'] as const satisfies readonly FsyncPolicy[]) {
  test(`${policy}: files that are freed while an older one is being synced are left alone`, async () => {
    const disk = new SlowDisk();
    let second = (): void => {};
    const timers = {
      every: (_ms: number, callback: () => void) => {
        second = callback;
        return { cancel() {} };
      },
      after: () => ({ cancel() {} }),
      atTickEnd: () => {},
    };
    const wal = newWal(disk, policy, timers);
    const files: WalFile[] = [];
    for (let number = 1; number <= 8; number++) {
      if (number > 1) wal.endFile();
      files.push(append(wal, number));
    }
    wal.endGroup();
    second();
    // All but the current one have become tables before the sync is over; some of the files are closed.
    for (const walFile of files.slice(0, -1)) wal.release(walFile);
    disk.finish();
    await wal.syncAll();
    assert.equal(wal.durableSequence, 8);
    assert.equal(files.at(-1)?.durable, files.at(-1)?.arena.end);
    await wal.close();
  });
}

test('a group whose place takes new space when it is written is saved with that of the spare file', async () => {
  const disk = new CopyOnWriteDisk();
  const timers = { every: () => ({ cancel() {} }), after: () => ({ cancel() {} }), atTickEnd: () => {} };
  const wal = newWal(disk, 'no', timers);
  let fullCount = 0;
  wal.onFull.listen(() => fullCount++);
  const walFile = append(wal, 1);
  wal.secure(walFile, MEMTABLE_BYTES);
  wal.keepSpare();
  assert.equal(disk.list('wal').length, 2);
  disk.isTight = true;
  wal.endGroup();
  assert.deepEqual([fullCount, wal.durableSequence, disk.list('wal').length], [1, 1, 1]);
  const { end, bytes } = walFile.arena;
  const written = new Uint8Array(end);
  walFile.file.readSync(written, 0);
  assert.deepEqual(written, new Uint8Array(bytes.subarray(0, end)));
  disk.isTight = true;
  assert.throws(() => wal.keepSpare(), { code: 'ENOSPC' });
  assert.equal(disk.list('wal').length, 1, 'nothing is left of a spare file without space');
  disk.isTight = false;
  await wal.close();
});

test('the pages ahead of slow writes are prefetched again every second', () => {
  let eachSecond = (): void => {};
  const timer = { cancel() {} };
  const every: Timers['every'] = (_ms, callback) => {
    eachSecond = callback;
    return timer;
  };
  const wal = newWal(new MemoryDisk(), 'no', { every, after: () => timer, atTickEnd() {} });
  const { file, arena } = append(wal, 1);
  wal.endGroup();
  let prefetches = 0;
  file.prefetch = () => prefetches++;
  const write = (): number => {
    arena.openGroup();
    wal.endGroup();
    return prefetches;
  };
  assert.equal(write(), 0);
  eachSecond();
  assert.deepEqual([write(), write()], [1, 1]);
});
