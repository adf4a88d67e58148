/**
 * The archive's part of a target. Its directories have a prefix, so it shares no file with the snapshots, and neither
 * can prune what the other needs.
 */

import type { Disk } from '../../env/env.ts';
import { ARCHIVE_PREFIX, type BackupPlace } from '../backup/place.ts';

export function archivePlace(target: BackupPlace, disk: Disk): BackupPlace {
  const fetchPart = target.fetchPart?.bind(target);
  const place: BackupPlace = {
    name: target.name,
    list: (directory) => target.list(ARCHIVE_PREFIX + directory),
    names: (directory) => target.names(ARCHIVE_PREFIX + directory),
    read: (name) => target.read(ARCHIVE_PREFIX + name),
    write: (name, bytes) => target.write(ARCHIVE_PREFIX + name, bytes),
    readTagged: (name) => target.readTagged(ARCHIVE_PREFIX + name),
    writeIf: (name, bytes, tag) => target.writeIf(ARCHIVE_PREFIX + name, bytes, tag),
    scratch(name) {
      const path = target.scratch(ARCHIVE_PREFIX + name);
      // The archiver outlives a copy that has failed.
      if (disk.exists(path)) disk.unlink(path);
      return path;
    },
    put: (name, scratch) => target.put(ARCHIVE_PREFIX + name, scratch),
    fetch: (name, scratch) => target.fetch(ARCHIVE_PREFIX + name, scratch),
    remove: (name) => target.remove(ARCHIVE_PREFIX + name),
    freeBytes: () => target.freeBytes(),
    close: () => undefined,
  };
  if (fetchPart === undefined) return place;
  return { ...place, fetchPart: (name, scratch, part) => fetchPart(ARCHIVE_PREFIX + name, scratch, part) };
}
