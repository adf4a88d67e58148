/** The commands on JSON documents; the handlers are in json-*.ts. */

import { jsonArrayCommands } from './json-arrays.ts';
import { jsonReadCommands } from './json-read.ts';
import { jsonScalarCommands } from './json-scalars.ts';
import { jsonWriteCommands } from './json-write.ts';
import type { JsonCommand } from './json-job.ts';

export const jsonCommands: readonly JsonCommand[] = [
  ...jsonWriteCommands,
  ...jsonReadCommands,
  ...jsonScalarCommands,
  ...jsonArrayCommands,
];
