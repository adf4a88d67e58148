/** The table of intended differences. It is read from the manual, so the two cannot disagree. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

/** The rows of the table. */
export const ASPECTS = {
  values: 'strings, collections and JSON',
  otherValues: 'sketches, series, vector sets and arrays',
  expiry: 'expiry of keys',
  fieldExpiry: 'expiry of fields',
  groups: 'groups, producers and counters of streams',
  rules: 'compaction rules',
  siblings: 'siblings',
  indexes: 'indexes, aliases and synonyms',
  phonetic: 'PHONETIC',
  skipping: 'SKIPINITIALSCAN and TEMPORARY',
  functions: 'functions',
  policies: 'policies',
  users: 'users',
  scripts: 'scripts of SCRIPT LOAD',
} as const;
export type Aspect = keyof typeof ASPECTS;

const [page = ''] =
  /^\| what \|.*?\n\n/ms.exec(readFileSync(new URL('../../../docs/copies.md', import.meta.url), 'utf8')) ?? [];
const [header = [], , ...rows] = page
  .trim()
  .split('\n')
  .map((line) =>
    line
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim().replaceAll('`', '')),
  );
assert.deepEqual(
  rows.map(([name]) => name),
  Object.values(ASPECTS),
);
for (const row of rows) for (let i = 1; i < header.length; i++) assert.match(row[i] ?? '', /^(?:yes|no|exit 1)$/);

export const COLUMNS = header.slice(1);

export function aspectsWith(column: string, cell: 'yes' | 'no' | 'exit 1'): Aspect[] {
  return (Object.keys(ASPECTS) as Aspect[]).filter((_, i) => rows[i]?.[header.indexOf(column)] === cell);
}
