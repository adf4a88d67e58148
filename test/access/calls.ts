/**
 * Finds calls of every command of the table. They are made from the command's syntax and tried on each type of key, so
 * a new command is covered without an entry here. One for which none succeeds needs an example.
 */

import { slotOf } from '../../src/schema/slot.ts';
import { bytesOf } from '../../src/util/bytes.ts';
import { categoriesOf } from '../../src/commands/categories.ts';
import type { CommandFlag } from '../../src/commands/command.ts';
import { type Argument, argumentsOf } from '../../src/commands/syntax.ts';
import { Dispatcher } from '../../src/dispatch/dispatch.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { commandsOfNode } from '../support/node-commands.ts';
import type { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { resetting, TYPES, UNLISTED } from './fixtures.ts';

export type Call = readonly string[];

export interface TableEntry {
  /** Such as `config|get`. */
  readonly name: string;
  readonly isAdmin: boolean;
  readonly hasKeys: boolean;
  /** True also for a command on whole databases. */
  readonly usesKeys: boolean;
  readonly complexity: string;
  readonly flags: readonly CommandFlag[];
  readonly syntax: string | undefined;
}

export function commandTable(): TableEntry[] {
  const { server } = new CommandRunner();
  server.setCommands(new Dispatcher(server, commandsOfNode(server)).table.rows);
  return [...server.users.names]
    .filter(([, { subcommands }]) => subcommands === undefined)
    .map(([name, command]) => ({
      name,
      isAdmin: categoriesOf(command).includes('admin'),
      hasKeys: command.keys !== undefined,
      usesKeys: command.access !== 'none',
      complexity: command.doc.complexity,
      flags: command.flags,
      syntax: command.syntax,
    }));
}

const LISTED_BY_SLOT = bytesOf(UNLISTED[1] as string);

/** The arguments of calls that the syntax does not yield, or that could mislead the search for their keys. */
const EXAMPLES: Readonly<Record<string, readonly string[]>> = {
  sort: [
    'app:list BY closed:* ALPHA',
    'app:list BY nosort GET closed:hash->text GET closed:{}classified*',
    'app:set BY nosort GET closed:strin*',
    'app:list ALPHA STORE app:- STORE app:string',
  ],
  sort_ro: ['app:list BY nosort GET closed:{*}classified1->text'],
  georadius: ['app:geo 1 1 1 km STORE app:- STOREDIST app:zset'],
  georadiusbymember: ['app:geo 1 1 km STORE app:- STORE app:zset'],
  xreadgroup: ['GROUP 1 STREAMS STREAMS app:stream >'],
  xclaim: ['app:stream 1 1 0 1'],
  xsetid: ['app:stream 99'],
  bitop: ['OR app:absent app:string app:number'],
  pfdebug: ['GETREG app:hll'],
  'json.strappend': ['app:json $..* "x"'],
  eval: ["return(redis.call('GET',KEYS[1])) 1 app:string"],
  eval_ro: ["return(redis.call('GET',KEYS[1])) 1 app:string"],
  evalsha: ['0 1 app:string'],
  evalsha_ro: ['0 1 app:string'],
  fcall: ['call 1 app:string PING'],
  fcall_ro: ['call 1 app:string PING'],
  'restore-asking': ['app:string 0 payload REPLACE'],
  restore: ['app:string 0 payload REPLACE'],
  'bf.reserve': ['app:absent 0.1 10'],
  'bf.loadchunk': ['app:bloom 2 x'],
  'cf.reserve': ['app:absent 10'],
  'cf.loadchunk': ['app:cuckoo 2 x'],
  'cms.initbyprob': ['app:absent 0.1 0.1'],
  'tdigest.trimmed_mean': ['app:digest 0 1'],
  'kv.vrestore': ['app:vectors 1'],
  vrange: ['app:vectors - +'],
  'kv.xrestore': ['app:stream 1'],
  'kv.linkwrite': ['app:string TIDY'],
  'kv.followerread': ['app:string \u0001\0\0\0\0\0\0\0\u0010\0'],
  'kv.changeread': ['app:string \u0001\0\0\0\0\0'],
  'kv.delolder': ['app:string 1 0'],
  migrate: ['127.0.0.1 0 app:string 0 1', '127.0.0.1 0 "" 0 1 AUTH KEYS KEYS app:string'],
  'kv.with': ['one GET app:string'],
  'kv.set': ['app:string "" 1'],
  'kv.del': ['app:string ""'],
  'kv.deliver': ['app:string 1'],
  'command|getkeys': ['GET k'],
  'command|getkeysandflags': ['GET k'],
  zrangebylex: ['app:zset - +'],
  zrevrangebylex: ['app:zset + -'],
  zlexcount: ['app:zset - +'],
  zremrangebylex: ['app:zset - +'],
  clusterscan: ['0 COUNT 100000'],
  argetrange: ['app:array 0 9'],
  arscan: ['app:array 0 9'],
  arop: ['app:array 0 9 SUM'],
  ardelrange: ['app:array 0 1'],
  scan: ['0 COUNT 100000'],
  'kv.range': ['- + LIMIT 1000', '- + WITHVALUES'],
  'cluster|getkeysinslot': [`${slotOf(LISTED_BY_SLOT, 0, LISTED_BY_SLOT.length)} 100`],
  'ft.create': ['new SCHEMA text TEXT', 'new PREFIX 1 closed: SCHEMA text TEXT'],
  'ft.alter': ['app:index SCHEMA ADD added TAG'],
  'ft.aliasadd': ['another app:index'],
  'ft.aliasupdate': ['app:alias app:index'],
  'ft.aliasdel': ['app:alias'],
  'ft.synupdate': ['app:index 1 one two'],
  'ft.search': ['app:index *', 'app:alias * INKEYS 1 closed:hash'],
  'ft.aggregate': ['app:index * LOAD *', 'app:index * LOAD * WITHCURSOR COUNT 1'],
  'ft.hybrid': ['app:index SEARCH * VSIM @vector v LOAD *'],
  'ft.profile': ['app:index SEARCH QUERY *'],
  'ft.mget': ['app:index closed:hash'],
  'ft.tagvals': ['app:index tag'],
  'ft.spellcheck': ['app:index classifies', 'app:index classifies TERMS INCLUDE closed:set'],
  'ft.cursor': ['READ app:index 1'],
  'ts.createrule': ['app:series app:absent AGGREGATION sum 1'],
  'ts.deleterule': ['app:series app:absent'],
  'ts.queryindex': ['1=1'],
  'ts.querylabels': ['VALUES text'],
  'ts.mget': ['WITHLABELS FILTER 1=1'],
  'ts.mrange': ['- + WITHLABELS FILTER 1=1'],
  'ts.mrevrange': ['- + FILTER 1=1 GROUPBY text REDUCE sum'],
};

/** Values by the name of an argument. Any other is `1`. */
const VALUES: Readonly<Record<string, readonly string[]>> = {
  path: ['$..*'],
  timeout: ['0.001'],
  start: ['0', '-'],
  end: ['-1', '+'],
  stop: ['-1'],
  // No server can listen there.
  host: ['127.0.0.1'],
  port: ['0'],
  index: ['0'],
  'search-index': ['app:index'],
  cursor: ['0'],
  query: ['*'],
  id: ['0', '9'],
  offset: ['0'],
};

/** Stands for a key until its type is chosen. */
const KEY = '\0';

/** Returns the shortest call, and one more for each option, alternative and value. */
function variantsOf(list: readonly Argument[]): string[][] {
  const choices = list.map((argument) => [...(argument.isOptional ? [[]] : []), ...formsOf(argument)]);
  const withChoice = (at: number, form: string[]): string[] =>
    choices.flatMap((forms, i) => (i === at ? form : (forms[0] ?? [])));
  const others = choices.flatMap((forms, at) => forms.slice(1).map((form) => withChoice(at, form)));
  return [withChoice(-1, []), ...others];
}

function formsOf({ type, token, name, inner = [] }: Argument): string[][] {
  const before = token === undefined ? [] : [token];
  if (type === 'pure-token') return [before];
  if (type === 'oneof') return inner.flatMap(formsOf).map((form) => [...before, ...form]);
  if (type === 'block') return variantsOf(inner).map((form) => [...before, ...form]);
  const values = type === 'key' ? [KEY] : type === 'pattern' ? ['*'] : (VALUES[name] ?? ['1']);
  return values.map((value) => [...before, value]);
}

export function examplesOf({ name }: TableEntry): Call[] {
  return (EXAMPLES[name] ?? []).map((line) => [
    ...name.split('|'),
    ...line.split(' ').map((word) => (word === '""' ? '' : word)),
  ]);
}

/** Returns calls that have the right form, but may fail. Their keys are of this type. */
export function candidatesOf({ name, syntax }: TableEntry, type = 'string'): Call[] {
  const typed = (word: string): string => (word === KEY ? `app:${type}` : word);
  // Elsewhere an index is a position in a list or array.
  const list = argumentsOf(name.startsWith('ft.') ? syntax?.replace(/\bindex\b/, 'search-index') : syntax);
  return variantsOf(list).map((words) => [...name.split('|'), ...words.map(typed)]);
}

/** Returns the keys of the fixtures that a call names. */
export function keysOf(call: Call): string[] {
  return call.filter((word) => /^app:\w+$/.test(word));
}

/** Returns each variant of a command with keys, for the first type of key on which it succeeds. */
export async function workingCalls(admin: RawClient, entry: TableEntry): Promise<Call[]> {
  const found = new Map<number, Call>();
  for (const type of TYPES) {
    const tried = [...candidatesOf(entry, type).entries()].filter(([i]) => !found.has(i));
    const before = resetting(`app:${type}`);
    const replies = await admin.pipeline(tried.flatMap(([, call]) => [...before, call]));
    for (const [n, [i, call]] of tried.entries()) {
      if (!(replies[(n + 1) * (before.length + 1) - 1] instanceof RespError)) found.set(i, call);
    }
  }
  return [...found.values()];
}
