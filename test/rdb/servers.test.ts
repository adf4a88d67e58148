/**
 * What the servers themselves have written: payloads of the same keys from Redis 7.0 and 8.8 and from Valkey 9.1, in
 * `payloads/`, a key and its DUMP in hexadecimal on each line. They must mean the same, whatever the encoding.
 */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { formatFor } from '../../src/rdb/format.ts';
import { dumpValue, isIntact, payloadFormat, restoreFunctions, restoreValue } from '../../src/rdb/payload.ts';
import type { RdbValue } from '../../src/rdb/value.ts';
import { valueText } from '../../src/rdb/value-text.ts';

const folder = join(import.meta.dirname, '../../../test/rdb/payloads');
const servers = readdirSync(folder).map((name) => name.replace('.txt', ''));

function payloadsOf(server: string): Map<string, Uint8Array> {
  const lines = readFileSync(join(folder, `${server}.txt`), 'utf8')
    .trimEnd()
    .split('\n');
  return new Map(
    lines.map((line) => line.split(' ') as [string, string]).map(([key, hex]) => [key, Buffer.from(hex, 'hex')]),
  );
}

function valueOf(payload: Uint8Array): RdbValue {
  assert.ok(isIntact(payload));
  const value = restoreValue(payload);
  assert.ok(value !== undefined);
  return value;
}

test('payloads of all servers mean the same', () => {
  const all = servers.map((server) => payloadsOf(server));
  const keys = new Set(all.flatMap((payloads) => [...payloads.keys()]));
  assert.deepEqual([servers.length, keys.size], [3, 24]);
  for (const key of keys) {
    const payloads = all.flatMap((each) => each.get(key) ?? []);
    if (key === 'functions') {
      const codes = payloads.map((payload) => restoreFunctions(payload).map((code) => Buffer.from(code).toString()));
      assert.match(codes[0]?.[0] ?? '', /^#!lua name=mylib\n/);
      assert.deepEqual(new Set(codes.flat()).size, 1);
      continue;
    }
    const texts = new Set(payloads.map((payload) => valueText(valueOf(payload))));
    assert.equal(texts.size, 1, `${key}: ${[...texts].join('\n')}`);
  }
});

test('values are what was written', () => {
  const payloads = payloadsOf('valkey-9.1');
  const text = (key: string): string => valueText(valueOf(payloads.get(key) as Uint8Array));
  assert.equal(text('str:int'), 'string 5:12345');
  assert.equal(text('list:small'), 'list 1:a 1:b 1:c 1:1 1:2 2:-5 5:70000 10:3000000000');
  assert.equal(text('hash:ttl'), 'hash 1:a 1:1 until 4102444800000 1:b 1:2 1:c 1:3');
  assert.match(text('stream:groups'), /2:g1 .* 5:alice 00000000000000050000000000000001 1700000000000 3/);
});

test('each server gets a format that it reads, and nothing is lost in it', () => {
  for (const [dialect, version, number] of [
    ['redis', '8.4.0', 12],
    ['redis', '8.8.0', 14],
    ['valkey', '9.1.0', 80],
  ] as const) {
    for (const [key, payload] of payloadsOf('valkey-9.1')) {
      if (key === 'functions') continue;
      const value = valueOf(payload);
      const written = dumpValue(value, formatFor(dialect, version));
      assert.deepEqual(payloadFormat(written), { dialect, version: number });
      assert.equal(valueText(valueOf(written)), valueText(value), key);
    }
  }
  assert.equal(formatFor('redis', '7.0.15').version, 10);
  assert.equal(formatFor('valkey', '8.1.0').version, 10);
});
