/** Expands a path pattern as glob(3) does for Redis's `include`. */

import { type Disk, DiskError } from '../env/env.ts';
import { globMatchesText } from '../util/glob.ts';

const WILDCARD = /[*?[]/;

/**
 * In alphabetical order. A path without wildcards is returned as it is, whether or not there is a file; a pattern that
 * matches nothing gives an empty list. As in a shell, `*` and `?` match no leading dot.
 */
export function matchingPaths(disk: Disk, pattern: string): string[] {
  if (!WILDCARD.test(pattern)) return [pattern];
  const isAbsolute = pattern.startsWith('/');
  let found = [isAbsolute ? '/' : ''];
  for (const part of pattern.split('/').filter((each) => each !== '')) {
    found = found.flatMap((directory) => {
      if (!WILDCARD.test(part)) return [`${directory}${part}/`];
      return namesIn(disk, directory)
        .filter((name) => name.startsWith('.') === part.startsWith('.') && globMatchesText(part, name))
        .map((name) => `${directory}${name}/`);
    });
  }
  return found.map((path) => path.slice(0, -1)).filter((path) => disk.exists(path));
}

/** Returns an empty list if the path is not a directory. */
function namesIn(disk: Disk, directory: string): string[] {
  try {
    return disk.list(directory === '' ? '.' : directory);
  } catch (error) {
    if (error instanceof DiskError) return [];
    throw error;
  }
}
