/**
 * The keys on which the command table is walked. There is one of each type, and an index, in each of four areas:
 *
 * | area | the user may |
 * |---|---|
 * | `app:` | read and write |
 * | `read:` | read |
 * | `write:` | write |
 * | `closed:` | do nothing |
 *
 * Whatever the user may not read contains `SECRET`. So does the name of a key that no call mentions.
 */

import assert from 'node:assert/strict';
import type { RawClient, Word } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';

const SCHEMA = 'text TEXT text AS tag TAG vector VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2';

export const SECRET = 'classified';

export const KEY_RULES = ['~app:*', '%R~read:*', '%W~write:*'];

export const AREAS = ['app', 'read', 'write', 'closed'] as const;

/** The commands that create a key, with `K` for its name and `V` for its contents. Calls use `1` for any name in it. */
const CREATING: Readonly<Record<string, readonly string[]>> = {
  string: ['SET K V'],
  number: ['SET K 5'],
  hash: ['HSET K 1 1 text V'],
  list: ['RPUSH K V 1 V V V V V V V V V V V V V V'],
  array: ['ARINSERT K V V 1'],
  set: ['SADD K V 1'],
  zset: ['ZADD K 1 V 1 1'],
  geo: ['GEOADD K 1 1 V 1 1 1'],
  stream: ['XADD K 1 f V', 'XADD K 2 f V', 'XGROUP CREATE K 1 0', 'XREADGROUP GROUP 1 1 COUNT 1 STREAMS K >'],
  hll: ['PFADD K V'],
  json: ['JSON.SET K $ {"V":["V",1,true]}'],
  bloom: ['BF.ADD K V'],
  cuckoo: ['CF.INSERT K ITEMS V 1'],
  cms: ['CMS.INITBYDIM K 4 1', 'CMS.INCRBY K V 1'],
  topk: ['TOPK.RESERVE K 1', 'TOPK.ADD K V'],
  digest: ['TDIGEST.CREATE K', 'TDIGEST.ADD K 5'],
  vectors: ['VADD K VALUES 1 1 V', 'VADD K VALUES 1 1 1 SETATTR V'],
  suggestions: ['FT.SUGADD K 1V 1'],
  series: ['TS.ADD K 1 5 DUPLICATE_POLICY last LABELS 1 1 text V'],
  // This one does not exist.
  absent: [],
};

export const TYPES = Object.keys(CREATING);

/** Returns the commands that give a key, such as `app:hash`, its first value again. */
export function resetting(key: string): Word[][] {
  const [area = '', type = ''] = key.split(':');
  const contents = area === 'app' || area === 'read' ? 'plain' : SECRET;
  if (type === 'index') {
    return [
      ['FT._CREATEIFNX', key, 'PREFIX', 1, `${area}:`, 'SCHEMA', ...SCHEMA.split(' ')],
      ['FT.ALIASUPDATE', `${area}:alias`, key],
    ];
  }
  const filled = (word: string): string => (word === 'K' ? key : word.replaceAll(/V(?![A-Z])/g, contents));
  return [['DEL', key], ...(CREATING[type] ?? []).map((line) => line.split(' ').map(filled))];
}

export async function reset(admin: RawClient, keys: readonly string[]): Promise<void> {
  const commands = keys.flatMap(resetting);
  for (const [i, reply] of (await admin.pipeline(commands)).entries()) {
    if (reply instanceof RespError) assert.fail(`${commands[i]?.join(' ')}: ${reply.message}`);
  }
}

export function keysIn(areas: readonly string[], types: readonly string[] = [...TYPES, 'index']): string[] {
  return areas.flatMap((area) => types.map((type) => `${area}:${type}`));
}

/** The keys whose names the user must not learn. They outnumber the others, so that RANDOMKEY would find one. */
export const UNLISTED = Array.from({ length: 100 }, (_, i) => `closed:{${i % 4 === 0 ? '' : i}}${SECRET}${i}`);

export async function createAll(admin: RawClient): Promise<void> {
  await reset(admin, keysIn(AREAS));
  await admin.pipeline(UNLISTED.map((key) => ['HSET', key, 'text', SECRET]));
}

/** Returns all that there is to know of these keys and indexes. */
export function stateOf(admin: RawClient, keys: readonly string[]): Promise<RespValue[]> {
  return admin.pipeline(
    keys.flatMap((key) =>
      key.endsWith(':index')
        ? [
            ['FT.ALIASLIST', key],
            ['FT.SYNDUMP', key],
            ['FT.EXPLAIN', key, '@added:{x}'],
            ['EXISTS', ...UNLISTED],
          ]
        : [
            ['DUMP', key],
            ['PEXPIRETIME', key],
          ],
    ),
  );
}
