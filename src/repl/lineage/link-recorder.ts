/**
 * Records the links (link.ts) of this node's proposals, and sends them to the key's other replicas in the same frame as
 * the ACCEPT. So a replica that has accepted a proposal can say what was in it, even after the proposer has died.
 *
 * The recorder also upholds the two rules that the lineage depends on:
 * - The modification version of a key only rises.
 * - A proposal with a tracked request has a modification version above the request's id.
 *
 * To keep the fast path cheap, a write on it gets no link unless another node has forwarded the write.
 */

import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import { ByteWriter } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners, type Owners } from '../../cluster/owners.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { NO_RECEIPTS, type Receipt, writeLink } from './link.ts';
import { LinkLog } from './link-log.ts';

export interface RunReceipt extends Receipt {
  /** Whether the request publishes messages when its proposal is chosen. */
  readonly publishes: boolean;
}

/** A write that is part of a proposal. */
export interface Receipted {
  /** Returns a receipt for each forwarded request that the latest execution of this write included. */
  receipts?(): readonly RunReceipt[];
  /**
   * Returns the writes of other keys that the latest execution of this write included. For example, a lease's journal
   * entry includes writes of the leased keys.
   */
  includedRuns?(): readonly ProposedRun[];
}

/** One execution of a batch of writes (`tasks`) on a row. The resulting state, `after`, is proposed to the replicas. */
export interface ProposedRun {
  readonly row: RowName;
  /** The modification version that the tasks were given. */
  readonly ballot: Version;
  /** The modification version of the state that the tasks ran on. */
  readonly parent: Version;
  readonly after: Uint8Array | undefined;
  readonly tasks: readonly Receipted[];
}

export interface LinkRecorderDeps {
  readonly view: Pick<ClusterView, 'owners' | 'self'>;
  readonly hlc: Pick<Hlc, 'observe'>;
  nowMs(): number;
  /** Sends links to a member. Does nothing if the member is unhealthy, or runs a release that does not know links. */
  send(to: MemberId, links: Uint8Array): void;
}

export class LinkRecorder implements RowListener {
  readonly isListening = true;
  readonly log = new LinkLog();
  private readonly deps: LinkRecorderDeps;
  /** Links that are not sent yet, by the replicas of their rows. */
  private readonly unsent = new Map<Owners, ByteWriter>();
  private readonly spare: ByteWriter[] = [];
  /** The highest id of a tracked request that has arrived. */
  private newestRequest = 0;

  constructor(deps: LinkRecorderDeps) {
    this.deps = deps;
  }

  /**
   * Advances this node's clock past the id of a forwarded request, so that the request can be given a modification
   * version above its id. Returns false if the id is too far ahead of this node's clock.
   */
  admit(id: number): boolean {
    if (!this.deps.hlc.observe(id)) return false;
    if (id > this.newestRequest) this.newestRequest = id;
    return true;
  }

  /**
   * Whether a write on this state needs a fresh stamp as its modification version, because its ballot is too low. The
   * version must be above the state's modification version, and above the id of every forwarded request that has
   * arrived. If the result is true, the clock's next stamp is high enough.
   */
  needsNewStamp(row: RowName, ballot: Version, state: Uint8Array | undefined): boolean {
    // A flush marker must have its ballot as its version. A flush is never forwarded, so it needs no fresh stamp.
    if (isMarkRow(row)) return false;
    const { stamp } = modifiedOf(state);
    if (stamp < ballot.stamp) return ballot.stamp <= this.newestRequest;
    this.deps.hlc.observe(stamp);
    return true;
  }

  /**
   * Called when a key is stored. Advances the clock past the key's modification version, so that this node's later
   * writes get higher versions. This is needed because repair copies a key without the higher ballot that the key's
   * replicas promised when they accepted the write.
   */
  wrote(_key: Bytes, _start: number, _end: number, _before: Head | undefined, after: Head): void {
    if (after.modifiedStamp > after.stamp) this.deps.hlc.observe(after.modifiedStamp);
  }

  record({ row, ballot, parent, after, tasks }: ProposedRun): void {
    const modified = modifiedOf(after);
    const isModified = !equalVersions(modified, parent);
    // A hint that is applied through a proposal (handoff/late-hints.ts) keeps the version of its original write.
    // Several proposals may then share that version, so the version cannot identify a link, and none is recorded.
    if (isModified && !equalVersions(modified, ballot)) return;
    let receipts: Receipt[] | undefined;
    for (const task of tasks) {
      if (task.includedRuns !== undefined) for (const run of task.includedRuns()) this.record(run);
      const own = task.receipts?.();
      if (own === undefined) continue;
      for (const receipt of own) if (isModified || receipt.publishes) (receipts ??= []).push(receipt);
    }
    if (!isModified && receipts === undefined) return;
    writeLink(this.bufferFor(row), { row, modified, parent, receipts: receipts ?? NO_RECEIPTS });
  }

  private bufferFor(row: RowName): ByteWriter {
    const owners = this.deps.view.owners(slotOfRow(row));
    let writer = this.unsent.get(owners);
    if (writer === undefined) this.unsent.set(owners, (writer = this.spare.pop() ?? new ByteWriter()));
    return writer;
  }

  /** Sends the recorded links. Must be called just before the bus writes its frames. */
  flush(): void {
    if (this.unsent.size === 0) return;
    const { view, send, nowMs } = this.deps;
    for (const [owners, writer] of this.unsent) {
      const links = pooledCopy(writer.written());
      this.spare.push(writer.clear());
      this.log.append(links, nowMs());
      for (const member of distinctOwners(owners)) if (member !== view.self) send(member, links);
    }
    this.unsent.clear();
  }
}
