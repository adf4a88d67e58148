/** Reads the tables of the manual. */

import { readFileSync } from 'node:fs';
import { ROOT } from './references.ts';

/** The terms in backticks in the first column of those tables of a page that have this first heading. */
export function firstColumnTerms(page: string, heading: string): string[] {
  const blocks = readFileSync(new URL(`docs/${page}.md`, ROOT), 'utf8').split('\n\n');
  const rows = blocks.filter((block) => block.startsWith(`| ${heading} |`)).flatMap((table) => table.split('\n'));
  return rows.flatMap((row) => [...(row.split('|')[1] ?? '').matchAll(/`([^`]+)`/g)].map(([, term = '']) => term));
}
