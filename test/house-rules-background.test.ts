/** Background work is scheduled, stopped and retried in one way (docs/design/background.md). */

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
const ENDLESS_LOOP = /^( +)while \(!this\.#?life\.isOver\) \{\n(?:\1 .*\n)*?\1 .*\bsleep\([\w.]*timers/m;

const FILES = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts'))
  .sort()
  .map((path) => ({ path, text: readFileSync(new URL(path, SOURCE), 'utf8') }));

function filesWith(...patterns: readonly RegExp[]): string[] {
  return FILES.filter(({ text }) => patterns.some((pattern) => pattern.test(text))).map(({ path }) => path);
}

const found = filesWith(PERIODIC_TIMER, ENDLESS_LOOP);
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

void test('a part is stopped through its lifetime', () => {
  // These flags are the state of a connection, a cursor, a file or a walk, which has no timers of its own.
  assert.deepEqual(filesWith(/^ {2}(?:private |#)?(?:isClosed|isStopped|closed) = false;/m), [
    'cluster/bus-connection.ts',
    'engine/cursor/cursor.ts',
    'env/disk.ts',
    'repl/replica/slot-walk.ts',
    'resp/admission.ts',
  ]);
});

void test('the delays of retries come from one table', () => {
  // The first two constants are thresholds, and env/ lies below the table.
  assert.deepEqual(filesWith(/const \w*(?:RETRY|AGAIN)_MS =/), [
    'cli/shards/resharding.ts',
    'engine/disk-space.ts',
    'env/disk.ts',
    'env/log.ts',
  ]);
});
