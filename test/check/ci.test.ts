/** Which steps `.ci/run` chooses for a commit. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { needs } from '../support/programs.ts';
import { scratch } from '../support/scratch.ts';
import { SHARES } from './ci.ts';
import { type History, readHistory } from './history.ts';
import { stepsOf } from './selection.ts';
import { testFiles } from './steps.ts';

const HISTORY: History = { commit: '00000ff'.padEnd(40, 'a'), count: 1_003, changed: [] };

function namesOf(set: string, history: Partial<History> = {}): string[] {
  return stepsOf(set, () => ({ ...HISTORY, ...history })).map(({ name }) => name);
}

void test('every step of the fixed set is required, and it covers the protocols and the comparisons with Redis', () => {
  assert.ok(stepsOf('ci', () => HISTORY).every(({ isRequired }) => isRequired === true));
  const names = namesOf('ci');
  const protocols = [/lease-/, /batches/, /hedging/, /one-failure.test/, /combined.test/];
  const comparisons = [/compat.test$/, /compat.* three nodes/, /compat.* under a lease/];
  for (const part of [...protocols, ...comparisons, /soak/, /access\/walk/, /nemesis/, /released/])
    assert.ok(
      names.some((name) => part.test(name)),
      String(part),
    );
});

void test('the simulations take seeds from the commit, which the names of their steps show', () => {
  const [own, other] = [namesOf('deeper'), namesOf('deeper', { commit: 'f'.repeat(40) })];
  assert.deepEqual(own.filter((name) => !other.includes(name)).toSorted(), [
    'test/sim/archive/main --seeds 4 --seed 1000000255',
    'test/sim/main --combined --one-failure --slots 64 --seeds 6 --seed 1000000255',
    'test/sim/main --combined --slots 64 --seeds 10 --seed 1000000255',
  ]);
});

void test('successive commits have the same deeper steps, and begin with each of them', () => {
  const all = namesOf('deeper').toSorted();
  const orders = all.map((_, i) => namesOf('deeper', { count: HISTORY.count + i }));
  for (const order of orders) assert.deepEqual(order.toSorted(), all);
  assert.deepEqual(new Set(orders.map(([first]) => first)), new Set(all));
});

void test('the fixed set and the deeper steps together compare both protocols on three nodes and under a lease', () => {
  const steps = ['ci', 'deeper'].flatMap((set) => stepsOf(set, () => HISTORY));
  for (const path of ['KVORUM_TEST_NODES', 'KVORUM_LEASED_NODES']) {
    const protocols = steps.filter(({ env }) => env?.[path] === '3').map(({ env }) => env?.['KVORUM_COMPAT_PROTOCOL']);
    assert.deepEqual(new Set(protocols), new Set(['2', '3']), path);
  }
});

void test('successive commits have every test file', () => {
  const shares = Array.from({ length: SHARES }, (_, i) => namesOf('changed', { count: HISTORY.count + i }));
  const chosen = new Set([...namesOf('quick'), ...namesOf('ci'), ...namesOf('deeper'), ...shares.flat()]);
  assert.deepEqual(
    testFiles().filter((file) => !chosen.has(file)),
    [],
  );
});

void test('changed files come newest first, in turns with the share, unless an earlier part has run them', () => {
  const share = namesOf('changed');
  const [newest = '', older = ''] = namesOf('changed', { count: HISTORY.count + 1 }).reverse();
  const ignored = ['src/main', 'test/gone.test', 'test/check/ci.test', 'test/sim/node/combined.test'];
  const changed = [newest, ...ignored, older, share[0]].map((name) => `${name}.ts`);
  assert.deepEqual(namesOf('changed', { changed }), [newest, share[0], older, ...share.slice(1)]);
  assert.ok(stepsOf('changed', () => ({ ...HISTORY, changed })).every(({ isRequired }) => isRequired !== true));
});

void test('no changed file is missing, however many there are', () => {
  const changed = testFiles().map((file) => `${file}.ts`);
  const chosen = ['quick', 'ci', 'deeper', 'changed'].flatMap((set) => namesOf(set, { changed }));
  assert.deepEqual(chosen.filter((name) => name.endsWith('.test')).toSorted(), testFiles());
});

void test('the history lists the files since the release by their newest change', needs('git history'), () => {
  const repository = scratch();
  // A hook that runs the tests would otherwise point git at the project's repository.
  for (const name of Object.keys(process.env)) if (name.startsWith('GIT_')) delete process.env[name];
  const settings = ['user.name=test', 'user.email=test@localhost', 'commit.gpgsign=false'].flatMap((each) => [
    '-c',
    each,
  ]);
  const git = (...words: string[]): string =>
    execFileSync('git', ['-C', repository, ...settings, ...words], { encoding: 'utf8', stdio: 'pipe' }).trim();
  let count = 0;
  const commit = (...files: string[]): string => {
    count++;
    for (const file of files) writeFileSync(join(repository, file), `${file} ${count}`);
    git('add', '--all');
    git('commit', '--message', 'a change');
    return git('rev-parse', 'HEAD');
  };
  git('init');
  const release = commit('same', 'twice', 'moving', 'deleted');
  assert.deepEqual(readHistory(repository, release).changed, []);
  commit('twice', 'added');
  git('mv', 'moving', 'moved');
  git('rm', 'deleted');
  commit();
  const head = commit('twice');
  assert.deepEqual(readHistory(repository, release), { commit: head, count: 4, changed: ['twice', 'moved', 'added'] });
});
