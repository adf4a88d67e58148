/** The finder against given fences and links: it says "applied" or "not applied" only where the lineage proves it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteWriter } from '../../../src/util/byte-cursor.ts';
import { type Edge, writeEdge } from '../../../src/repl/lineage/edge.ts';
import { decodeEdges, EdgeLog } from '../../../src/repl/lineage/edge-log.ts';
import { OutcomeFinder } from '../../../src/repl/forwarding/outcome-finder.ts';
import type { Version } from '../../../src/keyspace/versions/version.ts';

const ROW = '\0\0\0key\0';
const ORIGIN = 1;
const ID = 100;
const EXPIRY = 200;

const at = (stamp: number): Version => ({ stamp, actor: 7 });

/** `by`: the member whose request with the id ID is in the proposal. The answer is the proposal's stamp. */
function edge(modified: number, parent: number, by?: number): Edge {
  const receipts = by === undefined ? [] : [{ origin: by, id: ID, answer: Uint8Array.of(modified) }];
  return { row: ROW, modified: at(modified), parent: at(parent), receipts };
}

/** `fences`: the version and the modification version that each no-op write finds; the last one is repeated. */
async function find(
  fences: readonly (readonly [number, number])[],
  edges: readonly Edge[],
  isComplete = true,
): Promise<unknown> {
  const log = new EdgeLog();
  const writer = new ByteWriter();
  for (const each of edges) writeEdge(writer, each);
  log.append(writer.finish(), 0);
  let nowMs = 0;
  let looks = 0;
  const finder = new OutcomeFinder({
    nowMs: () => nowMs,
    sleep: (ms) => Promise.resolve(void (nowMs += ms)),
    look: () => {
      const fence = fences[Math.min(looks++, fences.length - 1)];
      return Promise.resolve(fence && { version: at(fence[0]), modified: at(fence[1]) });
    },
    beforeFlush: () => Promise.resolve(undefined),
    pass: () => {},
    ask: (query) => Promise.resolve({ edges: decodeEdges(log.answer(query, nowMs)), isComplete }),
  });
  return await finder.find({
    registers: [ROW],
    origin: ORIGIN,
    coveredRow: undefined,
    since: ID,
    expiry: EXPIRY,
    beganMs: 0,
    expiresMs: 10,
    deadlineMs: 1_000,
    match: (_modified, receipts) => receipts.find(({ id }) => id === ID)?.answer[0],
  });
}

void test('a write that others have overwritten is found, with the answer of the run that was chosen', async () => {
  const edges = [edge(110, 90, ORIGIN), edge(120, 90, ORIGIN), edge(210, 120), edge(220, 210)];
  assert.deepEqual(await find([[230, 220]], edges), { result: 120 });
});

void test('the receipt of a proposal that was not chosen does not count', async () => {
  assert.equal(await find([[230, 90]], [edge(110, 90, ORIGIN)]), 'not-applied');
  assert.equal(await find([[230, 210]], [edge(110, 90, ORIGIN), edge(210, 90)]), 'not-applied');
});

void test('the request of another node with the same id does not count', async () => {
  assert.equal(await find([[230, 110]], [edge(110, 90, ORIGIN + 1)]), 'not-applied');
});

void test('a write is not ruled out before its expiry', async () => {
  const fences = [
    [EXPIRY, 90],
    [230, 150],
  ] as const;
  assert.deepEqual(await find(fences, [edge(150, 90, ORIGIN)]), { result: 150 });
  assert.equal(await find([[EXPIRY, 90]], []), 'unknown');
});

void test('the outcome is unknown without a majority, a link, or the answer of a member', async () => {
  assert.equal(await find([], []), 'unknown');
  assert.equal(await find([[230, 210]], [edge(210, 110)]), 'unknown');
  assert.equal(await find([[230, 90]], [], false), 'unknown');
});

void test('a request that has only published is not made again', async () => {
  assert.equal(await find([[230, 90]], [edge(90, 90, ORIGIN)]), 'unknown');
});
