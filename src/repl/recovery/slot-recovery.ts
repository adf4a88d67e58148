/**
 * An owner that may have forgotten writes (the machine stopped before everything was on disk, or a repair has lost
 * records: node/boot.ts) votes on none of its slots until it has got them back from the other owners.
 *
 * ```
 * suspect ─▶ raise:     the others promise at least what this owner ever promised, and take nothing older any more
 *         ─▶ journals:  those that are open, with their pending entries (owner/journal-recall.ts)
 *         ─▶ list:      the rows that they hold
 *         ─▶ read:      where theirs is newer ─▶ written here ─▶ trusted again
 * ```
 *
 * No step needs a vote, so owners that are all recovering do not wait for each other.
 *
 * Who is asked, in each set of owners that this one belongs to (the current ones and, during a move, the incoming
 * ones): all others; or enough that are not suspect themselves that every quorum this one was part of has one of
 * them: of n owners with quorums of q, that is n − q + 1. With three owners both are the same. An older copy of a data directory
 * need not wait for an unreachable owner that had no part in any write since the copy was made (node/run-check.ts).
 *
 * Why nothing chosen is lost: take a version chosen with this owner's vote. Either another owner that is asked took
 * it before it promised, and so lists it; or it will never take it, since its ballot is below the promise (every
 * ballot that this owner took is below its clock ceiling, which is durable). Versions not known to be chosen may be
 * copied too: no ballot is left that could decide otherwise without having seen them. If all owners have lost their
 * memory, what none of them remembers is lost, as `appendfsync everysec` allows.
 *
 * Deleted rows are removed at last (purge/purge.ts), so what no other owner has may be a row whose deletion this one
 * has forgotten. It is, if it is up to the *floor* that another owner tells: all owners had the same rows up to there.
 *
 * After a repair that has lost records, or where a damaged table has lost some (recovery/damaged-tables.ts), what stands apart from a row's head (elements, a long string, the record
 * behind a flush mark) may be gone, or older than the head says, without a sign. So it is fetched again even where
 * the versions are the same. A version that nobody else has is left as it is, unless a part of it is seen to be gone: then it is
 * forgotten, as if its head were too. Else every change would build on it, and no other owner could ever get it.
 *
 * The messages are in recall-message.ts.
 *
 * Invariants: a slot is trusted only under the document in which its owners were asked, and only once everything
 * found is durable here. What is not finished starts over after a restart: the durable value `boot` stays.
 */

import { maxOf } from '../../util/arrays.ts';
import { copyOf } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners, type Owners, sameMembers } from '../../cluster/owners.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { sleep, type Env } from '../../env/env.ts';
import { type JournalCopy, journalCopy, rowsToJudge } from '../owner/journal-recall.ts';
import { HOMES } from '../owner/span.ts';
import { decodeAnswer } from '../register/owner-codec.ts';
import { isJournalRow, journalRowOf, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { OwnerAnswer } from '../register/owner-message.ts';
import {
  ceilingVersion,
  compareVersions,
  equalVersions,
  maxVersion,
  type Version,
} from '../../keyspace/versions/version.ts';
import type { Owner } from '../owner/owner.ts';
import { decodeHomes, decodeRaised, encodeRecall, type Raised, type RecallRequest } from '../owner/recall-message.ts';
import { deletedRowState } from '../../keyspace/state/row-state.ts';
import { ANY_DATABASE, listOf, encodeListRequest, slotRanges, type SlotRange } from '../owner/slot-list.ts';

/**
 * Name of the durable value that says why slots are suspect (node/boot.ts), and its value after a repair that has
 * lost records.
 */
export const BOOT = 'boot';
export const LOST_RECORDS = 'lost records';

/** Slots recovered together. */
const BATCH_SLOTS = 1_024;

const LIST_ROWS = 1_024;

/** Rows read at a time. */
const READ_WINDOW = 32;

const TIMEOUT_MS = 2_000;

/** Wait before starting over after a failure. */
const RECOVERY_RETRY_MS = 100;

export interface RecoveryOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'owners'>;
  readonly owner: Pick<Owner, 'isBlocked' | 'isUndecided' | 'isThere' | 'recall' | 'journals' | 'whenAllDurable'>;
  /** At least every promise of earlier processes. */
  readonly promisedBefore: Version;
  /** A repair has lost records on this node. */
  readonly hasLostRecords: boolean;
  /** Whether the member is unreachable, and is known to have had no part in any write that this node has lost. */
  isExcused?(member: MemberId): boolean;
  /** Shows this node's own rows of a slot. Rejects with an `EngineError`. */
  visit?(slot: number, see: (row: RowName, version: Version) => void): Promise<void>;
  /** The other owners have told these floors, by slot. */
  adoptFloors?(floors: ReadonlyMap<number, number>): Promise<void>;
  /**
   * Called for slots that had lost records while the node ran, once they have everything again and before this node votes on
   * them. Rejects with an `EngineError`.
   */
  complete?(slots: readonly number[]): Promise<void>;
  /** As `SlotMoveDeps.ask`, for members other than this node. */
  ask(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
    answered: (payload: Uint8Array | undefined) => void,
  ): void;
}

interface Batch {
  /** The same for all batches with these owners. */
  readonly name: string;
  readonly owners: Owners;
  readonly slots: number[];
}

/** Another owner, and the method of the bus with which it is asked for rows. */
interface Source {
  readonly id: MemberId;
  readonly method: number;
}

/** One try to recover a batch. */
interface Attempt {
  readonly epoch: number;
  readonly sources: readonly Source[];
  /** By home: the journals that were recalled, or are being recalled. */
  readonly journals: Map<number, Promise<boolean>>;
}

export class SlotRecovery {
  private readonly options: RecoveryOptions;
  private isClosed = false;
  private running: Promise<void> | undefined = undefined;
  private promisedBefore: Version;
  /** Slots that have lost records since the start. */
  private readonly losing = new Uint8Array(SLOT_COUNT);
  /** How often some have. */
  private losses = 0;
  /** Rows that were fetched whole, since records were lost. */
  private readonly renewed = new Set<RowName>();
  /** Rows written here since the start. */
  restored = 0;

  constructor(options: RecoveryOptions) {
    this.options = options;
    this.promisedBefore = options.promisedBefore;
  }

  /** These slots have lost records, and are suspect now. `promised`: at least every promise made for them. */
  lost(slots: readonly number[], promised: Version): void {
    this.promisedBefore = maxVersion(this.promisedBefore, promised);
    for (const slot of slots) this.losing[slot] = 1;
    this.losses++;
    this.renewed.clear();
  }

  /** Fulfilled once no slot is suspect; never after `close`. */
  run(): Promise<void> {
    this.running ??= this.recoverAll().finally(() => {
      this.running = undefined;
    });
    return this.running;
  }

  private async recoverAll(): Promise<void> {
    const { owner, env } = this.options;
    while (!this.isClosed && (owner.isUndecided || owner.recall.suspectSlots > 0)) {
      if (!(await this.recoverSome()) && !this.isClosed) await sleep(env.timers, RECOVERY_RETRY_MS);
    }
    // A recovery that was stopped is not finished.
    if (this.isClosed) await new Promise<void>(() => undefined);
  }

  /** Tries each batch once. Returns false if none was recovered. */
  private async recoverSome(): Promise<boolean> {
    let isAnyDone = false;
    const postponed = new Set<string>();
    for (const batch of this.batches()) {
      if (this.isClosed) break;
      if (postponed.has(batch.name)) continue;
      if (await this.recover(batch)) isAnyDone = true;
      // The promise for the home of a wide journal stops its entries, which may change any slot with these owners.
      else if (batch.slots.some((slot) => slot < HOMES)) postponed.add(batch.name);
    }
    return isAnyDone;
  }

  close(): void {
    this.isClosed = true;
  }

  /** The slots that can be recovered now, by their owners. */
  private batches(): Batch[] {
    const { view, owner } = this.options;
    const { topology } = view;
    if (topology === undefined) return [];
    const open = new Map<string, Batch>();
    const batches: Batch[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!owner.recall.isSuspect(slot) || owner.isBlocked(slot)) continue;
      const owners = topology.slots[slot]?.owners as Owners;
      const name = `${owners.current.join()}>${owners.incoming.join()}`;
      let batch = open.get(name);
      if (batch === undefined || batch.slots.length === BATCH_SLOTS) {
        open.set(name, (batch = { name, owners, slots: [] }));
        batches.push(batch);
      }
      batch.slots.push(slot);
    }
    return batches;
  }

  /** False: it has to start over. */
  private async recover({ owners, slots }: Batch): Promise<boolean> {
    const { view, owner } = this.options;
    const { topology, self } = view;
    if (topology === undefined) return false;
    const { epoch } = topology;
    const { losses } = this;
    const since = slots.map((slot) => topology.slots[slot]?.since);
    const sets = [owners.current, owners.incoming].filter((set) => set.includes(self));
    const others = [...new Set(sets.flat())].filter((id) => id !== self);
    const ranges = slotRanges(slots);
    const raised = await Promise.all(others.map((id) => this.raise(id, ranges, epoch)));
    const answered = new Map(others.map((id, at) => [id, raised[at]]));
    const trusted = (id: MemberId): boolean | undefined => answered.get(id)?.isTrusted;
    // Records that were lost while the node ran are not among those that a member is excused for.
    const isExcused = (id: MemberId): boolean => losses === 0 && this.options.isExcused?.(id) === true;
    if (!sets.every((set) => isEnough(set, self, trusted) || isEnoughWithout(set, self, trusted, isExcused)))
      return false;
    const promised = others.filter((id) => answered.get(id) !== undefined);
    const attempt = await this.recallJournals(promised, { owners, slots }, epoch);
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
    if (!isSame || this.isClosed || losses !== this.losses) return false;
    for (const slot of slots) this.losing[slot] = 0;
    owner.recall.trust(slots);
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

  /** undefined: it has not promised. */
  private async raise(to: MemberId, slots: readonly SlotRange[], epoch: number): Promise<Raised | undefined> {
    const { promisedBefore: version } = this;
    const ask = (floors: boolean): Promise<Uint8Array | undefined> =>
      this.ask({ id: to, method: busMethod.RECALL }, { kind: 'raise', version, slots, floors }, epoch);
    let answer = await ask(true);
    if (answer === undefined) {
      const plain = await ask(false);
      // It may just have been late.
      answer = plain === undefined ? undefined : ((await ask(true)) ?? plain);
    }
    return decodeRaised(answer);
  }

  /**
   * Recalls the journals that are open for these slots at the members. This comes before the lists, which then have
   * each entry that is no longer pending. Returns undefined if the batch has to start over.
   */
  private async recallJournals(
    members: readonly MemberId[],
    { owners, slots }: Omit<Batch, 'name'>,
    epoch: number,
  ): Promise<Attempt | undefined> {
    const { view, owner } = this.options;
    const request = { kind: 'journals', slots: slotRanges(slots) } as const;
    const answers = await Promise.all(
      members.map((id) => this.ask({ id, method: busMethod.RECALL_HELD }, request, epoch)),
    );
    const sources = members.map((id, at) => ({
      id,
      method: answers[at] === undefined ? busMethod.RECALL : busMethod.RECALL_HELD,
    }));
    const attempt: Attempt = { epoch, sources, journals: new Map() };
    for (const home of new Set(answers.flatMap((answer) => (answer === undefined ? [] : decodeHomes(answer))))) {
      if (!slots.includes(home)) {
        // It is a wide journal, which covers the slots with the same owners.
        if (!sameMembers(view.owners(home).current, owners.current) || !owner.isThere(home)) continue;
        if (owner.recall.isSuspect(home) && !slots.some((slot) => slot < HOMES)) return undefined;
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
    const { owner } = this.options;
    const row = journalRowOf(home);
    const answers = await Promise.all(this.ownersAmong(attempt, row).map((from) => this.read(from, row, attempt)));
    const copies: JournalCopy[] = [];
    for (const reply of answers) {
      if (reply?.kind !== 'held') return false;
      copies.push(journalCopy(reply.version, reply.value));
    }
    const rows = [...rowsToJudge(copies)].filter((each) => owner.recall.isSuspect(slotOfRow(each)));
    for (const from of attempt.sources) {
      const owned = rows.filter((each) => this.ownersAmong(attempt, each).includes(from));
      if (!(await inWindows(owned, (each) => this.copyRow(from, each, undefined, attempt)))) return false;
    }
    const isRestored = await owner.recall.restoreJournal(home, copies, {
      anew: this.hasLostRecords(row),
      isWritten: (id, each) => owner.journals.has(home, id) && !owner.journals.isPending(slotOfRow(each), each),
    });
    if (isRestored) await new Promise<void>((resolve) => owner.whenAllDurable(resolve));
    return isRestored;
  }

  private ownersAmong({ sources }: Attempt, row: RowName): readonly Source[] {
    const owners = distinctOwners(this.options.view.owners(slotOfRow(row)));
    return sources.filter(({ id }) => owners.includes(id));
  }

  private hasLostRecords(row: RowName): boolean {
    return this.options.hasLostRecords || this.losing[slotOfRow(row)] === 1;
  }

  /** Deletes rows up to these floors that no other owner has listed. */
  private async dropGone(floors: ReadonlyMap<number, number>, listed: ReadonlySet<RowName>): Promise<boolean> {
    const { owner, visit, adoptFloors, env } = this.options;
    if (floors.size === 0 || visit === undefined) return true;
    try {
      for (const [slot, floor] of floors) {
        const gone: RowName[] = [];
        await visit(slot, (row, { stamp }) => {
          if (stamp <= floor && !listed.has(row)) gone.push(row);
        });
        const version = ceilingVersion(floor);
        for (const row of gone) {
          if (this.isClosed || !(await owner.recall.restore(row, version, deletedRowState(version)))) return false;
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
      const list = this.isClosed ? undefined : listOf(answer, from.id, env.log);
      if (list === undefined) return false;
      for (const { name } of list.rows) listed.add(name);
      if (!(await inWindows(list.rows, ({ name, version }) => this.copyRow(from, name, version, attempt))))
        return false;
      after = list.rows.at(-1)?.name;
      if (list.complete) return true;
      if (after === undefined) return false;
    }
  }

  /** `version`: what the source has listed; without it the row is read in any case. */
  private async copyRow(from: Source, row: RowName, version: Version | undefined, attempt: Attempt): Promise<boolean> {
    const { owner, env } = this.options;
    const hasLostRecords = this.hasLostRecords(row);
    const held = await owner.recall.held(row);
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
    if (!(await owner.recall.restore(row, reply.version, reply.value, isRenewal))) return false;
    if (version === undefined && compareVersions(reply.version, held.version) <= 0) return true;
    this.restored++;
    if (hasLostRecords && order <= 0) this.renewed.add(row);
    return true;
  }

  private async read(from: Source, row: RowName, { epoch }: Attempt): Promise<OwnerAnswer<Uint8Array> | undefined> {
    const answer = await this.ask(from, { kind: 'read', row }, epoch);
    return answer === undefined || this.isClosed ? undefined : decodeAnswer(answer);
  }

  /** A copy of the answer; undefined: none. */
  private ask({ id, method }: Source, request: RecallRequest, epoch: number): Promise<Uint8Array | undefined> {
    return new Promise((resolve) => {
      this.options.ask(id, { method, payload: encodeRecall(request), epoch, timeoutMs: TIMEOUT_MS }, (answered) =>
        resolve(answered === undefined ? undefined : copyOf(answered)),
      );
    });
  }
}

/** Runs the step for `READ_WINDOW` items at a time. Returns false once one has failed. */
async function inWindows<T>(items: readonly T[], step: (item: T) => Promise<boolean>): Promise<boolean> {
  for (let at = 0; at < items.length; at += READ_WINDOW) {
    if ((await Promise.all(items.slice(at, at + READ_WINDOW).map(step))).includes(false)) return false;
  }
  return true;
}

/**
 * Whether every quorum of `set` that `self` was part of includes somebody who answered. `trusted`: what a member said
 * of itself; undefined: it did not answer.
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

/** Whether each other owner is trusted or excused, and the trusted ones are a quorum with `self`. */
function isEnoughWithout(
  set: readonly MemberId[],
  self: MemberId,
  trusted: (id: MemberId) => boolean | undefined,
  isExcused: (id: MemberId) => boolean,
): boolean {
  const missing = set.filter((id) => id !== self && trusted(id) !== true);
  return missing.every(isExcused) && 2 * missing.length < set.length;
}
