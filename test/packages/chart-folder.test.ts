/** The chart's folder works on its own, as when it is copied into another repository. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ROOT } from '../check/steps.ts';

const CHART = join(ROOT, 'packaging/helm/kvorum');

void test('the chart has no symbolic link, since one that leads nowhere makes every Helm command fail', () => {
  const links = readdirSync(CHART, { recursive: true, withFileTypes: true }).filter((each) => each.isSymbolicLink());
  assert.deepEqual(
    links.map(({ name }) => name),
    [],
  );
});

void test("the chart's alerts are a copy of monitoring/alerts.yml", () => {
  assert.equal(
    readFileSync(join(CHART, 'files/alerts.yml'), 'utf8'),
    readFileSync(join(ROOT, 'monitoring/alerts.yml'), 'utf8'),
    'run: cp monitoring/alerts.yml packaging/helm/kvorum/files/',
  );
});
