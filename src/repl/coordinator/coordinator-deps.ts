/** The interfaces through which the coordinator (coordinator.ts) uses the rest of the node. */

import type { RoundGate } from '../replica/round-gate.ts';
import type { Asker, Bundle } from '../../cluster/bus-batch.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { Env } from '../../env/env.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { EdgeRecorder } from '../lineage/edge-recorder.ts';
import type { KeepHint } from './missed-writes.ts';
import type { RowTask, WriteInterest } from './row-tasks.ts';
import type { DurableGroup } from '../replica/durable-answers.ts';
import type { DirectBase, OwnProposals, Wanted } from '../replica/own-proposals.ts';
import type { RowCopies } from '../replica/row-copies.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import type { Held, RegisterLimits } from '../register/register-deps.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { ClaimTable } from '../replica/claim-table.ts';
import type { Hooks } from '../../util/hooks.ts';
import type { RowHistory } from '../replica/row-history.ts';
import type { DelayView } from '../../cluster/cluster-view.ts';
import type { Peers } from '../../cluster/peers.ts';

/** The part of `ClusterView` that the coordinator uses. */
export interface CoordinatorView extends DelayView {
  readonly topology: { readonly epoch: number } | undefined;
  readonly self: MemberId;
  replicas(slot: number): Replicas;
  nameOf(id: MemberId): string;
  isHealthy(id: MemberId): boolean;
  rttMs(id: MemberId): number;
  remoteRttMs(): number;
  learn(from: MemberId, epoch: number): void;
}

/** The part of the bus that the coordinator uses. */
export interface CoordinatorBus {
  request(to: string, outgoing: Outgoing, ended: (outcome: BusOutcome) => void): void;
  ask<T>(to: string, outgoing: Outgoing, asker: Asker<T>, about: T): void;
  /**
   * Queues a bundle (several requests to one node) to be sent at the end of the tick. Returns false if it cannot be
   * queued.
   */
  sendTogether(to: string, bundle: Bundle): boolean;
}

/**
 * The part of the local replica that the coordinator uses. The states that its methods return are copies, which the
 * caller may keep.
 */
export interface CoordinatorReplica {
  /** Expands a delta against the local copy into the complete state (row-delta.ts). Throws `Miss`, `EngineError`. */
  whole(row: RowName, state: Uint8Array): Uint8Array;
  ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: (answer: ReplicaAnswer<Uint8Array>) => void): void;
  /**
   * Returns the local replica's answer if it can answer without waiting. Otherwise does nothing and returns undefined.
   * The caller may use the answer only once the WAL is durable up to the sequence number that this call leaves in
   * `group.sequence`.
   */
  answerNow(
    request: ReplicaRequest<Uint8Array>,
    epoch: number,
    group: DurableGroup,
  ): ReplicaAnswer<Uint8Array> | undefined;
  /**
   * Like `answerNow`, but takes the encoded request in bytes[start, end) and returns an encoded answer. It handles only
   * the most frequent kinds of request, and returns undefined for the others.
   */
  answerPlain(
    bytes: Uint8Array,
    start: number,
    end: number,
    epoch: number,
    group: DurableGroup,
  ): Uint8Array | undefined;
  isDurable(sequence: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
  held(row: RowName): Held<Uint8Array> | undefined;
  /**
   * Returns the local copy from which a direct write can be computed, or undefined if the row cannot be written
   * directly.
   */
  baseFor(row: RowName, ballot: Version, wanted: Wanted): DirectBase | undefined;
  /** Reads the row from disk if `baseFor` has just failed for lack of it, and otherwise returns undefined. */
  fetchBase(row: RowName): Promise<void> | undefined;
  readonly proposals: Pick<OwnProposals, 'promise' | 'conclude'>;
  readonly history?: Pick<RowHistory, 'follow' | 'keep' | 'present'> | undefined;
  readonly claims: Pick<ClaimTable, 'hiding'>;
  /** Whether the local replica refuses the ballot for all rows of the slot. The other replicas then probably do too. */
  refusesAll(slot: number, ballot: Version): boolean;
}

/** The part of this node's lease handling (lease/leases.ts) that the coordinator uses. */
export interface RowLeases {
  /**
   * Queues the write at this node's lease, or passes it on to the leaseholder, if a lease covers its row. Returns false
   * if the caller must propose the write itself.
   */
  take(row: RowName, task: RowTask, deadlineMs: number): boolean;
  /** Whether writes to the slot go into this node's journal, or are held back while a lease is being acquired. */
  keeps(slot: number): boolean;
  /** If so, returns the gate at which readers can pause those writes. */
  gateOf(slot: number): RoundGate | undefined;
  /** Returns the slot's leaseholder, which coordinates all its rows, or undefined if the slot has no lease. */
  leaseholderOf(slot: number): MemberId | undefined;
  /**
   * Reports that a member has declined to coordinate a write to the slot. If that member is the leaseholder, its lease
   * must end before another node can make the write.
   */
  declined(slot: number, member: MemberId): void;
  /** Whether the member's current process is known to support leases. */
  knows(member: MemberId): boolean;
  /** The number of unanswered requests. */
  readonly pending: number;
  /** The lease metrics that the INFO command shows. */
  readonly metrics: Readonly<Record<string, number>>;
}

export interface CoordinatorOptions {
  readonly hooks?: Hooks;
  /**
   * Whether another replica could act as the slot's coordinator in place of this node. This node needs one when it has
   * not yet copied the elements of a large collection in the slot.
   */
  readonly hasStandIn?: (slot: number) => boolean;
  readonly interest?: WriteInterest;
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'random' | 'log'>;
  readonly view: CoordinatorView;
  readonly bus: CoordinatorBus;
  readonly peers?: Pick<Peers, 'call'>;
  readonly replica: CoordinatorReplica;
  readonly hlc: Hlc;
  /** Identifies this node in all versions that it issues. */
  readonly actor: number;
  /**
   * Copies the large collections that this node lacks from other replicas, in parts. If this option is omitted, a
   * collection is always sent complete in one message.
   */
  readonly copies?: Pick<
    RowCopies,
    | 'counts'
    | 'lacking'
    | 'isCopied'
    | 'isFarBehind'
    | 'lacksSpace'
    | 'isFilling'
    | 'at'
    | 'catchUp'
    | 'awaitDeltas'
    | 'missed'
    | 'want'
  >;
  /** Whether the member's current process is known to support the fast path. By default no member is. */
  readonly takesDirect?: (member: MemberId) => boolean;
  /**
   * Records which writes each proposal of this node contains, so that a node that lost the answer to a forwarded write
   * can find out whether it took effect.
   */
  readonly edges?: Pick<EdgeRecorder, 'record' | 'needsNewStamp'>;
  /** Stores a hint for a replica that missed a write. */
  readonly keepHint?: KeepHint;
  /**
   * Reports that the replica `target` needs anti-entropy repair of the slot, because it may lack writes for which no
   * hint is stored.
   */
  readonly giveUp?: (target: MemberId, slot: number) => void;
  readonly limits?: Partial<RegisterLimits>;
}
