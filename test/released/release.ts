/**
 * What earlier releases have left behind: a folder for each, named by its commit, with
 *
 * ```
 * stopped.tar.gz, one-node.jsonl   the data directory of a node that was stopped, and its contents as `readContents` tells them
 * killed.tar.gz                   the same contents, by a node that was killed
 * cluster.tar.gz, cluster.jsonl    three nodes, and the contents of their cluster
 * backups.tar.gz                  from 53a3ffc2 on: an encrypted snapshot and an archive of the stopped node
 * surface.txt                     what programs could rely on, as `surfaceOf` lists it
 * kvorum-*.tgz                    the package
 * ```
 */

import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync } from 'node:zlib';
import { long } from '../support/long-tests.ts';
import { needs } from '../support/programs.ts';
import { expectLogErrors } from '../support/log-errors.ts';

export const RELEASES: readonly string[] = ['967697f', 'f7e18b6', '9acbb08', '53a3ffc2'];
export const LAST_RELEASE = RELEASES.at(-1) as string;

/** The contents of the key file with which `backups.tar.gz` is encrypted. */
export const BACKUP_KEY = `${'7'.padStart(64, '0')}\n`;

/** The nodes of `cluster.tar.gz` know each other by these ports. Their folders are named after them. */
export const CLUSTER_PORTS: readonly number[] = [7811, 7812, 7813];

const FIXTURES = new URL('../../../test/released/', import.meta.url);

/** Under dist/, so that the released program finds the packages that are installed for this one. */
const PROGRAMS = fileURLToPath(new URL('../../released/', import.meta.url));

function pathOf(release: string, name: string): string {
  return fileURLToPath(new URL(`${release}/${name}`, FIXTURES));
}

/** Returns `first` and the releases after it. */
export function releasesFrom(first: string): string[] {
  if (!RELEASES.includes(first)) throw new Error(`there is no release ${first}`);
  return RELEASES.slice(RELEASES.indexOf(first));
}

export function linesOf(release: string, name: string): string[] {
  return readFileSync(pathOf(release, name), 'utf8').trimEnd().split('\n');
}

export function unpack(release: string, name: string, directory: string): void {
  mkdirSync(directory, { recursive: true });
  const input = gunzipSync(readFileSync(pathOf(release, name)));
  const { status, stderr } = spawnSync('tar', ['-xf', '-', '-C', directory], { input, encoding: 'utf8' });
  if (status !== 0) throw new Error(`tar cannot unpack ${name} of ${release}: ${stderr}`);
}

/**
 * Unpacks the released program and returns the path of its main module. Test files that may run at the same time name
 * different copies.
 */
export function releasedMain(release: string, copy = ''): string {
  // The purge of the releases names its slots in the wrong order beside a busy key.
  expectLogErrors(/"method":"TREE".*malformed message/);
  const directory = join(PROGRAMS, release, copy);
  const name = readdirSync(pathOf(release, '')).find((file) => file.endsWith('.tgz'));
  if (name === undefined) throw new Error(`${release} has no package`);
  unpack(release, name, directory);
  return join(directory, 'package/dist/src/main.js');
}

/** Options for a test with a running cluster of this release. `npm test` runs it for the oldest and the newest one. */
export function optionsFor(release: string): { readonly skip: string | false } {
  return { skip: long(release === RELEASES[0] || release === LAST_RELEASE).skip || needs('tar').skip };
}
