/** A version of the store whose tables are being copied while the store keeps running. */

import type { Disk } from '../env/env.ts';
import type { Version } from './manifest/version.ts';
import type { RetainedTables } from './store.ts';
import { tablePath } from './table/format.ts';

/** The files of `version` are retained; `release` ends that. */
export function retain(disk: Disk, directory: string, version: Version, release: () => void): RetainedTables {
  let isRetained = true;
  return {
    placed: version.placed(),
    async read(table, offset, length) {
      const file = disk.open(tablePath(directory, table), 'read');
      try {
        const bytes = new Uint8Array(Math.max(0, Math.min(length, file.size() - offset)));
        return bytes.subarray(0, await file.read(bytes, offset));
      } finally {
        file.close();
      }
    },
    release() {
      if (isRetained) release();
      isRetained = false;
    },
  };
}
