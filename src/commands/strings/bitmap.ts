/** The commands on strings as arrays of bits. */

import { bitCombineCommands } from './bitmap-combine.ts';
import { bitfieldCommands } from './bitmap-field.ts';
import { plainBitmapCommands } from './bitmap-plain.ts';
import { bitScanCommands } from './bitmap-scan.ts';
import type { Command } from '../command.ts';

export const bitmapCommands: readonly Command[] = [
  ...plainBitmapCommands,
  ...bitScanCommands,
  ...bitCombineCommands,
  ...bitfieldCommands,
];
