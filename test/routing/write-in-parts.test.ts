/** The deadline of a transaction in parts moves on only while its fetches can be of use. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RowName } from '../../src/keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../src/keyspace/versions/version.ts';
import { type TransferDeps, WriteInParts } from '../../src/routing/write-in-parts.ts';

const ROW = 'row' as RowName;
const TIMEOUT_MS = 1_000;

/** Each fetch brings so many parts, 10 ms apart. Returns whether the deadline has passed after all fetches. */
async function isLateAfter(fetches: number, parts: number): Promise<boolean> {
  let nowMs = 0;
  const deps: Partial<TransferDeps> = {
    nowMs: () => nowMs,
    requestTimeoutMs: () => TIMEOUT_MS,
    fetch(_row, _version, onPart) {
      for (let i = 0; i < parts; i++) {
        nowMs += 10;
        onPart();
      }
      return Promise.resolve(false);
    },
  };
  const write = new WriteInParts(deps as TransferDeps, new Map([[ROW, ZERO_VERSION]]));
  for (let i = 0; i < fetches; i++) await write.fetch(ROW);
  return nowMs >= write.deadlineMs;
}

test('a long fetch does not time out, even if it begins again', async () => {
  assert.equal(await isLateAfter(3, 1_000), false);
});

test('a row that is fetched again and again does', async () => {
  assert.equal(await isLateAfter(200, 1), true);
});
