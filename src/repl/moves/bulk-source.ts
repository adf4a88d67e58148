/**
 * The side of a bulk copy (bulk-copy.ts) at a current replica: it reports Merkle digests, keeps snapshots, and sends their
 * rows to a new replica in parts (bulk-part.ts).
 *
 * Invariants:
 * - A digest is reported only once the rows that it describes are durable, and never for a slot with an open journal, whose
 *   latest entry might not be in the rows.
 * - The rows of a snapshot are exactly those that its digests describe. A flush marker or the deletion of a slot would
 *   hide some of them, and so closes the snapshot.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { EMPTY } from '../../util/bytes.ts';
import type { ByteWriter } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Snapshot, Store } from '../../engine/store.ts';
import { type Env, monotonicMs, type Timer } from '../../env/env.ts';
import type { KeyspaceState, RowListener } from '../../keyspace/rows/keyspace-state.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import type { Replica } from '../replica/replica.ts';
import { ownsAll } from '../replica/replica-endpoint.ts';
import { slotRanges } from '../replica/slot-list.ts';
import {
  type BulkRequest,
  encodeDigests,
  encodeOpenedSnapshot,
  encodeSendReport,
  type SendReport,
  type SendRequest,
  type SlotDigest,
} from './bulk-message.ts';
import { BULK_IDLE_MS, PART_BYTES, PART_TIMEOUT_MS, PartBuffers, BULK_PART, BULK_RUN_PART } from './bulk-part.ts';
import { SnapshotReader } from './snapshot-reader.ts';
import type { Peers } from '../../cluster/peers.ts';
import { copyJobOf } from './move-pace.ts';

/** A request sends parts, or builds missing Merkle trees, for at most this long, so that it does not time out. */
const WORK_MS = 500;

/** The most parts that are on their way to a target. They are the memory that a copy takes at either end. */
const WINDOW_PARTS = 8;

/** A snapshot keeps compaction from dropping old records. A driver opens fewer, but may die and leave its own open. */
const MAX_SNAPSHOTS = 16;

export interface BulkSourceOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'supports' | 'replicas' | 'isHealthy'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly replica: Replica;
  readonly trees: Pick<HashTrees, 'isKnown' | 'digest'>;
  /** Builds the slot's Merkle tree, if it is missing. */
  know(slot: number): Promise<void>;
  /** Returns a number that no process of this node has used. Throws `EngineError`. */
  newId(): number;
  readonly peers: Pick<Peers, 'ask'>;
}

interface OpenSnapshot {
  readonly id: number;
  readonly snapshot: Snapshot;
  /** The slots that have a digest. */
  readonly slots: ReadonlySet<number>;
  reader: SnapshotReader | undefined;
  readonly buffers: PartBuffers;
  nextPart: number;
  isSending: boolean;
  expiry: Timer;
}

export class BulkSource implements RowListener {
  private readonly options: BulkSourceOptions;
  private readonly snapshots = new Map<number, OpenSnapshot>();
  private readonly life = new Lifetime();
  /** Single writes do not concern a snapshot. */
  readonly isListening = false;

  constructor(options: BulkSourceOptions) {
    this.options = options;
    options.state.listen(this);
  }

  wrote(): void {}

  changedInBulk(slot: number): void {
    for (const open of this.snapshots.values()) if (open.slots.has(slot)) this.release(open);
  }

  /** Answers BULK_COPY. Resolves to undefined if the request has failed. */
  async answer(request: BulkRequest, epoch: number): Promise<Uint8Array | undefined> {
    try {
      if (request.kind === 'digests' || request.kind === 'open') return await this.describe(request, epoch);
      const open = this.snapshots.get(request.id);
      if (open === undefined) return undefined;
      if (request.kind === 'send') return await this.send(open, request, epoch);
      this.release(open);
      return EMPTY;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      this.options.env.log.warn('failed to read slots for a new replica', { cause: error.message });
      return undefined;
    }
  }

  close(): void {
    this.life.end();
    for (const open of this.snapshots.values()) this.release(open);
  }

  private serves(slots: readonly number[], epoch: number): boolean {
    const { replica, view } = this.options;
    return !this.life.isOver && ownsAll(replica, view.topology, slotRanges(slots), epoch);
  }

  private async describe(
    { kind, slots }: Extract<BulkRequest, { kind: 'digests' | 'open' }>,
    epoch: number,
  ): Promise<Uint8Array | undefined> {
    const { replica, state } = this.options;
    if (!this.serves(slots, epoch)) return undefined;
    const used = slots.filter((slot) => state.counts.ofSlot(slot) > 0);
    await this.buildTrees(used);
    // No entry is as old as -1, so this only reads the slots' journals.
    await replica.journals.stillness(slotRanges(used), -1);
    await replica.claims.whenReadable();
    if (!this.serves(slots, epoch) || (kind === 'open' && this.snapshots.size >= MAX_SNAPSHOTS)) return undefined;
    const digests = slots.map((slot) => this.digestOf(slot));
    const known = slots.filter((_, i) => typeof digests[i] === 'object');
    const id = kind === 'open' && known.length > 0 ? this.open(known) : 0;
    await new Promise<void>((resolve) => replica.whenAllDurable(resolve));
    return kind === 'open' ? encodeOpenedSnapshot({ id, digests }) : encodeDigests(digests);
  }

  private async buildTrees(slots: readonly number[]): Promise<void> {
    const { env, view, trees } = this.options;
    const untilMs = monotonicMs(env.clock) + WORK_MS;
    for (const slot of slots) {
      if (trees.isKnown(slot)) continue;
      if (this.life.isOver || monotonicMs(env.clock) > untilMs) return;
      const beganMs = monotonicMs(env.clock);
      await this.options.know(slot);
      await env.jobs.pace(copyJobOf(view, slot), monotonicMs(env.clock) - beganMs);
    }
  }

  private digestOf(slot: number): SlotDigest {
    const { replica, state, trees } = this.options;
    if (state.counts.ofSlot(slot) === 0 || !replica.journals.isFree(slot)) return 'ineligible';
    if (!trees.isKnown(slot)) return 'unbuilt';
    const words = new Uint32Array(2);
    trees.digest(slot, words, 0);
    return { high: words[0] as number, low: words[1] as number };
  }

  private open(slots: readonly number[]): number {
    const { env, store } = this.options;
    // The id must not come first (docs/design/performance.md#stable-shapes).
    const open: OpenSnapshot = {
      slots: new Set(slots),
      id: this.options.newId(),
      snapshot: store.snapshot(),
      reader: undefined,
      buffers: new PartBuffers(),
      nextPart: 0,
      isSending: false,
      expiry: env.timers.after(BULK_IDLE_MS, () => this.release(open)),
    };
    this.snapshots.set(open.id, open);
    return open.id;
  }

  private release(open: OpenSnapshot): void {
    open.expiry.cancel();
    open.snapshot.release();
    this.snapshots.delete(open.id);
  }

  private async send(open: OpenSnapshot, request: SendRequest, epoch: number): Promise<Uint8Array | undefined> {
    const { env, store, state } = this.options;
    const { slots } = request;
    if (open.isSending || !slots.every((slot) => open.slots.has(slot))) return undefined;
    open.isSending = true;
    open.expiry.cancel();
    open.expiry = env.timers.after(BULK_IDLE_MS, () => this.release(open));
    const reader = (open.reader ??= new SnapshotReader({ store, state, snapshot: open.snapshot, slots }));
    let report: SendReport | undefined;
    try {
      report = await this.sendParts(open, reader, request, epoch);
      return report && encodeSendReport(report);
    } finally {
      open.isSending = false;
      reader.pause();
      if (report === undefined || reader.nextSlot === SLOT_COUNT) this.release(open);
    }
  }

  /** Resolves once the target has taken all parts, or to undefined if it has not. */
  private async sendParts(
    open: OpenSnapshot,
    reader: SnapshotReader,
    { target, bytes, slots }: SendRequest,
    epoch: number,
  ): Promise<SendReport | undefined> {
    const { clock, jobs } = this.options.env;
    const untilMs = monotonicMs(clock) + WORK_MS;
    const sent = new Map<number, number>();
    const answers: Promise<number | undefined>[] = [];
    const job = copyJobOf(this.options.view, slots[0] ?? 0);
    let left = bytes;
    do {
      const beganMs = monotonicMs(clock);
      const size = Math.min(left, PART_BYTES);
      const part = open.buffers
        .take()
        .u64(open.id)
        .u32(open.nextPart++);
      if (size > 0) await reader.read(part, size, sent);
      left -= part.length;
      if (!this.snapshots.has(open.id)) return undefined;
      answers.push(this.deliver(open, part, { target, epoch }));
      await jobs.pace(job, monotonicMs(clock) - beganMs);
      if (answers.length === WINDOW_PARTS && (await answers.shift()) === undefined) return undefined;
    } while (left > 0 && reader.nextSlot < SLOT_COUNT && monotonicMs(clock) < untilMs);
    const heldSlots = await Promise.all(answers);
    if (heldSlots.includes(undefined) || !this.serves(slots, epoch)) return undefined;
    return { nextSlot: Math.min(reader.nextSlot, heldSlots.at(-1) as number), sent };
  }

  /** Resolves to the first slot of which the target holds rows back, or to undefined after a failure. */
  private async deliver(
    open: OpenSnapshot,
    part: ByteWriter,
    to: { target: MemberId; epoch: number },
  ): Promise<number | undefined> {
    const { view, peers } = this.options;
    const { target, epoch } = to;
    if (!view.supports(target, 'bulk-copy')) return undefined;
    const call = { epoch, timeoutMs: PART_TIMEOUT_MS };
    const answer = await (view.supports(target, 'large-store')
      ? peers.ask(target, BULK_RUN_PART, part.written(), call)
      : peers.ask(target, BULK_PART, part.written(), call));
    // After a failure, the bus may still have the part in its queue.
    if (answer === undefined) return undefined;
    open.buffers.giveBack(part);
    return answer ?? SLOT_COUNT;
  }
}
