/** The commands that create, change, list and drop indexes, their aliases and their synonyms. */

import { CommandError } from '../../commands/errors.ts';
import { MapReply, OK, type Reply, SetReply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { READ_ONLY } from '../../dispatch/following.ts';
import { UNKNOWN_INDEX } from '../service/catalog.ts';
import { alterDefinition, parseCreate } from '../query/create-parser.ts';
import { SearchError } from '../query/search-error.ts';
import { groupsByWord, withSynonyms } from '../query/synonyms.ts';
import { bulk, type Call, type FtRow, ftRow, indexNamed, textsOf, type SearchCommand } from './ft-row.ts';
import { completed, stampToSkip } from './index-options.ts';

function* create(call: Call): Sliced<Reply> {
  if (call.client.database !== 0) throw new CommandError('Cannot create index on db != 0');
  yield* call.searches.create(call, yield* completed(call, parseCreate(textsOf(call.args, 1))));
  return OK;
}

function* alter(call: Call): Sliced<Reply> {
  const skips = call.args.upper(2) === 'SKIPINITIALSCAN';
  const words = textsOf(call.args, skips ? 3 : 2);
  const stamp = skips ? yield* stampToSkip(call) : undefined;
  yield* call.searches.alter(call, call.args.text(1), (before) => alterDefinition(before, words, stamp));
  return OK;
}

/** Redis adds this for its replicas, to which it sends the deletions of the keys separately. */
const KEYS_FOLLOW = '_FORCEKEEPDOCS';

/** Whether the command ends with this option, the only one that it has. */
function hasOption({ args }: Call, option: string): boolean {
  const given = textsOf(args, 2).filter((word) => word !== '' && word !== KEYS_FOLLOW);
  if (given.length > 1 || given.some((word) => word.toUpperCase() !== option))
    throw new CommandError('Unknown argument');
  return given.length === 1;
}

function* drop(call: Call, mayDelete: boolean): Sliced<Reply> {
  const deletesKeys = mayDelete && call.args.text(call.args.count - 1) !== KEYS_FOLLOW;
  if (deletesKeys && call.server.following.isOn && !call.client.isSource) throw new CommandError(READ_ONLY);
  yield* call.searches.drop(call, call.args.text(1), { deletesKeys });
  return OK;
}

function* setAlias(call: Call, mayMove: boolean): Sliced<Reply> {
  yield* call.searches.setAlias(call, call.args.text(1), call.args.text(2), { mayMove });
  return OK;
}

function* updateSynonyms(call: Call): Sliced<Reply> {
  const { args, searches } = call;
  // Queries are expanded with the synonyms, so there is no scan to skip.
  const words = textsOf(args, args.upper(3) === 'SKIPINITIALSCAN' ? 4 : 3);
  const group = args.text(2);
  yield* searches.alter(call, args.text(1), (before) => withSynonyms(before, group, words));
  return OK;
}

const SCHEMA = '(identifier [AS name] (TEXT|TAG|NUMERIC|GEO|VECTOR) [option]...)...';
const BACKFILL = 'O(1); the existing keys are indexed in the background';

const rows: readonly FtRow[] = [
  {
    name: 'ft.create',
    arity: -2,
    syntax:
      'index [ON (HASH|JSON)] [PREFIX count:i prefix...] [FILTER expression] [LANGUAGE language] ' +
      '[LANGUAGE_FIELD field] [SCORE score:d] [SCORE_FIELD field] [PAYLOAD_FIELD field] [MAXTEXTFIELDS] [NOOFFSETS] ' +
      `[NOHL] [NOFIELDS] [NOFREQS] [STOPWORDS count:i [word]...] [TEMPORARY seconds:i] [SKIPINITIALSCAN] SCHEMA ${SCHEMA}`,
    summary: 'Creates an index over hashes or JSON documents.',
    since: '1.0.0',
    complexity: BACKFILL,
    writes: true,
    run: create,
  },
  {
    name: 'ft.alter',
    arity: -5,
    syntax: `index [SKIPINITIALSCAN] SCHEMA ADD ${SCHEMA}`,
    summary: 'Adds attributes to an index.',
    since: '1.0.0',
    complexity: BACKFILL,
    writes: true,
    run: alter,
  },
  {
    name: 'ft.dropindex',
    arity: -2,
    syntax: 'index [DD]',
    summary: 'Drops an index, and with DD deletes its keys.',
    since: '2.0.0',
    complexity: 'O(1), or with DD O(N) for N keys',
    writes: true,
    categories: ['dangerous'],
    run: (call) => drop(call, hasOption(call, 'DD')),
  },
  {
    name: 'ft.drop',
    arity: -2,
    syntax: 'index [KEEPDOCS]',
    summary: 'Drops an index, and deletes its keys unless KEEPDOCS is given. Older clients use it.',
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    writes: true,
    categories: ['dangerous'],
    run: (call) => drop(call, !hasOption(call, 'KEEPDOCS')),
  },
  {
    name: 'ft._list',
    arity: 1,
    summary: 'Returns the names of all indexes.',
    since: '2.0.0',
    complexity: 'O(N) for N indexes',
    *run(call) {
      return new SetReply((yield* call.searches.list(call)).map(({ definition }) => bulk(definition.name)));
    },
  },
  {
    name: 'ft.aliasadd',
    arity: 3,
    syntax: 'alias index',
    summary: 'Gives an index another name.',
    since: '1.0.0',
    writes: true,
    run: (call) => setAlias(call, false),
  },
  {
    name: 'ft.aliasupdate',
    arity: 3,
    syntax: 'alias index',
    summary: 'Gives an index another name, and takes that from any other index.',
    since: '1.0.0',
    writes: true,
    run: (call) => setAlias(call, true),
  },
  {
    name: 'ft.aliasdel',
    arity: 2,
    syntax: 'alias',
    summary: 'Deletes an alias.',
    since: '1.0.0',
    writes: true,
    *run(call) {
      yield* call.searches.deleteAlias(call, call.args.text(1));
      return OK;
    },
  },
  {
    name: 'ft.aliaslist',
    arity: 2,
    syntax: 'index',
    summary: 'Returns the aliases of an index.',
    since: '8.10.0',
    *run(call) {
      const { aliases } = yield* indexNamed(call, UNKNOWN_INDEX);
      if (aliases.includes(call.args.text(1))) throw new CommandError(UNKNOWN_INDEX);
      return new SetReply(aliases.map(bulk));
    },
  },
  {
    name: 'ft.synupdate',
    arity: -4,
    syntax: 'index group [SKIPINITIALSCAN] word...',
    summary: 'Adds words to a group of synonyms.',
    since: '1.2.0',
    writes: true,
    run: updateSynonyms,
  },
  {
    name: 'ft.syndump',
    arity: 2,
    syntax: 'index',
    summary: 'Returns the words that have synonyms, with their groups.',
    since: '1.2.0',
    complexity: 'O(N) for N words',
    *run(call) {
      const groups = groupsByWord((yield* indexNamed(call, UNKNOWN_INDEX)).definition);
      return new MapReply([...groups].map(([word, ids]) => [bulk(word), ids.map(bulk)]));
    },
  },
];

/**
 * Redis sends these forms to its replicas, so REPLICAOF needs them. Each is a command above that succeeds if it finds its
 * work done, which the command reports with this error.
 */
const REPLICATED: Readonly<Record<string, readonly [name: string, error: RegExp]>> = {
  'ft.create': ['ft._createifnx', /^Index already exists/],
  'ft.alter': ['ft._alterifnx', /^Duplicate field in schema/],
  'ft.dropindex': ['ft._dropindexifx', /^Unknown Index name/],
  'ft.drop': ['ft._dropifx', /^Unknown Index name/],
  'ft.aliasadd': ['ft._aliasaddifnx', /^Alias already exists/],
  'ft.aliasdel': ['ft._aliasdelifx', /^Alias does not exist/],
};

function replicatedForm(row: FtRow): FtRow[] {
  const form = REPLICATED[row.name];
  if (form === undefined) return [];
  const [name, done] = form;
  function* run(call: Call): Sliced<Reply> {
    try {
      return yield* row.run(call);
    } catch (error) {
      if ((error instanceof CommandError || error instanceof SearchError) && done.test(error.message)) return OK;
      throw error;
    }
  }
  return [{ ...row, name, run, summary: `${row.name.toUpperCase()}, as Redis sends it to its replicas.` }];
}

export const ftIndexCommands: readonly SearchCommand[] = [...rows, ...rows.flatMap(replicatedForm)].map(ftRow);
