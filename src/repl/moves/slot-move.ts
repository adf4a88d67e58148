/**
 * The shell of `move-core`: moves a batch of slots with the same current and the same incoming owners, as if it were
 * one slot: a fence holds for the whole document, and a list covers all slots of the batch.
 *
 * ```
 * core: fence  ─▶ MOVE, fence  ─▶ an owner answers once it serves with that epoch, and reports its highest promise
 * core: list   ─▶ LIST         ─▶ slot-list.ts
 * core: settle ─▶ copies for those who lack a chosen version; else a no-op change, by the coordinator
 * core: done   ─▶ MOVE, raise  ─▶ a majority of the incoming owners promises at least what the fenced ones had promised
 *              ─▶ whoever drives the move makes the next document
 * ```
 *
 * Where owners only leave, as when a lost one is forgotten, hash trees stand in for long lists: in slots where all that stay have the
 * same rows, and are a majority, the lists would show nothing to settle. Trees are asked for after a first page, since an owner gives
 * that only when it is fenced and the entries of its journals are in its rows.
 *
 * Why promises are handed on: an owner that is not fenced yet may take a change from before the move, for a row that
 * nobody lists. Its ballot was promised by a majority of the current owners, so by one that is fenced. What the
 * incoming owners choose later must be above it, or that old change could later pass for the newer one.
 *
 * The MOVE message is in owner/move-message.ts.
 *
 * Invariants: nothing is settled in an epoch before the move's; a batch may be given up (`cancel`) at any moment at
 * no cost, since whoever starts it again finds out everything anew.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import { WakeTimer } from '../../cluster/wake-timer.ts';
import { monotonicMs, type Env, type Timer } from '../../env/env.ts';
import { type TreeRequest, unequalSlots } from '../repair/tree-answers.ts';
import {
  type ChosenCopy,
  MoveCore,
  type MoveAnswer,
  type MoveEffect,
  type MoveEvent,
  type MoveLimits,
} from './move-core.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { encodeMoveRequest, YES } from '../owner/move-message.ts';
import { MovePace, stepCost } from './move-pace.ts';
import { ANY_DATABASE, listOf, encodeListRequest, slotRanges, type SlotRange } from '../owner/slot-list.ts';
import { maxVersion, readVersion, VERSION_BYTES, ZERO_VERSION } from '../../keyspace/versions/version.ts';

/** Slots in a batch: takes about a tenth of a second if they are empty, and the list of names fits in memory if not. */
const MAX_BATCH_SLOTS = 1_024;

/** Rows of a batch settled at a time: fills the round trips to other machines, and leaves clients their share. */
const BATCH_SETTLE_WINDOW = 64;

/** Rows of a page of a list: an owner reads them in one go, while its clients wait. */
const LIST_ROWS = 96;

/** Wait before asking incoming owners again that have not promised yet. */
const RAISE_RETRY_MS = 50;

export interface SlotBatch {
  /** Ascending; at most `MAX_BATCH_SLOTS`. */
  readonly slots: readonly number[];
  readonly owners: Owners;
  /** Epoch of the document by which they move. */
  readonly epoch: number;
}

export interface SlotMoveDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly pace: Pick<MovePace, 'add'>;
  /**
   * Asks a member, which may be this node, in this epoch; `undefined`: no answer, or a failure. The answer's
   * `payload` is valid only during the call.
   */
  ask(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
    answered: (payload: Uint8Array | undefined) => void,
  ): void;
  /** What an owner tells of its hash trees; undefined: nothing. */
  askTrees(owner: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** Brings this version of the row to the owners that lack it; `done` is called once, false: not all have it. */
  copy(row: RowName, copy: ChosenCopy, epoch: number, done: (isThere: boolean) => void): void;
  /** Makes a no-op change, at a quorum of an epoch not before `epoch`; `done` is called once. */
  settle(row: RowName, epoch: number, done: (settled: boolean) => void): void;
  readonly limits?: Partial<MoveLimits>;
}

export class SlotMove {
  private readonly deps: SlotMoveDeps;
  private readonly batch: SlotBatch;
  private readonly ranges: readonly SlotRange[];
  /** The slots whose rows have to be listed. */
  private listed: readonly SlotRange[];
  /** Owners that have given a page of their list, and have more. */
  private readonly listing = new Set<MemberId>();
  private readonly core: MoveCore;
  private readonly done: () => void;
  private readonly timer: WakeTimer;
  private over = false;
  /** The highest promise that a fenced owner has reported. */
  private highest = ZERO_VERSION;
  /** Incoming owners that have promised at least that. */
  private readonly raised = new Set<MemberId>();
  private raiseTimer: Timer | undefined = undefined;

  /** `done`: the document may give the slots to the incoming owners. Not called after `cancel`. */
  constructor(deps: SlotMoveDeps, batch: SlotBatch, done: () => void) {
    this.deps = deps;
    this.batch = batch;
    this.done = done;
    this.timer = new WakeTimer(deps.env, () => this.step({ kind: 'wake' }));
    this.ranges = slotRanges(batch.slots);
    this.listed = this.ranges;
    const limits = { listLimit: LIST_ROWS, settleWindow: BATCH_SETTLE_WINDOW, ...deps.limits };
    this.core = new MoveCore({ slot: batch.slots[0] ?? 0, owners: batch.owners, limits });
  }

  start(): void {
    this.step({ kind: 'start' });
  }

  cancel(): void {
    this.over = true;
    this.timer.cancel();
    this.raiseTimer?.cancel();
  }

  get progress(): { readonly settled: number; readonly found: number } {
    return this.core.progress;
  }

  private step(event: MoveEvent): void {
    if (this.over) return;
    for (const effect of this.core.step(event, this.nowMs())) this.carryOut(effect);
    if (!this.over) this.timer.wakeAt(this.core.wakeAtMs);
  }

  private carryOut(effect: MoveEffect): void {
    switch (effect.kind) {
      case 'ask':
        // The first page is all there is of empty slots, which move at once.
        if (effect.request.kind === 'fence' || effect.request.after === undefined) this.ask(effect);
        else {
          this.inPace(stepCost.PAGE, () => {
            this.noteLongList(effect.to);
            this.ask(effect);
          });
        }
        break;
      case 'settle':
        this.settle(effect);
        break;
      case 'done':
        this.raise();
        break;
    }
  }

  private settle({ row, copy }: Extract<MoveEffect, { kind: 'settle' }>): void {
    const { deps, batch } = this;
    const end = (done: boolean): void => this.step({ kind: 'settled', row, done });
    const change = (): void => deps.settle(row, batch.epoch, end);
    if (copy === undefined) change();
    else
      this.inPace(stepCost.COPY, () =>
        deps.copy(row, copy, batch.epoch, (isThere) => (isThere ? end(true) : change())),
      );
  }

  private inPace(cost: number, begin: () => void): void {
    this.deps.pace.add(cost, () => {
      if (!this.over) begin();
    });
  }

  private ask({ id, to, request }: Extract<MoveEffect, { kind: 'ask' }>): void {
    const isFence = request.kind === 'fence';
    const payload = isFence
      ? encodeMoveRequest({ kind: 'fence', slots: this.ranges })
      : encodeListRequest({
          slots: this.listed,
          database: ANY_DATABASE,
          deleted: true,
          limit: request.limit,
          after: request.after,
        });
    const method = isFence ? busMethod.MOVE : busMethod.LIST;
    const timeoutMs = this.deps.limits?.timeoutMs ?? MOVE_ASK_TIMEOUT_MS;
    this.deps.ask(to, { method, payload, epoch: this.batch.epoch, timeoutMs }, (answered) =>
      this.step({ kind: 'answer', id, answer: this.answerOf(to, isFence, answered) }),
    );
  }

  private noteLongList(owner: MemberId): void {
    const { listing } = this;
    const { current, incoming } = this.batch.owners;
    if (listing.has(owner) || !incoming.includes(owner)) return;
    listing.add(owner);
    if (listing.size === incoming.length && 2 * listing.size > current.length) void this.leaveOutEqual();
  }

  private async leaveOutEqual(): Promise<void> {
    const { slots, owners } = this.batch;
    const request = { kind: 'digests', slots: this.ranges } as const;
    const digests = await Promise.all(owners.incoming.map((owner) => this.deps.askTrees(owner, request)));
    const unequal = new Set(digests.flatMap((each) => unequalSlots(slots, digests[0], each) ?? slots));
    // With the first and the last one, the row at which a list goes on stays within its slots.
    this.listed = slotRanges(slots.filter((slot, i) => unequal.has(slot) || i === 0 || i === slots.length - 1));
  }

  private answerOf(from: MemberId, isFence: boolean, payload: Uint8Array | undefined): MoveAnswer {
    if (payload === undefined) return FAILED;
    if (isFence) {
      if (payload[0] !== YES || payload.length !== 1 + VERSION_BYTES) return FAILED;
      this.highest = maxVersion(this.highest, readVersion(payload, 1));
      return { kind: 'fenced' };
    }
    const list = listOf(payload, from, this.deps.env.log);
    return list === undefined ? FAILED : { kind: 'rows', ...list };
  }

  /** Everything is settled: makes the incoming owners promise what the fenced ones had promised. */
  private raise(): void {
    const { epoch, owners } = this.batch;
    const payload = encodeMoveRequest({ kind: 'raise', version: this.highest, slots: this.ranges });
    const timeoutMs = this.deps.limits?.timeoutMs ?? MOVE_ASK_TIMEOUT_MS;
    const asked = owners.incoming.filter((to) => !this.raised.has(to));
    // Counted first: whoever is out of reach answers at once.
    let open = asked.length;
    for (const to of asked) {
      this.deps.ask(to, { method: busMethod.MOVE, payload, epoch, timeoutMs }, (answered) => {
        if (this.over) return;
        open--;
        if (answered?.[0] === YES) this.raised.add(to);
        if (2 * this.raised.size > owners.incoming.length) {
          this.cancel();
          this.done();
        } else if (open === 0) {
          this.raiseTimer = this.deps.env.timers.after(RAISE_RETRY_MS, () => this.raise());
        }
      });
      if (this.over) return;
    }
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}

/** As the core's own timeout: later answers are ignored. */
const MOVE_ASK_TIMEOUT_MS = 1_000;

const FAILED = { kind: 'failed' } as const;

/** The slots among these that move, in batches with the same owners. */
export function batchesOf(
  slots: Iterable<readonly [slot: number, entry: { readonly owners: Owners }]>,
  epoch: number,
  maxSlots = MAX_BATCH_SLOTS,
): SlotBatch[] {
  const byOwners = new Map<string, { owners: Owners; slots: number[] }>();
  const batches: SlotBatch[] = [];
  for (const [slot, { owners }] of slots) {
    if (owners.incoming.length === 0) continue;
    const name = `${owners.current.join()}>${owners.incoming.join()}`;
    let group = byOwners.get(name);
    if (group === undefined) byOwners.set(name, (group = { owners, slots: [] }));
    group.slots.push(slot);
    if (group.slots.length < maxSlots) continue;
    batches.push({ ...group, epoch });
    byOwners.delete(name);
  }
  for (const group of byOwners.values()) batches.push({ ...group, epoch });
  return batches;
}
