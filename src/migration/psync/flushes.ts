/**
 * Finds the databases that have been flushed. A cluster flushes slot by slot, and logs a marker again whenever a replica
 * catches up or a slot moves. So a marker counts only if it is above the one that was read last.
 */

import { crc32 } from 'node:zlib';
import type { Server } from '../../dispatch/server-state.ts';
import { type ChangeEntry, entryKind } from '../../features/change-feed/log/change-entry.ts';
import { markRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { JobContext } from '../../util/jobs.ts';
import type { SourceReads } from './source-reads.ts';

const READS_AT_ONCE = 256;

export const FLUSHED_SLOTS = method({
  name: 'FLUSHED_SLOTS',
  number: 232,
  since: 'faebcdce',
  needs: 'followers',
  route: "follower's node → all",
  purpose: 'list the slots that have flush markers',
  request: wire.nothing,
  answer: wire.list(wire.u16),
});

export class Flushes {
  /** Of all markers that have been read. It shows whether a follower that resumes has missed a flush. */
  digest = 0;
  /** The stamps of the markers, by their row and physical database. */
  private readonly known = new Map<string, number>();
  private readonly server: Server;
  private readonly reads: SourceReads;
  private readonly job: JobContext;

  constructor(server: Server, reads: SourceReads, job: JobContext) {
    this.server = server;
    this.reads = reads;
    this.job = job;
  }

  /** A marker that no member lists now will count as new, which costs only a needless copy. */
  async readAll(peers: Peers): Promise<void> {
    if (this.server.rows?.isShared !== true) return;
    const lists = await peers.askEach([peers.self, ...peers.others()], FLUSHED_SLOTS, null, { untilLate: true });
    await this.read([...new Set(lists.flat())].map((slot) => markRowOf(slot)));
  }

  /** Returns the logical databases that have been flushed since the last call. */
  async findIn(entries: readonly ChangeEntry[]): Promise<number[]> {
    const rowsOf = (wanted: number): RowName[] => entries.flatMap(({ kind, row }) => (kind === wanted ? [row] : []));
    const physical = await this.read([...new Set(rowsOf(entryKind.MARKERS))]);
    for (const row of rowsOf(entryKind.FLUSH)) for (const database of bytesOf(row)) physical.add(database);
    if (physical.size === 0) return [];
    const { keyspace, config } = this.server;
    return Array.from({ length: config.get('databases') }, (_, database) => database).filter(
      (database) => physical.has(EVERY_DATABASE) || physical.has(keyspace.physicalDatabase(database)),
    );
  }

  /** Returns the physical databases with new markers. */
  private async read(rows: readonly RowName[]): Promise<Set<number>> {
    const flushed = new Set<number>();
    for (let at = 0; at < rows.length; at += READS_AT_ONCE) {
      const some = rows.slice(at, at + READS_AT_ONCE);
      for (const [i, marks] of (await this.reads.flushMarkers(some)).entries()) {
        for (const { database, mark } of marks)
          if (this.raise(`${some[i]}${database}`, mark.stamp)) flushed.add(database);
      }
      await this.job.rest();
    }
    return flushed;
  }

  private raise(name: string, stamp: number): boolean {
    const before = this.known.get(name);
    if (before !== undefined && before >= stamp) return false;
    this.known.set(name, stamp);
    this.digest ^= crc32(`${name} ${stamp}`) ^ (before === undefined ? 0 : crc32(`${name} ${before}`));
    return true;
  }
}
