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
 * copiesMinority). What they list is durable there (owner-door.ts).
 *
 * A pure state machine. It keeps nothing that cannot be found out again: if the node that drives the move crashes,
 * another one starts over from the document.
 */

import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowName } from '../register/owner-message.ts';
import { equalVersions, type Version } from '../register/version.ts';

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
const PATIENCE_TIMEOUTS = 3;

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
  /** When it last gave an answer of use, or was first asked. */
  answeredMs: number;
}

/** The version in which a row was first listed, and the current owners that list it so: the bits of their sources. */
interface Listed {
  readonly version: Version;
  at: number;
}

export class MoveCore {
  private readonly slot: number;
  private readonly limits: MoveLimits;
  private readonly sources: readonly Source[];
  private readonly incoming: readonly MemberId[];
  /** Rows that were listed, whether settled or not. */
  private readonly known = new Map<RowName, Listed>();
  /** Rows to be settled, from `firstWaiting` on. */
  private waiting: RowName[] = [];
  private firstWaiting = 0;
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
      answeredMs: 0,
    }));
  }

  get wakeAtMs(): number {
    return this.over ? Number.POSITIVE_INFINITY : this.alarms.nextMs;
  }

  /** Rows settled, and rows found so far. */
  get progress(): { readonly settled: number; readonly found: number } {
    return { settled: this.settledRows, found: this.known.size };
  }

  /** `nowMs`: monotonic milliseconds. */
  step(event: MoveEvent, nowMs: number): MoveEffect[] {
    if (this.over) return [];
    switch (event.kind) {
      case 'start':
        for (const source of this.sources) source.answeredMs = nowMs;
        break;
      case 'answer':
        this.take(event.id, event.answer, nowMs);
        break;
      case 'settled':
        this.settling--;
        if (event.done) this.settledRows++;
        else this.alarms.add(nowMs + this.limits.retryMs, event.row);
        break;
      case 'wake':
        this.wake(nowMs);
        break;
    }
    this.goOn(nowMs);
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
    source.answeredMs = nowMs;
    if (answer.kind === 'fenced') source.state = 'fenced';
    else {
      for (const row of answer.rows) this.note(row, source);
      if (answer.complete) source.state = 'listed';
    }
  }

  private note({ name, version }: MovingRow, source: Source): void {
    source.after = name;
    let listed = this.known.get(name);
    if (listed === undefined) {
      this.known.set(name, (listed = { version, at: 0 }));
      this.waiting.push(name);
    } else if (!equalVersions(listed.version, version)) return;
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
  private goOn(nowMs: number): void {
    const fenced = this.isMajority((source) => source.state !== 'unknown');
    for (const source of this.sources) {
      if (source.asked !== 0 || source.state === 'listed') continue;
      if (source.state === 'unknown') this.ask(source, { kind: 'fence', slot: this.slot }, nowMs);
      else if (fenced) {
        const { after } = source;
        this.ask(source, { kind: 'list', slot: this.slot, after, limit: this.limits.listLimit }, nowMs);
      }
    }
    if (!this.awaitsLists(nowMs)) this.settleWaiting();
    const listed = this.isMajority((source) => source.state === 'listed');
    if (!listed || this.settledRows < this.known.size) return;
    this.over = true;
    this.effects.push({ kind: 'done' });
  }

  /** Whether lists that are still to come may show what is settled, or chosen. */
  private awaitsLists(nowMs: number): boolean {
    if (!this.isMajority(({ state }) => state === 'listed')) return true;
    const patienceMs = PATIENCE_TIMEOUTS * this.limits.timeoutMs;
    const missing = this.sources.filter(({ member, state }) => state !== 'listed' && this.incoming.includes(member));
    return missing.length > 0 && !missing.some(({ answeredMs }) => nowMs - answeredMs >= patienceMs);
  }

  private settleWaiting(): void {
    while (this.settling < this.limits.settleWindow && this.firstWaiting < this.waiting.length) {
      const row = this.waiting[this.firstWaiting++] as RowName;
      const copy = this.chosenCopy(row);
      if (copy?.to.length === 0) {
        this.settledRows++;
        continue;
      }
      this.settling++;
      this.effects.push({ kind: 'settle', row, copy });
    }
    if (this.firstWaiting < this.waiting.length) return;
    this.waiting = [];
    this.firstWaiting = 0;
  }

  /** Whether a version is chosen that so many current owners list. Broken by a mutant of test/sim/cluster/mutants.ts. */
  protected isChosen(listedBy: number): boolean {
    return 2 * listedBy > this.sources.length;
  }

  /** undefined: it is not known which version is chosen, or some owner that stays has told nothing. */
  private chosenCopy(row: RowName): ChosenCopy | undefined {
    const { version, at } = this.known.get(row) as Listed;
    const having = this.sources.filter(({ bit }) => (at & bit) !== 0);
    if (!this.isChosen(having.length)) return undefined;
    const to = this.incoming.filter((member) => !having.some((source) => source.member === member));
    const isSilent = this.sources.some(({ member, state }) => state !== 'listed' && to.includes(member));
    return isSilent ? undefined : { version, to };
  }

  private ask(source: Source, request: MoveRequest, nowMs: number): void {
    source.asked = ++this.lastId;
    this.alarms.add(nowMs + this.limits.timeoutMs, source.asked);
    this.effects.push({ kind: 'ask', id: source.asked, to: source.member, request });
  }

  private isMajority(is: (source: Source) => boolean): boolean {
    return 2 * this.sources.filter(is).length > this.sources.length;
  }
}
