/**
 * A model of batches that only read (docs/design/reads.md), beside writers that never stop for them. It shares no code with
 * the product. Two keys have three replicas each, and one step is one request for one key at one replica.
 *
 * The model knows the true values: a write counts once a majority has accepted it, and a transaction once its record says so.
 * A read is right if its values were the true ones at some moment while it ran.
 */

/** A write of one key, a lock, the commit of the transaction that has locked the key, or the removal of its lock. */
export type Write = readonly ['set' | 'lock' | 'commit' | 'apply', key: number];

export type ReadsMutant =
  | 'alwaysStill'
  | 'noCheck'
  | 'ignoresLocks'
  | 'readsRecordsOnce'
  | 'noCatchUp'
  | 'passesAll'
  | 'ignoresPending'
  | 'noPause';

export interface ReadsSetup {
  readonly style: 'look' | 'share';
  /** Each starts when the one before it is chosen. */
  readonly writes: readonly Write[];
  /** Whether one transaction locks both keys. */
  readonly isOneTransaction?: boolean;
  /** Key 0 is written under a lease, whose holder is its replica 0. */
  readonly isLeased?: boolean;
  /** How many of each key's three replicas are up. */
  readonly up: readonly [number, number];
  /** How often a replica may lose a claim. */
  readonly losses?: number;
  readonly mutant?: ReadsMutant;
}

/** One key at one replica. A version is the position of its write, counted from 1. */
interface Cell {
  version: number;
  /** Under a claim, the highest version that may still be accepted. */
  ceiling: number;
  isTouched: boolean;
  reported: number;
  /** The version that the reader has asked it to catch up with. */
  target: number;
  answer: 'none' | 'yes' | 'no';
}

interface State {
  cells: Cell[][];
  /** The number of writes that have started, and of those that are chosen. */
  started: number;
  chosen: number;
  phase: 'idle' | 'reading' | 'catching-up' | 'records' | 'checking' | 'done' | 'failed';
  /** The value of `chosen` when the read began. */
  begunAt: number;
  /** For each key, whether the reader has seen its transaction committed. */
  commits: boolean[];
  /** The keys whose records it has yet to read. */
  unread: number[];
  losses: number;
}

const KEYS = [0, 1];
const MAJORITY = 2;
const NONE = -1;
const UNCLAIMED = 99;

class Model {
  private readonly setup: ReadsSetup;
  readonly state: State;

  constructor(setup: ReadsSetup, state: State) {
    this.setup = setup;
    this.state = state;
  }

  // --- writers -------------------------------------------------------------------------------------------------------

  startWrite(): boolean {
    const { state, setup } = this;
    const [kind, key] = setup.writes[state.started] ?? [];
    if (key === undefined || state.chosen < state.started) return false;
    if (this.isLeased(key) && this.cell(key, 0).ceiling !== UNCLAIMED && setup.mutant !== 'noPause') return false;
    state.started++;
    if (kind === 'commit') state.chosen++;
    return true;
  }

  /** A replica gets the writes of a key in order. Claims do not hold up the entries of a lease. */
  accept(key: number, at: number): boolean {
    const { state, setup } = this;
    const cell = this.cell(key, at);
    const version = 1 + setup.writes.findIndex(([kind, of], i) => i >= cell.version && of === key && kind !== 'commit');
    if (version === 0 || version > state.started || (version > cell.ceiling && !this.isLeased(key))) return false;
    cell.version = version;
    cell.isTouched = setup.style === 'look' && state.phase === 'reading';
    if (this.count(key, (each) => each.version === state.started) >= MAJORITY) state.chosen = state.started;
    return true;
  }

  lose(key: number, at: number): boolean {
    const cell = this.cell(key, at);
    if (this.state.losses === 0 || cell.ceiling === UNCLAIMED) return false;
    this.state.losses--;
    cell.ceiling = UNCLAIMED;
    return true;
  }

  // --- the reader's requests -----------------------------------------------------------------------------------------

  serve(key: number, at: number): boolean {
    const { state, setup } = this;
    const cell = this.cell(key, at);
    if (state.phase === 'checking' && cell.answer === 'none') {
      const isSame = this.visible(key, cell) === cell.reported || setup.mutant === 'noCheck';
      cell.answer = isSame ? 'yes' : 'no';
      // The other replicas of a leased key are checked before its leaseholder goes on.
      if (!this.isLeased(key)) cell.ceiling = UNCLAIMED;
      return true;
    }
    if (state.phase === 'idle' || cell.reported !== NONE) return false;
    if (cell.target > cell.ceiling) {
      cell.ceiling = setup.mutant === 'passesAll' ? UNCLAIMED : cell.target;
      return true;
    }
    const isInRound = this.isLeased(key) && at === 0 && this.lastWriteOf(key, state.started) > this.visible(key, cell);
    if (this.visible(key, cell) < cell.target || (isInRound && setup.style === 'share')) return false;
    cell.reported = this.visible(key, cell);
    cell.answer = !cell.isTouched || setup.mutant === 'alwaysStill' ? 'yes' : 'no';
    if (setup.style === 'share' && state.phase === 'reading') cell.ceiling = cell.version;
    return true;
  }

  /** Under a lease, a replica shows an entry only once it is chosen, and must not show what was before it. */
  private visible(key: number, { version }: Cell): number {
    if (!this.isLeased(key)) return version;
    if (this.setup.mutant === 'ignoresPending') return this.lastWriteOf(key, Math.max(0, version - 1));
    return version > this.state.chosen ? NONE : version;
  }

  readRecord(key: number): boolean {
    const { state, setup } = this;
    if (!state.unread.includes(key)) return false;
    state.unread = state.unread.filter((each) => each !== key);
    if (!this.isCommitted(key, state.chosen)) return true;
    state.commits[key] = true;
    if (setup.mutant !== 'readsRecordsOnce') state.unread = this.undecided();
    return true;
  }

  proceed(): boolean {
    const { state, setup } = this;
    const { phase, cells } = state;
    const isConfirmed = KEYS.every(
      (key) => this.count(key, ({ reported, answer }) => reported === this.common(key) && answer === 'yes') >= MAJORITY,
    );
    if (phase === 'idle') {
      state.begunAt = state.chosen;
      state.phase = 'reading';
    } else if (cells.flat().some(({ answer }) => answer === 'none') || state.unread.length > 0) return false;
    else if (phase === 'checking') state.phase = isConfirmed ? 'done' : 'failed';
    else if (phase === 'records') {
      for (const cell of cells.flat()) cell.answer = 'none';
      state.phase = 'checking';
    } else if (KEYS.some((key) => this.common(key) === NONE)) this.catchUp();
    else if (setup.style === 'look' && this.undecided().length > 0) state.phase = 'failed';
    else if (setup.style === 'look' && isConfirmed) state.phase = 'done';
    else {
      state.unread = this.undecided();
      state.phase = 'records';
    }
    return true;
  }

  private catchUp(): void {
    const { state, setup } = this;
    const mayAsk = setup.style === 'share' && state.phase === 'reading' && setup.mutant !== 'noCatchUp';
    state.phase = mayAsk ? 'catching-up' : 'failed';
    for (const key of KEYS.filter((each) => this.common(each) === NONE)) {
      const target = this.highest(key);
      for (const cell of state.cells[key] as Cell[])
        if (cell.reported < target) Object.assign(cell, { target, reported: NONE, answer: 'none' });
    }
  }

  /** The version that a majority has reported. That of a leased key must be the highest. */
  private common(key: number): number {
    const versions = this.isLeased(key) ? [this.highest(key)] : this.state.cells[key]?.map(({ reported }) => reported);
    return versions?.find((version) => this.count(key, ({ reported }) => reported === version) >= MAJORITY) ?? NONE;
  }

  private highest(key: number): number {
    return (this.state.cells[key] as Cell[]).reduce((most, { reported }) => Math.max(most, reported), NONE);
  }

  private undecided(): number[] {
    const { setup, state } = this;
    if (setup.mutant === 'ignoresLocks') return [];
    return KEYS.filter((key) => setup.writes[this.common(key) - 1]?.[0] === 'lock' && state.commits[key] !== true);
  }

  // --- the judge -----------------------------------------------------------------------------------------------------

  isRight(): boolean {
    const { begunAt, chosen, commits } = this.state;
    for (let moment = begunAt; moment <= chosen; moment++) {
      const isTrue = (key: number): boolean =>
        this.valueOf(key, this.common(key), commits[key] === true) ===
        this.valueOf(key, this.lastWriteOf(key, moment), this.isCommitted(key, moment));
      if (KEYS.every(isTrue)) return true;
    }
    return false;
  }

  /** Every write and every transaction adds 1. */
  private valueOf(key: number, version: number, isCommitted: boolean): number {
    const writes = this.setup.writes.slice(0, version);
    const changes = writes.filter(([kind, of]) => of === key && (kind === 'set' || kind === 'apply'));
    return changes.length + Number(isCommitted && writes.at(-1)?.[0] === 'lock');
  }

  private isCommitted(key: number, moment: number): boolean {
    const { writes, isOneTransaction = false } = this.setup;
    return writes.slice(0, moment).some(([kind, of]) => kind === 'commit' && (isOneTransaction || of === key));
  }

  private lastWriteOf(key: number, moment: number): number {
    return 1 + this.setup.writes.slice(0, moment).findLastIndex(([kind, of]) => of === key && kind !== 'commit');
  }

  private isLeased(key: number): boolean {
    return key === 0 && this.setup.isLeased === true;
  }

  private count(key: number, test: (cell: Cell) => boolean): number {
    return (this.state.cells[key] as Cell[]).filter(test).length;
  }

  private cell(key: number, at: number): Cell {
    return this.state.cells[key]?.[at] as Cell;
  }
}

/** Tries every schedule, and returns the ways in which the read has ended. */
export function searchReads(setup: ReadsSetup): { states: number; ends: string[] } {
  const steps: ((model: Model) => boolean)[] = [(model) => model.startWrite(), (model) => model.proceed()];
  for (const key of KEYS) {
    steps.push((model) => model.readRecord(key));
    for (let at = 0; at < (setup.up[key] as number); at++)
      for (const name of ['accept', 'serve', 'lose'] as const) steps.push((model) => model[name](key, at));
  }
  const cell: Cell = { version: 0, ceiling: UNCLAIMED, isTouched: false, reported: NONE, target: 0, answer: 'none' };
  const cells = setup.up.map((length) => Array.from({ length }, () => cell));
  const { losses = 0 } = setup;
  const waiting: State[] = [
    { cells, started: 0, chosen: 0, phase: 'idle', begunAt: 0, commits: [false, false], unread: [], losses },
  ];
  const seen = new Set<string>();
  const ends = new Set<string>();
  for (let before = waiting.pop(); before !== undefined; before = waiting.pop()) {
    let model = new Model(setup, copyOf(before));
    let isStuck = true;
    for (const step of steps) {
      if (!step(model)) continue;
      const { state } = model;
      const { size } = seen;
      isStuck = false;
      if (state.phase === 'done') ends.add(model.isRight() ? 'right' : 'wrong');
      else if (state.phase === 'failed') ends.add('failed');
      else if (seen.add(nameOf(setup, state)).size > size) waiting.push(state);
      model = new Model(setup, copyOf(before));
    }
    if (isStuck) ends.add('stuck');
  }
  return { states: seen.size, ends: [...ends].sort() };
}

function copyOf(state: State): State {
  return { ...state, cells: state.cells.map((all) => all.map((cell) => ({ ...cell }))), commits: [...state.commits] };
}

/** The replicas of a key are interchangeable, except for a leaseholder. */
function nameOf({ isLeased = false }: ReadsSetup, { cells, ...rest }: State): string {
  const names = cells.map((all, key) =>
    all.map((cell, at) => `${Number(isLeased && key + at === 0)} ${Object.values(cell).join()}`).sort(),
  );
  return [names, ...Object.values(rest)].join(';');
}
