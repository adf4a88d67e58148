/**
 * Moves one slot from its current owners O to the incoming ones O' (DESIGN.md, section 8), while everything goes on.
 *
 * ```
 * 1         the document says {O → O'}: every quorum is now a majority of O and of O'      (before this core begins)
 * 2  FENCE  a majority of O knows that epoch, and so refuses earlier requests
 * 3  COPY   each row that owners list is settled: after that a majority of O' holds the last chosen version
 *           a majority of O lists one version of it   whoever of O' lacks that gets a copy: usually only the newcomers
 *           else, or where that fails                 a no-op change under the joint quorum; nobody waits for the others of O',
 *                                                     who get it as a hint, or when owners are compared
 *                                                     (repair/anti-entropy.ts)
 * 4         the document says O'                                                           (effect `done`)
 * 5         former owners delete their copies when they learn of it                        (slot-drop.ts)
 * ```
 *
 * Why nothing is lost: what was chosen before the fence stands at a majority of O, so any majority of fenced owners
 * has one that lists it. What is chosen after it was also chosen by a majority of O', since a quorum of O alone would
 * need an owner that refuses. So no row is settled before the fence is complete, and no owner lists rows before it is
 * fenced. Neither one source nor a list from before the fence is enough (mutants copiesFromOne, noFence).
 *
 * Why a version that a majority of O lists may be copied: they have accepted it, so it is chosen. A newer one that was chosen
 * before the fence would stand at a majority of O, so at one of the fenced owners that listed this one (mutants comparesNames,
 * copiesMinority). What they list is durable there (owner-endpoint.ts).
 *
 * Lists and copies go side by side, in the order of the names. The *horizon* is the row up to which a majority of O has listed, and
 * so have all of O that stay, unless they are silent; rows up to it are judged and forgotten. The arguments above are about one row
 * each, so it does not matter that the majority may be another one for the next row. Nobody lists far ahead: a move needs memory
 * for a few pages, however large the slot, and a row is copied while the block that it was listed from is still in the cache.
 *
 * A pure state machine. It keeps nothing that cannot be found out again: if the node that drives the move crashes,
 * another one starts over from the document.
 */

import { assert } from '../../util/assert.ts';
import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';

/** Rows asked for at a time. */
const LIST_LIMIT = 256;

/** Rows settled at a time, so that clients get their share. */
const SETTLE_WINDOW = 16;

/** Wait for an owner's answer, and before a retry. */
const MOVE_TIMEOUT_MS = 1_000;
const MOVE_RETRY_MS = 50;

/**
 * Nothing is settled that the list of another owner may show to be settled already, unless that owner has been silent
 * for so many timeouts.
 */
const MAX_SILENT_TIMEOUTS = 3;

export interface MovingRow {
  readonly name: RowName;
  readonly version: Version;
}

export type MoveRequest =
  /** Learn this message's epoch durably, then answer. */
  | { readonly kind: 'fence'; readonly slot: number }
  /** List the rows after `after` in order of their names, tombstones included. */
  | { readonly kind: 'list'; readonly slot: number; readonly after: RowName | undefined; readonly limit: number };

export type MoveAnswer =
  | { readonly kind: 'fenced' }
  /** Requires: the owner will not forget these versions in a crash. */
  | { readonly kind: 'rows'; readonly rows: readonly MovingRow[]; readonly complete: boolean }
  | { readonly kind: 'failed' };

export type MoveEvent =
  | { readonly kind: 'start' }
  | { readonly kind: 'answer'; readonly id: number; readonly answer: MoveAnswer }
  | { readonly kind: 'settled'; readonly row: RowName; readonly done: boolean }
  | { readonly kind: 'wake' };

export type MoveEffect =
  | { readonly kind: 'ask'; readonly id: number; readonly to: MemberId; readonly request: MoveRequest }
  /**
   * Bring the copy to whoever lacks it; or, without one or if that fails, make a no-op change of the row in an epoch not before the
   * move's. Then report `settled`.
   */
  | { readonly kind: 'settle'; readonly row: RowName; readonly copy: ChosenCopy | undefined }
  /** The document may now name O' as the owners. */
  | { readonly kind: 'done' };

/** A version of a row that is known to be chosen, and the incoming owners that lack it. */
export interface ChosenCopy {
  readonly version: Version;
  readonly to: readonly MemberId[];
}

export interface MoveLimits {
  readonly listLimit: number;
  readonly settleWindow: number;
  readonly timeoutMs: number;
  readonly retryMs: number;
}

const DEFAULT_LIMITS: MoveLimits = {
  listLimit: LIST_LIMIT,
  settleWindow: SETTLE_WINDOW,
  timeoutMs: MOVE_TIMEOUT_MS,
  retryMs: MOVE_RETRY_MS,
};

/** What is known of one current owner. */
interface Source {
  readonly member: MemberId;
  readonly bit: number;
  state: 'unknown' | 'fenced' | 'listed';
  /** The last row it has listed. */
  after: RowName | undefined;
  /** Number of its open question; 0: none. */
  asked: number;
  /** Since when it is asked without an answer of use; undefined: it is not. */
  wantedMs: number | undefined;
}

/** The version in which a row was first listed, and the current owners that list it so: the bits of their sources. */
interface Listed {
  readonly version: Version;
  at: number;
}

/** A place in the order of the rows: behind this row, before all, or behind all. */
type Place = RowName | undefined | typeof END;
const END = Symbol('end');

export class MoveCore {
  private readonly slot: number;
  private readonly limits: MoveLimits;
  private readonly sources: readonly Source[];
  private readonly incoming: readonly MemberId[];
  private horizon: Place = undefined;
  /** Rows that were listed beyond the horizon. */
  private readonly ahead = new Map<RowName, Listed>();
  /** Rows up to the horizon that are not settled yet; those of them that nothing is under way for. */
  private readonly open = new Map<RowName, ChosenCopy | undefined>();
  private readonly waiting: RowName[] = [];
  private settling = 0;
  private settledRows = 0;
  private readonly alarms = new DueHeap<number | RowName>();
  private lastId = 0;
  private over = false;
  private effects: MoveEffect[] = [];

  constructor(options: { slot: number; owners: Owners; limits?: Partial<MoveLimits> }) {
    this.slot = options.slot;
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.incoming = options.owners.incoming;
    this.sources = options.owners.current.map((member, i) => ({
      member,
      bit: 1 << i,
      state: 'unknown',
      after: undefined,
      asked: 0,
      wantedMs: undefined,
    }));
  }

  get wakeAtMs(): number {
    return this.over ? Number.POSITIVE_INFINITY : this.alarms.nextMs;
  }

  /** Rows settled, and rows found so far. */
  get progress(): { readonly settled: number; readonly found: number } {
    return { settled: this.settledRows, found: this.settledRows + this.open.size + this.ahead.size };
  }

  /** `nowMs`: monotonic milliseconds. */
  step(event: MoveEvent, nowMs: number): MoveEffect[] {
    if (this.over) return [];
    switch (event.kind) {
      case 'start':
        break;
      case 'answer':
        this.take(event.id, event.answer, nowMs);
        break;
      case 'settled':
        assert(this.settling > 0, 'a move must get one result for each row that it copies');
        this.settling--;
        if (event.done) this.settledRows += Number(this.open.delete(event.row));
        else this.alarms.add(nowMs + this.limits.retryMs, event.row);
        break;
      case 'wake':
        this.wake(nowMs);
        break;
    }
    this.proceed(nowMs);
    const effects = this.effects;
    this.effects = [];
    return effects;
  }

  private take(id: number, answer: MoveAnswer, nowMs: number): void {
    const source = this.sources.find((each) => each.asked === id);
    if (source === undefined) return;
    source.asked = 0;
    if (answer.kind === 'failed') {
      source.asked = ++this.lastId;
      this.alarms.add(nowMs + this.limits.retryMs, source.asked);
      return;
    }
    source.wantedMs = undefined;
    if (answer.kind === 'fenced') source.state = 'fenced';
    else {
      for (const row of answer.rows) this.note(row, source);
      if (answer.complete) source.state = 'listed';
    }
  }

  private note({ name, version }: MovingRow, source: Source): void {
    source.after = name;
    if (!isBefore(this.horizon, name)) return;
    let listed = this.ahead.get(name);
    if (listed === undefined) this.ahead.set(name, (listed = { version, at: 0 }));
    else if (!equalVersions(listed.version, version)) return;
    listed.at |= source.bit;
  }

  private wake(nowMs: number): void {
    for (;;) {
      const due = this.alarms.take(nowMs);
      if (due === undefined) return;
      if (typeof due === 'string') this.waiting.push(due);
      // No answer in time, or time to ask again: a late answer to the open question is ignored.
      else for (const source of this.sources) if (source.asked === due) source.asked = 0;
    }
  }

  /** Asks and settles as much as the limits allow; ends when nothing is left. */
  private proceed(nowMs: number): void {
    this.advance(nowMs);
    this.settleWaiting();
    const isListed = this.isMajority(({ state }) => state === 'listed');
    if (isListed && this.open.size === 0 && this.ahead.size === 0) {
      assert(this.settling === 0 && this.waiting.length === 0, 'a move must not end while rows are being copied');
      this.over = true;
      this.effects.push({ kind: 'done' });
      return;
    }
    const { slot, horizon, limits } = this;
    if (horizon === END) return;
    const mayList = this.isMajority(({ state }) => state !== 'unknown') && this.waiting.length < limits.listLimit;
    for (const source of this.sources) {
      if (source.asked !== 0) continue;
      if (source.state === 'unknown') this.ask(source, { kind: 'fence', slot }, nowMs);
      else if (mayList && !isBefore(horizon, placeOf(source))) {
        this.ask(source, { kind: 'list', slot, after: horizon, limit: limits.listLimit }, nowMs);
      }
    }
  }

  /** Moves the horizon as far as the lists allow, and judges the rows that it passes. */
  private advance(nowMs: number): void {
    const maxSilenceMs = MAX_SILENT_TIMEOUTS * this.limits.timeoutMs;
    const isAwaited = ({ member, wantedMs = nowMs }: Source): boolean =>
      this.incoming.includes(member) && nowMs - wantedMs < maxSilenceMs;
    let { horizon } = this;
    for (const source of this.sources) {
      const place = placeOf(source);
      if (!isBefore(horizon, place)) continue;
      const isThere = (each: Source): boolean => !isBefore(placeOf(each), place);
      if (this.isMajority(isThere) && this.sources.every((each) => isThere(each) || !isAwaited(each))) horizon = place;
    }
    if (horizon === this.horizon) return;
    assert(
      this.isMajority(({ state }) => state !== 'unknown'),
      'a move must not copy rows before a majority is fenced',
    );
    this.horizon = horizon;
    for (const [row, listed] of this.ahead) {
      if (isBefore(horizon, row)) continue;
      this.ahead.delete(row);
      const copy = this.chosenCopy(row, listed);
      if (copy?.to.length === 0) this.settledRows++;
      else {
        this.open.set(row, copy);
        this.waiting.push(row);
      }
    }
  }

  private settleWaiting(): void {
    const room = this.limits.settleWindow - this.settling;
    for (const row of this.waiting.splice(0, room)) {
      this.settling++;
      this.effects.push({ kind: 'settle', row, copy: this.open.get(row) });
    }
  }

  /** Whether a version is chosen that so many current owners list. Broken by a mutant of test/sim/cluster/mutants.ts. */
  protected isChosen(listedBy: number): boolean {
    return 2 * listedBy > this.sources.length;
  }

  /** undefined: it is not known which version is chosen, or some owner that stays has told nothing. */
  private chosenCopy(row: RowName, { version, at }: Listed): ChosenCopy | undefined {
    const having = this.sources.filter(({ bit }) => (at & bit) !== 0);
    if (!this.isChosen(having.length)) return undefined;
    const to = this.incoming.filter((member) => !having.some((source) => source.member === member));
    const isSilent = this.sources.some((source) => isBefore(placeOf(source), row) && to.includes(source.member));
    return isSilent ? undefined : { version, to };
  }

  private ask(source: Source, request: MoveRequest, nowMs: number): void {
    source.asked = ++this.lastId;
    source.wantedMs ??= nowMs;
    this.alarms.add(nowMs + this.limits.timeoutMs, source.asked);
    this.effects.push({ kind: 'ask', id: source.asked, to: source.member, request });
  }

  private isMajority(is: (source: Source) => boolean): boolean {
    return 2 * this.sources.filter(is).length > this.sources.length;
  }
}

/** How far the owner has listed. */
function placeOf({ state, after }: Source): Place {
  return state === 'listed' ? END : after;
}

function isBefore(one: Place, other: Place): boolean {
  if (one === END || other === undefined) return false;
  return one === undefined || other === END || one < other;
}
