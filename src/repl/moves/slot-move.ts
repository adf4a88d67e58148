/**
 * Performs the I/O for the slot move state machine (move-core.ts). It moves a batch of slots with the same current and
 * incoming replicas as if they were one slot. That works because adopting the move's epoch (the *fence*) applies to all
 * slots of a replica, and one list of rows can cover all slots of the batch.
 *
 * ```
 * fence  ─▶ MOVE fence  ─▶ a replica answers once it uses that epoch, and reports its highest promise
 * bulk   ─▶ BULK_COPY   ─▶ a replica sends whole slots to the new ones (bulk-copy.ts); these slots are not listed
 * list   ─▶ LIST        ─▶ replica/slot-list.ts
 * settle ─▶ a copy of the chosen version for the replicas that lack it; otherwise a no-op write
 * done   ─▶ MOVE raise  ─▶ a majority of the incoming replicas promises at least what the fenced ones had promised
 *        ─▶ the rebalancer proposes the next topology
 * ```
 *
 * If a move only removes replicas, as when a lost node is forgotten, Merkle trees replace long lists. A slot need not
 * be listed if its remaining replicas are a majority and all have the same rows, because the lists would show nothing
 * to do. The trees are requested after the first page of the lists, because a replica sends that page only once it is
 * fenced and has written its journal entries to the rows.
 *
 * Why promises are handed over: a replica that is not fenced yet may still accept a write from before the move, for a
 * row that no list shows. A majority of the current replicas promised that write's ballot, so at least one fenced
 * replica did. Everything that the incoming replicas choose later must be above that ballot, or the old write could
 * pass for the newer one.
 *
 * The MOVE message is defined in replica/move-message.ts.
 *
 * Invariants:
 * - No row is copied or rewritten under an epoch that is older than the move's.
 * - A batch may be cancelled at any moment, because the next attempt starts from scratch.
 */

import { retryMs } from '../../background/retry.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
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
import { YES, MOVE } from '../replica/move-message.ts';
import type { MovePace } from './move-pace.ts';
import { ANY_DATABASE, slotRanges, type SlotRange, LIST } from '../replica/slot-list.ts';
import { maxVersion, readVersion, VERSION_BYTES, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Peers } from '../../cluster/peers.ts';

/** The most slots that are moved together. A batch of empty slots moves in about a tenth of a second. */
const MAX_BATCH_SLOTS = 1_024;

/**
 * How many rows are copied or rewritten at once: enough to hide the network's latency, but too few to starve clients.
 */
const BATCH_SETTLE_WINDOW = 64;

/**
 * The number of rows that a replica lists in one answer. The number is small, because the replica's clients wait while
 * it reads the rows.
 */
const LIST_ROWS = 96;

export interface SlotBatch {
  /** The slots to move, in ascending order. There are at most `MAX_BATCH_SLOTS`. */
  readonly slots: readonly number[];
  readonly replicas: Replicas;
  /** The epoch of the topology that orders the move. */
  readonly epoch: number;
}

export interface BulkJob extends SlotBatch {
  /** The current replicas that are fenced. More may join them while the copy runs. */
  readonly fenced: ReadonlySet<MemberId>;
  readonly isCancelled: () => boolean;
}

export interface SlotMoveDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly pace: Pick<MovePace, 'list' | 'copy'>;
  readonly peers: Pick<Peers, 'call'>;
  /** Asks a replica about its Merkle trees. Resolves to undefined if it does not answer. */
  askTrees(replica: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** Copies whole slots to the new replicas, and resolves to the slots that are left. Without it, all slots are listed. */
  copyInBulk?(job: BulkJob): Promise<readonly number[]>;
  /** Sends this version of the row to the replicas that lack it. `done` is called once, with false on any failure. */
  copy(row: RowName, copy: ChosenCopy, epoch: number, done: (isThere: boolean) => void): void;
  /** Makes a no-op write with a quorum of `epoch` or a later epoch. `done` is called once. */
  settle(row: RowName, epoch: number, done: (settled: boolean) => void): void;
  readonly limits?: Partial<MoveLimits>;
}

export class SlotMove {
  private readonly deps: SlotMoveDeps;
  private readonly batch: SlotBatch;
  private readonly ranges: readonly SlotRange[];
  /** The slots whose rows have to be listed. */
  private listed: readonly SlotRange[];
  /**
   * The replicas that keep the slots and have more than one page of rows to list. If that is true of all incoming
   * replicas, the move compares Merkle trees to avoid listing slots that are equal.
   */
  private readonly listing = new Set<MemberId>();
  private readonly fenced = new Set<MemberId>();
  private readonly core: MoveCore;
  private readonly done: () => void;
  private readonly timer: WakeTimer;
  private over = false;
  /** The highest promised ballot that any current replica reported when it adopted the move's epoch. */
  private highest = ZERO_VERSION;
  /** The incoming replicas that have promised the highest ballot of the current replicas (`highest`). */
  private readonly raised = new Set<MemberId>();
  private raiseTimer: Timer | undefined = undefined;

  /** `done` is called when the topology may assign the slots to the incoming replicas, and never after `cancel`. */
  constructor(deps: SlotMoveDeps, batch: SlotBatch, done: () => void) {
    this.deps = deps;
    this.batch = batch;
    this.done = done;
    this.timer = new WakeTimer(deps.env, () => this.step({ kind: 'wake' }));
    this.ranges = slotRanges(batch.slots);
    this.listed = this.ranges;
    const limits = { listLimit: LIST_ROWS, settleWindow: BATCH_SETTLE_WINDOW, ...deps.limits };
    const { slots, replicas } = batch;
    const copiesInBulk =
      deps.copyInBulk !== undefined && replicas.incoming.some((id) => !replicas.current.includes(id));
    this.core = new MoveCore({ slot: slots[0] ?? 0, replicas, limits, copiesInBulk });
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
        // The first page of a row list is not throttled, so that empty slots move at once.
        if (effect.request.kind === 'fence' || effect.request.after === undefined) this.ask(effect);
        else {
          this.inPace('list', () => {
            this.noteLongList(effect.to);
            this.ask(effect);
          });
        }
        break;
      case 'bulk-copy':
        void this.copyInBulk();
        break;
      case 'settle':
        this.settle(effect);
        break;
      case 'done':
        this.raise();
        break;
    }
  }

  private async copyInBulk(): Promise<void> {
    const { deps, batch, fenced } = this;
    const left = await deps.copyInBulk?.({ ...batch, fenced, isCancelled: () => this.over });
    this.listed = slotRanges(left ?? batch.slots);
    this.step({ kind: 'bulk-copied' });
  }

  private settle({ row, copy }: Extract<MoveEffect, { kind: 'settle' }>): void {
    const { deps, batch } = this;
    const end = (done: boolean): void => this.step({ kind: 'settled', row, done });
    const change = (): void => deps.settle(row, batch.epoch, end);
    this.inPace('copy', () => {
      if (copy === undefined) change();
      else deps.copy(row, copy, batch.epoch, (isThere) => (isThere ? end(true) : change()));
    });
  }

  private inPace(step: 'list' | 'copy', begin: () => void): void {
    this.deps.pace[step](() => {
      if (!this.over) begin();
    });
  }

  private ask({ id, to, request }: Extract<MoveEffect, { kind: 'ask' }>): void {
    const { peers, limits } = this.deps;
    const options = { epoch: this.batch.epoch, timeoutMs: limits?.timeoutMs ?? MOVE_ASK_TIMEOUT_MS };
    const answered = (answer: MoveAnswer): void => this.step({ kind: 'answer', id, answer });
    if (request.kind === 'fence') {
      peers.call(to, MOVE, { kind: 'fence', slots: this.ranges }, options, (fence) =>
        answered(this.fenceOf(to, fence)),
      );
      return;
    }
    const { limit, after } = request;
    const page = { slots: this.listed, database: ANY_DATABASE, deleted: true, limit, after };
    peers.call(to, LIST, page, options, (list) => answered(list === undefined ? FAILED : { kind: 'rows', ...list }));
  }

  private noteLongList(replica: MemberId): void {
    const { listing } = this;
    const { current, incoming } = this.batch.replicas;
    if (listing.has(replica) || !incoming.includes(replica)) return;
    listing.add(replica);
    if (listing.size === incoming.length && 2 * listing.size > current.length) void this.leaveOutEqual();
  }

  private async leaveOutEqual(): Promise<void> {
    const { slots, replicas } = this.batch;
    const request = { kind: 'digests', slots: this.ranges } as const;
    const digests = await Promise.all(replicas.incoming.map((replica) => this.deps.askTrees(replica, request)));
    const unequal = new Set(digests.flatMap((each) => unequalSlots(slots, digests[0], each) ?? slots));
    // The first and the last slot are still listed even if their Merkle trees match. Each request for a page names the
    // row after which to continue, and that row must lie within the requested range of slots.
    this.listed = slotRanges(slots.filter((slot, i) => unequal.has(slot) || i === 0 || i === slots.length - 1));
  }

  private fenceOf(from: MemberId, payload: Uint8Array | undefined): MoveAnswer {
    if (payload?.[0] !== YES || payload.length !== 1 + VERSION_BYTES) return FAILED;
    this.highest = maxVersion(this.highest, readVersion(payload, 1));
    this.fenced.add(from);
    return { kind: 'fenced' };
  }

  /**
   * The last step of a move. It makes a majority of the incoming replicas promise the highest ballot that the current
   * replicas had promised when the move began. Every later write then has a higher ballot than any write from before
   * the move.
   */
  private raise(): void {
    const { epoch, replicas } = this.batch;
    const request = { kind: 'raise', version: this.highest, slots: this.ranges } as const;
    const timeoutMs = this.deps.limits?.timeoutMs ?? MOVE_ASK_TIMEOUT_MS;
    const asked = replicas.incoming.filter((to) => !this.raised.has(to));
    // `open` counts the outstanding answers. It is set before the loop, because the callback for an unreachable member
    // runs immediately.
    let open = asked.length;
    for (const to of asked) {
      this.deps.peers.call(to, MOVE, request, { epoch, timeoutMs }, (answered) => {
        if (this.over) return;
        open--;
        if (answered?.[0] === YES) this.raised.add(to);
        if (2 * this.raised.size > replicas.incoming.length) {
          this.cancel();
          this.done();
        } else if (open === 0) {
          this.raiseTimer = this.deps.env.timers.after(retryMs.STEP, () => this.raise());
        }
      });
      if (this.over) return;
    }
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}

/**
 * The timeout of a request to a replica. It equals the timeout in move-core.ts, which ignores answers that come later.
 */
const MOVE_ASK_TIMEOUT_MS = 1_000;

const FAILED = { kind: 'failed' } as const;

/** Groups the slots that are moving into batches with the same current and incoming replicas. */
export function batchesOf(
  slots: Iterable<readonly [slot: number, entry: { readonly replicas: Replicas }]>,
  epoch: number,
  maxSlots = MAX_BATCH_SLOTS,
): SlotBatch[] {
  const byReplicas = new Map<string, { replicas: Replicas; slots: number[] }>();
  const batches: SlotBatch[] = [];
  for (const [slot, { replicas }] of slots) {
    if (replicas.incoming.length === 0) continue;
    const name = `${replicas.current.join()}>${replicas.incoming.join()}`;
    let group = byReplicas.get(name);
    if (group === undefined) byReplicas.set(name, (group = { replicas, slots: [] }));
    group.slots.push(slot);
    if (group.slots.length < maxSlots) continue;
    batches.push({ ...group, epoch });
    byReplicas.delete(name);
  }
  for (const group of byReplicas.values()) batches.push({ ...group, epoch });
  return batches;
}
