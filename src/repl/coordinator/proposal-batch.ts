/** The changes that one turn of the event loop has begun (fast-path.ts), and their ACCEPTs: written once, for all owners. */

import { EMPTY, pooledCopy } from '../../util/bytes.ts';
import { writeU32 } from '../../cluster/big-endian.ts';
import { BATCH_BYTES, BATCH_PARTS, Bundle, REQUEST_HEADER } from '../../cluster/bus-batch.ts';
import type { BusOutcome } from '../../cluster/bus-core.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { DurableGroup } from '../owner/durable-answers.ts';
import type { HiddenRow } from '../owner/hidden-rows.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { acceptLength, writeAccept } from '../register/owner-codec.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/owner-message.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';
import type { Begun } from '../register/register-attempt.ts';
import type { Result } from '../register/register-deps.ts';
import type { Chained } from '../register/row-table.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { AskedChange } from './owner-asks.ts';
import type { DirectTask, RowTask } from './row-tasks.ts';

/** Longest ACCEPT in a group, which is closed before it could outgrow its memory. */
const MAX_REQUEST_BYTES = 2_048;

/** Of a change that the core has not taken over; no attempt has this number. */
export const NO_ATTEMPT = 0;

const RESULT_REPLIES = [undefined] as const;

/** A change under way, and the ACCEPT that its owners are asked for. */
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
  /** Set if it is direct. */
  direct: DirectTask | undefined = undefined;
  /** Set while it is direct, and no owner has taken it. */
  builtOn: Version | undefined = undefined;
  /** Whether it is one of several changes in a series; its row is hidden unless it is the last. */
  isInSeries = false;
  hidden: HiddenRow | undefined = undefined;
  /** Where its request is among the turn's bytes. */
  start = 0;
  end = 0;
  /** Masks of the route's tally, as in `Attempt`; refusals only of a direct one. */
  yes = 0;
  refused = 0;
  unable = 0;
  isChosen = false;
  /** Set once the core has taken it over. */
  attempt = NO_ATTEMPT;
  /** Begins the next change of its row. */
  follower: (() => void) | undefined = undefined;
  chain = 0;
  behind: Proposal | undefined = undefined;

  constructor(row: RowName, ballot: Version, change: RowTask, deadlineMs: number, route: BatchRoute) {
    this.row = row;
    this.ballot = ballot;
    this.next = ballot;
    this.change = change;
    this.deadlineMs = deadlineMs;
    this.route = route;
  }

  /** Whether it is for a group: short, and no delta, whose whole an owner may ask for. */
  get isShort(): boolean {
    return !isDelta(this.value) && acceptLength(this.row, this.value) <= MAX_REQUEST_BYTES - REQUEST_HEADER;
  }

  get request(): this {
    return this;
  }

  get owners(): Owners {
    return this.route.owners;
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

/** How a turn reaches the owners of some slots, all of which are healthy. */
export class BatchRoute {
  readonly batch: ProposalBatch;
  readonly owners: Owners;
  readonly tally: Tally;
  /** To the other owners. */
  readonly bundles: readonly BatchBundle[];
  /** Whether all of them take direct changes, and each is a majority with this node; undefined: nobody has asked yet. */
  isDirect: boolean | undefined = undefined;
  /** Whether all of them keep the order of a series; undefined: nobody has asked yet. */
  takesSeries: boolean | undefined = undefined;

  constructor(batch: ProposalBatch, owners: Owners, bundles: readonly BatchBundle[]) {
    this.batch = batch;
    this.owners = owners;
    this.tally = tallyOf(owners);
    this.bundles = bundles;
  }

  /** Whether both reach the same other owners in the same turn. */
  isSameAs({ bundles }: BatchRoute): boolean {
    if (bundles.length !== this.bundles.length) return false;
    for (let i = 0; i < bundles.length; i++) if (!this.bundles.includes(bundles[i] as BatchBundle)) return false;
    return true;
  }
}

/** What a turn has begun. */
export class ProposalBatch implements DurableGroup {
  readonly epoch: number;
  readonly dueMs: number;
  /** The requests as a batch has them: u32 length | ACCEPT. Borrowed until `close`. */
  bytes: Uint8Array;
  private end = 0;
  private count = 0;
  /** The change that was enlisted last. */
  last: Proposal | undefined = undefined;
  /** Those that this node's own owner has taken before the others were asked. */
  readonly taken: Proposal[] = [];
  /** One for each other owner. */
  readonly bundles: BatchBundle[] = [];
  /** undefined: these owners are not reached. */
  readonly routes = new Map<Owners, BatchRoute | undefined>();
  isOpen = true;
  isSealed = false;
  /** What must be durable before this node's own owner may say that it has accepted. */
  sequence = 0;

  /** `bytes`: room for a batch. */
  constructor(epoch: number, dueMs: number, bytes: Uint8Array) {
    this.epoch = epoch;
    this.dueMs = dueMs;
    this.bytes = bytes;
  }

  get isFull(): boolean {
    return this.end + MAX_REQUEST_BYTES > BATCH_BYTES || this.count >= BATCH_PARTS;
  }

  /** Writes its request behind the others; without `enlist` the next one takes its place. Requires: it is short. */
  writeRequest(proposal: Proposal): void {
    proposal.start = this.end + REQUEST_HEADER;
    proposal.end = writeAccept(this.bytes, proposal.start, proposal);
  }

  /** The other owners are to be asked for what was written last. */
  enlist(proposal: Proposal): void {
    const { bundles } = proposal.route;
    writeU32(this.bytes, this.end, proposal.end - proposal.start);
    for (let i = 0; i < bundles.length; i++) (bundles[i] as BatchBundle).include(proposal, this.end, proposal.end);
    this.end = proposal.end;
    this.count++;
    this.last = proposal;
  }

  /** Nothing is added any more. */
  close(): void {
    if (this.isOpen) this.bytes = this.end === 0 ? EMPTY : pooledCopy(this.bytes, 0, this.end);
    this.isOpen = false;
    this.last = undefined;
  }
}

/** Who hears what becomes of a turn's bundles. */
export interface BatchListener {
  /** The requests of the turn are about to leave. */
  sealed(batch: ProposalBatch): void;
  answered(changes: readonly Proposal[], from: MemberId, outcome: BusOutcome): void;
}

/** The changes of a turn that one other owner is asked for. */
export class BatchBundle extends Bundle {
  readonly owner: MemberId;
  private readonly proposals: Proposal[] = [];
  /** Ranges of the turn's bytes: start, end, start, end, … */
  private readonly ranges: number[] = [];
  length = 0;
  private readonly listener: BatchListener;
  private readonly batch: ProposalBatch;

  constructor(listener: BatchListener, batch: ProposalBatch, owner: MemberId) {
    super({ method: busMethod.OWNER, epoch: batch.epoch, deadlineMs: batch.dueMs });
    this.listener = listener;
    this.batch = batch;
    this.owner = owner;
  }

  get count(): number {
    return this.proposals.length;
  }

  protected firstPayload(): Uint8Array {
    const { start, end } = this.proposals[0] as Proposal;
    return this.batch.bytes.subarray(start, end);
  }

  /** Adds the request in bytes[start, end) of the turn. */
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
    this.listener.answered(this.proposals.slice(from, to), this.owner, outcome);
  }
}
