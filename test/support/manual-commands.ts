/** The commands of docs/install.md, for the suites that run them as they are written there. */

import { readFileSync } from 'node:fs';
import { must } from '../../src/util/assert.ts';
import { ROOT } from '../check/steps.ts';

/** Returns the block of commands with this index, among those between the heading and the next one. */
export function manualCommands(heading: string, index = 0): string {
  const sections = readFileSync(`${ROOT}docs/install.md`, 'utf8').split(/^#{2,} /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const blocks = [...section.matchAll(/^```\n(.*?)^```$/gms)];
  return must(blocks[index]?.[1], `docs/install.md has ${index + 1} blocks under "${heading}"`);
}
