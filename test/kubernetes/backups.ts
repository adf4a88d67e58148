/** The steps with backups that both suites take. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { S3Store } from '../support/s3-store.ts';
import { eventually } from '../support/until.ts';
import { GATEWAY } from './control-plane.ts';
import type { Release } from './release.ts';

/** Starts a mock of a bucket, and writes its variables into the manual's `store.env`. */
export async function startBucket(release: Release): Promise<void> {
  const store = new S3Store();
  const variables = Object.entries(await store.listen(GATEWAY)).map(([name, value]) => `${name}=${value}\n`);
  writeFileSync(join(release.folder, 'store.env'), variables.join(''));
}

/** Checks that the restore brings back the keys `kept`, but not the last one. */
export async function flushAndRestore(release: Release, kept: readonly string[]): Promise<void> {
  const { load } = release;
  await load.stop();
  await load.audit(await release.connect());
  await release.ask(0, 'FLUSHALL');
  await release.follow('Restoring', 0);
  await load.audit(await eventually(() => release.connect()), kept);
  assert.equal(await release.ask(0, 'GET', load.acknowledged.at(-1) ?? ''), null);
  release.startLoad();
}
