/** ACL categories of a command: those in its row, and those implied by its flags, in the order of Redis. */

import type { CommandRow } from './command.ts';
import { FAMILIES } from './families.ts';

const OF_CORE = [
  'keyspace',
  'read',
  'write',
  'set',
  'sortedset',
  'list',
  'hash',
  'string',
  'array',
  'bitmap',
  'hyperloglog',
  'geo',
  'stream',
  'pubsub',
  'admin',
  'fast',
  'slow',
  'blocking',
  'dangerous',
  'connection',
  'transaction',
  'scripting',
  'json',
  'search',
];

const OF_FAMILIES = FAMILIES.flatMap(({ commands }) => commands.flatMap(({ categories }) => categories));

export const CATEGORIES: readonly string[] = [...new Set([...OF_CORE, ...OF_FAMILIES])];

export function categoriesOf(command: CommandRow): readonly string[] {
  const { flags } = command;
  const named = new Set(command.categories);
  named.add(flags.includes('fast') ? 'fast' : 'slow');
  if (flags.includes('write')) named.add('write');
  // Scripts may both read and write.
  const isScript = command.categories.includes('scripting') && command.meetsOtherRows !== undefined;
  if (flags.includes('readonly') && !isScript) named.add('read');
  if (flags.includes('blocking')) named.add('blocking');
  if (flags.includes('pubsub')) named.add('pubsub');
  if (flags.includes('admin')) named.add('admin').add('dangerous');
  return CATEGORIES.filter((category) => named.has(category));
}
