/**
 * The state machine that moves one slot from its current replicas O to its incoming replicas O' while reads and writes
 * continue. It is a reconfiguration with joint quorums (docs/design/moves.md).
 *
 * ```
 * 1         the topology says {O → O'}: a quorum is now a majority of O and a majority of O'   (before this core starts)
 * 2  FENCE  a majority of O has that epoch, and so refuses requests from earlier epochs
 * 3  COPY   whole slots on which a majority of O agrees go to the new replicas in bulk (bulk-copy.ts). In the others,
 *           each row that O lists is *settled*, so that a majority of O' has its last chosen version:
 *           - if a majority of O lists the same version, it is copied to the members of O' that lack it
 *           - otherwise, or if that fails, the row gets a no-op write under the joint quorum; the rest of O'
 *             receives it later, from a hint or from anti-entropy (repair/)
 * 4         the topology says O'                                                               (effect `done`)
 * 5         former replicas delete the slot when they receive that topology                    (replica/slot-drop.ts)
 * ```
 *
 * Why nothing is lost: a version that was chosen before the fence is stored at a majority of O, so any majority of
 * fenced replicas includes one that lists it. A version that is chosen after the fence is also stored at a majority of
 * O', because a quorum of O alone would need a fenced replica, which refuses. So no replica lists rows, and no row is
 * settled, before the fence is complete. It would not be enough to copy from a single replica, or to list rows before
 * the fence. Two deliberately broken test variants, the mutants `copiesFromOne` and `noFence`, show that.
 *
 * Why a version that a majority of O lists may be copied: a majority has accepted it, so it is chosen. A newer version
 * that was chosen before the fence would be stored at a majority of O, and so at one of the replicas that listed the
 * older version, which is a contradiction (mutants comparesNames and copiesMinority). Replicas list only durable
 * versions (replica/slot-queries.ts).
 *
 * Listing and copying overlap, in the order of the row names. The *horizon* is the row up to which enough replicas have
 * listed their rows: a majority of O, and every responsive replica that is in both O and O'. Rows up to the horizon are
 * settled and then forgotten. The arguments above hold for each row separately, so the majority may differ from row to
 * row. No replica lists far beyond the horizon. A move therefore needs memory for only a few pages, however large the
 * slot is, and it copies a row while the row's block is still cached from the listing.
 *
 * The core is pure and stores nothing. If the node that drives the move crashes, another one starts over from the
 * topology.
 */

import { retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';

/** The number of rows in one page of a list. */
const LIST_LIMIT = 256;

/** How many rows a move copies or rewrites at once. The limit leaves capacity for clients. */
const SETTLE_WINDOW = 16;

/** How long a move waits for a replica's answer. */
const MOVE_TIMEOUT_MS = 1_000;

/**
 * A move compares the row lists of the slot's current replicas. Before it handles a row, it waits for the list of every
 * replica that will keep the slot, because that list may show that the row needs no copying. The move stops waiting for
 * a replica that has been silent for this many request timeouts.
 */
const MAX_SILENT_TIMEOUTS = 3;

export interface MovingRow {
  readonly name: RowName;
  readonly version: Version;
}

export type MoveRequest =
  /**
   * Asks the replica to answer once it has durably adopted the move's topology epoch. From then on the replica is
   * *fenced*: it refuses requests from earlier epochs.
   */
  | { readonly kind: 'fence'; readonly slot: number }
  /** Asks for the rows after `after`, sorted by name and including tombstones. */
  | { readonly kind: 'list'; readonly slot: number; readonly after: RowName | undefined; readonly limit: number };

export type MoveAnswer =
  | { readonly kind: 'fenced' }
  /** One page of a replica's list. Requires: the listed versions are durable at the replica. */
  | { readonly kind: 'rows'; readonly rows: readonly MovingRow[]; readonly complete: boolean }
  | { readonly kind: 'failed' };

export type MoveEvent =
  | { readonly kind: 'start' }
  | { readonly kind: 'answer'; readonly id: number; readonly answer: MoveAnswer }
  | { readonly kind: 'settled'; readonly row: RowName; readonly done: boolean }
  /** The bulk copy has ended. Lists from now on cover only the slots that it has left. */
  | { readonly kind: 'bulk-copied' }
  | { readonly kind: 'wake' };

export type MoveEffect =
  | { readonly kind: 'ask'; readonly id: number; readonly to: MemberId; readonly request: MoveRequest }
  /** A majority is fenced, so the shell may copy whole slots. It then reports `bulk-copied`. */
  | { readonly kind: 'bulk-copy' }
  /**
   * Asks the shell (slot-move.ts) to send the version in `copy` to the replicas that lack it. If `copy` is undefined,
   * or if sending fails, the shell makes a no-op write of the row in the move's epoch or a later one. The shell then
   * reports the result with a `settled` event.
   */
  | { readonly kind: 'settle'; readonly row: RowName; readonly copy: ChosenCopy | undefined }
  /** The rows are copied, so a new topology may name the incoming replicas as the slot's only replicas. */
  | { readonly kind: 'done' };

/** A version of a row that is known to be chosen, and the incoming replicas that lack it. */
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
  retryMs: retryMs.STEP,
};

/**
 * The progress of one of the slot's current replicas in a move. The replica first adopts the move's epoch (`fenced`),
 * and then lists its rows page by page (`listed` after the last page).
 */
interface Source {
  readonly member: MemberId;
  readonly bit: number;
  state: 'unknown' | 'fenced' | 'listed';
  /** The last row that the replica has listed. */
  after: RowName | undefined;
  /** The id of the request that the replica has not answered yet, or 0 if no request is outstanding. */
  asked: number;
  /**
   * Since when the move has been waiting for this replica: the time of the first request after the replica's last
   * successful answer. Undefined if no request has been sent since that answer.
   */
  wantedMs: number | undefined;
}

/**
 * What the replicas have listed for one row. `version` comes from the first list that included the row. `at` is a bit
 * mask of the replicas that have listed that same version.
 */
interface Listed {
  readonly version: Version;
  at: number;
}

/**
 * A position in the order of the row names. A row name stands for the position just after that row, undefined for the
 * position before all rows, and `END` for the position after all rows.
 */
type Place = RowName | undefined | typeof END;
const END = Symbol('end');

export class MoveCore {
  private readonly slot: number;
  private readonly limits: MoveLimits;
  private readonly sources: readonly Source[];
  private readonly incoming: readonly MemberId[];
  private bulk: 'due' | 'running' | 'over';
  private horizon: Place = undefined;
  /**
   * The rows that some replica has listed, but that cannot be handled yet because too few replicas have listed that
   * far.
   */
  private readonly ahead = new Map<RowName, Listed>();
  /**
   * The rows that enough replicas have listed and that still need a copy or a no-op write. `waiting` holds the rows
   * among them whose copy or write can start now.
   */
  private readonly open = new Map<RowName, ChosenCopy | undefined>();
  private readonly waiting: RowName[] = [];
  private settling = 0;
  private settledRows = 0;
  private readonly alarms = new DueHeap<number | RowName>();
  private lastId = 0;
  private over = false;
  private effects: MoveEffect[] = [];

  constructor(options: { slot: number; replicas: Replicas; limits?: Partial<MoveLimits>; copiesInBulk?: boolean }) {
    this.slot = options.slot;
    this.bulk = options.copiesInBulk === true ? 'due' : 'over';
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.incoming = options.replicas.incoming;
    this.sources = options.replicas.current.map((member, i) => ({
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

  /**
   * `found` is the number of rows that the move has found so far, and `settled` is the number of those that need no
   * more work.
   */
  get progress(): { readonly settled: number; readonly found: number } {
    return { settled: this.settledRows, found: this.settledRows + this.open.size + this.ahead.size };
  }

  /** Applies an event and returns the effects to carry out. `nowMs` is monotonic time. */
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
      case 'bulk-copied':
        this.bulk = 'over';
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
      // A request has timed out or its retry delay is over. The replica is asked again, and a late answer is ignored.
      else for (const source of this.sources) if (source.asked === due) source.asked = 0;
    }
  }

  /** Starts as many requests and copies as the limits allow, and ends the move when nothing is left. */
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
    const isFenced = this.isMajority(({ state }) => state !== 'unknown');
    if (isFenced && this.bulk === 'due') {
      this.bulk = 'running';
      this.effects.push({ kind: 'bulk-copy' });
    }
    const mayList = isFenced && this.bulk === 'over' && this.waiting.length < limits.listLimit;
    for (const source of this.sources) {
      if (source.asked !== 0) continue;
      if (source.state === 'unknown') this.ask(source, { kind: 'fence', slot }, nowMs);
      else if (mayList && !isBefore(horizon, placeOf(source))) {
        this.ask(source, { kind: 'list', slot, after: horizon, limit: limits.listLimit }, nowMs);
      }
    }
  }

  /**
   * Advances the horizon, the row up to which enough replicas have listed their rows. For each row that the horizon
   * passes, this method decides whether the row needs a copy, a no-op write or nothing.
   */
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

  /**
   * Whether a version is chosen if `listedBy` of the slot's current replicas have it. A test overrides this method with
   * a deliberately wrong rule.
   */
  protected isChosen(listedBy: number): boolean {
    return 2 * listedBy > this.sources.length;
  }

  /**
   * Returns the row's chosen version, and the incoming replicas that lack it. Returns undefined if no version is known
   * to be chosen. Also returns undefined if a replica that is both current and incoming has not listed as far as this
   * row, so that its version is unknown.
   */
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

/** Returns the position, in the order of row names, up to which the replica has listed its rows. */
function placeOf({ state, after }: Source): Place {
  return state === 'listed' ? END : after;
}

function isBefore(one: Place, other: Place): boolean {
  if (one === END || other === undefined) return false;
  return one === undefined || other === END || one < other;
}
