/**
 * Keeps the newest progress report of each other member, which says how far that member has written its WAL
 * (write-progress.ts). A member that restarts asks for its report, to detect a rollback of its data directory.
 *
 * Each report is stored unchanged in the local row `progress:<name of the member>`. If rows are written in the same
 * tick, the report joins their WAL group and costs almost nothing. Otherwise reports are written at most once per
 * `PAUSE_MS`, because such a write may cost an fsync.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';

const PAUSE_MS = 10;

interface Peer {
  readonly key: Uint8Array;
  /** The member's newest report of how far it has written, encoded. Empty if the member has not reported anything. */
  report: Uint8Array;
  /**
   * What this node knows of the member's process. `running`: its latest report came over the current connection.
   * `ended`: it closed the connection after that report. `unknown`: it fell silent, or has not reported since this node
   * started.
   */
  state: 'running' | 'ended' | 'unknown';
}

export interface PeerProgressOptions {
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly store: Store;
  /** Writes records that belong to no slot. Throws `EngineError`. */
  write(batch: Batch): void;
}

export class PeerProgress {
  private readonly options: PeerProgressOptions;
  private readonly peers = new Map<NodeName, Peer>();
  /** The members whose newest report is not stored yet. */
  private readonly unstored = new Set<Peer>();
  private readonly batch: Batch;
  private pause: Timer | undefined = undefined;
  /** The store's write count when the first report of this tick arrived, or undefined if none has arrived. */
  private writesBefore: number | undefined = undefined;
  private readonly life = new Lifetime();
  private readonly endTick = (): void => {
    const hasWritten = this.writesBefore !== this.options.store.writeCount;
    this.writesBefore = undefined;
    if (hasWritten) this.store();
    else if (this.pause === undefined) this.storeAndPause();
  };

  constructor(options: PeerProgressOptions) {
    this.options = options;
    this.batch = options.store.newBatch();
  }

  /** Loads the stored reports of these members. Rejects with an `EngineError`. */
  async load(names: readonly NodeName[]): Promise<void> {
    for (const name of names) {
      const peer = this.peerOf(name);
      peer.report = (await readNow(this.options.store, peer.key)) ?? peer.report;
    }
  }

  close(): void {
    this.store();
    this.life.end();
  }

  /**
   * Returns the member's newest report of how far it has written, and whether this node saw the member's process end
   * after that report.
   */
  of(name: NodeName): { readonly report: Uint8Array; readonly hasEnded: boolean } {
    const { report, state } = this.peerOf(name);
    return { report, hasEnded: state === 'ended' };
  }

  /** Records a member's new report of how far it has written. The bytes need to be valid only during the call. */
  take(name: NodeName, report: Uint8Array): void {
    const peer = this.peerOf(name);
    peer.state = 'running';
    // An unchanged report need not be stored again. Members repeat their reports in case this node has restarted.
    if (equalBytes(report, peer.report)) return;
    peer.report = copyOf(report);
    this.unstored.add(peer);
    if (this.writesBefore !== undefined) return;
    this.writesBefore = this.options.store.writeCount;
    this.options.timers.atTickEnd(this.endTick);
  }

  /** Records that the member is down. `hasClosed` is true if it closed its connection, and false if it fell silent. */
  lost(name: NodeName, hasClosed: boolean): void {
    const peer = this.peers.get(name);
    if (peer?.state === 'running') peer.state = hasClosed ? 'ended' : 'unknown';
  }

  private peerOf(name: NodeName): Peer {
    let peer = this.peers.get(name);
    if (peer === undefined) {
      peer = { key: localKey(`progress:${name}`), report: EMPTY, state: 'unknown' };
      this.peers.set(name, peer);
    }
    return peer;
  }

  private storeAndPause(): void {
    if (!this.store()) return;
    this.pause = this.life.after(this.options.timers, PAUSE_MS, () => {
      this.pause = undefined;
      this.storeAndPause();
    });
  }

  /** Writes the reports that are not stored yet. Returns false if there was nothing to write. */
  private store(): boolean {
    const { batch, unstored } = this;
    if (this.life.isOver) return false;
    batch.clear();
    for (const { key, report } of unstored) batch.put(key, report);
    if (batch.count === 0) return false;
    try {
      this.options.write(batch);
      unstored.clear();
    } catch (error) {
      // The engine refuses writes, as on a full disk. The reports stay in memory, and are
      // stored later.
      if (!isStorageError(error)) throw error;
    }
    return true;
  }
}
