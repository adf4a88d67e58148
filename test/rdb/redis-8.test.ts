/** What Redis 8.8 and 8.10 add to RDB files and payloads, and the definitions of search indexes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RdbFileReader, type RdbItem } from '../../src/rdb/file-reader.ts';
import { FileWindow } from '../../src/rdb/file-window.ts';
import { dumpValue, isIntact, restoreValue } from '../../src/rdb/payload.ts';
import type { RdbValue } from '../../src/rdb/value.ts';
import { definitionWords } from '../../src/search/service/saved-index.ts';
import { parseCreate } from '../../src/search/query/create-parser.ts';
import { createCommand } from '../../src/migration/index-words.ts';
import { differenceOf } from '../../src/migration/key-difference.ts';
import type { RemoteKey } from '../../src/migration/remote-keys.ts';
import {
  BIKES,
  bytes,
  moduleId,
  type Part,
  type Piece,
  plainIndex,
  rdbFile,
  searchData,
  string,
} from '../support/redis-modules.ts';

function shown(value: RdbValue | undefined): string {
  if (value?.kind === 'hash') return value.words.map((word) => Buffer.from(word).toString()).join(' ');
  if (value?.kind === 'json') return Buffer.from(value.text).toString();
  return value?.kind === 'foreign' || value?.kind === 'encoded' ? value.what : String(value?.kind);
}

/** Feeds the file a byte at a time, so that every item is cut at every place. A row is returned as its text. */
function itemsOf(file: Buffer): (RdbItem | string)[] {
  const window = new FileWindow();
  const reader = new RdbFileReader(window);
  const items: (RdbItem | string)[] = [];
  for (let at = 0; !reader.isDone;) {
    const item = reader.next();
    if (item !== undefined) items.push(item.kind === 'row' ? shown(item.value) : item);
    else if (!reader.isDone) window.filled(at < file.length ? file.copy(window.room(), 0, at, ++at) : 0);
  }
  return items;
}

/** Requires: numbers below 128, and short strings. */
function listpack(...items: readonly (string | number)[]): Buffer {
  const entries = items.map((item) =>
    typeof item === 'number' ? [item, 1] : bytes([0x80 | item.length], item, [item.length + 1]),
  );
  const body = bytes(...entries, [0xff]);
  return string(bytes([body.length + 6, 0, 0, 0, items.length, 0], body));
}

test('hashes with templates are ordinary hashes, in files and in payloads', () => {
  const fields = bytes([2], string('age'), string('name'));
  const values = bytes(string('7'), string('ann'));
  const file = rdbFile(15, [242, 5], fields, [30], string('a'), listpack(5, 7, 'ann'), [32], string('b'), [5], values);
  assert.deepEqual(itemsOf(file), ['age 7 name ann', 'age 7 name ann']);
  assert.throws(() => itemsOf(rdbFile(15, [32], string('b'), [5], values)), /unknown template 5/);
  assert.throws(
    () => itemsOf(rdbFile(15, [242, 5], fields, [30], string('a'), listpack(5, 7))),
    /fields of its template/,
  );
  assert.throws(() => itemsOf(rdbFile(15, [242, 5, 0], [32], string('b'), [5])), /template has no fields/);
  assert.throws(() => itemsOf(rdbFile(15, [242, 5, 2], string('f'), string('f'))), /the same field twice/);

  const unsealed = (version: number, ...value: Piece[]): Buffer => bytes(...value, [version, 0], Buffer.alloc(8));
  for (const own of [bytes([1], fields), bytes([0], listpack('age', 'name'))]) {
    for (const payload of [unsealed(15, [29], own, listpack(0, 7, 'ann')), unsealed(15, [31], own, values)]) {
      assert.ok(isIntact(payload));
      assert.equal(shown(restoreValue(payload)), 'age 7 name ann');
    }
  }
  assert.equal(restoreValue(unsealed(15, [32, 5], values)), undefined);
  assert.equal(restoreValue(unsealed(15, [31, 0], listpack('f', 'f'), values)), undefined);
  assert.ok(!isIntact(unsealed(14, [0], string('v'))), 'earlier versions need their checksum');
});

test('the opcode of Redis on flash is skipped, and an unknown type is named', () => {
  assert.deepEqual(itemsOf(rdbFile(12, [107, 0x40, 0x5c, 0], string('a'), string('x'))), ['string']);
  for (const type of [8, 33, 108, 200]) {
    assert.throws(() => itemsOf(rdbFile(12, [type, 0x40, 0x5c])), new RegExp(`unknown value type ${type} \\(byte 9 `));
  }
});

function documentOf(hex: string, version = 4): RdbItem | string | undefined {
  const cbor = Buffer.from(hex.replaceAll(' ', ''), 'hex');
  return itemsOf(rdbFile(14, [7], string('doc'), moduleId('ReJSON-RL', version), [5], string(cbor), [0]))[0];
}

test('a document in CBOR keeps its order, its integers and its floats', () => {
  for (const [hex, text] of [
    ['a3 6162 f6 6161 82 f4 f5 6122 a0', '{"b":null,"a":[false,true],"\\"":{}}'],
    ['84 17 1818 1bffffffffffffffff 3b7fffffffffffffff', '[23,24,18446744073709551615,-9223372036854775808]'],
    ['85 f93c00 f9c100 fa47c35000 fb3fb999999999999a f97c00', '[1.0,-2.5,100000.0,0.1,null]'],
    ['63 c3a9 0a', '"é\\n"'],
    ['84 d840 41ff d848 41ff d845 42feff d84d 42feff', '[[255],[-1],[65534],[-2]]'],
    ['82 d846 44feffffff d84e 44feffffff', '[[4294967294],[-2]]'],
    ['82 d847 48ffffffffffffffff d84f 48ffffffffffffffff', '[[18446744073709551615],[-1]]'],
    ['d854 46 662e 003c 0100', '[0.1,1.0,6e-8]'],
    ['da00010000 44 cd3d 80bf', '[0.1,-1.0]'],
    ['82 d854 44 ff7b 046c da00010000 44 8047 80c9', '[[65504.0,4112.0],[65536.0,-1048576.0]]'],
    ['83 d855 44cdcccc3d d856 489a9999999999b93f d855 40', '[[0.1],[0.1],[]]'],
  ] as const) {
    assert.equal(documentOf(hex), text);
  }
});

test('a comparison takes an array of floats for what RedisJSON makes of it, and for nothing else', () => {
  const keyOf = (json: unknown): RemoteKey => ({
    key: Buffer.from('doc'),
    payload: Buffer.from(dumpValue({ kind: 'json', text: Buffer.from(String(json)) })),
    expiresAtMs: 0,
  });
  for (const [written, saved] of [
    ['{"v":[0.10000000149011612,0.5]}', 'a1 6176 d855 48 cdcccc3d 0000003f'],
    ['[[300.25,0.0]]', '81 d854 44 b15c 0000'],
    ['[65536.0,300.25]', 'd855 48 00008047 00209643'],
  ] as const) {
    assert.equal(differenceOf(keyOf(documentOf(saved)), keyOf(written), 0, true), '');
  }
  for (const [one, other] of [
    ['0.10000000149011612', '0.1'],
    ['[0.10000000149011612,1]', '[0.1,1]'],
    ['[0.10000000149011612,0.2]', '[0.1,0.2]'],
    ['[0.1000000001]', '[0.1]'],
    ['[65536.0]', '[65500.0]'],
  ]) {
    assert.equal(differenceOf(keyOf(one), keyOf(other), 0, true), 'differs in its content (json)');
  }
});

test('a document of a later encoding version is reported by its key', () => {
  assert.equal(documentOf('00 f6', 5), 'a value of the module type ReJSON-RL (encoding version 5)');
});

test('damaged CBOR is damage, and a document beyond a limit is reported by its key', () => {
  for (const hex of [
    '82 01',
    '01 01',
    'a1 01 01',
    '41 00',
    'd841 420001',
    'd855 43000000',
    '9f ff',
    '28b52ffd 2001 090000 f6',
    '9b7fffffffffffffff',
  ]) {
    assert.throws(() => documentOf(hex), /^Error: (?!unexpected end of file).*the key "doc"/, hex);
  }
  assert.match(String(documentOf(`${'81'.repeat(200)}00`)), /^a JSON document beyond a limit .*128 levels/);
});

function definitionOf(version: number, index: readonly Part[]): string {
  const [item] = itemsOf(rdbFile(12, searchData(version, index)));
  assert.ok(typeof item === 'object');
  if (item.kind === 'left-out') return item.what;
  assert.ok(item.kind === 'indexes');
  return item.indexes.map(({ definition }) => definition.join(' ')).join();
}

test('an index has its stop words, synonyms and aliases', () => {
  const schema = 'SCHEMA kind TAG SEPARATOR , about TEXT WEIGHT 2';
  const definition = `ON HASH PREFIX 1 bike: SCORE 1 LANGUAGE english STOPWORDS 1 red ${schema}`.split(' ');
  const bikes = { name: 'bikes', definition, synonyms: new Map([['speed', ['fast', 'quick']]]), aliases: ['cycles'] };
  assert.deepEqual(itemsOf(rdbFile(15, searchData(27, BIKES))), [{ kind: 'indexes', indexes: [bikes] }]);
});

test('every option of an index becomes an argument that FT.CREATE takes', () => {
  const index: Part[] = [
    ['all', 0x80 | 0x200, 4],
    ['title', 1, '$.title', 1, 0x36b | 0x80, 0, 0, { double: 0.5 }],
    ['tags', 1, '$.tags[*]', 8, 0, -1, 3, bytes([0])],
    ['price', 1, '$.price', 2, 5, 1, 'place', 1, '$.place', 4, 0, -1],
    ['JSON', 2, 'a:', 'b:', 1, '@price>0', 1, '$.lang', 1, '$.score', 0, { double: 0.25 }, 9, 60_000, 0],
  ].flat();
  const words = definitionOf(23, index);
  assert.equal(
    words,
    'ON JSON PREFIX 2 a: b: FILTER @price>0 LANGUAGE_FIELD $.lang SCORE_FIELD $.score SCORE 0.25 LANGUAGE german ' +
      'MAXTEXTFIELDS NOOFFSETS NOFIELDS NOFREQS TEMPORARY 60 SCHEMA $.title AS title TEXT WEIGHT 0.5 NOSTEM PHONETIC dm:en ' +
      'WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF $.tags[*] AS tags TAG CASESENSITIVE ' +
      '$.price AS price NUMERIC SORTABLE NOINDEX $.place AS place GEO',
  );
  const differences: string[] = [];
  const saved = { name: 'all', definition: words.split(' '), synonyms: new Map<string, string[]>(), aliases: [] };
  const definition = parseCreate(createCommand(saved, (how) => differences.push(how)).slice(1));
  assert.match(differences.join(), /^the index "all" is TEMPORARY/);
  assert.deepEqual(parseCreate(['all', ...definitionWords(definition)]), definition);
});

test('vectors are read in each of their layouts', () => {
  const common = 'TYPE FLOAT16 DIM 4 DISTANCE_METRIC COSINE';
  const graph = `${common} M 8 EF_CONSTRUCTION 100 EF_RUNTIME 20`;
  const epsilon = { double: 0.5 };
  const layouts: [version: number, parts: Part[], words: string][] = [
    [19, [0, 3, 4, 2, 100, 1024], `FLAT 6 ${common}`],
    [20, [8, 1, 3, 4, 2, 100, 8, 100, 20], `HNSW 12 ${graph}`],
    [21, [8, 1, 3, 4, 2, 0, 100, 8, 100, 20], `HNSW 12 ${graph}`],
    [24, [8, 0, 3, 4, 2, 0, 100, 1024], `FLAT 6 ${common}`],
    [24, [8, 2, 1, 0, 3, 4, 2, 0, 100, 8, 100, 20], `HNSW 12 ${graph}`],
    [25, [8, 0, 3, 4, 2, 0], `FLAT 6 ${common}`],
    [26, [8, 2, 1, 0, 3, 4, 2, 0, 8, 100, 20, epsilon], `HNSW 14 ${graph} EPSILON 0.5`],
    [27, [8, 2, 1, 0, 3, 4, 2, 0, 8, 100, 20, epsilon, 1], `HNSW 14 ${graph} EPSILON 0.5`],
    [
      27,
      [8, 2, 3, 1024, 3, 4, 2, 0, 8, 32, 200, 0, 10, epsilon],
      `SVS-VAMANA 14 ${common} GRAPH_MAX_DEGREE 32 CONSTRUCTION_WINDOW_SIZE 200 SEARCH_WINDOW_SIZE 10 EPSILON 0.5`,
    ],
  ];
  for (const [version, parts, words] of layouts) {
    const index = plainIndex('v', ['v', 0, 16, 0, -1, ...parts]);
    const read = definitionOf(version, version < 24 ? index.slice(0, -1) : index);
    assert.equal(read.split(' SCHEMA v VECTOR ')[1], words, read);
    const definition = parseCreate(['v', ...read.split(' ')]);
    assert.deepEqual(parseCreate(['v', ...definitionWords(definition)]), definition);
  }
});

test('indexes that cannot be read are reported, and do not keep the keys from being read', () => {
  assert.match(definitionOf(28, BIKES), /^the definitions of search indexes \(their encoding version is 28/);
  assert.match(definitionOf(27, [...BIKES, 1]), /create them with FT.CREATE/);
  assert.match(definitionOf(27, plainIndex('i', ['n', 0, 2, 0x400, -1])), /the field n has an unknown option/);
  assert.equal(itemsOf(rdbFile(12, searchData(28, BIKES), [0], string('k'), string('v')))[1], 'string');
});
