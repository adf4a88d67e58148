/** What the handlers of the FT.* commands share. */

import type { Args } from '../../commands/args.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { MapReply, type Reply, SimpleString } from '../../commands/reply.ts';
import { isOrWas, type ScriptQuery } from '../../commands/script-query.ts';
import { inOneGo, type Sliced } from '../../commands/sliced.ts';
import { noEvents } from '../../commands/events.ts';
import type { Env } from '../../env/env.ts';
import { JsonError } from '../../json/value.ts';
import { coveredRowsOf } from '../index/covered-rows.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { Caller, Index } from '../service/search-service.ts';
import type { Searches } from '../service/searches.ts';
import { type ByteText, encodeText } from '../../util/byte-text.ts';
import type { QueryOptions } from '../query/request-parser.ts';
import { SearchError } from '../query/search-error.ts';
import type { Search } from '../query/search.ts';
import type { ServerContext } from '../../admin/server-command.ts';
import { budget } from '../../util/budget.ts';
import { latin1 } from '../../util/bytes.ts';
import type { Compute } from '../service/script-search.ts';
import { coversKey } from '../query/definition.ts';

export interface SearchContext extends ServerContext {
  readonly searches: Searches;
}

export type SearchCommand = Command<SearchContext>;

/** One call of an FT.* command. */
export type Call = Caller & SearchContext;

/** A call of FT.SEARCH or FT.AGGREGATE whose arguments have been parsed. */
export interface PreparedQuery {
  readonly search: Search;
  readonly hasCursor: boolean;
  run(): Sliced<Reply>;
}

export interface FtRow {
  readonly name: string;
  readonly arity: number;
  readonly syntax?: string;
  readonly summary: string;
  /** The version of Redis's search module that introduced the command. */
  readonly since: string;
  readonly complexity?: string;
  /** It changes definitions. */
  readonly writes?: true;
  /** Its reply depends on the documents of the index in argument 1. */
  readonly readsDocuments?: true;
  readonly categories?: readonly string[];
  /** May throw `SearchError` and `JsonError`, as well as `CommandError`. */
  readonly run: (call: Call) => Sliced<Reply>;
}

export function ftRow(row: FtRow): SearchCommand {
  const { name, arity, syntax, summary, since, complexity = 'O(1)', writes, categories = [], run } = row;
  return {
    name,
    arity,
    ...(syntax !== undefined && { syntax }),
    ...(writes
      ? { flags: ['write', 'module'], access: 'transaction', events: noEvents }
      : { flags: ['readonly', 'module'], access: 'read' }),
    categories: ['search', ...categories],
    doc: { summary, since, group: 'search', complexity },
    ...(row.readsDocuments && { inScript: (query) => queryInScript(query, run) }),
    runSliced: (view, args, { client, server, searches }) =>
      withCommandErrors(run, { view, args, client, server, searches }),
  };
}

function* withCommandErrors<C, T>(work: (caller: C) => Sliced<T>, caller: C): Sliced<T> {
  try {
    return yield* work(caller);
  } catch (error) {
    if (error instanceof SearchError) throw new CommandError(error.message);
    throw error instanceof JsonError ? new CommandError(`ERR ${encodeText(error.message)}`) : error;
  }
}

/** The indexes of the replicas lack what the script has written. If that matters, the command runs inside the script. */
function queryInScript(query: ScriptQuery<SearchContext>, run: FtRow['run']): Reply {
  const { view, args, context, writes, ask } = query;
  const written = writes.all(INDEXED_DATABASE);
  if (written.length === 0) return ask();
  const compute: Compute = (topic, work) =>
    query.compute(topic, (whole, words, { client }) => withCommandErrors(work, { view: whole, args: words, client }));
  const index = compute('index', (caller) => context.searches.find(caller, caller.args.text(1)));
  if (index === undefined) return ask();
  const { type } = coveredRowsOf(index.definition);
  const covered = written.filter((each) => isOrWas(type, each) && coversKey(index.definition, latin1(each.key)));
  if (covered.length === 0) return ask();
  const script = context.searches.withWrites(index, { view, written: covered, compute });
  return inOneGo(withCommandErrors(run, { ...context, view, args, script }));
}

/** The arguments from `first` on. */
export function textsOf(args: Args, first: number): ByteText[] {
  const texts: ByteText[] = [];
  for (let i = first; i < args.count; i++) texts.push(args.text(i));
  return texts;
}

/** The index that argument 1 names. Clients compare the errors, which differ between commands. */
export function* indexNamed(call: Call, unknown = `${call.args.text(1)}: no such index`): Sliced<Index> {
  const index = yield* call.searches.find(call, call.args.text(1));
  if (index === undefined) throw new CommandError(unknown);
  return index;
}

/** The options of a command whose query is argument 2, before its own options are applied. */
export function defaultOptions({ args, server: { config } }: Call): QueryOptions {
  return {
    request: { query: args.text(2), dialect: config.get('search-default-dialect') },
    timeoutMs: config.get('search-timeout'),
  };
}

/** Runs the slices, but fails between two of them once the time is up. A timeout never yields a partial result. */
export function* withTimeout<T>(
  { server }: { readonly server: { readonly env: Pick<Env, 'clock'> } },
  timeoutMs: number,
  slices: Sliced<T>,
): Sliced<T> {
  if (timeoutMs === 0) return yield* slices;
  const { clock } = server.env;
  const deadlineUs = clock.monotonicUs() + timeoutMs * 1000;
  try {
    for (let step = slices.next(); ; step = slices.next()) {
      if (step.done === true) return step.value;
      yield step.value;
      if (clock.monotonicUs() > deadlineUs) throw new CommandError('Timeout limit was reached');
    }
  } finally {
    slices.return(undefined as T);
  }
}

/** The work to make a short bulk string and to encode it. */
const BULK_COST = 300;

/** A bulk string with these bytes. */
export function bulk(text: ByteText): Uint8Array {
  budget.spend(BULK_COST + 2 * text.length);
  return Buffer.from(text, 'latin1');
}

/** A map whose keys are simple strings, as in the replies of Redis's search module. */
export function labeled(entries: readonly (readonly [label: string, value: Reply])[]): MapReply {
  return new MapReply(entries.map(([label, value]) => [new SimpleString(label), value]));
}
