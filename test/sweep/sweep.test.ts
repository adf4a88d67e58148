/** The short part of `npm run suite -- sweep`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CASES } from './cases.ts';
import { COMMANDS, namesIn, Sweep, type SweepOptions } from './sweep.ts';

const COLLECTIONS = new Set(['hash', 'list', 'set', 'sorted-set', 'geo', 'stream']);

/** Returns the cases that did not end well. */
async function problemsOf(cases: readonly string[], options: Omit<SweepOptions, 'timeoutMs'>): Promise<string[]> {
  const sweep = new Sweep({ ...options, timeoutMs: 120_000 });
  const problems: string[] = [];
  try {
    for (const text of cases) {
      const { verdict, detail } = await sweep.run(text);
      if (verdict !== 'ok') problems.push(`${text} => ${detail}`);
    }
  } finally {
    await sweep.stop();
  }
  return problems;
}

void test('every variadic command and every collection command has a case in test/sweep/cases.ts', () => {
  const covered = new Set(CASES.flatMap(namesIn));
  const coveredWide = new Set(CASES.filter((text) => text.includes('{')).flatMap(namesIn));
  const missing = [...COMMANDS].filter(([name, { syntax, doc, keys }]) =>
    syntax?.includes('..') === true
      ? !coveredWide.has(name)
      : COLLECTIONS.has(doc.group) && keys !== undefined && !covered.has(name),
  );
  assert.deepEqual(
    missing.map(([name]) => name),
    [],
  );
});

void test('every case is a valid request', async () => {
  assert.deepEqual(await problemsOf(CASES, { nodes: 1, size: 100 }), []);
});

void test('more arguments than fit on the stack', async () => {
  const cases = CASES.filter((text) =>
    /SINTER \{new|^BITOP OR|^BITFIELD |^WATCH \{k#\}$|DUMP volatile|\{KV/.test(text),
  );
  assert.ok(cases.length >= 6);
  assert.deepEqual(await problemsOf(cases, { nodes: 1, size: 150_000 }), []);
});

void test('requests that outgrow a small heap are refused', async () => {
  const sweep = new Sweep({ nodes: 1, size: 200_000, timeoutMs: 120_000, nodeFlags: ['--max-old-space-size=96'] });
  try {
    for (const text of ['MULTI ; {SET k# v ;} EXEC', 'MSET {k# v}', 'WATCH {k#}', 'EVAL @hoard 1 new']) {
      assert.match((await sweep.run(text)).detail, /^OOM |not enough memory/, text);
    }
  } finally {
    await sweep.stop();
  }
});
