/** Directed schedules about reads that hold their keys (src/repl/batch/served-read.ts); see schedules.ts. */

import { must } from '../../../src/util/assert.ts';
import { farAndNear, sendPipeline, SLOW_MS } from './pipeline-schedules.ts';

/** Longer than the lifetime of a read's claims, and shorter than the time for which a proposer waits for answers. */
const EXPIRED_MS = 850;

/** A transaction has written one key, and its write of the other is held up. A reader must find that one in the record. */
async function readOfHalfApplied(seed: number): Promise<string | undefined> {
  const { stage, data, flag, origin, far, lag } = await farAndNear(seed);
  const near = must(
    stage.replicasOf(flag).find((index) => index !== origin),
    'a replica of the flag only',
  );
  const { accepts } = stage.replicaCounts(far[0]);
  sendPipeline(stage, origin, [['MSET', data, 'new', flag, 'new']]);
  await stage.until(() => stage.replicaCounts(far[0]).accepts > accepts, 'the data are locked');
  lag(10 * SLOW_MS);
  for (let i = 0; (await stage.ask(near, 'KV.WITH', 'one', 'GET', flag)) !== '$new'; i++) {
    if (i === 100) return 'the schedule expects the flag to be written';
    await stage.loop.advance(SLOW_MS);
  }
  const values = await stage.ask(far[0], 'EVAL_RO', "return redis.call('mget', unpack(ARGV))", '0', flag, data);
  return /new.*new/.test(values ?? '') ? stage.violations[0] : `a read of both keys was ${values ?? 'not answered'}`;
}

/** A script's node stands still between its two keys, until it has lost the claim on the first. Both are written meanwhile. */
async function readAcrossPause(seed: number): Promise<string | undefined> {
  const { stage, data, flag, origin, lag } = await farAndNear(seed);
  const reader = must(
    stage.replicasOf(flag).find((index) => index !== origin),
    'a replica of the flag only',
  );
  const machine = must(stage.machines[reader], 'a machine');
  lag(0);
  for (const index of [reader, origin]) await stage.ask(index, 'CONFIG', 'SET', 'request-timeout', '5000');
  for (const { name } of stage.machines) stage.network.lag(name, machine.name, SLOW_MS * 1_000);
  const script = "local first = redis.call('get', ARGV[1]); return {first, first and redis.call('get', ARGV[2])}";
  const read = stage.begin(reader, 'EVAL', script, '0', data, flag);
  await stage.loop.advance(SLOW_MS / 2);
  machine.pause();
  const written = stage.begin(origin, 'SET', data, 'new').then(() => stage.begin(origin, 'SET', flag, 'new'));
  await stage.loop.advance(EXPIRED_MS);
  await stage.loop.settle(written);
  machine.resume();
  const values = (await stage.loop.settle(read)) ?? 'no answer';
  return /old.*new|^[^[]/.test(values) ? `a read of a key and a later one was ${values}` : stage.violations[0];
}

export const heldReadSchedules = { readOfHalfApplied, readAcrossPause };
