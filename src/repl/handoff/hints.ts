/**
 * Hinted handoff: stores hints in this node's engine, and delivers them from there. The decisions are made by the state
 * machine in hint-core.ts. The *target* of a hint is the replica that missed the write.
 *
 * ```
 * key     local prefix "hint:" (keyspace/rows/row-key.ts) | u32 BE target | name of the row
 * value   u64 BE stamp | u32 BE actor | u8 flags (1: has a state, 2: loose) | the row's state
 * ```
 *
 * A record is valid if its value has at least the version and the flags. Any other record is ignored.
 *
 * Invariants:
 * - A hint is removed only when its target has the version or a newer one, when its target no longer owns the row's
 *   slot, or when late-hints.ts has applied or discarded it. A loose hint, whose version is not known to be chosen, may
 *   be the only copy of an eventual write. If its target has lost the slot, it is first stored again for the slot's
 *   current replicas.
 * - If a hint cannot be written, `keep` returns false.
 * - The timer that checks whether targets are reachable runs only while some target has hints, or awaits anti-entropy
 *   because a hint for it could not be stored.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { PacedQueue } from '../../background/paced-queue.ts';
import { latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Found, lookup, type Batch, type Store } from '../../engine/store.ts';
import { monotonicMs, tickEnd, type Env, type Timer } from '../../env/env.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { HintCore, type HintEffect, type HintEvent, type HintLimits } from './hint-core.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer } from '../register/replica-message.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';
import {
  compareVersions,
  readVersion,
  VERSION_BYTES,
  writeVersion,
  type Version,
} from '../../keyspace/versions/version.ts';

/** How often this node checks whether the replicas for which it stores hints are reachable. */
const REACH_INTERVAL_MS = 100;

/** The number of stored hints that are loaded in one tick of the event loop at startup. */
const LOADED_PER_TICK = 2_000;

/** The most hints that `hasUpTo` scans. The number is limited because the scan blocks the event loop. */
const MAX_SCANNED = 20_000;

export const HINT_PREFIX = localKey('hint:');
const NAME_AT = HINT_PREFIX.length + 4;
const VALUE_HEADER = VERSION_BYTES + 1;

export interface HintsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly store: Store;
  /** If given, hints are written through this function instead of `store.write`. */
  readonly write?: (batch: Batch) => void;
  readonly view: Pick<ClusterView, 'topology' | 'replicas' | 'isHealthy' | 'onTopology'>;
  /**
   * Sends a hint to a replica, at a lower priority than client traffic. Calls `answered` once, with `unable` on a
   * timeout.
   */
  send(to: MemberId, request: AcceptRequest<Uint8Array>, answered: (answer: ReplicaAnswer<Uint8Array>) => void): void;
  /** Makes a no-op write of the row. */
  settle(row: RowName): void;
  /**
   * Handles the hint of an eventual write that the replica `target` has refused as too old. The write is applied under
   * a new version, unless the row has a later write (late-hints.ts). Calls `done` once, with true if the hint may be
   * removed.
   */
  bring(target: MemberId, hint: LateHint, done: (isDone: boolean) => void): void;
  readonly limits?: Partial<HintLimits>;
}

/** The hint of an eventual write that a replica has refused, because the replica has promised a higher ballot. */
export interface LateHint {
  readonly row: RowName;
  readonly version: Version;
  readonly state: Uint8Array | undefined;
}

export class Hints {
  private readonly env: HintsOptions['env'];
  private readonly store: Store;
  private readonly writeBatch: (batch: Batch) => void;
  private readonly view: HintsOptions['view'];
  private readonly send: HintsOptions['send'];
  private readonly settle: (row: RowName) => void;
  private readonly bring: HintsOptions['bring'];
  private readonly core: HintCore;
  private readonly deliveries: PacedQueue;
  private readonly batch: Batch;
  private readonly found = new Found();
  private readonly targets = new Map<MemberId, boolean>();
  /**
   * The members for which hints are stored and which may have lost slots in a topology change. Their hints of eventual
   * writes may have to go to the new replicas instead.
   */
  private readonly displaced = new Set<MemberId>();
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();
  private readonly stop: () => void;
  /** Totals since this node started. */
  readonly counts = { kept: 0, delivered: 0, redirected: 0, dropped: 0, settled: 0 };

  constructor(options: HintsOptions) {
    this.env = options.env;
    this.store = options.store;
    this.writeBatch = options.write ?? ((batch) => void this.store.write(batch));
    this.view = options.view;
    this.send = (to, request, answered) => options.send(to, request, answered);
    this.settle = (row) => options.settle(row);
    this.bring = (target, hint, done) => options.bring(target, hint, done);
    this.core = new HintCore(options.limits);
    this.deliveries = new PacedQueue(options.env, { name: 'hints', priority: 'high' });
    this.batch = options.store.newBatch();
    this.stop = options.view.onTopology(() => this.follow());
  }

  /** Loads the hints that an earlier run stored. Rejects with an `EngineError` if a read fails. */
  async load(): Promise<void> {
    const upper = HINT_PREFIX.slice();
    upper[upper.length - 1] = (upper.at(-1) ?? 0) + 1;
    const cursor = this.store.cursor({ lower: HINT_PREFIX, upper });
    try {
      for (let count = 1; !this.life.isOver; count++) {
        const step = cursor.next();
        if (step === lookup.ABSENT) break;
        if (step === lookup.MISS) await cursor.load();
        else this.take(cursor.key, cursor.value);
        if (count % LOADED_PER_TICK === 0) await tickEnd(this.env.timers);
      }
    } finally {
      cursor.close();
    }
    this.follow();
  }

  private take(key: Uint8Array, value: Uint8Array): void {
    if (key.length <= NAME_AT || value.length < VALUE_HEADER) return;
    const target = readU32(key, HINT_PREFIX.length);
    const row = latin1(key, NAME_AT);
    const bytes = value.length - VALUE_HEADER;
    const loose = ((value[VERSION_BYTES] as number) & LOOSE) !== 0;
    this.watch(target);
    this.step({ kind: 'found', target, row, version: readVersion(value, 0), bytes, loose });
  }

  /**
   * Stores a hint for the replica `target`, which missed this version of the row, unless a newer hint exists. `loose`
   * means that the version is not known to be chosen. Returns false if the hint cannot be stored. A stored hint is
   * durable as soon as all of the engine's writes so far are durable.
   */
  keep(target: MemberId, row: RowName, version: Version, state: Uint8Array | undefined, loose = false): boolean {
    if (this.store.refusal !== undefined || this.life.isOver) {
      this.counts.dropped++;
      return false;
    }
    // Do not overwrite the hint of an eventual write, which may be its only copy, with an older value. That could
    // happen because a repair gives an old value a new version. So compare the version at which the value in `state`
    // was last modified.
    const waiting = loose ? undefined : this.core.looseVersion(target, row);
    if (waiting !== undefined && compareVersions(modifiedOf(state), waiting) < 0) return false;
    this.watch(target);
    const hint: HintToKeep = { kind: 'keep', target, row, version, bytes: state?.length ?? 0, loose };
    const isWritten = this.step(hint, state);
    const isKept = isWritten && this.core.isKept(target, row, version);
    if (isKept) this.counts.kept++;
    return isKept;
  }

  /**
   * Returns the version of the hint for `target` and `row` if that version is not known to be chosen, as with an
   * eventual write. Returns undefined for any other hint, or if there is none.
   */
  looseVersion(target: MemberId, row: RowName): Version | undefined {
    return this.core.looseVersion(target, row);
  }

  /** Returns the number of hints stored for the replica `target`. */
  count(target: MemberId): number {
    return this.core.count(target);
  }

  /** Returns whether the target is reachable but keeps refusing hints, for example because its disk is full. */
  isRefusing(target: MemberId): boolean {
    return this.core.isRefusing(target);
  }

  /**
   * Returns whether any hint for a row in these slots has a version at or below this stamp. If there are too many hints
   * to scan, it returns true.
   */
  hasUpTo(stamp: number, slots: readonly SlotRange[]): boolean {
    const isAmong = (slot: number): boolean => slots.some(({ from, end }) => from <= slot && slot < end);
    return (
      this.waiting > MAX_SCANNED || this.core.some((row, version) => version.stamp <= stamp && isAmong(slotOfRow(row)))
    );
  }

  /**
   * Counts the keys with an eventual write that must be delivered before this node is removed: a reachable replica lacks
   * it, or all replicas do. A hint for a replica that is down does not count if another replica has the write.
   */
  undelivered(): number {
    const rows = new Set<RowName>();
    this.core.some((row) => {
      const replicas = this.replicasOf(row);
      const lacking = replicas.filter((id) => this.core.looseVersion(id, row) !== undefined);
      const isDisplaced = (id: MemberId): boolean =>
        !replicas.includes(id) && this.core.looseVersion(id, row) !== undefined;
      const isOwed = lacking.length === replicas.length || lacking.some((id) => this.view.isHealthy(id));
      if (isOwed || [...this.displaced].some(isDisplaced)) rows.add(row);
      return false;
    });
    return rows.size;
  }

  /** The number of hints stored for all targets. */
  get waiting(): number {
    let waiting = 0;
    for (const target of this.targets.keys()) waiting += this.core.count(target);
    return waiting;
  }

  /**
   * Records that anti-entropy has compared the replica `target`, which makes up for hints that this node had no room to
   * store.
   */
  caughtUp(target: MemberId): void {
    if (!this.core.isComplete(target)) this.step({ kind: 'repaired', target });
  }

  /** Returns the figures for INFO. */
  metrics(): Readonly<Record<string, number>> {
    const incomplete = [...this.targets.keys()].filter((target) => !this.core.isComplete(target)).length;
    return { ...this.counts, waiting: this.waiting, bytes: this.core.bytes, incompleteTargets: incomplete };
  }

  /** Stops delivery. The hints stay on disk for the next start. */
  close(): void {
    this.life.end();
    this.deliveries.clear();
    this.stop();
  }

  // --- effects -----------------------------------------------------------------------------------------------------

  /**
   * Passes an event to the state machine (hint-core.ts) and carries out its effects. For a `keep` event, `state` is the
   * row's state to store in the hint. Returns false if the write to the engine failed.
   */
  private step(event: HintEvent, state?: Uint8Array): boolean {
    if (this.life.isOver) return false;
    const effects = this.core.step(event, monotonicMs(this.env.clock));
    const { batch } = this;
    batch.clear();
    for (const effect of effects) {
      if (effect.kind === 'remove') batch.delete(keyOf(effect.target, effect.row));
      else if (effect.kind === 'store' && event.kind === 'keep') {
        batch.put(keyOf(effect.target, effect.row), valueOf(effect.version, state, event.loose));
      }
    }
    const isWritten = batch.count === 0 || this.write();
    for (const effect of effects) this.carryOut(effect);
    return isWritten;
  }

  /**
   * Writes the batch, and returns false on failure. After a failure, a hint that was to be stored is lost, and a hint
   * that was to be removed is delivered again after a restart.
   */
  private write(): boolean {
    try {
      this.writeBatch(this.batch);
      return true;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      this.counts.dropped++;
      return false;
    }
  }

  private carryOut(effect: HintEffect): void {
    switch (effect.kind) {
      case 'deliver':
        this.deliveries.add(() => this.deliver(effect.target, effect.row, effect.version));
        break;
      case 'redirect':
        this.redirect(effect.target, effect.row, effect.version);
        break;
      case 'settle':
        this.counts.settled++;
        this.settle(effect.row);
        break;
      case 'incomplete':
        this.env.log.warn('hint storage is full; anti-entropy will repair the member when it is reachable', {
          member: effect.target,
        });
        break;
      case 'store':
      case 'remove':
        break;
    }
  }

  private deliver(target: MemberId, row: RowName, version: Version): void {
    if (!this.isReplica(target, row)) {
      this.redirect(target, row, version);
      return;
    }
    const answered = (answer: ReplicaAnswer<Uint8Array>): void => {
      // The state machine now takes the target for unreachable, so the next check must tell it otherwise. If this were
      // noted any earlier, a check could come in between, and the hints would wait for ever.
      if (answer.kind === 'unsent') this.targets.set(target, false);
      this.step({ kind: 'answer', target, row, version, answer });
    };
    this.read(target, row, (stored) => {
      if (stored === undefined || stored === 'refused') {
        this.later(() => answered(stored === undefined ? ACCEPTED : REFUSED));
        return;
      }
      // The stored hint may be newer than `version`, which the state machine asked to deliver. Then the newer hint is
      // sent now, and the state machine, which does not know that, sends it once more later. That is harmless.
      const { version: ballot, state: value } = stored;
      let isAsking = true;
      this.send(target, { kind: 'accept', row, ballot, value, next: ballot }, (answer) => {
        if (answer.kind === 'accepted' || answer.kind === 'conflict') this.counts.delivered++;
        if (answer.kind === 'conflict' && stored.loose) {
          const hint = { row, version: ballot, state: value };
          this.bring(target, hint, (isDone) => this.later(() => answered(isDone ? ACCEPTED : REFUSED)));
          return;
        }
        if (isAsking) this.later(() => answered(answer));
        else answered(answer);
      });
      isAsking = false;
    });
  }

  /**
   * Handles a hint for a member that is no longer a replica of the row. If the hint may be the only copy of its write
   * (`loose`), it is stored again for the row's current replicas. Any other hint is just removed.
   */
  private redirect(target: MemberId, row: RowName, version: Version): void {
    this.read(target, row, (stored) => {
      let answer: ReplicaAnswer<Uint8Array> = ACCEPTED;
      if (stored === 'refused') answer = REFUSED;
      else if (stored?.loose === true) {
        const replicas = this.replicasOf(row).filter((replica) => replica !== target);
        this.counts.redirected++;
        for (const replica of replicas) {
          if (!this.keep(replica, row, stored.version, stored.state, true)) answer = REFUSED;
        }
        if (replicas.length === 0) answer = REFUSED;
      }
      this.later(() => this.step({ kind: 'answer', target, row, version, answer }));
    });
  }

  /** Reads a stored hint. `then` gets undefined if there is none, and 'refused' if the read fails. */
  read(target: MemberId, row: RowName, then: (stored: StoredHint | 'refused' | undefined) => void): void {
    const key = keyOf(target, row);
    const { found } = this;
    let outcome;
    try {
      outcome = this.store.get(key, key.length, found);
    } catch (error) {
      if (!isStorageError(error)) throw error;
      then('refused');
      return;
    }
    if (outcome === lookup.MISS) {
      this.store.fetch(key).then(
        () => this.read(target, row, then),
        () => then('refused'),
      );
      return;
    }
    if (outcome === lookup.ABSENT || found.end - found.start < VALUE_HEADER) {
      then(undefined);
      return;
    }
    const flags = found.bytes[found.start + VERSION_BYTES] as number;
    then({
      version: readVersion(found.bytes, found.start),
      state: (flags & HAS_STATE) === 0 ? undefined : found.bytes.slice(found.start + VALUE_HEADER, found.end),
      loose: (flags & LOOSE) !== 0,
    });
  }

  /**
   * Defers `run` to the end of the tick, so that the hint state machine is not re-entered while its effects are being
   * carried out.
   */
  private later(run: () => void): void {
    this.env.timers.atTickEnd(run);
  }

  private replicasOf(row: RowName): MemberId[] {
    return this.view.topology === undefined ? [] : distinctReplicas(this.view.replicas(slotOfRow(row)));
  }

  private isReplica(target: MemberId, row: RowName): boolean {
    return this.replicasOf(row).includes(target);
  }

  // --- targets -----------------------------------------------------------------------------------------------------

  private watch(target: MemberId): void {
    if (!this.targets.has(target)) this.targets.set(target, false);
    if (this.timer !== undefined || this.life.isOver) return;
    this.timer = this.life.after(this.env.timers, REACH_INTERVAL_MS, () => this.checkTargets());
  }

  private checkTargets(): void {
    this.timer = undefined;
    this.step({ kind: 'wake' });
    this.displace();
    for (const [target, wasReachable] of this.targets) {
      const reachable = this.view.isHealthy(target);
      if (reachable !== wasReachable) {
        this.targets.set(target, reachable);
        this.step({ kind: reachable ? 'reachable' : 'unreachable', target });
      }
      if (this.core.count(target) === 0 && reachable && this.core.isComplete(target)) this.forget(target);
    }
    if (this.targets.size === 0 || this.life.isOver) return;
    this.timer = this.life.after(this.env.timers, REACH_INTERVAL_MS, () => this.checkTargets());
  }

  /** Stops checking the reachability of a replica that has no hints left. The next hint for it restarts the checks. */
  private forget(target: MemberId): void {
    this.targets.delete(target);
    this.step({ kind: 'unreachable', target });
  }

  /** Handles a new topology, in which members for which hints are stored may have left or lost slots. */
  private follow(): void {
    for (const target of this.targets.keys()) this.displaced.add(target);
    this.displace();
  }

  private displace(): void {
    const { topology } = this.view;
    if (topology === undefined || this.displaced.size === 0) return;
    for (const target of this.displaced) {
      const isMember = topology.members.some((member) => member.id === target);
      if (!isMember && this.core.looseCount(target) === 0) {
        this.targets.delete(target);
        this.displaced.delete(target);
        this.step({ kind: 'gone', target });
        continue;
      }
      this.step({ kind: 'displaced', target, owns: (row) => isMember && this.isReplica(target, row) });
      if (isMember && this.core.onTheWay(target) === 0) this.displaced.delete(target);
    }
  }
}

export interface StoredHint {
  readonly version: Version;
  readonly state: Uint8Array | undefined;
  readonly loose: boolean;
}

type HintToKeep = Extract<HintEvent, { kind: 'keep' }>;

const HAS_STATE = 1;
const LOOSE = 2;
const ACCEPTED = { kind: 'accepted' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;

/** Returns the write in a stored record if it is the hint of an eventual write. `state` is a view into `value`. */
export function looseHintIn(key: Uint8Array, value: Uint8Array): { row: RowName; state: Uint8Array } | undefined {
  if (key.length <= NAME_AT || value[VERSION_BYTES] !== (HAS_STATE | LOOSE)) return undefined;
  return { row: latin1(key, NAME_AT), state: value.subarray(VALUE_HEADER) };
}

function keyOf(target: MemberId, row: RowName): Uint8Array {
  const key = Buffer.allocUnsafe(NAME_AT + row.length);
  key.set(HINT_PREFIX);
  writeU32(key, HINT_PREFIX.length, target);
  key.write(row, NAME_AT, 'latin1');
  return key;
}

function valueOf(version: Version, state: Uint8Array | undefined, loose: boolean): Uint8Array {
  const value = new Uint8Array(VALUE_HEADER + (state?.length ?? 0));
  writeVersion(value, 0, version);
  value[VERSION_BYTES] = (state === undefined ? 0 : HAS_STATE) | (loose ? LOOSE : 0);
  if (state !== undefined) value.set(state, VALUE_HEADER);
  return value;
}
