/** A version of the store whose tables are being copied while the store keeps running. */

import type { Disk } from '../env/env.ts';
import type { VersionReader } from './manifest/version-reader.ts';
import type { RetainedTables } from './store.ts';
import { tablePath } from './table/format.ts';

/** `reader` is retained; `release` ends that. */
export function retain(
  disk: Disk,
  directory: string,
  reader: VersionReader,
  release: (reader: VersionReader) => void,
): RetainedTables {
  let isRetained = true;
  return {
    placed: reader.version.placed(),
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
      if (isRetained) release(reader);
      isRetained = false;
    },
  };
}
