/** The ts-* directives. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Config } from '../../src/config/config.ts';
import { inEveryShape } from './shapes.ts';

const DIRECTIVES = `ts-duplicate-policy LAST ts-retention-policy 2000 ts-compaction-policy max:1s:1d;std.p:1M:0:5m
  ts-encoding uncompressed ts-chunk-size-bytes 128 ts-ignore-max-time-diff 5 ts-ignore-max-val-diff 0.5`.split(/\s+/);

void test('the directives are shown as in Redis, and bad values are refused', async () => {
  const config = Config.initial();
  await config.set([['ts-compaction-policy', 'MAX:60s:0;twa:1500m:48h:1h;']]);
  assert.deepEqual(
    config.matching(['ts-compaction-policy', 'ts-ignore-max-val-diff']).map(([, value]) => value),
    ['max:1M:0d;twa:1500m:2d:1h', '0.000000'],
  );
  const bad = {
    'ts-compaction-policy': [
      'max',
      'max:1s',
      'max:0s:1s',
      'max:1:1s',
      'max:1w:0',
      'top:1s:0',
      'max:1s:0:0:0',
      'max:999999999999d:0',
    ],
    'ts-chunk-size-bytes': ['40', '50', 'x'],
    'ts-ignore-max-val-diff': ['-1', '', 'nan'],
  };
  for (const [name, values] of Object.entries(bad))
    for (const value of values) await assert.rejects(config.set([[name, value]]), /must be/, value);
});

inEveryShape('a new series gets its settings and rules from the directives', async (say, stage) => {
  for (const i of stage.machines.keys()) assert.equal(await stage.ask(i, 'CONFIG', 'SET', ...DIRECTIVES), '+OK');
  const creations = {
    a: ['TS.ADD a 100 7 LABELS l v'],
    b: ['TS.INCRBY b 7 TIMESTAMP 100'],
    c: ['MULTI', 'TS.ADD c 100 7', 'EXEC'],
    d: ["EVAL redis.call('TS.DECRBY',KEYS[1],-7,'TIMESTAMP',100) 1 d"],
    '{e}': ['TS.ADD {e} 100 7'],
  };
  for (const [key, lines] of Object.entries(creations)) {
    await say(...lines, `TS.ADD ${key} 5000 1`, `TS.MADD ${key} 5000 2 ${key} 5005 2.5`);
    assert.deepEqual(
      [await say(`TS.RANGE ${key} - +`), await say(`TS.RANGE ${key}_MAX_1000 - +`)],
      ['[[:5000 $2]]', '[[:0 $7]]'],
      key,
    );
  }
  assert.match(await say('TS.QUERYINDEX l=v aggregation=STD.P time_bucket=60000'), /a_STD.P_60000_5/);
  assert.match(await say('TS.INFO a_MAX_1000'), /retentionTime :86400000 .*chunkSize :128 .*\$uncompressed/);
  assert.equal(await say('TS.ADD a_MAX_1000 0 8'), ':0');
  assert.match(
    await say('TS.CREATE f RETENTION 0 ENCODING COMPRESSED', 'TS.INFO f'),
    /retentionTime :0 .*\$compressed .*\$last .*rules \[\]/,
  );
  assert.equal(await say('SET g_MAX_1000 x', 'TS.ADD g 1 1', 'TYPE g_MAX_1000'), '$string');
});
