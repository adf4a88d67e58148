/** Damages valid inputs at random, and checks that a parser takes or clearly refuses each within bounded time and memory. */

import assert from 'node:assert/strict';
import { createContext, Script } from 'node:vm';
import { Prng } from '../sim/prng.ts';
import { fuzzOptions } from '../support/fuzz-options.ts';

/** The inputs have a few kilobytes, so only a length or a loop that they dictate comes near these. */
const MAX_MS = 10_000;
const MAX_BYTES = 64 * 2 ** 20;

/** Extreme numbers as fixed integers, varints, lengths of RDB and doubles. */
const EXTREMES = [
  '00',
  '01',
  '7f',
  '80',
  'ff',
  '00000000',
  'ffffffff',
  '7fffffff',
  'ffffff7f',
  'ffffffff07',
  '80ffffffff',
  '81001fffffffffffff',
  'f07f',
  'f87f',
].map((hex) => Buffer.from(hex, 'hex'));

function damagedOnce(bytes: Uint8Array, random: Prng): Buffer {
  // Most formats have their lengths at one end.
  const near = random.below(Math.min(bytes.length, 48));
  const at = random.pick([random.below(bytes.length), near, near, Math.max(0, bytes.length - 1 - near)]);
  const flipped = Uint8Array.of((bytes[at] ?? 0) ^ (1 << random.below(8)));
  const added = random.pick([
    flipped,
    flipped,
    random.pick(EXTREMES),
    random.pick(EXTREMES),
    random.bytes(random.below(9)),
  ]);
  const removed = random.chance(0.6) ? added.length : random.pick([0, 1, 1, random.below(20), bytes.length]);
  return Buffer.concat([bytes.subarray(0, at), added, bytes.subarray(at + removed)]);
}

/** The result has its buffer to itself, and so is aligned. */
export function damaged(bytes: Uint8Array, random: Prng): Uint8Array {
  const once = damagedOnce(bytes, random);
  return random.chance(0.3) ? damaged(once, random) : new Uint8Array(once);
}

export interface Target {
  readonly runs: number;
  readonly samples: readonly Uint8Array[];
  /** Matches the errors that are clear. */
  readonly refusal: RegExp;
  parse(bytes: Uint8Array): unknown;
}

/** Only a script can be interrupted. */
const call = new Script('run()');
const context = createContext({});

export async function fuzz(target: Target): Promise<void> {
  const { numRuns, seed = 1 } = fuzzOptions(target.runs);
  const random = new Prng(seed);
  for (const sample of target.samples) await target.parse(new Uint8Array(sample));
  let refused = 0;
  for (let run = 0; run < numRuns; run++) {
    const bytes = damaged(random.pick(target.samples), random);
    const input = `run ${run} of seed ${seed}, ${Buffer.from(bytes).toString('hex', 0, 120)}`;
    const [startMs, before] = [performance.now(), process.memoryUsage().external];
    try {
      context['run'] = () => target.parse(bytes);
      await call.runInContext(context, { timeout: MAX_MS });
    } catch (error) {
      assert.match(String(error), target.refusal, `${input}: ${(error as Error).stack}`);
      refused++;
    }
    assert.ok(performance.now() - startMs < MAX_MS, `${input} takes too long`);
    assert.ok(process.memoryUsage().external - before < MAX_BYTES, `${input} takes too much memory`);
  }
  assert.ok(refused > 0, 'no damage was noticed');
}
