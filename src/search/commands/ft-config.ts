/** FT.CONFIG: the older names of this node's search directives. */

import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { MapReply, OK, type Reply } from '../../commands/reply.ts';
import { globMatchesText } from '../../util/glob.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { setDirectives } from '../../admin/config-commands.ts';
import type { ServerCommand, ServerContext } from '../../admin/server-command.ts';
import { ADMIN, container, plainRow } from '../../admin/server-row.ts';

const DIRECTIVES = [
  ['DEFAULT_DIALECT', 'search-default-dialect'],
  ['MAXSEARCHRESULTS', 'search-max-search-results'],
  ['TIMEOUT', 'search-timeout'],
] as const;

function get(_view: View, args: Args, { server, client }: ServerContext): Reply {
  const pairs = DIRECTIVES.filter(([name]) => globMatchesText(args.upper(2), name)).map(
    ([name, directive]) => [name, String(server.config.get(directive))] as const,
  );
  return client.protocol === 3 ? new MapReply(pairs) : pairs;
}

async function set(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const directive = DIRECTIVES.find(([name]) => name === args.upper(2))?.[1];
  if (directive === undefined) throw new CommandError(`Invalid option: ${args.text(2)} is not supported`);
  await setDirectives(context, [[directive, args.utf8(3)]]);
  return OK;
}

const common = { flags: [...ADMIN, 'module'], categories: ['search'], since: '1.0.0' } as const;

export const ftConfigCommand: ServerCommand = container({
  name: 'ft.config',
  group: 'search',
  since: '1.0.0',
  summary: 'Reads and changes the search options of this node.',
  categories: ['search'],
  subcommands: [
    plainRow('search', {
      ...common,
      name: 'get',
      arity: 3,
      syntax: 'option:p',
      summary: 'Returns the options whose names match a pattern.',
      run: get,
    }),
    plainRow('search', {
      ...common,
      name: 'set',
      arity: 4,
      syntax: 'option value',
      summary: 'Sets an option.',
      run: set,
    }),
  ],
  help: [
    'GET <pattern>',
    '    Return the options whose names match, and their values.',
    'SET <option> <value>',
    `    Set one of ${DIRECTIVES.map(([name]) => name).join(', ')}.`,
  ],
});
