import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MAX_NEIGHBOURS, neighboursOf } from '../../src/cluster/neighbours.ts';
import { Prng } from '../sim/prng.ts';

function namesOf(count: number): string[] {
  const random = new Prng(count);
  return Array.from({ length: count }, () => Buffer.from(random.bytes(20)).toString('hex'));
}

function graphOf(names: readonly string[]): Map<string, Set<string>> {
  return new Map(names.map((name) => [name, neighboursOf(name, names)]));
}

void test('up to seven members are all neighbours of each other', () => {
  for (const neighbours of graphOf(namesOf(7)).values()) assert.equal(neighbours.size, 6);
});

void test('each member of a large cluster has a few neighbours, who agree, and reaches all in a few hops', () => {
  const names = namesOf(300);
  const graph = graphOf(names);
  for (const [name, neighbours] of graph) {
    assert.ok(neighbours.size >= 2 && neighbours.size <= MAX_NEIGHBOURS);
    for (const other of neighbours) assert.ok(graph.get(other)?.has(name));
  }
  let reached = new Set(names.slice(0, 1));
  for (let hop = 0; hop < 6; hop++)
    reached = new Set([...reached].flatMap((name) => [name, ...(graph.get(name) ?? [])]));
  assert.equal(reached.size, names.length);
});

void test('a new member changes the neighbours of few others', () => {
  const names = namesOf(50);
  const [before, after] = [graphOf(names.slice(1)), graphOf(names)];
  const changed = [...before].filter(([name, old]) => [...old].join() !== [...(after.get(name) ?? [])].join());
  assert.ok(changed.length <= MAX_NEIGHBOURS);
});
