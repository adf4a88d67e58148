/**
 * An owner that may have forgotten writes (the machine stopped before everything was on disk, or a repair has lost
 * records: node/boot.ts) votes on none of its slots until it has got them back from the other owners.
 *
 * ```
 * suspect ─▶ RECALL raise: the others promise at least what this owner ever promised, and take nothing older any more
 *         ─▶ RECALL list:  what they hold
 *         ─▶ RECALL read:  where theirs is newer ─▶ written here ─▶ trusted again
 * ```
 *
 * Who is asked, in each set of owners that this one belongs to (the current ones and, during a move, the incoming
 * ones): all others; or enough that are not suspect themselves that every quorum this one was part of has one of
 * them: of n owners with quorums of q, that is n − q + 1. With three owners both are the same.
 *
 * Why nothing chosen is lost: take a version chosen with this owner's vote. Either another owner that is asked took
 * it before it promised, and so lists it; or it will never take it, since its ballot is below the promise (every
 * ballot that this owner took is below its clock ceiling, which is durable). Versions not known to be chosen may be
 * copied too: no ballot is left that could decide otherwise without having seen them. If all owners have lost their
 * memory, what none of them remembers is lost, as `appendfsync everysec` allows.
 *
 * Deleted rows are removed at last (repair/purge.ts), so what no other owner has may be a row whose deletion this one
 * has forgotten. It is, if it is up to the *floor* that another owner tells: all owners had the same rows up to there.
 *
 * After a repair that has lost records, or where a damaged table has lost some (repair/damaged-tables.ts), what stands apart from a row's head (elements, a long string, the record
 * behind a flush mark) may be gone, or older than the head says, without a sign. So it is fetched again even where
 * the versions are the same. A version that nobody else has is left as it is, unless a part of it is seen to be gone: then it is
 * forgotten, as if its head were too. Else every change would build on it, and no other owner could ever get it.
 *
 * ```
 * RECALL request   u8 1 raise | u64 stamp, u32 actor | slots      answer   u8 1 | u8 1: trusted;  or u8 0: not yet
 *                  u8 4 raise | likewise                                   the same | u64 floor of each slot in order
 *                  u8 2 list | as LIST                                     as LIST
 *                  u8 3 read | name of the row                             as OWNER to a read: held, or amnesia
 * ```
 * `slots` as in slot-list.ts; anything else is a `DamagedError`. Owners of releases that remove no deleted rows do not know
 * 4, and are asked with 1.
 *
 * Invariants: a slot is trusted only under the document in which its owners were asked, and only once everything
 * found is durable here. What is not finished starts over after a restart: the durable value `boot` stays.
 */

import { maxOf } from '../../arrays.ts';
import { copyOf, latin1 } from '../../bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { sleep, type Env } from '../../env.ts';
import { decodeAnswer } from '../register/owner-codec.ts';
import { slotOfRow, type RowName } from '../register/owner-message.ts';
import type { Owner } from './owner.ts';
import {
  ANY_DATABASE,
  listOf,
  encodeListRequest,
  readSlots,
  slotRanges,
  writeSlots,
  type SlotRange,
} from './slot-list.ts';
import {
  ceilingVersion,
  compareVersions,
  maxVersion,
  readVersion,
  VERSION_BYTES,
  writeVersion,
  type Version,
} from '../register/version.ts';
import { deletedRowState } from './row-state.ts';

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

const RAISE = 1;
const LIST = 2;
const READ = 3;
const RAISE_FLOORS = 4;
const YES = 1;

export type RecallRequest =
  | {
      readonly kind: 'raise';
      readonly version: Version;
      readonly slots: readonly SlotRange[];
      /** The floors are wanted too. */
      readonly floors: boolean;
    }
  /** The encoded LIST request. */
  | { readonly kind: 'list'; readonly request: Uint8Array }
  | { readonly kind: 'read'; readonly row: RowName };

export function encodeRecall(request: RecallRequest): Uint8Array {
  const writer = new ByteWriter();
  switch (request.kind) {
    case 'raise': {
      const version = new Uint8Array(VERSION_BYTES);
      writeVersion(version, 0, request.version);
      writer.u8(request.floors ? RAISE_FLOORS : RAISE).raw(version);
      writeSlots(writer, request.slots);
      break;
    }
    case 'list':
      writer.u8(LIST).raw(request.request);
      break;
    case 'read':
      writer.u8(READ).raw(Buffer.from(request.row, 'latin1'));
      break;
  }
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeRecall(payload: Uint8Array): RecallRequest {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind === LIST) return { kind: 'list', request: reader.raw(reader.left) };
  if (kind === READ) return { kind: 'read', row: latin1(reader.raw(reader.left)) };
  if (kind !== RAISE && kind !== RAISE_FLOORS) throw new DamagedError('a request to recall of no known kind');
  const version = readVersion(reader.raw(VERSION_BYTES), 0);
  if (!Number.isSafeInteger(version.stamp)) throw new DamagedError('a version above 2^53');
  const slots = readSlots(reader);
  reader.finish();
  return { kind: 'raise', version, slots, floors: kind === RAISE_FLOORS };
}

export function encodeRaised(isTrusted: boolean, floors: readonly number[] = []): Uint8Array {
  const writer = new ByteWriter().u8(YES).u8(Number(isTrusted));
  for (const floor of floors) writer.u64(floor);
  return writer.finish();
}

/** What an owner has said when it promised. */
interface Raised {
  readonly isTrusted: boolean;
  /** Of each slot in order; none: it removes no deleted rows. */
  readonly floors: readonly number[];
}

export interface RecoveryOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly owner: Pick<Owner, 'isBlocked' | 'isUndecided' | 'recall'>;
  /** At least every promise of earlier processes. */
  readonly promisedBefore: Version;
  /** A repair has lost records on this node. */
  readonly hasLostRecords: boolean;
  /** Shows this node's own rows of a slot. Rejects with an `EngineError`. */
  visit?(slot: number, see: (row: RowName, version: Version) => void): Promise<void>;
  /** The other owners have told these floors, by slot. */
  adoptFloors?(floors: ReadonlyMap<number, number>): Promise<void>;
  /**
   * Called for slots that had lost records while the node ran, once they have everything again and before this node votes on
   * them. Rejects with an `EngineError`.
   */
  complete?(slots: readonly number[]): Promise<void>;
  /** As `SlotMoveWorld.ask`, for members other than this node. */
  ask(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
    answered: (payload: Uint8Array | undefined) => void,
  ): void;
}

interface Batch {
  readonly owners: Owners;
  readonly slots: number[];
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
      let isDone = false;
      for (const batch of this.batches()) {
        if (this.isClosed) return;
        isDone = (await this.recover(batch)) || isDone;
      }
      if (!isDone) await sleep(env.timers, RECOVERY_RETRY_MS);
    }
    if (this.isClosed) await new Promise<void>(() => undefined);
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
        open.set(name, (batch = { owners, slots: [] }));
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
    if (!sets.every((set) => isEnough(set, self, (id) => answered.get(id)?.isTrusted))) return false;
    const sources = others.filter((id) => answered.get(id) !== undefined);
    const listed = new Set<RowName>();
    const copied = await Promise.all(sources.map((id) => this.copyFrom(id, ranges, epoch, listed)));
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
      env.log.warn('slots that were got back cannot be used yet', { reason: String(error) });
      return false;
    }
  }

  /** undefined: it has not promised. */
  private async raise(to: MemberId, slots: readonly SlotRange[], epoch: number): Promise<Raised | undefined> {
    const { promisedBefore: version } = this;
    const ask = (floors: boolean): Promise<Uint8Array | undefined> =>
      this.ask(to, encodeRecall({ kind: 'raise', version, slots, floors }), epoch);
    let answer = await ask(true);
    if (answer === undefined) {
      const plain = await ask(false);
      // It may just have been late.
      answer = plain === undefined ? undefined : ((await ask(true)) ?? plain);
    }
    if (answer?.[0] !== YES || answer.length % 8 !== 2) return undefined;
    const reader = new ByteReader(answer.subarray(2));
    const floors: number[] = [];
    while (reader.left > 0) floors.push(reader.u64());
    return { isTrusted: answer[1] === 1, floors };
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
      env.log.warn('rows whose deletion was forgotten cannot be deleted yet', { reason: String(error) });
      return false;
    }
  }

  /** Fetches every row of which this member holds a newer version. */
  private async copyFrom(
    from: MemberId,
    slots: readonly SlotRange[],
    epoch: number,
    listed: Set<RowName>,
  ): Promise<boolean> {
    const { env } = this.options;
    let after: RowName | undefined;
    for (;;) {
      const request = encodeListRequest({ slots, database: ANY_DATABASE, deleted: true, limit: LIST_ROWS, after });
      const answer = await this.ask(from, encodeRecall({ kind: 'list', request }), epoch);
      const list = this.isClosed ? undefined : listOf(answer, from, env.log);
      if (list === undefined) return false;
      for (const { name } of list.rows) listed.add(name);
      for (let at = 0; at < list.rows.length; at += READ_WINDOW) {
        const rows = list.rows.slice(at, at + READ_WINDOW);
        const copied = await Promise.all(rows.map((row) => this.copyRow(from, row.name, row.version, epoch)));
        if (copied.includes(false)) return false;
      }
      after = list.rows.at(-1)?.name;
      if (list.complete) return true;
      if (after === undefined) return false;
    }
  }

  private async copyRow(from: MemberId, row: RowName, version: Version, epoch: number): Promise<boolean> {
    const { owner, env } = this.options;
    const hasLostRecords = this.options.hasLostRecords || this.losing[slotOfRow(row)] === 1;
    const held = await owner.recall.held(row);
    if (held === undefined) return false;
    const order = compareVersions(held.version, version);
    const isRenewal = order >= 0 && held.standsApart && hasLostRecords && !this.renewed.has(row);
    if (order >= 0 && !isRenewal) return true;
    const answer = await this.ask(from, encodeRecall({ kind: 'read', row }), epoch);
    if (answer === undefined || this.isClosed) return false;
    const told = decodeAnswer(answer);
    if (isRenewal && told.kind === 'unable' && told.reason === 'amnesia') {
      env.log.error('an owner has lost a part of a row that was lost here too', { from, row });
      return true;
    }
    if (told.kind !== 'held') return false;
    if (!(await owner.recall.restore(row, told.version, told.value, isRenewal))) return false;
    this.restored++;
    if (hasLostRecords && order <= 0) this.renewed.add(row);
    return true;
  }

  /** A copy of the answer; undefined: none. */
  private ask(to: MemberId, payload: Uint8Array, epoch: number): Promise<Uint8Array | undefined> {
    return new Promise((resolve) => {
      this.options.ask(to, { method: busMethod.RECALL, payload, epoch, timeoutMs: TIMEOUT_MS }, (answered) =>
        resolve(answered === undefined ? undefined : copyOf(answered)),
      );
    });
  }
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
