/** The cuts of an archive are consistent although the nodes' clocks differ, and although nodes fail. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../../../src/env/env.ts';
import { archiveModule } from '../../../src/features/archive/module.ts';
import { CUT_MS } from '../../../src/keyspace/rows/cut-mark.ts';
import { long } from '../../support/long-tests.ts';
import { Bank } from '../archive/bank.ts';
import { Backups } from './backups.ts';
import type { Machine } from './machine.ts';
import { MemoryBucket } from './memory-bucket.ts';
import { machineName } from './setting.ts';

const MOMENTS = 12;
const WAIT = { withinMs: 30_000, stepMs: 20 };

/** Archives transfers while `meanwhile` runs, and audits moments that are spread over that time. */
async function run(
  bank: Bank,
  meanwhile: (machines: readonly Machine[]) => Promise<void>,
  before?: () => Promise<void>,
): Promise<void> {
  const { loop } = bank;
  await bank.form();
  const backups = new Backups(bank, new MemoryBucket());
  const signal = { aborted: false };
  const archiving = backups.archive(machineName(0), signal);
  await loop.advance(3_000);
  await before?.();
  const fromMs = bank.wallMs;
  const endTransfers = bank.startTransfers(6, 30);
  await meanwhile(bank.machines);
  const toMs = bank.wallMs;
  await endTransfers();
  await loop.advance(4_000);
  signal.aborted = true;
  await loop.settle(archiving);
  for (const machine of bank.machines) machine.end('killed');
  assert.ok(bank.ledger.acknowledged > 50);
  for (let i = 1; i <= MOMENTS; i++) {
    const atMs = CUT_MS * Math.floor((fromMs + ((toMs - fromMs) * i) / MOMENTS) / CUT_MS);
    await bank.audit(await loop.settle(backups.copyAt(atMs)), atMs);
  }
  assert.deepEqual(bank.violations, []);
}

test('with one copy of each key, no cut tears a transfer between nodes', long(), async () => {
  const bank = new Bank(1, { nodes: 3, replicas: 1 });
  await run(bank, () => bank.loop.advance(1_500));
});

test('a power failure of one node, and the loss of another, leave no gap', long(), async () => {
  const bank = new Bank(2, { nodes: 3, replicas: 3 });
  await run(bank, async ([first, , third]) => {
    await bank.loop.advance(1_500);
    first?.end('power cut');
    await bank.loop.advance(1_000);
    first?.start();
    assert.ok(await bank.reaches(() => bank.events.some((line) => line.includes('recovery is complete')), WAIT));
    await bank.loop.advance(2_500);
    third?.end('killed');
    await bank.loop.advance(1_500);
  });
});

test('one wrong clock leaves no gap', long(), async () => {
  const bank = new Bank(3, { nodes: 3, replicas: 3 });
  await run(bank, async ([first]) => {
    first?.clock.jump(600_000);
    await bank.loop.advance(2_000);
    first?.clock.jump(-1_200_000);
    await bank.loop.advance(2_000);
  });
});

for (const stepMs of [-600_000, 600_000]) {
  test(`the archive goes on after all clocks have stepped by ${stepMs} ms`, long(), async () => {
    const bank = new Bank(4, { nodes: 3, replicas: 3 });
    await run(
      bank,
      () => bank.loop.advance(1_500),
      async () => {
        bank.loop.wallOffsetMs += stepMs;
        await bank.loop.advance(15_000);
      },
    );
  });
}

test('an archiver that stops following closes its connections, which frees its seat at each node', async () => {
  const bank = new Bank(1, { nodes: 3, replicas: 3 });
  await bank.form();
  const seats = (): unknown[] =>
    bank.machines.slice(0, 3).map(({ node }) => node?.modules.partsOf(archiveModule)?.seat.isTaken);
  const signal = { aborted: false };
  let afterwards: unknown[] = [];
  const archiving = new Backups(bank, new MemoryBucket()).archive(machineName(0), signal, async ({ env }) => {
    await sleep(env.timers, 200);
    afterwards = seats();
  });
  assert.ok(await bank.reaches(() => seats().every((isTaken) => isTaken === true), WAIT));
  signal.aborted = true;
  await bank.loop.settle(archiving);
  assert.deepEqual(afterwards, [false, false, false]);
});
