/**
 * Recovers the slots of a replica that may have lost writes, after a power failure, a rollback of its data directory or
 * a loss of records (node/boot.ts). The replica votes on none of these slots until it has fetched their rows from the
 * other replicas. For each batch of slots with the same replicas:
 *
 * 1. Raise: the other replicas promise at least what this replica ever promised, and so refuse all older ballots.
 * 2. Journals: this replica fetches the open journals with their pending entries (repl/replica/journal-recovery.ts).
 * 3. List: the other replicas list their rows.
 * 4. Read: this replica fetches each row of which another replica has a newer version. It then votes again.
 *
 * No step needs a vote, so replicas that are all recovering do not wait for each other.
 *
 * Enough of the current replicas must answer and, during a move, enough of the incoming ones. It is enough if all other
 * replicas answer. It is also enough if every quorum that included this replica includes a replica that answers and is
 * not recovering itself. For n replicas and quorums of q, that takes n − q + 1 answers. With three replicas, either
 * rule requires both other replicas. A node whose data directory was rolled back to an older copy need not wait for an
 * unreachable replica that took part in no write since the copy was made (wiring/rollback/rollback-check.ts).
 *
 * Why no chosen version is lost: take a version that was chosen with this replica's vote. Recovery asks at least one
 * other member of that quorum. If that member accepted the version before it promised in step 1, it lists the version.
 * Otherwise it will never accept the version, because the version's ballot is below that promise. The promise is this
 * replica's clock ceiling (hlc.ts), a persisted upper bound on every ballot that this replica accepted.
 *
 * Versions that are not known to be chosen may be copied too, because no ballot is left that could choose another value
 * without having seen them. If all replicas have lost a write, it stays lost, as `appendfsync everysec` allows.
 *
 * Tombstones are eventually purged (purge/purge.ts), so a row that no other replica has may be one whose deletion this
 * replica has lost. Each replica reports its purge watermark (`floor`), a timestamp up to which all replicas had the
 * same rows. If no other replica has a row whose version is at or below that watermark, the row must have been deleted
 * and purged, so this replica deletes it too.
 *
 * After `kvorum repair` or a damaged SSTable (damaged-tables.ts) has lost records, the records beside a row's head may
 * be missing or outdated without any sign: elements, a long string, or the record derived from a flush marker. Such
 * rows are fetched again even if the versions are equal. A version that no other replica has is kept, unless a part of
 * it is found to be missing. An incomplete version is discarded, because every later write would build on it and no
 * other replica could ever copy it.
 *
 * The messages are defined in replica/recall-message.ts.
 *
 * Invariants:
 * - A slot's recovery ends only if its replicas have not changed since they were asked, and only once everything that
 *   was fetched is durable here.
 * - An unfinished recovery starts over after a restart, because the persistent flag `boot` stays set.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { maxOf } from '../../util/arrays.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas, sameMembers } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { sleep, type Env } from '../../env/env.ts';
import { type JournalCopy, journalCopy, rowsToJudge } from '../replica/journal-recovery.ts';
import { decodeAnswer } from '../register/replica-codec.ts';
import { isJournalRow, journalRowOf, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import {
  ceilingVersion,
  compareVersions,
  equalVersions,
  maxVersion,
  type Version,
} from '../../keyspace/versions/version.ts';
import type { Replica } from '../replica/replica.ts';
import {
  decodeHomes,
  decodeRaised,
  type Raised,
  type RecallRequest,
  RECALL,
  RECALL_HELD,
} from '../replica/recall-message.ts';
import { deletedRowState } from '../../keyspace/state/row-state.ts';
import { ANY_DATABASE, listOf, encodeListRequest, slotRanges, type SlotRange } from '../replica/slot-list.ts';
import type { Peers } from '../../cluster/peers.ts';
import { assert } from '../../util/assert.ts';
import { FIRST_HOMES } from '../replica/wide-homes.ts';

/**
 * `BOOT` is the name under which the engine persists the reason why this node must recover its slots (node/boot.ts).
 * `LOST_RECORDS` is that reason after `kvorum repair` has dropped damaged records.
 */
export const BOOT = 'boot';
export const LOST_RECORDS = 'lost records';

/** The number of slots that are recovered together. */
const BATCH_SLOTS = 1_024;

const LIST_ROWS = 1_024;

/** The number of rows that are fetched concurrently. */
const READ_WINDOW = 32;

const TIMEOUT_MS = 2_000;

export interface RecoveryOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'replicas'>;
  readonly replica: Pick<Replica, 'isBlocked' | 'isUndecided' | 'isThere' | 'recall' | 'journals' | 'whenAllDurable'>;
  /** A ballot that is at least as high as every promise that this node made before it restarted. */
  readonly promisedBefore: Version;
  /** The lost promises of a restored snapshot are bounded only by the present time, so a recovery waits for that. */
  knowsTime?(): boolean;
  /** Whether `kvorum repair` has dropped damaged records from this node's data directory. */
  readonly hasLostRecords: boolean;
  /** Whether the member is unreachable and is known to have taken part in no write that this node has lost. */
  isExcused?(member: MemberId): boolean;
  /** Calls `see` for each local row of a slot. Rejects with an `EngineError`. */
  visit?(slot: number, see: (row: RowName, version: Version) => void): Promise<void>;
  /**
   * Stores the purge watermarks that the other replicas have reported, by slot. A watermark is the timestamp up to
   * which a slot's tombstones may have been purged.
   */
  adoptFloors?(floors: ReadonlyMap<number, number>): Promise<void>;
  /**
   * Rebuilds the key counts and expiry indexes of slots that lost records to a damaged SSTable while the node ran. It
   * is called after the slots are recovered and before this node votes on them again. Rejects with an `EngineError`.
   */
  complete?(slots: readonly number[]): Promise<void>;
  readonly peers: Pick<Peers, 'ask'>;
}

interface Batch {
  /** Identifies the batch's set of replicas. All batches with the same replicas have the same name. */
  readonly name: string;
  readonly replicas: Replicas;
  readonly slots: number[];
}

/**
 * Another replica from which rows are recovered, and the bus method with which it is asked. The method is RECALL_HELD,
 * or RECALL if the replica has not reported its open journals (replica/recall-message.ts).
 */
interface Source {
  readonly id: MemberId;
  readonly method: typeof RECALL;
}

/** One attempt to recover a batch of slots. */
interface Attempt {
  readonly epoch: number;
  readonly sources: readonly Source[];
  /** The journals that have been fetched or are being fetched, by home slot. */
  readonly journals: Map<number, Promise<boolean>>;
  /** How many fetched rows are not yet durable here. */
  restoring: number;
}

export class SlotRecovery {
  private readonly options: RecoveryOptions;
  private readonly life = new Lifetime();
  private running: Promise<void> | undefined = undefined;
  private promisedBefore: Version;
  /** Has a 1 for each slot that has lost records while this process ran, until it is recovered. */
  private readonly losing = new Uint8Array(SLOT_COUNT);
  /**
   * How often this process has lost records to a damaged SSTable (`lost`). If this number changes during an attempt to
   * recover a batch of slots, the attempt must start over.
   */
  private losses = 0;
  /**
   * The rows that have been fetched in full since this node last lost records. They are known to be complete, so they
   * need not be fetched from a further replica.
   */
  private readonly renewed = new Set<RowName>();
  /** The number of rows that recovery has written since the process started. */
  restored = 0;

  constructor(options: RecoveryOptions) {
    this.options = options;
    this.promisedBefore = options.promisedBefore;
  }

  /**
   * Records that these slots have lost records while this process ran. `promised` must be at least every ballot that this
   * node has promised for them.
   */
  lost(slots: readonly number[], promised: Version): void {
    this.mayHavePromised(promised);
    for (const slot of slots) this.losing[slot] = 1;
    this.losses++;
    this.renewed.clear();
  }

  /** Raises the bound of the promises that this node has lost. A batch that is under way then starts again. */
  mayHavePromised(ballot: Version): void {
    this.promisedBefore = maxVersion(this.promisedBefore, ballot);
  }

  /**
   * Recovers all slots that need it. Resolves when no slot is left to recover. After `close`, the returned `Promise`
   * never resolves.
   */
  run(): Promise<void> {
    this.running ??= this.recoverAll().finally(() => {
      this.running = undefined;
    });
    return this.running;
  }

  private async recoverAll(): Promise<void> {
    const { replica, env } = this.options;
    while (!this.life.isOver && (replica.isUndecided || replica.recall.recoveringSlots > 0)) {
      const hasProgressed = this.options.knowsTime?.() !== false && (await this.recoverSome());
      if (!hasProgressed && !this.life.isOver) await sleep(env.timers, retryMs.CATCH_UP);
    }
    // If the node is shutting down, never resolve: the caller would record the interrupted recovery as complete.
    if (this.life.isOver) await new Promise<void>(() => undefined);
  }

  /** Makes one attempt to recover each batch of slots. Returns false if no batch was recovered. */
  private async recoverSome(): Promise<boolean> {
    let isAnyDone = false;
    const postponed = new Set<string>();
    const { view } = this.options;
    const planned = view.topology;
    const hasMoved = (slot: number): boolean => view.topology?.slots[slot]?.since !== planned?.slots[slot]?.since;
    for (const batch of this.batches()) {
      // A batch must not be recovered from replicas that its slots have left since the batches were made.
      if (this.life.isOver || batch.slots.some(hasMoved)) break;
      if (postponed.has(batch.name)) continue;
      if (await this.recover(batch)) isAnyDone = true;
      // This batch has failed, and one of its slots may store the journal of a wide lease. That lease can keep
      // committing writes until the other replicas have raised their promises for that slot. The writes may change any
      // slot with the same replicas, so the other batches with these replicas must wait.
      else if (batch.slots.some((slot) => this.mayBeHome(slot))) postponed.add(batch.name);
    }
    return isAnyDone;
  }

  private mayBeHome(slot: number): boolean {
    const { homes, spans } = this.options.replica.journals;
    return homes.has(slot) || spans.at(slot) !== undefined;
  }

  close(): void {
    this.life.end();
  }

  /** Returns the slots that can be recovered now, in batches with the same replicas. */
  private batches(): Batch[] {
    const { view, replica } = this.options;
    const { topology } = view;
    if (topology === undefined) return [];
    const open = new Map<string, Batch>();
    const batches: Batch[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!replica.recall.isSlotRecovering(slot) || replica.isBlocked(slot)) continue;
      const replicas = topology.slots[slot]?.replicas as Replicas;
      const name = `${replicas.current.join()}>${replicas.incoming.join()}`;
      let batch = open.get(name);
      if (batch === undefined || batch.slots.length === BATCH_SLOTS) {
        open.set(name, (batch = { name, replicas, slots: [] }));
        batches.push(batch);
      }
      batch.slots.push(slot);
    }
    return batches;
  }

  /** Makes one attempt to recover a batch of slots. Returns false if the batch has to start over. */
  private async recover({ replicas, slots }: Batch): Promise<boolean> {
    const { view, replica } = this.options;
    const { topology, self } = view;
    if (topology === undefined) return false;
    const { epoch } = topology;
    const { losses, promisedBefore } = this;
    const since = slots.map((slot) => topology.slots[slot]?.since);
    const sets = [replicas.current, replicas.incoming].filter((set) => set.includes(self));
    const others = [...new Set(sets.flat())].filter((id) => id !== self);
    const ranges = slotRanges(slots);
    const raised = await Promise.all(others.map((id) => this.raise(id, ranges, epoch)));
    const answered = new Map(others.map((id, at) => [id, raised[at]]));
    const trusted = (id: MemberId): boolean | undefined => answered.get(id)?.isTrusted;
    // Recovery may skip an unreachable member only after a rollback of the data directory. It may not do so if records
    // were lost while this process ran.
    const isExcused = (id: MemberId): boolean => losses === 0 && this.options.isExcused?.(id) === true;
    if (!sets.every((set) => isEnough(set, self, trusted) || isEnoughWithout(set, self, trusted, isExcused)))
      return false;
    const promised = others.filter((id) => answered.get(id) !== undefined);
    const attempt = await this.recallJournals(promised, { replicas, slots }, epoch);
    if (attempt === undefined) return false;
    const listed = new Set<RowName>();
    const copied = await Promise.all(attempt.sources.map((source) => this.copyFrom(source, ranges, attempt, listed)));
    if (copied.includes(false)) return false;
    const floors = new Map<number, number>();
    for (const [at, slot] of slots.entries()) {
      const floor = maxOf(
        raised.map((each) => each?.floors[at] ?? 0),
        0,
      );
      if (floor > 0) floors.set(slot, floor);
    }
    if (!(await this.dropGone(floors, listed)) || !(await this.completed(slots))) return false;
    const now = view.topology;
    const isSame = slots.every((slot, at) => now?.slots[slot]?.since === since[at]);
    if (!isSame || this.life.isOver || losses !== this.losses) return false;
    // The other replicas must have promised all that this one may have lost.
    if (promisedBefore !== this.promisedBefore) return false;
    assert(attempt.restoring === 0, 'a recovery ends only once every fetched row is durable');
    for (const slot of slots) this.losing[slot] = 0;
    replica.recall.markRecovered(slots);
    return true;
  }

  private async completed(slots: readonly number[]): Promise<boolean> {
    const { complete, env } = this.options;
    try {
      await complete?.(slots.filter((slot) => this.losing[slot] === 1));
      return true;
    } catch (error) {
      env.log.warn('failed to rebuild the key counts and expiry indexes of recovered slots; retrying', {
        reason: String(error),
      });
      return false;
    }
  }

  /**
   * Asks another replica to refuse, in these slots, all ballots that this node may have accepted before it lost writes.
   * The replica does so by promising `promisedBefore`. Returns undefined if it has not promised.
   */
  private async raise(to: MemberId, slots: readonly SlotRange[], epoch: number): Promise<Raised | undefined> {
    const { promisedBefore: version } = this;
    const ask = (floors: boolean): Promise<Uint8Array | undefined> =>
      this.ask({ id: to, method: RECALL }, { kind: 'raise', version, slots, floors }, epoch);
    let answer = await ask(true);
    if (answer === undefined) {
      const plain = await ask(false);
      // Older releases reject the request that asks for purge watermarks, hence the second request without them. But
      // the first request may just have timed out, so if the replica answers now, it is asked for the watermarks once
      // more.
      answer = plain === undefined ? undefined : ((await ask(true)) ?? plain);
    }
    return decodeRaised(answer);
  }

  /**
   * Fetches the journals of the leases that are open on these slots at the given members. This must happen before the
   * members list their rows. A chosen entry is then either still in the fetched journal, or already in the listed rows.
   * Returns undefined if the batch has to start over.
   */
  private async recallJournals(
    members: readonly MemberId[],
    { replicas, slots }: Omit<Batch, 'name'>,
    epoch: number,
  ): Promise<Attempt | undefined> {
    const { view, replica } = this.options;
    const request = { kind: 'journals', slots: slotRanges(slots) } as const;
    const answers = await Promise.all(members.map((id) => this.ask({ id, method: RECALL_HELD }, request, epoch)));
    const sources = members.map((id, at) => ({
      id,
      method: answers[at] === undefined ? RECALL : RECALL_HELD,
    }));
    const attempt: Attempt = { epoch, sources, journals: new Map(), restoring: 0 };
    for (const home of new Set(answers.flatMap((answer) => (answer === undefined ? [] : decodeHomes(answer))))) {
      if (!slots.includes(home)) {
        // A journal that is stored in a slot outside this batch belongs to a wide lease. It concerns this batch only if
        // its home slot has the same replicas as the batch.
        if (!sameMembers(view.replicas(home).current, replicas.current) || !replica.isThere(home)) continue;
        // Batches wait only for lower slots, and so never for each other.
        if (replica.recall.isSlotRecovering(home) && slots.every((slot) => slot > home && slot >= FIRST_HOMES))
          return undefined;
      }
      if (!(await this.recallJournal(home, attempt))) return undefined;
    }
    return attempt;
  }

  private recallJournal(home: number, attempt: Attempt): Promise<boolean> {
    let recalled = attempt.journals.get(home);
    if (recalled === undefined) attempt.journals.set(home, (recalled = this.mergeJournal(home, attempt)));
    return recalled;
  }

  private async mergeJournal(home: number, attempt: Attempt): Promise<boolean> {
    const { replica } = this.options;
    const row = journalRowOf(home);
    const answers = await Promise.all(this.replicasAmong(attempt, row).map((from) => this.read(from, row, attempt)));
    const copies: JournalCopy[] = [];
    for (const reply of answers) {
      if (reply?.kind !== 'held') return false;
      copies.push(journalCopy(reply.version, reply.value));
    }
    if (copies.some(({ journal }) => journal?.isWide === true)) {
      await replica.journals.homes.add(home).catch(() => undefined);
      if (!replica.journals.homes.has(home)) return false;
    }
    const own = { entry: replica.journals.unwritableEntries().get(home) };
    const rows = [...rowsToJudge([...copies, own])].filter((each) => replica.recall.isSlotRecovering(slotOfRow(each)));
    for (const from of attempt.sources) {
      const owned = rows.filter((each) => this.replicasAmong(attempt, each).includes(from));
      if (!(await inWindows(owned, (each) => this.copyRow(from, each, undefined, attempt)))) return false;
    }
    const isRestored = await replica.recall.restoreJournal(home, copies, {
      anew: this.hasLostRecords(row),
      isWritten: (id, each) => replica.journals.has(home, id) && !replica.journals.isPending(slotOfRow(each), each),
    });
    if (isRestored) await new Promise<void>((resolve) => replica.whenAllDurable(resolve));
    return isRestored;
  }

  private replicasAmong({ sources }: Attempt, row: RowName): readonly Source[] {
    const replicas = distinctReplicas(this.options.view.replicas(slotOfRow(row)));
    return sources.filter(({ id }) => replicas.includes(id));
  }

  private hasLostRecords(row: RowName): boolean {
    return this.options.hasLostRecords || this.losing[slotOfRow(row)] === 1;
  }

  /**
   * Deletes the local rows that the other replicas have deleted and purged. Such a row is in no other replica's list,
   * and its version is at or below its slot's purge watermark in `floors`. Returns false if the caller must try again.
   */
  private async dropGone(floors: ReadonlyMap<number, number>, listed: ReadonlySet<RowName>): Promise<boolean> {
    const { replica, visit, adoptFloors, env } = this.options;
    if (floors.size === 0 || visit === undefined) return true;
    try {
      for (const [slot, floor] of floors) {
        const gone: RowName[] = [];
        await visit(slot, (row, { stamp }) => {
          if (stamp <= floor && !listed.has(row)) gone.push(row);
        });
        const version = ceilingVersion(floor);
        for (const row of gone) {
          if (this.life.isOver || !(await replica.recall.restore(row, version, deletedRowState(version)))) return false;
        }
      }
      await adoptFloors?.(floors);
      return true;
    } catch (error) {
      env.log.warn('failed to delete keys that the other replicas have already purged; retrying', {
        reason: String(error),
      });
      return false;
    }
  }

  /** Fetches every row of which this member holds a newer version. */
  private async copyFrom(
    from: Source,
    slots: readonly SlotRange[],
    attempt: Attempt,
    listed: Set<RowName>,
  ): Promise<boolean> {
    const { env } = this.options;
    let after: RowName | undefined;
    for (;;) {
      const request = encodeListRequest({ slots, database: ANY_DATABASE, deleted: true, limit: LIST_ROWS, after });
      const answer = await this.ask(from, { kind: 'list', request }, attempt.epoch);
      const list = this.life.isOver ? undefined : listOf(answer, from.id, env.log);
      if (list === undefined) return false;
      for (const { name } of list.rows) listed.add(name);
      if (!(await inWindows(list.rows, ({ name, version }) => this.copyRow(from, name, version, attempt))))
        return false;
      after = list.rows.at(-1)?.name;
      if (list.complete) return true;
      if (after === undefined) return false;
    }
  }

  /**
   * Fetches the row from the replica `from` if `version`, which that replica has listed, is newer than the local
   * version. If `version` is undefined, the row is always fetched. Returns false if the batch has to start over.
   */
  private async copyRow(from: Source, row: RowName, version: Version | undefined, attempt: Attempt): Promise<boolean> {
    const { replica, env } = this.options;
    const hasLostRecords = this.hasLostRecords(row);
    const held = await replica.recall.held(row);
    if (held === undefined) return false;
    if (isJournalRow(row)) {
      const isSame = version !== undefined && equalVersions(held.version, version) && !hasLostRecords;
      return isSame || (await this.recallJournal(slotOfRow(row), attempt));
    }
    const order = version === undefined ? -1 : compareVersions(held.version, version);
    const isRenewal = order >= 0 && held.hasSeparateRecords && hasLostRecords && !this.renewed.has(row);
    if (order >= 0 && !isRenewal) return true;
    const reply = await this.read(from, row, attempt);
    if (reply === undefined) return false;
    if (isRenewal && reply.kind === 'unable' && reply.reason === 'amnesia') {
      env.log.error('cannot check a key for lost data, because its copy at another replica is damaged too', {
        from: from.id,
        row,
      });
      return true;
    }
    if (reply.kind !== 'held') return false;
    attempt.restoring++;
    const isRestored = await replica.recall.restore(row, reply.version, reply.value, isRenewal);
    attempt.restoring--;
    if (!isRestored) return false;
    if (version === undefined && compareVersions(reply.version, held.version) <= 0) return true;
    this.restored++;
    if (hasLostRecords && order <= 0) this.renewed.add(row);
    return true;
  }

  private async read(from: Source, row: RowName, { epoch }: Attempt): Promise<ReplicaAnswer<Uint8Array> | undefined> {
    const answer = await this.ask(from, { kind: 'read', row }, epoch);
    return answer === undefined || this.life.isOver ? undefined : decodeAnswer(answer);
  }

  private ask({ id, method }: Source, request: RecallRequest, epoch: number): Promise<Uint8Array | undefined> {
    return this.options.peers.ask(id, method, request, { epoch, timeoutMs: TIMEOUT_MS });
  }
}

/** Runs `step` on all items, `READ_WINDOW` of them concurrently. Stops and returns false once a step has failed. */
async function inWindows<T>(items: readonly T[], step: (item: T) => Promise<boolean>): Promise<boolean> {
  for (let at = 0; at < items.length; at += READ_WINDOW) {
    if ((await Promise.all(items.slice(at, at + READ_WINDOW).map(step))).includes(false)) return false;
  }
  return true;
}

/**
 * Whether enough of the replicas in `set` have answered for the node `self` to recover. It is enough if all others have
 * answered. It is also enough if every quorum that included `self` includes a replica that has answered and is not
 * recovering. `trusted` returns true for such a replica, false for one that is recovering itself, and undefined for one
 * that did not answer.
 */
export function isEnough(
  set: readonly MemberId[],
  self: MemberId,
  trusted: (id: MemberId) => boolean | undefined,
): boolean {
  const others = set.filter((id) => id !== self);
  if (others.every((id) => trusted(id) !== undefined)) return true;
  const quorum = Math.floor(set.length / 2) + 1;
  return others.filter((id) => trusted(id) === true).length >= set.length - quorum + 1;
}

/**
 * Whether recovery can proceed without some replicas. Each replica that is silent or recovering must be excused, which
 * means that it took part in no write that this node has lost. The remaining replicas must form a quorum with `self`.
 */
function isEnoughWithout(
  set: readonly MemberId[],
  self: MemberId,
  trusted: (id: MemberId) => boolean | undefined,
  isExcused: (id: MemberId) => boolean,
): boolean {
  const missing = set.filter((id) => id !== self && trusted(id) !== true);
  return missing.every(isExcused) && 2 * missing.length < set.length;
}
