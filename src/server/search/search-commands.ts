import type { ServerCommand } from '../server-command.ts';
import { ftAggregateCommands } from './ft-aggregate.ts';
import { ftConfigCommand } from './ft-config.ts';
import { ftHybridCommand } from './ft-hybrid.ts';
import { ftIndexCommands } from './ft-indexes.ts';
import { ftInfoCommands } from './ft-info.ts';
import { ftProfileCommand } from './ft-profile.ts';
import { ftSearchCommands } from './ft-search.ts';
import { ftSpellcheckCommand } from './ft-spellcheck.ts';

/** The table entries of all FT.* commands. */
export const searchCommands: readonly ServerCommand[] = [
  ...ftIndexCommands,
  ...ftInfoCommands,
  ...ftSearchCommands,
  ...ftAggregateCommands,
  ftHybridCommand,
  ftProfileCommand,
  ftSpellcheckCommand,
  ftConfigCommand,
];
