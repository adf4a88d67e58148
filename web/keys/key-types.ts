/** What the browser knows of each type of key: how to count, read and change its elements, and how to create it. */

import type { Guard, Value, Words } from '../../src/console/api.ts';
import { bytesIn, listIn, numberIn, pairsIn } from '../lib/replies.ts';
import type { Field } from '../parts/dialog.tsx';

/** Commands that change a key. With a guard they are one transaction. */
export interface Change {
  readonly commands: readonly Words[];
  readonly guard?: Guard;
  /** The error to show if the first reply is 0 or nil, as that of a command with NX can be. */
  readonly declined?: string;
}

/** An element of a collection. Its id is a field, an index, a member or an entry's id. */
export interface Element {
  readonly id: Value;
  readonly value: Value;
}

export interface Elements {
  readonly elements: readonly Element[];
  /** Where the next page begins, if there may be one. */
  readonly next: string | undefined;
}

export interface Collection {
  readonly noun: readonly [one: string, several: string];
  /** The titles of an element's id and value. A set has no values. */
  readonly titles: readonly [id: string, value?: string];
  readonly countCommand: string;
  /** The field with the count, if that command replies with a map. */
  readonly countField?: string;
  /** The position of the first page. */
  readonly start: string;
  read(key: string, from: string, count: number): Words;
  parse(reply: Value, from: string, count: number): Elements;
  /** Reads one element's value again, for those that can be longer than a page. */
  reread?(key: string, id: string): Words;
  /** The part of an element that can be edited. The entries of a stream cannot. */
  readonly editor?: {
    readonly part: keyof Element;
    readonly field: Field;
    change(key: string, element: Element, bytes: string): Change;
  };
  remove(key: string, element: Element): Change;
}

export interface KeyType {
  readonly label: string;
  /** The fields and the command that create a key, or add an element to it. */
  readonly fields: readonly Field[];
  add(key: string, values: readonly string[]): Change;
  readonly collection?: Collection;
  /** The command that describes a key whose content cannot be listed. */
  readonly summaryCommand?: string;
}

export const KEY_EXISTS = 'A key with this name already exists.';

const VALUE: Field = { label: 'Value', isMultiline: true };
const MEMBER: Field = { label: 'Member' };
const SCORE: Field = { label: 'Score', initial: '0' };

function scanned(reply: Value, elementsIn: (items: Value) => Element[]): Elements {
  const [cursor, items = []] = listIn(reply);
  return { elements: elementsIn(items), next: cursor === '0' ? undefined : bytesIn(cursor) };
}

function ranked(elements: readonly Element[], from: string, count: number): Elements {
  return { elements, next: elements.length < count ? undefined : String(Number(from) + count) };
}

function named(elements: readonly Element[], count: number): Elements {
  return { elements, next: elements.length < count ? undefined : `(${bytesIn(elements.at(-1)?.id)}` };
}

const wordsIn = (text: string): string[] => text.match(/[^\s,[\]]+/g) ?? [];
const lastRank = (from: string, count: number): string => String(Number(from) + count - 1);
const pairedIn = (items: Value): Element[] => pairsIn(items).map(([id, value]) => ({ id, value }));

/** Other clients may have moved the elements of a list, so an index alone does not identify one. */
function stillAt(key: string, { id, value }: Element): Guard {
  return { key, command: ['LINDEX', key, bytesIn(id)], reply: value };
}

const HASH: Collection = {
  noun: ['field', 'fields'],
  titles: ['Field', 'Value'],
  countCommand: 'HLEN',
  start: '0',
  read: (key, from, count) => ['HSCAN', key, from, 'COUNT', String(count)],
  parse: (reply) => scanned(reply, pairedIn),
  reread: (key, id) => ['HGET', key, id],
  editor: {
    part: 'value',
    field: VALUE,
    change: (key, { id, value }, bytes) => ({
      commands: [['HSET', key, bytesIn(id), bytes]],
      guard: { key, command: ['HGET', key, bytesIn(id)], reply: value },
    }),
  },
  remove: (key, { id }) => ({ commands: [['HDEL', key, bytesIn(id)]] }),
};

const LIST: Collection = {
  noun: ['element', 'elements'],
  titles: ['Index', 'Value'],
  countCommand: 'LLEN',
  start: '0',
  read: (key, from, count) => ['LRANGE', key, from, lastRank(from, count)],
  parse: (reply, from, count) => {
    const elements = listIn(reply).map((value, i) => ({ id: Number(from) + i, value }));
    return ranked(elements, from, count);
  },
  reread: (key, id) => ['LINDEX', key, id],
  editor: {
    part: 'value',
    field: VALUE,
    change: (key, element, bytes) => ({
      commands: [['LSET', key, bytesIn(element.id), bytes]],
      guard: stillAt(key, element),
    }),
  },
  // No command removes an element by its index, so it is replaced by a unique value, and that is removed.
  remove: (key, element) => {
    const mark = `removed:${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
    const commands = [
      ['LSET', key, bytesIn(element.id), mark],
      ['LREM', key, '1', mark],
    ];
    return { commands, guard: stillAt(key, element) };
  },
};

const LAST_ARRAY_INDEX = 2n ** 64n - 2n;

const ARRAY: Collection = {
  noun: ['element', 'elements'],
  titles: ['Index', 'Value'],
  countCommand: 'ARCOUNT',
  start: '0',
  read: (key, from, count) => ['ARSCAN', key, from, String(LAST_ARRAY_INDEX), 'LIMIT', String(count)],
  parse: (reply, _from, count) => {
    const elements = listIn(reply).flatMap(pairedIn);
    const last = elements.length < count ? LAST_ARRAY_INDEX : BigInt(bytesIn(elements.at(-1)?.id));
    return { elements, next: last < LAST_ARRAY_INDEX ? String(last + 1n) : undefined };
  },
  reread: (key, id) => ['ARGET', key, id],
  editor: {
    part: 'value',
    field: VALUE,
    change: (key, { id, value }, bytes) => ({
      commands: [['ARSET', key, bytesIn(id), bytes]],
      guard: { key, command: ['ARGET', key, bytesIn(id)], reply: value },
    }),
  },
  remove: (key, { id }) => ({ commands: [['ARDEL', key, bytesIn(id)]] }),
};

const SET: Collection = {
  noun: ['member', 'members'],
  titles: ['Member'],
  countCommand: 'SCARD',
  start: '0',
  read: (key, from, count) => ['SSCAN', key, from, 'COUNT', String(count)],
  parse: (reply) => scanned(reply, (items) => listIn(items).map((id) => ({ id, value: null }))),
  editor: {
    part: 'id',
    field: MEMBER,
    // The new member is added first, because an empty set would be deleted and lose its expiry time.
    change: (key, { id }, bytes) => ({
      commands: [['SADD', key, bytes], ...(bytes === id ? [] : [['SREM', key, bytesIn(id)]])],
      guard: { key, command: ['SISMEMBER', key, bytesIn(id)], reply: 1 },
    }),
  },
  remove: (key, { id }) => ({ commands: [['SREM', key, bytesIn(id)]] }),
};

const SORTED_SET: Collection = {
  noun: ['member', 'members'],
  titles: ['Member', 'Score'],
  countCommand: 'ZCARD',
  start: '0',
  read: (key, from, count) => ['ZRANGE', key, from, lastRank(from, count), 'WITHSCORES'],
  parse: (reply, from, count) => ranked(pairedIn(reply), from, count),
  editor: {
    part: 'value',
    field: SCORE,
    change: (key, { id, value }, score) => ({
      commands: [['ZADD', key, score, bytesIn(id)]],
      guard: { key, command: ['ZSCORE', key, bytesIn(id)], reply: value },
    }),
  },
  remove: (key, { id }) => ({ commands: [['ZREM', key, bytesIn(id)]] }),
};

const STREAM: Collection = {
  noun: ['entry', 'entries'],
  titles: ['Id', 'Fields'],
  countCommand: 'XLEN',
  start: '-',
  read: (key, from, count) => ['XRANGE', key, from, '+', 'COUNT', String(count)],
  parse: (reply, _from, count) => named(listIn(reply).flatMap(pairedIn), count),
  remove: (key, { id }) => ({ commands: [['XDEL', key, bytesIn(id)]] }),
};

const TIME_SERIES: Collection = {
  noun: ['sample', 'samples'],
  titles: ['Timestamp', 'Value'],
  countCommand: 'TS.INFO',
  countField: 'totalSamples',
  start: '-',
  read: (key, from, count) => ['TS.RANGE', key, from, '+', 'COUNT', String(count)],
  parse: (reply, _from, count) => {
    const elements = listIn(reply)
      .flatMap(pairedIn)
      .map(({ id, value }) => ({ id, value: String(numberIn(value)) }));
    const next = BigInt(bytesIn(elements.at(-1)?.id)) + 1n;
    return { elements, next: elements.length < count || next === 2n ** 63n ? undefined : String(next) };
  },
  remove: (key, { id }) => ({ commands: [['TS.DEL', key, bytesIn(id), bytesIn(id)]] }),
};

const VECTOR_SET: Collection = {
  noun: ['element', 'elements'],
  titles: ['Element'],
  countCommand: 'VCARD',
  start: '-',
  read: (key, from, count) => ['VRANGE', key, from, '+', String(count)],
  parse: (reply, _from, count) =>
    named(
      listIn(reply).map((id) => ({ id, value: null })),
      count,
    ),
  remove: (key, { id }) => ({ commands: [['VREM', key, bytesIn(id)]] }),
};

/** `parameters` has the labels and first values of the arguments that follow the key and the further words of `creation`. */
function sketch(label: string, creation: string, parameters: Readonly<Record<string, string>>): KeyType {
  const [command = '', ...words] = creation.split(' ');
  return {
    label,
    fields: Object.entries(parameters).map(([name, initial]) => ({ label: name, initial })),
    add: (key, values) => ({ commands: [[command, key, ...words, ...values]] }),
    summaryCommand: command.replace(/\w+$/, 'INFO'),
  };
}

export const JSON_TYPE = 'ReJSON-RL';

/** By the reply of TYPE. */
export const KEY_TYPES: ReadonlyMap<string, KeyType> = new Map<string, KeyType>([
  [
    'string',
    {
      label: 'string',
      fields: [VALUE],
      add: (key, values) => ({ commands: [['SET', key, ...values, 'NX']], declined: KEY_EXISTS }),
    },
  ],
  [
    'hash',
    {
      label: 'hash',
      fields: [{ label: 'Field' }, VALUE],
      add: (key, values) => ({ commands: [['HSETNX', key, ...values]], declined: 'The field already exists.' }),
      collection: HASH,
    },
  ],
  [
    'list',
    {
      label: 'list',
      fields: [VALUE],
      add: (key, values) => ({ commands: [['RPUSH', key, ...values]] }),
      collection: LIST,
    },
  ],
  [
    'set',
    {
      label: 'set',
      fields: [MEMBER],
      add: (key, values) => ({ commands: [['SADD', key, ...values]], declined: 'The member already exists.' }),
      collection: SET,
    },
  ],
  [
    'zset',
    {
      label: 'sorted set',
      fields: [MEMBER, SCORE],
      add: (key, [member = '', score = '']) => ({
        commands: [['ZADD', key, 'NX', score, member]],
        declined: 'The member already exists.',
      }),
      collection: SORTED_SET,
    },
  ],
  [
    'stream',
    {
      label: 'stream',
      fields: [{ label: 'Field' }, VALUE],
      add: (key, values) => ({ commands: [['XADD', key, '*', ...values]] }),
      collection: STREAM,
    },
  ],
  [
    'array',
    {
      label: 'array',
      fields: [{ label: 'Index', initial: '0' }, VALUE],
      add: (key, values) => ({ commands: [['ARSET', key, ...values]] }),
      collection: ARRAY,
    },
  ],
  [
    JSON_TYPE,
    {
      label: 'JSON',
      fields: [VALUE],
      add: (key, values) => ({ commands: [['JSON.SET', key, '$', ...values, 'NX']], declined: KEY_EXISTS }),
    },
  ],
  ['MBbloom--', sketch('Bloom filter', 'BF.RESERVE', { 'Error rate': '0.01', Capacity: '100000' })],
  ['MBbloomCF', sketch('cuckoo filter', 'CF.RESERVE', { Capacity: '100000' })],
  ['CMSk-TYPE', sketch('count-min sketch', 'CMS.INITBYPROB', { Error: '0.001', Probability: '0.01' })],
  ['TopK-TYPE', sketch('top-k list', 'TOPK.RESERVE', { K: '10', Width: '200', Depth: '5', Decay: '0.9' })],
  ['TDIS-TYPE', sketch('t-digest', 'TDIGEST.CREATE COMPRESSION', { Compression: '100' })],
  [
    'vectorset',
    {
      label: 'vector set',
      fields: [{ label: 'Element' }, { label: 'Vector', isMultiline: true }, { label: 'Options', initial: 'Q8 M 16' }],
      add: (key, [element = '', vector = '', options = '']) => {
        const values = wordsIn(vector);
        return { commands: [['VADD', key, 'VALUES', String(values.length), ...values, element, ...wordsIn(options)]] };
      },
      collection: VECTOR_SET,
    },
  ],
  [
    'TSDB-TYPE',
    {
      label: 'time series',
      fields: [
        { label: 'Timestamp', initial: '*' },
        { label: 'Value', initial: '0' },
      ],
      add: (key, values) => ({ commands: [['TS.ADD', key, ...values]] }),
      collection: TIME_SERIES,
    },
  ],
]);

export function typeLabel(type: string): string {
  return KEY_TYPES.get(type)?.label ?? (type || 'unknown');
}
