/**
 * `DIR/replicaof.json`: which source this node follows, so that it continues after a restart. After a clean stop the
 * file also has the place in each stream. After a crash it is unknown what was applied, and a new copy is made.
 */

import { dirname } from 'node:path';
import type { Disk } from '../../env/env.ts';
import type { SlotRange } from './moving-slots.ts';
import type { AppliedPlace } from './received-stream.ts';

export interface SavedPlace {
  readonly host: string;
  readonly port: number;
  readonly place: AppliedPlace;
  /** The slots that this master of a Redis Cluster holds (moving-slots.ts). */
  readonly slots?: readonly SlotRange[];
}

export interface FollowState {
  readonly host: string;
  readonly port: number;
  /** A copy was being loaded, so the data is only a part of it. */
  readonly isPartial?: boolean;
  /** The data is a whole copy of the source, though perhaps an old one. */
  readonly isComplete?: boolean;
  /** The cluster of this node has recorded that this node follows (routing/system/shared-following.ts). */
  readonly isClaimed?: boolean;
  /** REPLICAOF has compared the directives. What an earlier release began goes on even if they differ. */
  readonly isCompared?: boolean;
  /** Not named `places`: earlier releases would resume from those without knowing the database and the slots. */
  readonly streams?: readonly SavedPlace[];
}

export class StateFile {
  private readonly disk: Disk;
  private readonly path: string;

  constructor(disk: Disk, path: string) {
    this.disk = disk;
    this.path = path;
  }

  /** Returns undefined if there is no file. Throws if it cannot be read. */
  read(): FollowState | undefined {
    if (!this.disk.exists(this.path)) return undefined;
    const file = this.disk.open(this.path, 'read');
    try {
      const bytes = new Uint8Array(file.size());
      file.readSync(bytes, 0);
      return JSON.parse(Buffer.from(bytes).toString('utf8')) as FollowState;
    } finally {
      file.close();
    }
  }

  write(state: FollowState): void {
    const { disk, path } = this;
    const temporary = `${path}.tmp`;
    if (disk.exists(temporary)) disk.unlink(temporary);
    const file = disk.open(temporary, 'create');
    try {
      file.writeSync(Buffer.from(JSON.stringify(state)), 0);
      file.syncSync();
    } finally {
      file.close();
    }
    disk.rename(temporary, path);
    disk.syncDirectory(dirname(path));
  }

  /** A file that came back after a power failure would make the node replace its data again. */
  remove(): void {
    if (!this.disk.exists(this.path)) return;
    this.disk.unlink(this.path);
    this.disk.syncDirectory(dirname(this.path));
  }
}
