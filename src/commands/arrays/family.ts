/** Declares the commands and the data type of arrays. */

import type { Family } from '../family.ts';
import { aggregateCommand } from './array-aggregate.ts';
import { arrayType } from './array-dump.ts';
import { grepCommand } from './array-grep.ts';
import { readCommands } from './array-read.ts';
import { writeCommands } from './array-write.ts';

export const arrays: Family = {
  noun: 'arrays',
  commands: [...writeCommands, ...readCommands, grepCommand, aggregateCommand],
  consoleCommands: 'arcount arscan arget arset ardel',
  types: [arrayType],
};
