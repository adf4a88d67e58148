/** The cuts of an archive are consistent although the nodes' clocks differ, and although nodes fail. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CUT_MS } from '../../../src/keyspace/rows/cut-mark.ts';
import { BankLedger } from '../../support/bank-ledger.ts';
import { long } from '../../support/long-tests.ts';
import { Backups } from './backups.ts';
import { formationOf } from './formation.ts';
import type { Machine } from './machine.ts';
import { MemoryBucket } from './memory-bucket.ts';
import { argumentsOf, machineName } from './setting.ts';
import { areReady, SimCluster } from './sim-cluster.ts';
import { Talker } from './talker.ts';

const SKEW_MS = 150;
const MOMENTS = 12;
const WAIT = { withinMs: 30_000, stepMs: 20 };

class Bank extends SimCluster {
  private talkers = 0;

  /** Archives transfers while `meanwhile` runs, and audits moments that are spread over that time. */
  async run(replicas: number, meanwhile: (machines: readonly Machine[]) => Promise<void>): Promise<void> {
    const { loop } = this;
    await this.form(replicas);
    const backups = new Backups(this, new MemoryBucket());
    const signal = { aborted: false };
    const archiving = backups.archive(machineName(0), signal);
    await loop.advance(3_000);
    const wallMs = (): number => (this.machines[1] as Machine).clock.wallMs();
    const ledger = new BankLedger(this.random.split('transfers'), wallMs);
    const period = { fromMs: wallMs(), toMs: Infinity };
    const clients = [...this.machines, ...this.machines].map(async () => {
      const talker = this.talkerAt(this.machines);
      for (; wallMs() < period.toMs; await talker.sleep(30))
        await ledger.transfer(async (commands) => (await talker.ask(commands)).kind === 'done');
    });
    await meanwhile(this.machines);
    period.toMs = wallMs();
    await loop.settle(Promise.all(clients));
    await loop.advance(4_000);
    signal.aborted = true;
    await loop.settle(archiving);
    for (const machine of this.machines) machine.end('killed');
    assert.ok(ledger.acknowledged > 50);
    for (let i = 1; i <= MOMENTS; i++) {
      const atMs = CUT_MS * Math.floor((period.fromMs + ((period.toMs - period.fromMs) * i) / MOMENTS) / CUT_MS);
      const copy = await loop.settle(backups.copyAt(atMs));
      copy.start();
      assert.ok(await this.reaches(() => areReady([copy]), WAIT));
      ledger.audit(await loop.settle(this.talkerAt([copy]).askSurely([ledger.question])), atMs, SKEW_MS);
      copy.end('killed');
    }
    assert.deepEqual(this.violations, []);
  }

  private async form(replicas: number): Promise<void> {
    const { images, ms } = await formationOf({ nodes: 3, replicas });
    this.loop.wallOffsetMs += ms;
    for (const [index, image] of images.entries()) {
      const args = argumentsOf({
        index,
        nodes: 3,
        replicas,
        appendfsync: 'everysec',
        requestTimeoutMs: 1_000,
        copyThreshold: 1 << 20,
        seeds: [],
      });
      this.addMachine({ name: machineName(index), args, image, skewMs: (index - 1) * SKEW_MS }).start();
    }
    assert.ok(await this.reaches(() => areReady(this.machines), WAIT));
  }

  private talkerAt(machines: readonly Machine[]): Talker {
    const name = `client ${++this.talkers}`;
    const world = {
      loop: this.loop,
      network: this.network,
      swarm: { thinkMs: 0, clientTimeoutMs: 2_000, sticky: 1, padding: 0, tag: '' },
      targets: machines.map((machine) => machine.name),
      isOpen: () => true,
      note: () => undefined,
      violation: (what: string) => this.violation(what),
    };
    return new Talker(world, { name, random: this.random.split(name) });
  }
}

test('with one copy of each key, no cut tears a transfer between nodes', long(), async () => {
  const bank = new Bank(1);
  await bank.run(1, () => bank.loop.advance(1_500));
});

test('a power failure of one node, and the loss of another, leave no gap', long(), async () => {
  const bank = new Bank(2);
  await bank.run(3, async ([first, , third]) => {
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
