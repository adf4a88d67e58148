/** A command that fails, but may have taken effect, is in the event log. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = 400;

scenario('an interrupted FLUSHALL and an undecided policy leave events, and a refused command none', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
  await stage.askAll(
    0,
    Array.from({ length: KEYS }, (_, i) => ['SET', `k${i}`, 'v']),
  );
  const { keyspace } = must(stage.machines[0]?.node, 'it serves').server;
  await stage.until(() => keyspace.size(0) === KEYS, 'the node has all keys', 10);
  const flush = stage.begin(0, 'FLUSHALL');
  await stage.until(() => keyspace.size(0) < KEYS, 'the first keys are gone');
  stage.isolate(0, 'both');
  assert.match(String(await stage.loop.settle(flush)), /^-UNCERTAIN/);
  assert.match(String(await stage.ask(0, 'FLUSHDB')), /^-NOQUORUM/);
  assert.match(String(await stage.ask(0, 'KV.POLICY', 'SET', 'p:', 'LEVEL', 'one')), /^-ERR .* may or may not/);
  const events = String(await stage.ask(0, 'KV.EVENTS', 'KIND', 'data,config'));
  assert.match(events, /FLUSHALL.*uncertain.*KV.POLICY SET.*uncertain/s);
  assert.doesNotMatch(events, /FLUSHDB/);
});
