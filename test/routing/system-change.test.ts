/** The same change of the function libraries through several nodes: who is told of success, and who of an error. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { utf8 } from '../../src/util/bytes.ts';
import { Args } from '../../src/commands/args.ts';
import { ErrorReply, OK, type Reply } from '../../src/commands/reply.ts';
import { STAMPS_PER_MS } from '../../src/keyspace/versions/hlc.ts';
import { SystemChanges } from '../../src/routing/system/system-change.ts';

const LIBRARY = '#!lua name=lib\nreturn 1';
const EXISTS = new ErrorReply("ERR Library 'lib' already exists");
const ASKED_MS = 1_000_000;

/** A node that has never looked at the libraries is asked to load one that another node made `ageMs` before. */
async function loadWhatExists(ageMs: number, isShard: boolean): Promise<Reply> {
  const libraries = { codes: [utf8(LIBRARY)], stamp: (ASKED_MS - ageMs) * STAMPS_PER_MS };
  const changes = new SystemChanges({
    nowMs: () => 50,
    stampMs: () => ASKED_MS,
    sleep: () => Promise.resolve(),
    libraries: () => Promise.resolve(libraries),
    known: () => undefined,
  });
  const load = { name: 'load' } as Parameters<SystemChanges['run']>[0];
  const args = Args.of('FUNCTION', 'LOAD', LIBRARY);
  return changes.run(load, args, { isShard, patienceMs: 100 }, () => Promise.resolve(EXISTS));
}

void test('a change made after the request was made at the same time', async () => {
  assert.equal(await loadWhatExists(-3, false), 'lib');
  assert.equal(await loadWhatExists(-3, true), 'lib');
});

void test('a change made just before it counts for clients that ask one master after the other', async () => {
  assert.equal(await loadWhatExists(200, true), 'lib');
  assert.equal(await loadWhatExists(200, false), EXISTS);
  assert.equal(await loadWhatExists(60_000, true), EXISTS);
});

void test('a library that was deleted may be loaded at one master after the other', async () => {
  let codes = [utf8(LIBRARY)];
  let stamp = 1;
  const changes = new SystemChanges({
    nowMs: () => 50,
    stampMs: () => ASKED_MS,
    sleep: () => Promise.resolve(),
    libraries: () => Promise.resolve({ codes, stamp }),
    known: () => ({ stamp, learnedMs: 40 }),
  });
  const ask = (name: string, word: string, reply: Reply): Promise<Reply> => {
    const command = { name } as Parameters<SystemChanges['run']>[0];
    const args = Args.of('FUNCTION', name, word);
    return changes.run(command, args, { isShard: true, patienceMs: 100 }, () => Promise.resolve(reply));
  };
  assert.equal(await ask('load', LIBRARY, 'lib'), 'lib');
  assert.equal(await ask('load', LIBRARY, EXISTS), EXISTS);
  codes = [];
  stamp++;
  assert.equal(await ask('delete', 'lib', OK), OK);
  // Another node has loaded it since.
  codes = [utf8(LIBRARY)];
  stamp++;
  assert.equal(await ask('load', LIBRARY, EXISTS), 'lib');
});
