import type { Searches } from '../service/searches.ts';
import { type ServerCommand, type ServerContext, withContext } from '../../admin/server-command.ts';
import { ftAggregateCommands } from './ft-aggregate.ts';
import { ftConfigCommand } from './ft-config.ts';
import { ftHybridCommand } from './ft-hybrid.ts';
import { ftIndexCommands } from './ft-indexes.ts';
import { ftInfoCommands } from './ft-info.ts';
import { ftProfileCommand } from './ft-profile.ts';
import type { SearchCommand, SearchContext } from './ft-row.ts';
import { ftSearchCommands } from './ft-search.ts';
import { ftSpellcheckCommand } from './ft-spellcheck.ts';

const ON_INDEXES: readonly SearchCommand[] = [
  ...ftIndexCommands,
  ...ftInfoCommands,
  ...ftSearchCommands,
  ...ftAggregateCommands,
  ftHybridCommand,
  ftProfileCommand,
  ftSpellcheckCommand,
];

/** The table entries of the FT.* commands, except those on suggestions and dictionaries. */
export function searchCommands(searches: () => Searches): ServerCommand[] {
  const widen = ({ client, server }: ServerContext): SearchContext => ({ client, server, searches: searches() });
  return [...withContext(ON_INDEXES, widen), ftConfigCommand];
}
