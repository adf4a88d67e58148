/** Connects anti-entropy (repl/repair/) and the tombstone purge (repl/purge/) to the rest of the node. */

import { latin1, utf8 } from '../util/bytes.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Engine } from '../engine/engine.ts';
import { EngineError } from '../engine/engine-error.ts';
import { type Env, monotonicMs } from '../env/env.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Hints } from '../repl/handoff/hints.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import type { AskMember } from '../repl/reads/row-lists.ts';
import { AntiEntropy } from '../repl/repair/anti-entropy.ts';
import { encodeOwed, OwedRows } from '../repl/repair/owed-rows.ts';
import type { SlotRange } from '../repl/replica/slot-list.ts';
import { ownsAll } from '../repl/replica/replica-endpoint.ts';
import { DamagedTables } from '../repl/recovery/damaged-tables.ts';
import { GoneRows } from '../repl/purge/gone-rows.ts';
import { decodePurgeRequest, encodeFloors, Purge } from '../repl/purge/purge.ts';
import { PurgeSteps } from '../repl/purge/purge-steps.ts';
import { SharedFlush } from '../repl/purge/shared-flush.ts';
import { PurgeWatermarks } from '../repl/purge/purge-watermarks.ts';
import { visitRows } from '../repl/replica/slot-walk.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { LateHints } from '../repl/handoff/late-hints.ts';
import { HashTrees } from '../repl/replica/hash-trees.ts';
import { RowDeficit } from '../repl/repair/row-deficit.ts';
import { decodeTreeRequest, encodeTreeRequest, TreeAnswers, type TreeRequest } from '../repl/repair/tree-answers.ts';
import { TreeBuilder } from '../repl/repair/tree-builder.ts';
import type { RepairControl, RepairReport } from '../repl/repair/repair-control.ts';
import { RANGE_SLOTS } from '../repl/repair/range-table.ts';
import { WeakWrites } from '../repl/purge/weak-writes.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

const TREE_TIMEOUT_MS = 5_000;
const LACKING_TIMEOUT_MS = 2_000;

export interface NodeRepairOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly coordinator: Coordinator;
  readonly hints: Hints;
  readonly replica: Replica;
  readonly state: KeyspaceState;
  readonly ask: AskMember;
  readonly ledger: Ledger;
  /** Whether pending writes to keys with siblings hold back a purge of these slots up to `floor`. */
  hasPendingWrites(floor: number, slots: readonly SlotRange[]): boolean;
  /** The topology epoch that a node last reported, or 0 if it has reported none. */
  epochOf(name: string): number;
  /** Called when these slots have lost records. This node must not vote on them until it has recovered them. */
  lost(slots: readonly number[]): void;
  /** Called when all lost records have been recovered. */
  regained(): void;
}

export class NodeRepair implements RepairControl {
  private readonly options: NodeRepairOptions;
  readonly entropy: AntiEntropy;
  private readonly owed: OwedRows;
  private readonly deficit: RowDeficit;
  readonly trees: HashTrees;
  private readonly treeAnswers: TreeAnswers;
  private readonly builder: TreeBuilder;
  private readonly floors: PurgeWatermarks;
  private readonly gone: GoneRows;
  readonly weakWrites: WeakWrites;
  readonly purge: Purge;
  private readonly purgeSteps: PurgeSteps;
  readonly flushes: SharedFlush;
  readonly damage: DamagedTables;
  readonly late: LateHints;

  constructor(options: NodeRepairOptions) {
    const { env, engine, keeper, coordinator, hints, replica, state, ask } = options;
    this.options = options;
    const versionAt = (at: MemberId, row: RowName, told: (version: Version | undefined) => void): void =>
      coordinator.deliver(at, { kind: 'read', row, digest: true }, priority.REPAIR, (answer) =>
        told(answer.kind === 'held' ? answer.version : undefined),
      );
    this.entropy = new AntiEntropy({
      env,
      view: keeper,
      values: engine,
      ask,
      askTrees: (replica, request) => this.askTrees(replica, request),
      versionAt,
      writeNoOp: (row, done) => coordinator.repairByNoOpWrite(row, done),
      hintsBetween: (member) => Math.max(hints.count(member), this.owed.of(member)),
      writeDelayMs: () => engine.writeDelayMs,
      takesWrites: (member) => (member === keeper.self ? engine.refusal === undefined : !hints.isRefusing(member)),
      caughtUp: (member) => hints.caughtUp(member),
    });
    this.owed = new OwedRows({
      timers: env.timers,
      view: keeper,
      ask: (member, answered) => {
        const request = { method: busMethod.LACKING, payload: new Uint8Array(0), epoch: keeper.epoch };
        ask(member, { ...request, timeoutMs: LACKING_TIMEOUT_MS }, answered);
      },
    });
    this.deficit = new RowDeficit({
      timers: env.timers,
      view: keeper,
      ask,
      slots: () => this.entropy.unverifiedSlots,
    });
    const trees = (this.trees = new HashTrees(state));
    const walk = { store: engine, state, timers: env.timers };
    const writeDelayMs = (): number => engine.writeDelayMs;
    this.treeAnswers = new TreeAnswers({ trees, walk });
    const isThere = (slot: number): boolean => replica.isThere(slot);
    this.builder = new TreeBuilder({ env, view: keeper, walk, trees, isThere, writeDelayMs });
    state.listen(trees);
    const isFilling = (slot: number): boolean => replica.isFilling(slot);
    const flushes = (this.flushes = new SharedFlush({ env, store: engine }));
    this.gone = new GoneRows({
      env,
      store: engine,
      state,
      trees,
      isFilling,
      endLock: (row, lock) => coordinator.endLock?.(row, lock),
      flush: () => flushes.flush(),
    });
    this.floors = new PurgeWatermarks({ inForce: state.floors, values: engine });
    this.purgeSteps = new PurgeSteps({
      env,
      view: keeper,
      replica,
      floors: this.floors,
      trees,
      gone: this.gone,
      hasHints: (floor, slots) => hints.hasUpTo(floor, slots) || options.hasPendingWrites(floor, slots),
      isBehind: () => this.owed.total > 0 || (coordinator.copies?.lacking ?? 0) > 0,
      flush: () => flushes.flush(),
    });
    const weakWrites = (this.weakWrites = new WeakWrites({ timers: env.timers, coordinator }));
    this.purge = new Purge({
      env,
      weakWrites,
      epochOf: (member) => options.epochOf(keeper.nameOf(member)),
      view: keeper,
      trees,
      ask,
      askSelf: (request) => this.answerTrees(request, keeper.epoch),
      versionAt: (at, row) => new Promise((told) => versionAt(at, row, told)),
      rowsIn: (slot) => state.counts.ofSlot(slot),
      floorOf: (slot) => this.floorOf(slot),
      stepHere: (request) => this.purgeSteps.take(request, keeper.epoch),
    });
    this.late = new LateHints({
      env,
      weakWrites,
      ledger: options.ledger,
      coordinator,
      ask,
      view: keeper,
      floorOf: (slot) => this.floorOf(slot),
    });
    this.damage = new DamagedTables({
      env,
      store: engine,
      state,
      view: keeper,
      replica,
      lost: (slots) => options.lost(slots),
      regained: () => options.regained(),
      lostHints: () => this.entropy.suspectAll(),
    });
    this.follow();
    keeper.onTopology(() => this.follow());
    coordinator.repairMetrics = () => this.metrics();
  }

  /** Registers the bus methods and starts the background work. Call it before the bus listens. */
  async start(): Promise<void> {
    const { calls, engine, keeper, hints } = this.options;
    await this.trees.load(engine, engine);
    calls.serve(busMethod.LACKING, ({ from }, answer) => {
      const asker = keeper.topology?.members.find(({ identity }) => identity === from)?.id ?? 0;
      answer(encodeOwed(Math.max(hints.count(asker), this.entropy.lackingAt(asker))));
    });
    calls.serve(busMethod.TREE, ({ message }, answer) => {
      void this.answerTrees(decodeTreeRequest(message.payload), message.epoch).then((told) => {
        if (told === undefined)
          answer(utf8('this node cannot serve the Merkle trees of these slots now'), METHOD_FAILED);
        else answer(told);
      });
    });
    calls.serve(busMethod.PURGE, ({ message }, answer) => {
      const request = decodePurgeRequest(message.payload);
      if (request.step !== 'floors')
        void this.purgeSteps.take(request, message.epoch).then((told) => answer(Uint8Array.of(told)));
      else if (message.epoch === keeper.epoch) answer(encodeFloors(this.options.state.floors, request.slots));
      else answer(utf8('this node has a different topology epoch'), METHOD_FAILED);
    });
    await this.entropy.start();
    void this.builder.run();
    void this.purge.run();
    void this.damage.run();
  }

  private follow(): void {
    const { keeper } = this.options;
    this.trees.follow(keeper.isShared);
    this.floors.follow(keeper.clusterId);
  }

  /** Returns the slot's purge watermark at this node. */
  floorOf(slot: number): number {
    return this.options.state.floors[slot] as number;
  }

  /** Returns whether a purge forbids a hint of this version, because the row's tombstone may already be removed. */
  isFenced(row: RowName, { stamp }: Version): boolean {
    return this.floors.isFenced(slotOfRow(row), stamp);
  }

  /** Calls `see` for each of this node's rows in a slot. Rejects with an `EngineError` if a read fails. */
  async visit(slot: number, see: (row: RowName, version: Version) => void): Promise<void> {
    const { engine, state, env } = this.options;
    await visitRows({ store: engine, state, timers: env.timers }, slot, (key, { stamp, actor }) => {
      see(latin1(key), { stamp, actor });
      return true;
    });
  }

  /** Adopts the purge watermarks that other replicas reported for slots that this node has recovered. */
  adoptFloors(floors: ReadonlyMap<number, number>): Promise<void> {
    return this.purgeSteps.adopt(floors);
  }

  /** Sends a TREE request. Resolves to undefined if the replica cannot answer now, or its release has no trees. */
  askTrees(to: MemberId, request: TreeRequest): Promise<Uint8Array | undefined> {
    const { keeper, ask } = this.options;
    const { epoch } = keeper;
    if (to === keeper.self) return this.answerTrees(request, epoch);
    const asked = { method: busMethod.TREE, payload: encodeTreeRequest(request), epoch, timeoutMs: TREE_TIMEOUT_MS };
    return new Promise((resolve) => ask(to, asked, (answered) => resolve(answered?.slice())));
  }

  /** Resolves to undefined if this node does not serve the slots in this epoch, or cannot read them. */
  private async answerTrees(request: TreeRequest, epoch: number): Promise<Uint8Array | undefined> {
    const { engine, keeper, replica } = this.options;
    const slots = request.kind === 'rows' ? [{ from: request.slot, end: request.slot + 1 }] : request.slots;
    const isOurs = (): boolean => ownsAll(replica, keeper.topology, slots, epoch);
    if (!isOurs()) return undefined;
    const sequence = engine.lastSequence;
    try {
      const told = await this.treeAnswers.answer(request);
      await new Promise<void>((resolve) => replica.whenDurable(sequence, resolve));
      return isOurs() ? told : undefined;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      return undefined;
    }
  }

  /** Stores the Merkle trees for the next start. Call it after the last write of a row. */
  async save(stop: number): Promise<void> {
    const { engine } = this.options;
    if (engine.refusal !== undefined) return;
    // If this fails, the next run rebuilds the trees.
    await this.trees.save(engine, engine, stop).catch(() => undefined);
  }

  /** The number of this node's slots whose Merkle trees are not built yet. */
  get missingTrees(): number {
    return this.builder.missing;
  }

  /** Builds the slot's Merkle tree now, if it is missing. Also resolves if the tree cannot be built. */
  async know(slot: number): Promise<void> {
    if (!this.trees.isKnown(slot) && this.options.replica.isThere(slot)) await this.builder.build(slot);
  }

  /** Schedules a comparison for a member that may have missed writes in these slots. */
  suspect(target: MemberId, slots: readonly number[]): void {
    this.entropy.suspect(target, slots);
  }

  async close(): Promise<void> {
    this.owed.close();
    this.deficit.close();
    this.builder.close();
    this.purge.close();
    this.weakWrites.close();
    this.damage.close();
    this.gone.close();
    await this.entropy.close();
  }

  /** The number of rows that this node is known to lack. It is at least 1 while the node may lack others. */
  get rowsToCopy(): number {
    const { entropy, owed, deficit, options } = this;
    // These counts overlap, so they are not added up.
    const known = Math.max(entropy.lackingHere, owed.total, options.coordinator.copies?.lacking ?? 0);
    return known === 0 ? 0 : Math.max(known, deficit.total);
  }

  // --- KV.REPAIR -----------------------------------------------------------------------------------------------------

  report(): RepairReport {
    const { entropy, gone, purge, options } = this;
    const { ranges } = entropy;
    const { env, keeper } = options;
    const nowMs = monotonicMs(env.clock);
    const { progress } = ranges;
    const elapsedMs = nowMs - (progress?.sinceMs ?? nowMs);
    return {
      isPaused: entropy.isPaused,
      oldestMs: entropy.oldestMs,
      asked:
        progress === undefined
          ? undefined
          : {
              done: progress.done,
              total: progress.total,
              elapsedMs,
              leftMs: progress.done === 0 ? undefined : (elapsedMs / progress.done) * (progress.total - progress.done),
            },
      rowsDiffered: ranges.counts.rowsDiffered,
      rowsBrought: entropy.counts.rowsBrought,
      rowsPurged: gone.removedRows,
      purgeWaitsFor: purge.waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
      ranges: ranges
        .status((id) => keeper.isHealthy(id))
        .map(({ from, comparedMs, rowsDiffered, waitsFor }) => ({
          slots: { from, end: from + RANGE_SLOTS },
          ageMs: comparedMs === undefined ? undefined : nowMs - comparedMs,
          rowsDiffered,
          waitsFor: waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
        })),
    };
  }

  begin(slots: readonly SlotRange[]): void {
    this.entropy.request(slots);
  }

  cancel(): void {
    this.entropy.ranges.cancelRequest();
  }

  pause(isPaused: boolean): void {
    this.entropy.pause(isPaused);
  }

  metrics(): Readonly<Record<string, number>> {
    const { rowsToCopy, entropy } = this;
    const { slotsToCompare, counts } = entropy;
    return {
      rowsToCopy,
      slotsToCompare,
      ...counts,
      hintsWaiting: this.options.hints.waiting,
      comparisonAgeSeconds: Math.floor(entropy.oldestMs / 1000),
      rowsDiffered: entropy.ranges.counts.rowsDiffered,
      rowsPurged: this.gone.removedRows,
      treesToBuild: this.missingTrees,
      tablesHealed: this.damage.healed,
      // 0 means that the purge waits for no member.
      purgeWaitsForMember: this.purge.waitsFor[0]?.member ?? 0,
    };
  }
}
