/**
 * How COMMAND INFO tells clients where the keys of a command are: Redis's key specifications. Each says where a search
 * begins (at an argument, or behind a keyword) and how many keys follow.
 */

import type { AnyCommand } from '../dispatch/client.ts';
import { keyFlags } from '../commands/key-flags.ts';
import { MapReply, type Reply, SetReply, SimpleString } from '../commands/reply.ts';

type Fields = readonly (readonly [name: string, value: Reply])[];

interface Search {
  readonly begin: readonly [type: string, spec: Fields];
  readonly find: readonly [type: string, spec: Fields];
}

function index(at: number): Search['begin'] {
  return ['index', [['index', at]]];
}

/**
 * Keys up to `last`, counted from the first; −1: the last argument. Of what follows only a `limit`th are keys; 0: all.
 */
function range(last: number, step = 1, limit = 0): Search['find'] {
  return [
    'range',
    [
      ['lastkey', last],
      ['keystep', step],
      ['limit', limit],
    ],
  ];
}

function behind(keyword: string, from: number, find = range(0)): Search {
  return {
    begin: [
      'keyword',
      [
        ['keyword', keyword],
        ['startfrom', from],
      ],
    ],
    find,
  };
}

/** The number of keys is in argument `at`, and they follow it. */
function numbered(at: number, step = 1): Search {
  const find: Search['find'] = [
    'keynum',
    [
      ['keynumidx', 0],
      ['firstkey', 1],
      ['keystep', step],
    ],
  ];
  return { begin: index(at), find };
}

function one(at: number): Search {
  return { begin: index(at), find: range(0) };
}

/** All arguments from `at` on. */
function rest(at: number): Search {
  return { begin: index(at), find: range(-1) };
}

const UNKNOWN: Search = { begin: ['unknown', []], find: ['unknown', []] };

/** Commands whose keys are not one range with one use. */
const SEARCHES: readonly (readonly [names: string, searches: readonly Search[]])[] = [
  ['zdiff zunion zinter zintercard sintercard lmpop zmpop', [numbered(1)]],
  ['blmpop bzmpop eval evalsha eval_ro evalsha_ro fcall fcall_ro', [numbered(2)]],
  ['zunionstore zinterstore zdiffstore', [one(1), numbered(2)]],
  ['sunionstore sinterstore sdiffstore pfmerge', [one(1), rest(2)]],
  ['msetex', [numbered(1, 2)]],
  ['migrate', [one(3), behind('KEYS', -2, range(-1))]],
  ['bitop', [one(2), rest(3)]],
  ['rename renamenx copy lmove rpoplpush blmove brpoplpush smove zrangestore geosearchstore', [one(1), one(2)]],
  ['georadius', [one(1), behind('STORE', 6), behind('STOREDIST', 6)]],
  ['georadiusbymember', [one(1), behind('STORE', 5), behind('STOREDIST', 5)]],
  ['xread', [behind('STREAMS', 1, range(-1, 1, 2))]],
  ['xreadgroup', [behind('STREAMS', 4, range(-1, 1, 2))]],
  // The keys that BY and GET name follow from elements, and STORE may appear anywhere.
  ['sort', [one(1), UNKNOWN, UNKNOWN]],
  ['sort_ro', [one(1), UNKNOWN]],
];

const BY_NAME: ReadonlyMap<string, readonly Search[]> = new Map(
  SEARCHES.flatMap(([names, searches]) => names.split(' ').map((name) => [name, searches])),
);

function searchesOf(name: string, { keys }: AnyCommand): readonly Search[] {
  const known = BY_NAME.get(name);
  if (known !== undefined) return known;
  const found = keys !== undefined && 'range' in keys ? keys.range : keys;
  if (found === undefined || found.first === 0) return [];
  const { first, last, step } = found;
  return [{ begin: index(first), find: range(last < 0 ? last : last - first, step) }];
}

function shown([type, spec]: Search['begin']): Reply {
  return new MapReply([
    ['type', type],
    ['spec', new MapReply(spec)],
  ]);
}

/** `name`: the full name, as `config|get`. */
export function keySpecifications(name: string, command: AnyCommand): Reply[] {
  return searchesOf(name, command).map((search, i) => {
    // The second of SORT's is for reading.
    const own = name === 'sort' && i === 1 ? ['RO', 'access'] : keyFlags(command, i);
    // A search for MIGRATE's KEYS from the end may find a key of that name.
    const flags = name === 'migrate' && i === 1 ? [...own, 'incomplete'] : own;
    return new MapReply([
      ['flags', new SetReply(flags.map((flag) => new SimpleString(flag)))],
      ['begin_search', shown(search.begin)],
      ['find_keys', shown(search.find)],
    ]);
  });
}
