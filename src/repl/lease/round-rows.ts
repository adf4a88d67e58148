/**
 * The rows as one run of a round sees them: the leaseholder's stored rows, with the round's writes on top. The writes
 * exist only here until the round is chosen, so nothing else can see them, and a round that fails needs no undoing.
 *
 * Invariant: commands neither read nor write a row that a two-phase commit has locked.
 */

import { Miss } from '../../keyspace/rows/miss.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { isDelta, isLockedState, lockOfState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { assert, must } from '../../util/assert.ts';
import { type RowTask, runTasks } from '../coordinator/row-tasks.ts';
import { mayWake } from '../feeds/row-interest.ts';
import type { ProposedRun } from '../lineage/edge-recorder.ts';
import type { Held } from '../register/register-deps.ts';
import type { Writes } from '../register/row-writes.ts';

/** A round starts no further command after running for this long, or after writing this much. */
const MAX_MS = 10;
const MAX_BYTES = 1 << 20;
const NO_TASKS: readonly RowTask[] = [];

/** Why commands cannot have a row: it is outside the lease, locked, or not in memory. */
export type Obstacle = 'outside' | 'locked' | 'cold';

export interface RoundRowsDeps {
  /** The slot that stores the journal. */
  readonly home: number;
  covers(slot: number): boolean;
  /** Returns this node's copy of the row, or undefined if it must be loaded from disk first. */
  held(row: RowName): Held<Uint8Array> | undefined;
  load(row: RowName): Promise<void>;
  /** Expands a delta of a large collection into the row's full state. */
  whole(row: RowName, state: Uint8Array): Uint8Array;
  /** Has a two-phase commit's lock resolved if its node is late, or does not remove it soon. */
  watchLock(row: RowName, lock: RowLock): void;
  lockWaitMs(): number;
  /** Whether a replica of the slot is unhealthy, and no move relies on the slot's no-op writes. */
  mayPutOffRepair(slot: number): boolean;
  nowMs(): number;
}

export class RoundRows {
  readonly deps: RoundRowsDeps;
  /** The version that the written rows get. */
  readonly version: Version;
  readonly writes = new Map<RowName, Uint8Array | undefined>();
  /** The rows of commands on which blocked clients must be woken. A register write does that itself. */
  readonly waking = new Set<RowName>();
  /** How many writes of commands have met another client's. */
  contended = 0;
  private readonly stored = new Map<RowName, Held<Uint8Array>>();
  private tasks: Map<RowName, readonly RowTask[]> | undefined = undefined;
  private readonly overlapping: Writes | undefined;
  private readonly untilMs: number;
  private bytes = 0;

  /** `overlapping` are the writes of the round that was in flight when this round's work arrived. */
  constructor(deps: RoundRowsDeps, version: Version, overlapping: Writes | undefined) {
    this.deps = deps;
    this.version = version;
    this.overlapping = overlapping;
    this.untilMs = deps.nowMs() + MAX_MS;
  }

  get isFull(): boolean {
    return this.bytes > MAX_BYTES || this.deps.nowMs() >= this.untilMs;
  }

  read(row: RowName): { readonly value: Uint8Array | undefined } | Obstacle {
    if (this.writes.has(row)) return { value: this.writes.get(row) };
    if (!this.deps.covers(slotOfRow(row))) return 'outside';
    const held = this.storedOf(row);
    if (held === undefined) return 'cold';
    if (!isLockedState(held.value)) return held;
    this.deps.watchLock(row, lockOfState(held.value));
    return 'locked';
  }

  /** Requires: `read` has returned the row. */
  write(row: RowName, state: Uint8Array | undefined): void {
    const before = must(this.stored.get(row), 'a command reads a row before it writes it').value;
    assert(!isLockedState(before), 'a leased command never writes a row that a transaction has locked');
    if (this.overlapping?.has(row) === true) this.contended++;
    this.bytes += (state?.length ?? 0) - (this.writes.get(row)?.length ?? 0);
    this.writes.set(row, state);
    if (mayWake(before, state)) this.waking.add(row);
    else this.waking.delete(row);
  }

  /**
   * Runs the register writes of one row, such as the steps of a two-phase commit, after all commands. Returns the row's
   * version after the round. Throws `Miss`.
   */
  change(row: RowName, tasks: readonly RowTask[]): Version {
    const { deps, writes, version } = this;
    const held = this.storedOf(row);
    if (held === undefined) throw new Miss(() => deps.load(row));
    const before = writes.has(row) ? writes.get(row) : held.value;
    const { value: after } = runTasks(tasks, before, version, (state) => deps.whole(row, state));
    // A no-op write is meant to repair replicas that disagree, so its row goes into the entry even if it is unchanged.
    // A large collection (a delta) is left out while any replica is unhealthy. A replica with an outdated copy of the
    // collection would refuse the whole entry, and without the unhealthy replica there might be no majority.
    // A fence takes that risk as a client's write does, because a client waits for the row's new version.
    const isRepair = tasks.some(
      ({ looks, isFence }) =>
        looks === true && (isFence === true || !isDelta(after) || !deps.mayPutOffRepair(slotOfRow(row))),
    );
    if (after !== before || isRepair) writes.set(row, after);
    (this.tasks ??= new Map()).set(row, tasks);
    return writes.has(row) ? version : held.version;
  }

  /** One edge for each row keeps its lineage whole, for the writes that were forwarded to its register. */
  edges(): ProposedRun[] {
    const { writes, version: ballot } = this;
    const runs: ProposedRun[] = [];
    for (const [row, { value }] of this.stored) {
      const tasks = this.tasks?.get(row) ?? NO_TASKS;
      const after = writes.has(row) ? writes.get(row) : value;
      if (after !== value || tasks !== NO_TASKS) runs.push({ row, ballot, parent: modifiedOf(value), after, tasks });
    }
    return runs;
  }

  private storedOf(row: RowName): Held<Uint8Array> | undefined {
    const held = this.stored.get(row) ?? this.deps.held(row);
    if (held !== undefined) this.stored.set(row, held);
    return held;
  }
}
