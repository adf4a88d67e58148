/** The earlier releases, each named by its commit. A test that runs one needs the `git history`. */

import { join } from 'node:path';
import { RELEASES as WITH_NEXT } from '../../src/schema/releases.ts';
import { expectLogErrors } from '../support/log-errors.ts';
import { long } from '../support/long-tests.ts';
import { needs } from '../support/programs.ts';
import { builtRelease } from './build.ts';

export const RELEASES: readonly string[] = WITH_NEXT.filter((release) => release !== 'next');
export const LAST_RELEASE = RELEASES.at(-1) as string;

/** Returns `first` and the releases after it. */
export function releasesFrom(first: string): string[] {
  if (!RELEASES.includes(first)) throw new Error(`there is no release ${first}`);
  return RELEASES.slice(RELEASES.indexOf(first));
}

/** Returns the path of the release's main module, and builds it if necessary. */
export function releasedMain(release: string): string {
  // The purge of the earlier releases names its slots in the wrong order beside a busy key.
  if (!releasesFrom('c29f7863').includes(release)) expectLogErrors(/"method":"TREE".*malformed message/);
  return join(builtRelease(release), 'dist/src/main.js');
}

/** Options for a test with a running cluster of this release. It is a long test, except for the oldest and the newest one. */
export function optionsFor(release: string): { readonly skip: string | false } {
  return { skip: long(release === RELEASES[0] || release === LAST_RELEASE).skip || needs('git history').skip };
}
