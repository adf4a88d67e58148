/** The files that a pattern stands for, as glob(3) finds them for the `include` of Redis. */

import { type Disk, DiskError } from '../env/env.ts';
import { globMatches } from './text-glob.ts';

const WILDCARD = /[*?[]/;

/**
 * In alphabetical order. A path without wildcards is returned as it is, whether or not there is a file; a pattern that
 * matches nothing stands for no file. As in a shell, `*` and `?` match no leading dot.
 */
export function matchingPaths(disk: Disk, pattern: string): string[] {
  if (!WILDCARD.test(pattern)) return [pattern];
  const isAbsolute = pattern.startsWith('/');
  let found = [isAbsolute ? '/' : ''];
  for (const part of pattern.split('/').filter((each) => each !== '')) {
    found = found.flatMap((directory) => {
      if (!WILDCARD.test(part)) return [`${directory}${part}/`];
      return namesIn(disk, directory)
        .filter((name) => name.startsWith('.') === part.startsWith('.') && globMatches(part, name))
        .map((name) => `${directory}${name}/`);
    });
  }
  return found.map((path) => path.slice(0, -1)).filter((path) => disk.exists(path));
}

/** Nothing if it is no directory. */
function namesIn(disk: Disk, directory: string): string[] {
  try {
    return disk.list(directory === '' ? '.' : directory);
  } catch (error) {
    if (error instanceof DiskError) return [];
    throw error;
  }
}
