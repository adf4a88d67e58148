/** A bucket in memory, which counts what is transferred. */

import { createHash } from 'node:crypto';
import type { Disk } from '../../../src/env/env.ts';
import type { Bucket } from '../../../src/tools/backup/bucket-place.ts';
import type { Tagged } from '../../../src/tools/backup/place.ts';
import { must } from '../../../src/util/assert.ts';

export class MemoryBucket {
  uploadedBytes = 0;
  /** The size of each download. */
  readonly downloads: number[] = [];
  readonly objects: Map<string, Uint8Array>;

  constructor(objects?: ReadonlyMap<string, Uint8Array>) {
    this.objects = new Map(objects);
  }

  /** The bucket as a tool with this disk sees it. */
  open(disk: Disk): Bucket {
    const { objects } = this;
    const tagged = (name: string): Tagged | undefined => {
      const bytes = objects.get(name);
      return bytes && { bytes, tag: createHash('sha1').update(bytes).digest('hex') };
    };
    return {
      readTagged: (name) => Promise.resolve(tagged(name)),
      writeIf(name, bytes, tag) {
        if (tagged(name)?.tag !== tag) return Promise.resolve(undefined);
        objects.set(name, bytes);
        return Promise.resolve(tagged(name)?.tag);
      },
      list(prefix) {
        const listed = [...objects].filter(([name]) => name.startsWith(prefix));
        return Promise.resolve(new Map(listed.map(([name, { length }]) => [name.slice(prefix.length), length])));
      },
      read: (name) => Promise.resolve(objects.get(name)).then((bytes) => must(bytes, 'the object exists')),
      write: (name, bytes) => Promise.resolve(void objects.set(name, bytes)),
      remove: (name) => Promise.resolve(void objects.delete(name)),
      upload: async (name, path) => {
        const file = disk.open(path, 'read');
        const bytes = new Uint8Array(file.size());
        await file.read(bytes, 0).finally(() => file.close());
        this.uploadedBytes += bytes.length;
        objects.set(name, bytes);
      },
      download: async (name, path, part) => {
        const bytes = must(objects.get(name), 'the object exists').subarray(part?.start, part?.end);
        this.downloads.push(bytes.length);
        if (disk.exists(path)) disk.unlink(path);
        const file = disk.open(path, 'create');
        await file.write(bytes, 0).finally(() => file.close());
      },
    };
  }
}
