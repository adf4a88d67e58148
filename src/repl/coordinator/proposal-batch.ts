/** The fast-path proposals of one tick (fast-path.ts). Their ACCEPTs are encoded once, for all replicas. */

import { assert } from '../../util/assert.ts';
import { EMPTY, pooledCopy } from '../../util/bytes.ts';
import { writeU32 } from '../../util/big-endian.ts';
import { BATCH_BYTES, BATCH_PARTS, Bundle, REQUEST_HEADER } from '../../cluster/bus-batch.ts';
import type { BusOutcome } from '../../cluster/bus-core.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { DurableGroup } from '../replica/durable-answers.ts';
import { MAX_DIRECT_BYTES } from '../replica/own-proposals.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { acceptLength, writeAccept } from '../register/replica-codec.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/replica-message.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';
import type { Begun } from '../register/register-attempt.ts';
import type { Result } from '../register/register-deps.ts';
import type { Chained } from '../register/row-table.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { AskedChange } from './replica-asks.ts';
import type { DirectTask, RowTask } from './row-tasks.ts';
import { endLoan } from '../../util/loans.ts';

/** The longest ACCEPT in a batch. A batch counts as full when one more ACCEPT of this size would not fit. */
const MAX_REQUEST_BYTES = MAX_DIRECT_BYTES + 1_024;

/**
 * The value of `Proposal.attempt` while the write is still on the fast path. The general proposer, `RegisterCore`,
 * never assigns this id.
 */
export const NO_ATTEMPT = 0;

const RESULT_REPLIES = [undefined] as const;

/** A write in progress on the fast path. The object is also the ACCEPT request that is sent to the replicas. */
export class Proposal
  implements AcceptRequest<Uint8Array>, AskedChange, Begun<Uint8Array, RowTask, undefined>, Chained<Proposal>
{
  readonly kind = 'accept';
  readonly row: RowName;
  readonly ballot: Version;
  change: RowTask;
  readonly deadlineMs: number;
  readonly route: BatchRoute;
  value: Uint8Array | undefined = undefined;
  next: Version;
  /** For a direct write, the caller's task. It is undefined for a write that skips PREPARE by using a cached ballot. */
  direct: DirectTask | undefined = undefined;
  /**
   * The version from which a direct write was computed. It is reset to undefined once another replica has accepted the
   * write.
   */
  builtOn: Version | undefined = undefined;
  /** The position of the encoded request in the batch's bytes. */
  start = 0;
  end = 0;
  /**
   * The answers so far, as bit masks of the replicas that accepted, that refused, and whose answer is unknown. The last
   * two are recorded for direct writes only.
   */
  yes = 0;
  refused = 0;
  unable = 0;
  isChosen = false;
  /** Whether this node has decided never to accept its direct write. Later answers are ignored. */
  isWithdrawn = false;
  /**
   * Once the general proposer, `RegisterCore`, has taken the write over from the fast path, the id of its attempt
   * there. Until then it is NO_ATTEMPT.
   */
  attempt = NO_ATTEMPT;
  /** If another write of the row is waiting for this write to leave the fast path, the callback that starts it. */
  successor: (() => void) | undefined = undefined;
  chain = 0;
  behind: Proposal | undefined = undefined;

  constructor(row: RowName, ballot: Version, change: RowTask, deadlineMs: number, route: BatchRoute) {
    this.row = row;
    this.ballot = ballot;
    this.next = ballot;
    this.change = change;
    this.deadlineMs = deadlineMs;
    this.route = route;
    this.refused = route.absentMask;
  }

  /**
   * Whether the proposal may go into a batch. A delta may not, however short, because a replica may ask for the
   * complete state instead, which the fast path cannot send.
   */
  get isShort(): boolean {
    return !isDelta(this.value) && acceptLength(this.row, this.value) <= MAX_REQUEST_BYTES - REQUEST_HEADER;
  }

  get request(): this {
    return this;
  }

  get replicas(): Replicas {
    return this.route.replicas;
  }

  get dueMs(): number {
    return this.route.batch.dueMs;
  }

  get waiting(): { readonly change: RowTask; readonly deadlineMs: number } {
    return this;
  }

  get result(): Result<Uint8Array, undefined> {
    return { value: this.value, replies: RESULT_REPLIES };
  }
}

/**
 * The messages through which a batch of writes reaches one replica set: one `BatchBundle` for each healthy remote
 * replica. A route exists only if those replicas and this node are a majority.
 */
export class BatchRoute {
  readonly batch: ProposalBatch;
  readonly replicas: Replicas;
  readonly tally: Tally;
  /** For each remote replica, the requests that are sent to it as one message. */
  readonly bundles: readonly BatchBundle[];
  /** The replicas that are down. They are sent nothing, which counts as their refusal, and get hints instead. */
  readonly absent: readonly MemberId[];
  readonly absentMask: number;
  /** Whether every asked replica supports direct writes and forms a majority with this node. Computed on first use. */
  isDirect: boolean | undefined = undefined;

  constructor(batch: ProposalBatch, replicas: Replicas, bundles: readonly BatchBundle[], absent: readonly MemberId[]) {
    this.batch = batch;
    this.replicas = replicas;
    this.tally = tallyOf(replicas);
    this.bundles = bundles;
    this.absent = absent;
    this.absentMask = this.tally.maskOf(absent);
  }
}

export class ProposalBatch implements DurableGroup {
  readonly epoch: number;
  readonly dueMs: number;
  /**
   * The requests in the bus's batch format: u32 length | ACCEPT. While the batch is open, this is a buffer that all
   * batches share. `close` replaces it by a copy.
   */
  bytes: Uint8Array;
  private end = 0;
  private count = 0;
  /** The proposals that the local replica accepted before they were sent to the remote replicas. */
  readonly taken: Proposal[] = [];
  /** For each remote replica, the requests that are sent to it as one message. */
  readonly bundles: BatchBundle[] = [];
  /**
   * Caches the messages through which this batch reaches each replica set. The value is undefined for a set that the
   * batch cannot reach, for example because most of its replicas are unhealthy.
   */
  readonly routes = new Map<Replicas, BatchRoute | undefined>();
  isOpen = true;
  isSealed = false;
  /** The log sequence number that must be durable before the local replica's votes count. */
  sequence = 0;

  /** `bytes` must have room for a full batch. */
  constructor(epoch: number, dueMs: number, bytes: Uint8Array) {
    this.epoch = epoch;
    this.dueMs = dueMs;
    this.bytes = bytes;
  }

  get isFull(): boolean {
    return this.end + MAX_REQUEST_BYTES > BATCH_BYTES || this.count >= BATCH_PARTS;
  }

  /**
   * Encodes the proposal's request at the end of the batch. Unless the caller then calls `enlist`, the next request
   * overwrites it. Requires: `proposal.isShort`.
   */
  writeRequest(proposal: Proposal): void {
    proposal.start = this.end + REQUEST_HEADER;
    proposal.end = writeAccept(this.bytes, proposal.start, proposal);
  }

  /**
   * Adds the proposal to the batch's messages for each of its remote replicas. `writeRequest` must have just encoded
   * it.
   */
  enlist(proposal: Proposal): void {
    assert(this.isOpen, 'a proposal must not join a batch that is closed');
    assert(
      proposal.start === this.end + REQUEST_HEADER,
      'a proposal must be sent only once, right after it is encoded',
    );
    const { bundles } = proposal.route;
    writeU32(this.bytes, this.end, proposal.end - proposal.start);
    for (let i = 0; i < bundles.length; i++) (bundles[i] as BatchBundle).include(proposal, this.end, proposal.end);
    this.end = proposal.end;
    this.count++;
  }

  /**
   * Closes the batch to further proposals. Copies its requests out of the shared buffer, so that the next batch can use
   * that buffer.
   */
  close(): void {
    if (!this.isOpen) return;
    const shared = this.bytes;
    this.bytes = this.end === 0 ? EMPTY : pooledCopy(shared, 0, this.end);
    endLoan(shared, 0, this.end);
    this.isOpen = false;
  }
}

/** Is told when a batch of proposals is about to be sent, and when a replica has answered. */
export interface BatchListener {
  /** Called just before the batch's requests are sent. */
  sealed(batch: ProposalBatch): void;
  answered(changes: readonly Proposal[], from: MemberId, outcome: BusOutcome): void;
}

/** The proposals of a batch that go to one remote replica. */
export class BatchBundle extends Bundle {
  readonly replica: MemberId;
  private readonly proposals: Proposal[] = [];
  /**
   * The ranges of the batch's bytes that hold this bundle's requests, as pairs of offsets: start, end, start, end, …
   */
  private readonly ranges: number[] = [];
  length = 0;
  private readonly listener: BatchListener;
  private readonly batch: ProposalBatch;

  constructor(listener: BatchListener, batch: ProposalBatch, replica: MemberId) {
    super({ method: busMethod.REPLICA, epoch: batch.epoch, deadlineMs: batch.dueMs });
    this.listener = listener;
    this.batch = batch;
    this.replica = replica;
  }

  get count(): number {
    return this.proposals.length;
  }

  protected firstPayload(): Uint8Array {
    const { start, end } = this.proposals[0] as Proposal;
    return this.batch.bytes.subarray(start, end);
  }

  /** Adds the request in bytes[start, end) of the batch. */
  include(proposal: Proposal, start: number, end: number): void {
    const { ranges } = this;
    const last = ranges.length - 1;
    this.proposals.push(proposal);
    this.length += end - start;
    if (last > 0 && ranges[last] === start) ranges[last] = end;
    else ranges.push(start, end);
  }

  seal(): void {
    this.listener.sealed(this.batch);
  }

  writePayload(into: Uint8Array, start: number): void {
    const { ranges, batch } = this;
    let at = start;
    for (let i = 0; i < ranges.length; i += 2) {
      const range = batch.bytes.subarray(ranges[i], ranges[i + 1]);
      into.set(range, at);
      at += range.length;
    }
  }

  protected endRequests(from: number, to: number, outcome: BusOutcome): void {
    this.listener.answered(this.proposals.slice(from, to), this.replica, outcome);
  }
}
