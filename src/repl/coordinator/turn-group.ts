/** The changes that one turn of the event loop has begun (turns.ts), and their ACCEPTs: written once, for all owners. */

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
export class Sent
  implements AcceptRequest<Uint8Array>, AskedChange, Begun<Uint8Array, RowTask, undefined>, Chained<Sent>
{
  readonly kind = 'accept';
  readonly row: RowName;
  readonly ballot: Version;
  change: RowTask;
  readonly deadlineMs: number;
  readonly route: Route;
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
  behind: Sent | undefined = undefined;

  constructor(row: RowName, ballot: Version, change: RowTask, deadlineMs: number, route: Route) {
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
    return this.route.turn.dueMs;
  }

  get waiting(): { readonly change: RowTask; readonly deadlineMs: number } {
    return this;
  }

  get result(): Result<Uint8Array, undefined> {
    return { value: this.value, replies: RESULT_REPLIES };
  }
}

/** How a turn reaches the owners of some slots, all of which are healthy. */
export class Route {
  readonly turn: Turn;
  readonly owners: Owners;
  readonly tally: Tally;
  /** To the other owners. */
  readonly bundles: readonly TurnBundle[];
  /** Whether all of them take direct changes, and each is a majority with this node; undefined: nobody has asked yet. */
  isDirect: boolean | undefined = undefined;
  /** Whether all of them keep the order of a series; undefined: nobody has asked yet. */
  takesSeries: boolean | undefined = undefined;

  constructor(turn: Turn, owners: Owners, bundles: readonly TurnBundle[]) {
    this.turn = turn;
    this.owners = owners;
    this.tally = tallyOf(owners);
    this.bundles = bundles;
  }

  /** Whether both reach the same other owners in the same turn. */
  isSameAs({ bundles }: Route): boolean {
    if (bundles.length !== this.bundles.length) return false;
    for (let i = 0; i < bundles.length; i++) if (!this.bundles.includes(bundles[i] as TurnBundle)) return false;
    return true;
  }
}

/** What a turn has begun. */
export class Turn implements DurableGroup {
  readonly epoch: number;
  readonly dueMs: number;
  /** The requests as a batch has them: u32 length | ACCEPT. Borrowed until `close`. */
  bytes: Uint8Array;
  private end = 0;
  private count = 0;
  /** The change that was enlisted last. */
  last: Sent | undefined = undefined;
  /** Those that this node's own owner has taken before the others were asked. */
  readonly taken: Sent[] = [];
  /** One for each other owner. */
  readonly bundles: TurnBundle[] = [];
  /** undefined: these owners are not reached. */
  readonly routes = new Map<Owners, Route | undefined>();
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
  writeRequest(sent: Sent): void {
    sent.start = this.end + REQUEST_HEADER;
    sent.end = writeAccept(this.bytes, sent.start, sent);
  }

  /** The other owners are to be asked for what was written last. */
  enlist(sent: Sent): void {
    const { bundles } = sent.route;
    writeU32(this.bytes, this.end, sent.end - sent.start);
    for (let i = 0; i < bundles.length; i++) (bundles[i] as TurnBundle).include(sent, this.end, sent.end);
    this.end = sent.end;
    this.count++;
    this.last = sent;
  }

  /** Nothing is added any more. */
  close(): void {
    if (this.isOpen) this.bytes = this.end === 0 ? EMPTY : pooledCopy(this.bytes, 0, this.end);
    this.isOpen = false;
    this.last = undefined;
  }
}

/** Who hears what becomes of a turn's bundles. */
export interface TurnListener {
  /** The requests of the turn are about to leave. */
  sealed(turn: Turn): void;
  answered(changes: readonly Sent[], from: MemberId, outcome: BusOutcome): void;
}

/** The changes of a turn that one other owner is asked for. */
export class TurnBundle extends Bundle {
  readonly owner: MemberId;
  private readonly sent: Sent[] = [];
  /** Ranges of the turn's bytes: start, end, start, end, … */
  private readonly ranges: number[] = [];
  length = 0;
  private readonly listener: TurnListener;
  private readonly turn: Turn;

  constructor(listener: TurnListener, turn: Turn, owner: MemberId) {
    super({ method: busMethod.OWNER, epoch: turn.epoch, deadlineMs: turn.dueMs });
    this.listener = listener;
    this.turn = turn;
    this.owner = owner;
  }

  get count(): number {
    return this.sent.length;
  }

  protected firstPayload(): Uint8Array {
    const { start, end } = this.sent[0] as Sent;
    return this.turn.bytes.subarray(start, end);
  }

  /** Adds the request in bytes[start, end) of the turn. */
  include(sent: Sent, start: number, end: number): void {
    const { ranges } = this;
    const last = ranges.length - 1;
    this.sent.push(sent);
    this.length += end - start;
    if (last > 0 && ranges[last] === start) ranges[last] = end;
    else ranges.push(start, end);
  }

  seal(): void {
    this.listener.sealed(this.turn);
  }

  writePayload(into: Uint8Array, start: number): void {
    const { ranges, turn } = this;
    let at = start;
    for (let i = 0; i < ranges.length; i += 2) {
      const range = turn.bytes.subarray(ranges[i], ranges[i + 1]);
      into.set(range, at);
      at += range.length;
    }
  }

  protected endRequests(from: number, to: number, outcome: BusOutcome): void {
    this.listener.answered(this.sent.slice(from, to), this.owner, outcome);
  }
}
