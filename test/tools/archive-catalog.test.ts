/** Which cuts an archive can restore, and what it may forget. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  addMark,
  type Catalog,
  firstSegmentOf,
  newCatalog,
  prune,
  type Track,
} from '../../src/tools/archive/catalog.ts';
import { type Placement, sharesAt, windowsOf } from '../../src/tools/archive/coverage.ts';

const PLACEMENTS = new Map<string, Placement>([
  ['still', { cluster: 'c', epoch: 1, replicaSets: [['a', 'b', 'c']] }],
  [
    'moving',
    {
      cluster: 'c',
      epoch: 2,
      replicaSets: [
        ['a', 'b', 'c'],
        ['b', 'c', 'd'],
      ],
    },
  ],
]);

/** A mark is its cut, followed by `!` if the node may lack writes, or by `m` if slots are moving. */
function track(node: string, baseCuts: readonly number[], marks: string): Track {
  const bases = baseCuts.map((cut) => ({ cut, wal: cut, sequence: 1, firstSegment: cut, bytes: 0, logBytes: 0 }));
  const unused = { id: 0, address: '', position: undefined, sequence: 0, clockCeiling: 0, logBytes: 0, endSegment: 0 };
  const made: Track = { ...unused, node, bases, mark: undefined, spans: [] };
  for (const mark of marks.split(' ')) {
    const settings = mark.endsWith('m') ? 'moving' : 'still';
    addMark(made, { cut: Number.parseInt(mark, 10), sinceMs: 1, isSound: !mark.endsWith('!'), settings });
  }
  return made;
}

const catalogOf = (...tracks: Track[]): Catalog => ({ ...newCatalog(1), nextSegment: 100, tracks });
const windows = (catalog: Catalog): string =>
  windowsOf(catalog, PLACEMENTS)
    .map(({ from, to }) => `${from}-${to}`)
    .join(' ');

test('a cut needs a base and a later mark at a majority', () => {
  assert.equal(windows(catalogOf(track('a', [10], '10 90'), track('b', [], '10 90'))), '');
  assert.equal(
    windows(catalogOf(track('a', [10], '10 90'), track('b', [20], '10 50'), track('c', [60], '60 99'))),
    '21-50 61-90',
  );
  assert.equal(windows(catalogOf(track('a', [10], '10 90'), track('a', [10], '10 90'))), '');
});

test('a node that has lost writes does not count from its last mark before the loss', () => {
  assert.equal(windows(catalogOf(track('a', [10], '10 90'), track('b', [10], '10 20 40! 50 90'))), '11-20 51-90');
});

test('a move that one node knows of needs a majority of the incoming replicas too', () => {
  const [a, b] = [track('a', [10], '10 30m 90m'), track('b', [10], '10 90')];
  assert.equal(windows(catalogOf(a, b, track('d', [50], '50m 90m'))), '11-30 51-90');
});

test('pruning keeps the bases and segments of every cut from the horizon on', () => {
  for (let horizon = 1; horizon <= 90; horizon++) {
    const catalog = catalogOf(
      track('a', [10, 40, 70], '10 90'),
      track('b', [10], '10 50'),
      track('c', [30, 60], '30 90'),
    );
    const cuts = Array.from({ length: 91 - horizon }, (_, i) => horizon + i);
    const basesInUse = () => cuts.flatMap((cut) => sharesAt(catalog, cut).map(({ base }) => base));
    const before = basesInUse();
    assert.equal(prune(catalog, horizon), horizon > 40);
    assert.deepEqual(basesInUse(), before);
    assert.equal(firstSegmentOf(catalog), Math.min(...before.map(({ firstSegment }) => firstSegment)));
    assert.equal(windows(catalog), `${horizon > 40 ? horizon : 11}-90`);
  }
});
