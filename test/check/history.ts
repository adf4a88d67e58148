/** What the git history says about the commit under test. */

import { execFileSync } from 'node:child_process';

export interface History {
  /** The hash of HEAD. */
  readonly commit: string;
  /** The number of commits up to HEAD. */
  readonly count: number;
  /** The paths that the commits since the release have added or changed, each once, from the newest change to the oldest. */
  readonly changed: readonly string[];
}

export function readHistory(repository: string, release: string): History {
  const git = (...words: string[]): string =>
    execFileSync('git', ['-C', repository, ...words], { encoding: 'utf8', maxBuffer: Infinity });
  // Without the detection of renames, a file that has moved counts as added.
  const options = ['--topo-order', '--format=', '--name-only', '--no-renames', '--diff-filter=d', '-z'];
  const paths = git('log', ...options, `${release}..HEAD`, '--').split('\0');
  return {
    commit: git('rev-parse', 'HEAD').trim(),
    count: Number(git('rev-list', '--count', 'HEAD')),
    changed: [...new Set(paths.filter((path) => path !== ''))],
  };
}
