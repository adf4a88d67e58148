/** The part of a node that has all owners hold the same rows: repl/repair/, wired to the rest of the node. */

import { latin1, utf8 } from '../util/bytes.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import { distinctOwners } from '../cluster/owners.ts';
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
import { type SlotRange, slotRanges } from '../repl/owner/slot-list.ts';
import { ownsAll } from '../repl/owner/owner-endpoint.ts';
import { DamagedTables } from '../repl/recovery/damaged-tables.ts';
import { FreedSpace } from '../repl/purge/freed-space.ts';
import { GoneRows } from '../repl/purge/gone-rows.ts';
import {
  decodePurgeRequest,
  encodeFloors,
  Purge,
  type PurgeRequest,
  type StepAnswer,
  stepAnswer,
} from '../repl/purge/purge.ts';
import { SharedFlush } from '../repl/purge/shared-flush.ts';
import { SlotFloors } from '../repl/purge/slot-floors.ts';
import { visitRows } from '../repl/owner/slot-walk.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { ceilingVersion, type Version } from '../keyspace/versions/version.ts';
import { LateHints } from '../repl/handoff/late-hints.ts';
import { HashTrees } from '../repl/owner/hash-trees.ts';
import { RowDeficit } from '../repl/repair/row-deficit.ts';
import { decodeTreeRequest, encodeTreeRequest, TreeAnswers, type TreeRequest } from '../repl/repair/tree-answers.ts';
import { TreeBuilder } from '../repl/repair/tree-builder.ts';
import type { RepairControl, RepairReport } from '../repl/repair/repair-control.ts';
import { RANGE_SLOTS, TreeComparison } from '../repl/repair/tree-comparison.ts';
import { WeakWrites } from '../repl/purge/weak-writes.ts';
import type { Owner } from '../repl/owner/owner.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

const TREE_TIMEOUT_MS = 5_000;

export interface NodeRepairOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly coordinator: Coordinator;
  readonly hints: Hints;
  readonly owner: Owner;
  readonly state: KeyspaceState;
  readonly ask: AskMember;
  readonly ledger: Ledger;
  /** The epoch that a node has last told of; 0: none. */
  epochOf(name: string): number;
  /** These slots have lost records: this node votes on none of them until it has got them back. */
  lost(slots: readonly number[]): void;
  /** Nothing is missing any more. */
  regained(): void;
}

export class NodeRepair implements RepairControl {
  private readonly options: NodeRepairOptions;
  private readonly entropy: AntiEntropy;
  private readonly owed: OwedRows;
  private readonly deficit: RowDeficit;
  readonly trees: HashTrees;
  private readonly treeAnswers: TreeAnswers;
  private readonly builder: TreeBuilder;
  readonly comparison: TreeComparison;
  private readonly floors: SlotFloors;
  private readonly gone: GoneRows;
  private readonly space: FreedSpace;
  readonly weakWrites: WeakWrites;
  readonly purge: Purge;
  readonly flushes: SharedFlush;
  readonly damage: DamagedTables;
  readonly late: LateHints;

  constructor(options: NodeRepairOptions) {
    const { env, engine, keeper, calls, coordinator, hints, owner, state, ask } = options;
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
      askTrees: (owner, request) => this.askTrees(owner, request),
      versionAt,
      bringTogether: (row, done) => coordinator.bringTogether(row, done),
      hintsBetween: (member) => Math.max(hints.count(member), this.owed.of(member)),
      writeDelayMs: () => engine.writeDelayMs,
      takesWrites: (member) => (member === keeper.self ? engine.refusal === undefined : !hints.isRefusing(member)),
      caughtUp: (member) => hints.caughtUp(member),
    });
    this.owed = new OwedRows({
      timers: env.timers,
      view: keeper,
      ask: (member, answered) =>
        calls.ask(keeper.nameOf(member), { method: busMethod.LACKING, payload: new Uint8Array(0) }, answered),
    });
    this.deficit = new RowDeficit({
      timers: env.timers,
      view: keeper,
      ask,
      slots: () => this.entropy.slotsInQuestion,
    });
    const trees = (this.trees = new HashTrees(state));
    const walk = { store: engine, state, timers: env.timers };
    const writeDelayMs = (): number => engine.writeDelayMs;
    this.treeAnswers = new TreeAnswers({ trees, walk });
    const isThere = (slot: number): boolean => owner.isThere(slot);
    this.builder = new TreeBuilder({ env, view: keeper, walk, trees, isThere, writeDelayMs });
    this.comparison = new TreeComparison({
      env,
      view: keeper,
      askTrees: (owner, request) => this.askTrees(owner, request),
      found: (lacking) => this.entropy.found(lacking),
      lacking: () => this.entropy.lackingRows,
      writeDelayMs,
    });
    state.listen(trees);
    const isFilling = (slot: number): boolean => coordinator.copies?.isBehind(slot) === true;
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
    this.space = new FreedSpace({
      env,
      store: engine,
      tableBytes: () => engine.metrics()['tables_bytes'] ?? 0,
      rows: () => ({
        live: state.counts.databases.reduce((sum, database) => sum + state.counts.total(database), 0),
        deleted: trees.deletedRows,
      }),
    });
    this.floors = new SlotFloors({ inForce: state.floors, values: engine });
    const weakWrites = (this.weakWrites = new WeakWrites({ timers: env.timers, coordinator }));
    this.purge = new Purge({
      env,
      weakWrites,
      epochOf: (member) => options.epochOf(keeper.nameOf(member)),
      view: keeper,
      trees,
      ask,
      askSelf: (request) => this.tellOfTrees(request, keeper.epoch),
      versionAt: (at, row) => new Promise((told) => versionAt(at, row, told)),
      rowsIn: (slot) => state.counts.ofSlot(slot),
      floorOf: (slot) => this.floorOf(slot),
      stepHere: (request) => this.takeStep(request, keeper.epoch),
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
      owner,
      lost: (slots) => options.lost(slots),
      regained: () => options.regained(),
      lostHints: () => this.entropy.suspectAll(),
    });
    this.follow();
    keeper.onTopology(() => this.follow());
    coordinator.repairMetrics = () => this.metrics();
  }

  /** Registers its method on the bus, and begins. To be called before the bus listens. */
  async start(): Promise<void> {
    const { calls, engine, keeper, hints } = this.options;
    await this.trees.load(engine, engine);
    calls.serve(busMethod.LACKING, ({ from }, answer) => {
      const asker = keeper.topology?.members.find(({ identity }) => identity === from)?.id ?? 0;
      answer(encodeOwed(Math.max(hints.count(asker), this.entropy.lackingAt(asker))));
    });
    calls.serve(busMethod.TREE, ({ message }, answer) => {
      void this.tellOfTrees(decodeTreeRequest(message.payload), message.epoch).then((told) => {
        if (told === undefined) answer(utf8('it cannot tell that now'), METHOD_FAILED);
        else answer(told);
      });
    });
    calls.serve(busMethod.PURGE, ({ message }, answer) => {
      const request = decodePurgeRequest(message.payload);
      if (request.step !== 'floors')
        void this.takeStep(request, message.epoch).then((told) => answer(Uint8Array.of(told)));
      else if (message.epoch === keeper.epoch) answer(encodeFloors(this.options.state.floors, request.slots));
      else answer(utf8('it serves with another document'), METHOD_FAILED);
    });
    await this.entropy.start();
    void this.builder.run();
    void this.comparison.run();
    void this.purge.run();
    void this.space.run();
    void this.damage.run();
  }

  private follow(): void {
    const { keeper } = this.options;
    this.trees.follow(keeper.isShared);
    this.floors.follow(keeper.clusterId);
  }

  /** A step of a purge at this node, which may own none of the slots; see purge.ts. */
  private async takeStep({ step, floor, slots }: PurgeRequest, epoch: number): Promise<StepAnswer> {
    const { keeper, owner, hints } = this.options;
    if (keeper.epoch !== epoch) return stepAnswer.NOT_NOW;
    // All of them have the same owners.
    const isOwned = slots.some(({ from }) => distinctOwners(keeper.owners(from)).includes(keeper.self));
    const isOurs = (): boolean => !isOwned || ownsAll(owner, keeper.topology, slots, epoch);
    if (!isOurs()) return stepAnswer.NOT_NOW;
    try {
      if (step === 'fence') {
        this.floors.fence(slots, floor);
        if (hints.hasUpTo(floor, slots)) return stepAnswer.HAS_HINTS;
        if (!(await this.refuse(slots, floor, isOwned))) return stepAnswer.NOT_NOW;
      } else if (step === 'purge') {
        if (!(await this.floors.enforce(slots, floor))) return stepAnswer.NOT_NOW;
        if (!isOwned) return stepAnswer.DONE;
        for (const { from, end } of slots) for (let slot = from; slot < end; slot++) this.trees.upset(slot);
        this.gone.add(slots);
      } else if (!this.floors.hasAgreed(slots, floor)) {
        // What was found to be the same everywhere must not be lost in a power failure.
        if (isOwned) await this.flushes.flush();
        if (isOurs()) await this.floors.agree(slots, floor);
      }
      return isOurs() ? stepAnswer.DONE : stepAnswer.NOT_NOW;
    } catch (error) {
      this.options.env.log.warn('deleted rows cannot be removed now', { reason: String(error) });
      return stepAnswer.NOT_NOW;
    }
  }

  /** Refuses ballots up to this stamp from now on. False: not yet. */
  private async refuse(slots: readonly SlotRange[], floor: number, isOwned: boolean): Promise<boolean> {
    const { owner, coordinator } = this.options;
    if (!owner.refuseUpTo(slots, ceilingVersion(floor))) return false;
    if (!isOwned) return true;
    const isBehind = this.owed.total > 0 || (coordinator.copies?.lacking ?? 0) > 0;
    return !isBehind && (await owner.journals.fence(slots, ceilingVersion(floor)));
  }

  /** The floor in force here: see purge.ts. */
  floorOf(slot: number): number {
    return this.options.state.floors[slot] as number;
  }

  /** Whether a hint of this version comes too late: its row may be gone already. */
  isFenced(row: RowName, { stamp }: Version): boolean {
    return this.floors.isFenced(slotOfRow(row), stamp);
  }

  /** Shows this node's rows of a slot. Rejects with an `EngineError`. */
  async visit(slot: number, see: (row: RowName, version: Version) => void): Promise<void> {
    const { engine, state, env } = this.options;
    await visitRows({ store: engine, state, timers: env.timers }, slot, (key, { stamp, actor }) => {
      see(latin1(key), { stamp, actor });
      return true;
    });
  }

  /** The floors of slots that this node has got back from their other owners, who told them. */
  async adoptFloors(floors: ReadonlyMap<number, number>): Promise<void> {
    const byFloor = new Map<number, number[]>();
    for (const [slot, floor] of floors) {
      const slots = byFloor.get(floor);
      if (slots === undefined) byFloor.set(floor, [slot]);
      else slots.push(slot);
    }
    for (const [floor, slots] of byFloor) {
      const ranges = slotRanges(slots.sort((a, b) => a - b));
      await this.floors.agree(ranges, floor);
      await this.floors.enforce(ranges, floor);
      for (const slot of slots) this.trees.upset(slot);
    }
  }

  /** What an owner tells of its hash trees; undefined: nothing now, or it is of a release without them. */
  askTrees(to: MemberId, request: TreeRequest): Promise<Uint8Array | undefined> {
    const { keeper, ask } = this.options;
    const { epoch } = keeper;
    if (to === keeper.self) return this.tellOfTrees(request, epoch);
    const asked = { method: busMethod.TREE, payload: encodeTreeRequest(request), epoch, timeoutMs: TREE_TIMEOUT_MS };
    return new Promise((resolve) => ask(to, asked, (answered) => resolve(answered?.slice())));
  }

  /** undefined: this node does not answer for the slots in this epoch, or cannot read them. */
  private async tellOfTrees(request: TreeRequest, epoch: number): Promise<Uint8Array | undefined> {
    const { engine, keeper, owner } = this.options;
    const slots = request.kind === 'rows' ? [{ from: request.slot, end: request.slot + 1 }] : request.slots;
    const isOurs = (): boolean => ownsAll(owner, keeper.topology, slots, epoch);
    if (!isOurs()) return undefined;
    const sequence = engine.lastSequence;
    try {
      const told = await this.treeAnswers.answer(request);
      await new Promise<void>((resolve) => owner.whenDurable(sequence, resolve));
      return isOurs() ? told : undefined;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      return undefined;
    }
  }

  /** Keeps the hash trees for the next start. To be called when no row is written any more. */
  async save(stop: number): Promise<void> {
    const { engine } = this.options;
    if (engine.refusal !== undefined) return;
    // Without them the next run builds them again.
    await this.trees.save(engine, engine, stop).catch(() => undefined);
  }

  /** Slots of this node whose hash trees are still to be built. */
  get missingTrees(): number {
    return this.builder.missing;
  }

  /** Somebody needs the hashes of this slot. Settles when they are known, or cannot be. */
  async know(slot: number): Promise<void> {
    if (!this.trees.isKnown(slot) && this.options.owner.isThere(slot)) await this.builder.build(slot);
  }

  /** As in `AntiEntropy`. */
  suspect(target: MemberId, slots: readonly number[]): void {
    this.entropy.suspect(target, slots);
  }

  async close(): Promise<void> {
    this.owed.close();
    this.deficit.close();
    this.builder.close();
    this.comparison.close();
    this.purge.close();
    this.weakWrites.close();
    this.space.close();
    this.damage.close();
    this.gone.close();
    await this.entropy.close();
  }

  /** Rows that this node lacks, as far as anybody knows; at least 1 while somebody may have others. */
  get rowsToCopy(): number {
    const { entropy, owed, deficit, options } = this;
    // The same row may be counted in several ways.
    const known = Math.max(entropy.lackingHere, owed.total, options.coordinator.copies?.lacking ?? 0);
    return known === 0 ? 0 : Math.max(known, deficit.total);
  }

  // --- KV.REPAIR -----------------------------------------------------------------------------------------------------

  report(): RepairReport {
    const { comparison, entropy, gone, purge, options } = this;
    const { env, keeper } = options;
    const nowMs = monotonicMs(env.clock);
    const { progress } = comparison;
    const elapsedMs = nowMs - (progress?.sinceMs ?? nowMs);
    return {
      isPaused: comparison.isPaused,
      oldestMs: comparison.oldestMs,
      asked:
        progress === undefined
          ? undefined
          : {
              done: progress.done,
              total: progress.total,
              elapsedMs,
              leftMs: progress.done === 0 ? undefined : (elapsedMs / progress.done) * (progress.total - progress.done),
            },
      rowsDiffered: comparison.counts.rowsDiffered,
      rowsBrought: entropy.counts.rowsBrought,
      rowsPurged: gone.removedRows,
      purgeWaitsFor: purge.waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
      ranges: comparison.status().map(({ from, comparedMs, rowsDiffered, waitsFor }) => ({
        slots: { from, end: from + RANGE_SLOTS },
        ageMs: comparedMs === undefined ? undefined : nowMs - comparedMs,
        rowsDiffered,
        waitsFor: waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
      })),
    };
  }

  begin(slots: readonly SlotRange[]): void {
    this.comparison.start(slots.flatMap(({ from, end }) => Array.from({ length: end - from }, (_, i) => from + i)));
  }

  cancel(): void {
    this.comparison.cancel();
  }

  pause(isPaused: boolean): void {
    this.comparison.isPaused = isPaused;
  }

  metrics(): Readonly<Record<string, number>> {
    const { rowsToCopy, entropy } = this;
    const { slotsToCompare, counts } = entropy;
    const { comparison } = this;
    return {
      rowsToCopy,
      slotsToCompare,
      ...counts,
      hintsWaiting: this.options.hints.waiting,
      comparisonAgeSeconds: Math.floor(comparison.oldestMs / 1000),
      rowsDiffered: comparison.counts.rowsDiffered,
      rowsPurged: this.gone.removedRows,
      treesToBuild: this.missingTrees,
      tablesHealed: this.damage.healed,
      // 0: nobody.
      purgeWaitsForMember: this.purge.waitsFor[0]?.member ?? 0,
    };
  }
}
