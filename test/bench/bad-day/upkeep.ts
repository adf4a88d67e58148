/** The maintenance that `bad-day` has a Kvorum cluster do. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { runProgram } from '../../support/redis-process.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { forAllKeys, type Load, type Subject } from './subject.ts';

export const TIMEOUT_MS = 900_000;
const POLL_MS = 200;

/** So many keys expire at once, for each key of the load. */
const EXPIRING_PER_KEY = 2;
/** The time for writing them is estimated from this part of them, and doubled. */
const TRIAL_PART = 0.1;
/** bad-day.ts rests for a little less than this before each event. */
const LEAD_MS = 3_500;
const ARCHIVED_MS = 5_000;

export interface Operator {
  readonly main: string;
  readonly admin: Redis;
  /** The address of the node that `admin` is connected to. */
  readonly address: string;
  /** The words that run a program at a low priority. A tool would otherwise take the cores from the nodes. */
  readonly launcher: readonly string[];
}

/** Runs a subcommand of `kvorum`, and returns its output. */
export async function tool({ main, launcher }: Operator, ...words: readonly string[]): Promise<string> {
  const [program = '', ...rest] = [...launcher, process.execPath, main, ...words];
  const { code, stdout, stderr } = await runProgram(program, rest, { timeoutMs: TIMEOUT_MS });
  if (code !== 0) throw new Error(`kvorum ${words.join(' ')} has failed: ${stdout}${stderr}`);
  return stdout;
}

export function upkeepOf(operator: Operator, load: Load): Pick<Subject, 'events' | 'preparations'> {
  const { admin, address } = operator;
  const field = async (name: string, ...words: [string, ...string[]]): Promise<unknown> => {
    const flat = ((await admin.call(...words)) as unknown[]).flat();
    return flat[flat.indexOf(name) + 1];
  };
  let expiry = { atMs: 0, keysBefore: 0 };
  return {
    preparations: {
      delprefix: () => forAllKeys(load, (key) => admin.set(`gone:${key}`, 'x')),
      async expiry() {
        const keys = EXPIRING_PER_KEY * load.keys;
        const [keysBefore, beganMs] = [await admin.dbsize(), Date.now()];
        await forAllKeys({ ...load, keys: TRIAL_PART * keys }, (key) => admin.set(`brief:${key}`, 'x'));
        expiry = { atMs: Math.ceil(Date.now() + (2 * (Date.now() - beganMs)) / TRIAL_PART + LEAD_MS), keysBefore };
        await forAllKeys({ ...load, keys }, (key) => admin.set(`brief:${key}`, 'x', 'PXAT', expiry.atMs));
        if (Date.now() > expiry.atMs) throw new Error('the keys have expired before all were written');
        await sleep(Math.max(0, expiry.atMs - Date.now() - LEAD_MS));
      },
    },
    events: {
      backup: () => tool(operator, 'backup', '--server', address, join(scratch(), 'backup')),
      async index() {
        await admin.call('FT.CREATE', 'users', 'PREFIX', 1, 'user:', 'SCHEMA', 'city', 'TAG');
        await poll('the index is built', async () => Number(await field('percent_indexed', 'FT.INFO', 'users')) === 1);
      },
      async repair() {
        await admin.call('KV.REPAIR', 'START');
        await poll('the repair ends', async () => (await field('state', 'KV.REPAIR', 'STATUS')) !== 'at once');
      },
      async delprefix() {
        await admin.call('KV.DELPREFIX', 'START', 'gone:');
        await poll('the deletion ends', async () => (await field('state', 'KV.DELPREFIX', 'STATUS')) === 'done');
      },
      async expiry() {
        await sleep(Math.max(0, expiry.atMs - Date.now()));
        // The load creates a few keys meanwhile.
        const most = expiry.keysBefore + load.keys / 10;
        await poll('the keys are removed', async () => (await admin.dbsize()) <= most);
      },
      archive: () => archive(operator),
    },
  };
}

/** Archives until the bases are copied, and for some seconds more. */
async function archive(operator: Operator): Promise<void> {
  const { main, address, launcher } = operator;
  const target = join(scratch(), 'archive');
  const words = [...launcher, process.execPath, main, 'backup', '--continuous', '--server', address, target];
  const child = spawn(words[0] as string, words.slice(1));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  try {
    await until(
      () => `the archive can be restored:\n${output}`,
      () => /can be restored/.test(output),
      TIMEOUT_MS,
    );
    await sleep(ARCHIVED_MS);
  } finally {
    if (child.kill()) await once(child, 'exit');
  }
  // A node that is archived cannot be removed without its archiver.
  await tool(operator, 'backup', '--stop', '--server', address);
}

/** It asks rarely, because the questions are load too. */
async function poll(what: string, isDone: () => Promise<boolean>): Promise<void> {
  await until(what, () => sleep(POLL_MS).then(isDone), TIMEOUT_MS);
}
