/**
 * Takes simulated nodes past every horizon of the product. Both clocks of all machines jump to shortly before each one, and
 * the nodes then tick through it.
 */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { infoCounter } from '../../support/counters.ts';
import { differingRows } from './equality.ts';
import { engineOf } from './inside-repair.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { repliesTo } from './round-trips.ts';
import { Stage } from './stage.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** The log of the change feed is trimmed a little after its retention. */
const TRIMMED_MS = 26 * HOUR_MS;
const HORIZONS_MS = [
  HOUR_MS,
  2 ** 32 / 1000,
  6 * HOUR_MS,
  DAY_MS,
  TRIMMED_MS,
  7 * DAY_MS,
  2 ** 31,
  30 * DAY_MS,
  2 ** 32,
].map(Math.floor);

const PURGE_CHECK_MS = 30_000;
const BEFORE_MS = 10_000;
const AFTER_MS = 5_000;
/** A periodic job notices within this time that something is due. */
const NOTICED = { withinMs: 400_000, stepMs: 10_000 };

/** So many transactions in a row start a lease. */
const STEPS = 40;

export class Month {
  private readonly stage: Stage;
  private readonly isCluster: boolean;
  private steps = 0;
  private asked = 0;

  static async open(nodes: number, seed: number): Promise<Month> {
    return new Month(
      (await Stage.open({ nodes, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 })).withFastDisks(),
    );
  }

  private constructor(stage: Stage) {
    this.stage = stage;
    this.isCluster = stage.machines.length > 1;
  }

  async live(): Promise<void> {
    const { stage } = this;
    const cursor = await this.fill();
    const startMs = stage.nowMs;
    const waits = HORIZONS_MS.map((ms) => sendPipeline(stage, 0, [['BLPOP', 'never', String(ms / 1000)]]));
    const endless = sendPipeline(stage, 0, [['BLPOP', 'last', '0']]);
    for (const ms of HORIZONS_MS)
      await this.ask(`SET due:${ms} 1 PX ${ms}; HSET due ${ms} 1; HPEXPIRE due ${ms} FIELDS 1 ${ms}`);
    const assertPending = async (count: number): Promise<void> => {
      const keys = await this.ask(`EXISTS ${HORIZONS_MS.map((ms) => `due:${ms}`).join(' ')}`);
      const blocked = waits.filter((replies) => replies.length === 0).length;
      assert.deepEqual([keys, await this.ask('HLEN due'), blocked], [`:${count}`, `:${count}`, count]);
    };
    for (const [passed, ms] of HORIZONS_MS.entries()) {
      stage.loop.elapse(1000 * (startMs + ms - BEFORE_MS - stage.nowMs));
      await stage.loop.advance(BEFORE_MS / 2);
      await assertPending(HORIZONS_MS.length - passed);
      await this.work();
      await stage.loop.advance(Math.ceil(startMs + ms + AFTER_MS - stage.nowMs));
      await assertPending(HORIZONS_MS.length - passed - 1);
      await this.checkUpkeep(ms, cursor);
    }
    await this.ask('RPUSH last word');
    await stage.until(() => endless.length > 0, 'the blocked client is served', 10);
    assert.deepEqual(endless, ['[$last $word]']);
    await this.restartAll();
  }

  /** Returns a cursor that is then left behind. */
  private async fill(): Promise<string> {
    const { stage } = this;
    await this.ask('KV.POLICY SET doc: CHANGES; FT.CREATE docs PREFIX 1 doc: SCHEMA step NUMERIC');
    await stage.loop.advance(1_000);
    const cursor = (await this.ask('KV.CHANGES START PREFIX doc:')).slice(1);
    // One tombstone among so many keys is not worth a purge for six hours.
    await this.ask(`MSET ${times(50, (i) => `{kept}${i} 1`).join(' ')}; DEL {kept}0`);
    await this.work();
    for (const machine of stage.machines) await stage.loop.settle(engineOf(machine).flush());
    await stage.loop.advance(PURGE_CHECK_MS);
    return cursor;
  }

  private async work(): Promise<void> {
    for (let i = 0; i < STEPS; i++) {
      const step = ++this.steps;
      assert.equal(await this.ask('INCR plain'), `:${step}`);
      assert.match(
        await this.ask(`MULTI; INCR total; HSET doc:${i} step ${step}; EXEC`, 0),
        new RegExp(`^\\[:${step} `),
      );
      assert.equal(await this.ask('MGET plain total'), `[$${step} $${step}]`);
    }
    const query = ['FT.SEARCH', 'docs', `@step:[(${this.steps - STEPS} +inf]`, 'LIMIT', '0', '0'];
    assert.equal(await this.stage.ask(0, ...query), `[:${STEPS}]`);
  }

  private async checkUpkeep(ageMs: number, cursor: string): Promise<void> {
    const counter = async (name: string): Promise<number> => infoCounter(await this.ask('INFO everything', 0), name);
    const expect = async (
      what: string,
      dueMs: number,
      isSo: () => Promise<boolean>,
      latestMs = dueMs,
    ): Promise<void> => {
      if (ageMs < dueMs) assert.ok(!(await isSo()), `too early: ${what}`);
      else if (ageMs === latestMs) assert.ok(await this.stage.reaches(isSo, NOTICED), `never: ${what}`);
    };
    assert.equal(await counter('uptime_in_days'), Math.floor(ageMs / DAY_MS));
    if (this.isCluster) await expect('the purge', 6 * HOUR_MS, async () => (await counter('tombstones')) === 0);
    await expect('the end of the cursor', TRIMMED_MS, async () =>
      (await this.ask(`KV.CHANGES READ ${cursor}`)).startsWith('-NOCURSOR'),
    );
    // The week counts from the compaction that has written a table.
    await expect('the scrub', 7 * DAY_MS, async () => (await counter('tables_scrubbed')) > 0, 2 ** 31);
  }

  /** What the aged counters have written must be readable. */
  private async restartAll(): Promise<void> {
    const { stage } = this;
    assert.ok(infoCounter(await this.ask('INFO everything'), 'last_sequence') > 2 ** 32);
    for (const machine of stage.machines) {
      await stage.loop.settle(engineOf(machine).compact());
      machine.end('killed');
      machine.start();
      await stage.loop.advance(5_000);
    }
    await this.work();
    await stage.loop.advance(10_000);
    const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
    if (this.isCluster) assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
    assert.deepEqual(stage.violations, []);
  }

  /** Returns the last reply. The nodes take turns. */
  private async ask(lines: string, node = this.asked++ % this.stage.machines.length): Promise<string> {
    const replies = await repliesTo(
      this.stage,
      node,
      lines.split('; ').map((line) => line.split(' ')),
    );
    return must(replies.at(-1), 'there is a reply');
  }
}
