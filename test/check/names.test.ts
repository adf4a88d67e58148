/** The names by which checks refer to the product still mean something, and an unknown one is an error. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { combinedMutants, FAVOURED, INGREDIENTS } from '../sim/node/combined-mutants.ts';
import { type Patch, patched } from '../sim/node/mutant-loader.ts';
import { applyMutant, hunt } from '../sim/node/mutant-run.ts';
import { mutants } from '../sim/node/mutants.ts';
import { countOf } from '../sim/scale/traffic.ts';
import { counterOf, infoCounter } from '../support/counters.ts';
import { ROOT } from './steps.ts';
import { PLANTS } from '../soak/package.ts';

/** Returns the patches in a module's exports, at any depth. */
function patchesIn(value: unknown): Patch[] {
  if (typeof value !== 'object' || value === null) return [];
  const own = 'file' in value && 'find' in value ? [value as Patch] : [];
  return [...own, ...Object.values(value).flatMap(patchesIn)];
}

void test('every mutant fits the compiled product', async () => {
  const tables = readdirSync(`${ROOT}test/sim`, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('mutants.ts'))
    .map((path): Promise<unknown> => import(`../sim/${path.replace(/ts$/, 'js')}`));
  const patches = patchesIn([await Promise.all(tables), PLANTS]);
  assert.ok(patches.length > Object.keys(mutants).length);
  for (const patch of patches) {
    // The compiler leaves the output of a file that has moved.
    assert.ok(existsSync(`${ROOT}src/${patch.file.replace(/js$/, 'ts')}`), `${patch.file} has no source`);
    const source = readFileSync(`${ROOT}dist/src/${patch.file}`, 'utf8');
    assert.notEqual(patched(source, patch), source);
  }
});

void test('the settings of the combined runs name mutants', () => {
  for (const name of Object.keys(INGREDIENTS)) assert.ok(name in mutants || name in combinedMutants, name);
  for (const name of Object.keys(FAVOURED)) assert.ok(name in INGREDIENTS, name);
});

void test('an unknown message, counter or mutant is an error', async () => {
  assert.equal(countOf(new Map(), 'REPLICA'), 0);
  assert.throws(() => countOf(new Map(), 'OWNER'), /no message OWNER/);
  assert.equal(counterOf({ flushes: 0 }, 'flushes'), 0);
  assert.throws(() => counterOf({ flushes: 0 }, 'flush'), /no counter flush/);
  assert.equal(infoCounter('expired_keys:1\r\nkeys:2\r\n', 'keys'), 2);
  assert.throws(() => infoCounter('expired_keys:1\r\n', 'keys'), /no counter keys/);
  assert.throws(() => applyMutant('unknown', mutants), /no mutant unknown/);
  assert.throws(() => applyMutant('moved', { moved: { file: 'gone.js', find: 'a', replace: 'b' } }), /gone\.js/);
  await assert.rejects(hunt('unknown', { seed: 1, seeds: 1 }), /without a verdict/);
});
