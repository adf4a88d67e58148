/** The commands by which rows are written into a server, when time passes or the server is in trouble. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { latin1 } from '../../src/util/bytes.ts';
import { COMMON } from '../../src/rdb/format.ts';
import type { RdbRow } from '../../src/rdb/row.ts';
import type { CommandStream } from '../../src/migration/command-stream.ts';
import { RowCommands } from '../../src/migration/row-commands.ts';

const ROW: RdbRow = {
  kind: 'row',
  database: 0,
  key: Buffer.from('key'),
  expiresAtMs: 0,
  value: { kind: 'string', value: Buffer.from('v') },
  isFirst: true,
  isLast: true,
  form: 0,
  body: new Uint8Array(0),
};

/** A sink whose server answers with these errors first. */
function sinkWith(errors: string[]): { sink: RowCommands; sent: string[]; time: { nowMs: number } } {
  const sent: string[] = [];
  const time = { nowMs: 1000 };
  const stream: CommandStream = {
    send(_database, words, done) {
      sent.push(words.map((word) => latin1(word)).join(' '));
      done({ error: errors.shift(), isNull: false });
      return undefined;
    },
    drain: () => Promise.resolve(),
  };
  const after = (_ms: number, run: () => void): { cancel(): void } => {
    queueMicrotask(run);
    return { cancel() {} };
  };
  const env = {
    clock: { wallMs: () => time.nowMs, monotonicUs: () => 0 },
    timers: { after, every: after, atTickEnd: queueMicrotask },
  };
  const options = { replaces: false, tell: assert.fail };
  return { sink: new RowCommands({ stream, env, options, format: () => COMMON }), sent, time };
}

void test('a retry overwrites a key only if the first try may have written it', async () => {
  const { sink, sent } = sinkWith(['NOQUORUM nothing was changed', 'UNCERTAIN no answer']);
  await sink.row(ROW);
  await sink.drain();
  assert.deepEqual(sent, ['SET key v NX', 'SET key v NX', 'SET key v']);
});

void test('a collection in parts gets its deadline although that passes between the parts', async () => {
  const { sink, sent, time } = sinkWith([]);
  const part: RdbRow = { ...ROW, expiresAtMs: 2000, value: { kind: 'list', values: [Buffer.from('v')] } };
  await sink.row({ ...part, isLast: false });
  time.nowMs = 3000;
  await sink.row({ ...part, isFirst: false });
  assert.deepEqual(sent.slice(1), ['RPUSH key v', 'PEXPIREAT key 2000']);
});
