import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { DiskError } from '../../src/env/env.ts';
import { NodeDisk } from '../../src/env/disk.ts';
import { SimDisk } from '../sim/disk.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { diskContract } from '../support/disk-contract.ts';

diskContract('real disk', () => {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-disk-'));
  return {
    disk: new NodeDisk(),
    root,
    settle: (promise) => promise,
    remove: () => rmSync(root, { recursive: true, force: true }),
  };
});

diskContract('simulated disk', () => {
  const loop = new EventLoop();
  const disk = new SimDisk({ loop, random: new Prng(1) }).mount(loop.life());
  disk.makeDirectory('/root');
  return { disk, root: '/root', settle: (promise) => loop.settle(promise), remove: () => {} };
});

test(
  'a directory that takes no new ones is an error, not an endless try',
  { skip: process.platform !== 'linux' },
  () => {
    assert.throws(() => new NodeDisk().makeDirectory('/proc/nothing/at/all'), DiskError);
  },
);
