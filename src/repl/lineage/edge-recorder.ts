/**
 * Records the edges (edge.ts) of this node's proposals, and sends them to the key's other replicas in the same frame as
 * the ACCEPT. So a replica that has accepted a proposal can say what was in it, even after the proposer has died.
 *
 * The recorder also upholds the two rules that the lineage depends on:
 * - The modification version of a key only rises.
 * - A proposal with a forwarded request has a modification version above the request's id, which is a timestamp.
 */

import { STAMP_MS } from '../register/ballot-cache.ts';
import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import { ByteWriter } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { NO_RECEIPTS, type Receipt, writeEdge } from './edge.ts';
import { EdgeLog } from './edge-log.ts';

export interface RunReceipt extends Receipt {
  /**
   * Whether the request publishes pub/sub messages when its proposal is chosen. Such a request must not run twice, even
   * if it modifies nothing.
   */
  readonly publishes: boolean;
}

/**
 * A write that can report what it contributed to a proposal, so that a node that lost the answer to a forwarded request
 * can find out its outcome later.
 */
export interface Receipted {
  /**
   * Returns a receipt (the request's id and reply) for each forwarded request that this write executed when it last
   * ran.
   */
  receipts?(): readonly RunReceipt[];
  /**
   * Returns the writes of other keys that this write contained when it last ran. For example, a write to a lease's
   * journal contains the writes of the leased keys.
   */
  includedRuns?(): readonly ProposedRun[];
}

/** One execution of a batch of writes (`tasks`) on a row. The resulting state, `after`, is proposed to the replicas. */
export interface ProposedRun {
  readonly row: RowName;
  /** The version that the writes record as the row's modification time: the proposal's ballot, or a fresh version. */
  readonly ballot: Version;
  /** The modification version of the state that the tasks ran on. */
  readonly parent: Version;
  readonly after: Uint8Array | undefined;
  readonly tasks: readonly Receipted[];
}

export interface EdgeRecorderDeps {
  readonly view: Pick<ClusterView, 'replicas' | 'self'>;
  readonly hlc: Pick<Hlc, 'observe' | 'ageMs' | 'newest'>;
  nowMs(): number;
  /**
   * Sends encoded edges (records of this node's proposals) to a member. Does nothing if the member is unhealthy, or
   * runs a release that does not support them.
   */
  send(to: MemberId, edges: Uint8Array): void;
}

export class EdgeRecorder implements RowListener {
  readonly isListening = true;
  readonly log = new EdgeLog();
  private readonly deps: EdgeRecorderDeps;
  /**
   * The encoded edges (records of this node's proposals) that are not sent yet, grouped by the replica set that must
   * receive them.
   */
  private readonly unsent = new Map<string, { readonly replicas: Replicas; readonly writer: ByteWriter }>();
  /** Sets that differ only in the order of their members have the same name, so that they share a message. */
  private readonly names = new WeakMap<Replicas, string>();
  private readonly spare: ByteWriter[] = [];
  /**
   * The highest id of any forwarded request that has arrived at this node. An id is a timestamp of the sender's hybrid
   * logical clock.
   */
  private newestRequest = 0;

  constructor(deps: EdgeRecorderDeps) {
    this.deps = deps;
  }

  /**
   * Advances this node's clock past the id of a forwarded request, which is a timestamp. The request's write must get a
   * modification version above its id, because a search for its outcome goes back only that far in the row's history.
   * Returns false if the id is too far ahead of this node's clock.
   */
  admit(id: number): boolean {
    if (!this.deps.hlc.observe(id)) return false;
    if (id > this.newestRequest) this.newestRequest = id;
    return true;
  }

  /** Whether this node's clock has passed the stamp, so that no write can be proposed under it any more. */
  hasPassed(stamp: number): boolean {
    const { hlc } = this.deps;
    return hlc.newest > stamp || hlc.ageMs(stamp) > 1;
  }

  /**
   * Whether a write on this state must record a fresh timestamp as the row's modification version, because its ballot
   * is too low. The new modification version must be above the state's current one, and above the id (a timestamp) of
   * every forwarded request that has arrived. If the result is true, the clock's next timestamp is high enough.
   */
  needsNewStamp(row: RowName, ballot: Version, state: Uint8Array | undefined): boolean {
    // A flush marker must have its ballot as its version. A flush is never forwarded, so it needs no fresh stamp.
    if (isMarkRow(row)) return false;
    const { stamp } = modifiedOf(state);
    // After a slow round, a ballot that has just been promised may be much older than the write that uses it.
    if (stamp < ballot.stamp)
      return ballot.stamp <= this.newestRequest || this.deps.hlc.ageMs(ballot.stamp) >= STAMP_MS;
    this.deps.hlc.observe(stamp);
    return true;
  }

  /**
   * Called when a key is stored. Advances the clock past the key's modification version, so that this node's later
   * writes get higher versions. The modification version can be newer than the key's ballot. A replica that accepted
   * the write has already seen a higher timestamp, but one that gets the key through repair has not.
   */
  wrote(_key: Bytes, _start: number, _end: number, _before: Head | undefined, after: Head): void {
    if (after.modifiedStamp > after.stamp) this.deps.hlc.observe(after.modifiedStamp);
  }

  record({ row, ballot, parent, after, tasks }: ProposedRun): void {
    const modified = modifiedOf(after);
    const isModified = !equalVersions(modified, parent);
    // Record no edge if the write has set a modification version other than this proposal's. That happens when a hint
    // is applied through Paxos (handoff/late-hints.ts) and keeps its original timestamp. Several proposals may then
    // share that version, so it cannot identify an edge.
    if (isModified && !equalVersions(modified, ballot)) return;
    let receipts: Receipt[] | undefined;
    for (const task of tasks) {
      if (task.includedRuns !== undefined) for (const run of task.includedRuns()) this.record(run);
      const own = task.receipts?.();
      if (own === undefined) continue;
      for (const receipt of own) if (isModified || receipt.publishes) (receipts ??= []).push(receipt);
    }
    if (!isModified && receipts === undefined) return;
    writeEdge(this.bufferFor(row), { row, modified, parent, receipts: receipts ?? NO_RECEIPTS });
  }

  private bufferFor(row: RowName): ByteWriter {
    const replicas = this.deps.view.replicas(slotOfRow(row));
    let name = this.names.get(replicas);
    if (name === undefined) {
      name = distinctReplicas(replicas)
        .toSorted((a, b) => a - b)
        .join();
      this.names.set(replicas, name);
    }
    let group = this.unsent.get(name);
    if (group === undefined)
      this.unsent.set(name, (group = { replicas, writer: this.spare.pop() ?? new ByteWriter() }));
    return group.writer;
  }

  /** Sends the recorded edges. Must be called just before the bus writes its frames. */
  flush(): void {
    if (this.unsent.size === 0) return;
    const { view, send, nowMs } = this.deps;
    for (const { replicas, writer } of this.unsent.values()) {
      const edges = pooledCopy(writer.written());
      this.spare.push(writer.clear());
      this.log.append(edges, nowMs());
      for (const member of distinctReplicas(replicas)) if (member !== view.self) send(member, edges);
    }
    this.unsent.clear();
  }
}
