/** The commands on strings; the handlers are in string-*.ts. */

import type { Command } from '../command.ts';
import { compareCommands } from './string-compare.ts';
import { counterCommands } from './string-counter.ts';
import { increxCommands } from './string-increx.ts';
import { lcsCommands } from './string-lcs.ts';
import { multiStringCommands } from './string-multi.ts';
import { plainStringCommands } from './string-plain.ts';
import { stringRangeCommands } from './string-range.ts';

export const stringCommands: readonly Command[] = [
  ...plainStringCommands,
  ...multiStringCommands,
  ...counterCommands,
  ...increxCommands,
  ...stringRangeCommands,
  ...compareCommands,
  ...lcsCommands,
];
