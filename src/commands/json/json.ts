/** The commands on JSON documents; the handlers are in json-*.ts. */

import type { Command } from '../command.ts';
import { jsonArrayCommands } from './json-arrays.ts';
import { jsonReadCommands } from './json-read.ts';
import { jsonScalarCommands } from './json-scalars.ts';
import { jsonWriteCommands } from './json-write.ts';

export const jsonCommands: readonly Command[] = [
  ...jsonWriteCommands,
  ...jsonReadCommands,
  ...jsonScalarCommands,
  ...jsonArrayCommands,
];
