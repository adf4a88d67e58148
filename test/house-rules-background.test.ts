/** No periodic background work of a node runs outside the scheduler (docs/design/background.md). */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

const SOURCE = new URL('../../src/', import.meta.url);

/** The files and folders that may have a periodic timer or an endless loop of their own, each with the reason. */
const EXCEPTIONS: Readonly<Record<string, string>> = {
  'background/scheduler.ts': 'It is the scheduler.',
  'engine/': 'The engine opens before the scheduler and closes after it, and its heavy work runs on threads.',
  'cli/': 'The demo and the supervisor of shards are not nodes.',
  'tools/': 'The command-line tools are not nodes.',
};

const PERIODIC_TIMER = /\btimers\s*\.every\(/;

/** A loop that only a shutdown ends, and that sleeps on plain timers. */
const ENDLESS_LOOP = /^( +)while \(!this\.#?is(?:Closed|Stopped)\) \{\n(?:\1 .*\n)*?\1 .*\bsleep\([\w.]*timers/m;

const found = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' }).filter((path) => {
  const text = path.endsWith('.ts') ? readFileSync(new URL(path, SOURCE), 'utf8') : '';
  return PERIODIC_TIMER.test(text) || ENDLESS_LOOP.test(text);
});
const excepted = Object.keys(EXCEPTIONS);

void test('periodic work runs in the scheduler', () => {
  assert.deepEqual(
    found.filter((path) => !excepted.some((start) => path.startsWith(start))),
    [],
  );
});

void test('every exception is still needed', () => {
  assert.deepEqual(
    excepted.filter((start) => !found.some((path) => path.startsWith(start))),
    [],
  );
});
