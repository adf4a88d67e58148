/**
 * A model of batches and claims (docs/design/batches.md) on three replicas, small enough to try every schedule. It shares
 * no code with the product. One step is one request at one replica. A proposer may go on with any answers that make a
 * majority, which also covers answers that are late or lost.
 */

export interface Operation {
  readonly key: 0 | 1;
  /** The value to write. Every operation returns the key's previous value. */
  readonly writes?: string;
}

export interface Actor {
  /** The three styles of a batch; commands that run alone at `quorum`; and writes at level `one`. */
  readonly style: 'look' | 'direct' | 'hold' | 'alone' | 'eventual';
  readonly operations: readonly Operation[];
  /** The replica at which it runs, if any. */
  readonly home?: number;
}

export type ModelMutant = 'noClaim' | 'noSharedClaim' | 'noCheck' | 'lateWitness' | 'lostPromise' | 'waitsForAny';

export interface Setup {
  /** Later actors have higher ballots. */
  readonly actors: readonly Actor[];
  /** How often a replica may lose its claims, by a restart or a timeout. */
  readonly losses?: number;
  /** A replica that refuses claims but serves other requests: it runs an earlier release, or has a lock or a lease. */
  readonly refusing?: number;
  /** Proposers wait for all answers, so that a deadlock shows. */
  readonly isPatient?: boolean;
  readonly mutant?: ModelMutant;
}

interface Copy {
  version: number;
  value: string;
}

interface Cell extends Copy {
  promise: number;
  /** The version from which the value was computed. Only the judge reads it. */
  builtOn?: number | undefined;
  /** The actors that have a claim, and those of them that still wait for it. */
  claims: number[];
  queued: number[];
}

interface Progress {
  phase: 'first' | 'second' | 'done';
  /** For each replica, its answers to the two rounds: one entry for each operation. */
  first: ((Copy | null)[] | 'waiting' | null)[];
  second: (boolean[] | null)[];
  /** For each replica, its answer for the second key, which it serves before the first. */
  early: (Copy | boolean | null)[];
  /** For each operation that runs, the copy that it runs on, and the replicas that have reported it in time. */
  bases: Copy[];
  witnesses: number[][];
  /** The value that each operation has returned, or null for an error. */
  results: (string | null)[];
}

export interface State {
  cells: Cell[][];
  actors: Progress[];
  losses: number;
}

const REPLICAS = [0, 1, 2];
const MAJORITY = 2;

function newRound(): Omit<Progress, 'results'> {
  const none = (): null[] => REPLICAS.map(() => null);
  return { phase: 'first', first: none(), second: none(), early: none(), bases: [], witnesses: [] };
}

export function firstState({ actors, losses = 0 }: Setup): State {
  const cell = (): Cell => ({ version: 0, value: '', promise: 0, claims: [], queued: [] });
  const progress = (): Progress => ({ ...newRound(), results: [] });
  return { cells: REPLICAS.map(() => [cell(), cell()]), actors: actors.map(progress), losses };
}

/** `structuredClone` or JSON would take most of a search's time. The answers and copies in a state never change. */
export function copyOf({ cells, actors, losses }: State): State {
  const cell = ({ version, value, promise, builtOn, claims, queued }: Cell): Cell => ({
    version,
    value,
    promise,
    builtOn,
    claims: claims.slice(),
    queued: queued.slice(),
  });
  const progress = ({ phase, first, second, early, bases, witnesses, results }: Progress): Progress => ({
    phase,
    first: first.slice(),
    second: second.slice(),
    early: early.slice(),
    bases: bases.slice(),
    witnesses: witnesses.map((all) => all.slice()),
    results,
  });
  return { cells: cells.map((all) => all.map(cell)), actors: actors.map(progress), losses };
}

/** Equivalent states have the same name. Replicas that the setup does not name are interchangeable, so they are sorted. */
export function nameOf({ actors: given, refusing }: Setup, { cells, actors, losses }: State): string {
  const parts = REPLICAS.map((at) => {
    const codes = [at === refusing || given.some(({ home }) => home === at) ? at : REPLICAS.length];
    for (const { version, value, promise, builtOn, claims, queued } of cells[at] as Cell[])
      encode(codes, [version, value, promise, builtOn ?? null, claims, queued]);
    for (const { first, second, early, witnesses } of actors) {
      encode(codes, [first[at] ?? null, second[at] ?? null, early[at] ?? null]);
      for (const all of witnesses) encode(codes, all.includes(at));
    }
    return String.fromCharCode.apply(null, codes);
  });
  const codes = [losses];
  for (const { phase, bases, results } of actors) encode(codes, [phase, bases, results]);
  parts.sort().push(String.fromCharCode.apply(null, codes));
  return parts.join('');
}

type Part = number | string | boolean | null | Copy | Part[];

/** All numbers of a state are below these. */
const code = { NULL: 16, FALSE: 17, TRUE: 18, TEXT: 19, LIST: 20, COPY: 21 } as const;

function encode(codes: number[], part: Part): void {
  if (typeof part === 'number') codes.push(part);
  else if (part === null || typeof part === 'boolean')
    codes.push(part === null ? code.NULL : part ? code.TRUE : code.FALSE);
  else if (typeof part === 'string') {
    codes.push(code.TEXT, part.length);
    for (let i = 0; i < part.length; i++) codes.push(part.charCodeAt(i));
  } else if (Array.isArray(part)) {
    codes.push(code.LIST, part.length);
    for (let i = 0; i < part.length; i++) encode(codes, part[i] as Part);
  } else {
    codes.push(code.COPY, part.version);
    encode(codes, part.value);
  }
}

/** Each step changes the state that it is given, or returns false, without a change, if it is not enabled. */
export function stepsOf(setup: Setup): ((state: State) => boolean)[] {
  return setup.actors.flatMap((_, id) => [
    (state: State) => new Turn(setup, state, id).proceed(),
    ...REPLICAS.flatMap((at) => [
      (state: State) => new Turn(setup, state, id).serve(at),
      (state: State) => new Turn(setup, state, id).lose(at),
    ]),
  ]);
}

/** The steps of one actor. */
class Turn {
  private readonly setup: Setup;
  private readonly state: State;
  private readonly id: number;
  private readonly ballot: number;
  private readonly actor: Actor;
  private readonly own: Progress;
  /** The operations of the present round. */
  private readonly operations: readonly Operation[];

  constructor(setup: Setup, state: State, id: number) {
    this.setup = setup;
    this.state = state;
    this.id = id;
    this.ballot = id + 1;
    this.actor = setup.actors[id] as Actor;
    this.own = state.actors[id] as Progress;
    const { style, operations } = this.actor;
    const done = this.own.results.length;
    this.operations = style === 'alone' ? operations.slice(done, done + 1) : operations;
  }

  serve(at: number): boolean {
    const { style, home } = this.actor;
    const { phase, first, second } = this.own;
    if (phase === 'done' || second[at] !== null) return false;
    if (style === 'eventual') return this.acceptAlone(at);
    if (home !== undefined && at !== home && !Array.isArray(first[home])) return false;
    if (style === 'direct' && at !== home) return phase === 'second' && this.offer(at);
    if (style === 'direct' || style === 'hold') {
      if (!Array.isArray(first[at])) return this.claim(at);
      return phase === 'second' && this.commit(at);
    }
    if (phase === 'first') return first[at] === null && this.read(at);
    return style === 'look' ? this.check(at) : this.acceptAlone(at);
  }

  lose(at: number): boolean {
    const isHeld = this.operations.some((each) => this.cell(at, each).claims.includes(this.id));
    if (this.state.losses === 0 || !isHeld) return false;
    this.state.losses--;
    this.release(at, this.setup.mutant !== 'lostPromise');
    return true;
  }

  proceed(): boolean {
    const { own, actor } = this;
    if (own.phase === 'done') return false;
    if (own.phase === 'first' && actor.style !== 'eventual') return this.run();
    const isComplete = own.second.every((answer) => answer !== null);
    const results = this.operations.map((_, i) => (this.isConfirmed(i) ? (own.bases[i] as Copy).value : null));
    if (!isComplete && (actor.style === 'hold' || actor.style === 'direct' || results.includes(null))) return false;
    return this.end(results);
  }

  private isConfirmed(i: number): boolean {
    const { second, witnesses } = this.own;
    const takesAny = this.actor.style === 'alone' || this.setup.mutant === 'lateWitness';
    const counted = takesAny && i < witnesses.length ? REPLICAS : (witnesses[i] ?? []);
    return counted.filter((at) => second[at]?.[i] === true).length >= MAJORITY;
  }

  private end(results: readonly (string | null)[]): true {
    const { own } = this;
    Object.assign(own, newRound(), { results: [...own.results, ...results] });
    if (own.results.length === this.actor.operations.length) own.phase = 'done';
    return true;
  }

  /** Ends the first round. The operations run up to the first one whose key has no majority. */
  private run(): boolean {
    const { own, operations } = this;
    const { style, home } = this.actor;
    const answered = REPLICAS.filter((at) => Array.isArray(own.first[at]));
    const needed = style === 'direct' ? 1 : MAJORITY;
    if (answered.length < (this.setup.isPatient === true && style === 'hold' ? REPLICAS.length : needed)) return false;
    for (const [i, { writes }] of operations.entries()) {
      const copyAt = (at: number): Copy | null => (own.first[at] as (Copy | null)[])[i] ?? null;
      const copies = answered.flatMap((at) => copyAt(at) ?? []).sort((a, b) => b.version - a.version);
      const isCommon = ({ version }: Copy): boolean =>
        copies.filter((each) => each.version === version).length >= MAJORITY;
      // A batch reads the version that a majority has, even if a newer one is on its way.
      const best = (style !== 'alone' && writes === undefined ? copies.find(isCommon) : undefined) ?? copies[0];
      const isPrepare = style === 'alone' && writes !== undefined;
      const witnesses = answered.filter((at) => copyAt(at) && (isPrepare || copyAt(at)?.version === best?.version));
      if (best === undefined || witnesses.length < needed) break;
      own.bases.push(best);
      // The claim of a replica that is behind holds up others just as well, so its confirmation counts too.
      const holders = answered.filter((at) => (copyAt(at)?.version ?? Infinity) <= best.version);
      own.witnesses.push(style === 'hold' ? holders : witnesses);
    }
    own.phase = 'second';
    // The answers play no further part, and forgetting them merges many states.
    own.first = own.first.map((answer) => (Array.isArray(answer) ? [] : answer));
    own.early.fill(null);
    const values = operations.map((_, i) => own.bases[i]?.value ?? null);
    if (style === 'alone' && (operations[0]?.writes === undefined || values[0] === null)) return this.end(values);
    if (style === 'look' && this.setup.mutant === 'noCheck') return this.end(values);
    // The only other replica has read all keys at one moment, which lies between the two local reads.
    const others = answered.filter((at) => at !== home);
    if (style === 'look' && others.length === 1) own.second[others[0] as number] = operations.map(() => true);
    return true;
  }

  // --- requests without claims ---------------------------------------------------------------------------------------

  /** A READ, or the PREPARE of a write. */
  private read(at: number): boolean {
    const { own, actor, operations } = this;
    if (operations.some((each) => this.isBlocked(at, each, false))) return false;
    // Keys with different replicas are read at different moments.
    if (actor.style === 'look' && actor.home === undefined && own.early[at] === null) {
      const { version, value } = this.cell(at, operations[1] as Operation);
      own.early[at] = { version, value };
      return true;
    }
    own.first[at] = operations.map((each, i) => {
      const cell = this.cell(at, each);
      if (i === 1 && own.early[at]) return own.early[at] as Copy;
      if (this.isOutbid(cell, each)) return null;
      if (each.writes !== undefined) cell.promise = this.ballot;
      return { version: cell.version, value: cell.value };
    });
    return true;
  }

  private check(at: number): boolean {
    const { own, operations } = this;
    if (operations.some((each) => this.isBlocked(at, each, false))) return false;
    own.second[at] = operations.map((each, i) => this.cell(at, each).version === own.bases[i]?.version);
    return true;
  }

  private acceptAlone(at: number): boolean {
    if (this.operations.some((each) => this.isBlocked(at, each, true))) return false;
    this.own.second[at] = this.operations.map((each) => this.accept(at, each));
    return true;
  }

  private isBlocked(at: number, operation: Operation, isAccept: boolean): boolean {
    if (this.setup.mutant === 'noClaim' && operation.writes === undefined) return false;
    const { queued } = this.cell(at, operation);
    return this.rivals(at, operation, isAccept).some((id) => !queued.includes(id));
  }

  // --- claims --------------------------------------------------------------------------------------------------------

  private claim(at: number): boolean {
    const { own, id, operations, setup } = this;
    const isNew = own.first[at] === null;
    for (const each of isNew && at !== setup.refusing ? operations : []) {
      if (setup.mutant !== 'waitsForAny' && this.rivals(at, each).some((rival) => rival > id)) continue;
      this.cell(at, each).claims.push(id);
      this.cell(at, each).queued.push(id);
    }
    let hasGranted = false;
    for (const each of operations) {
      const cell = this.cell(at, each);
      const isAhead = (rival: number): boolean => cell.claims.indexOf(rival) < cell.claims.indexOf(id);
      if (!cell.queued.includes(id) || this.rivals(at, each).some(isAhead)) continue;
      hasGranted = true;
      cell.queued = cell.queued.filter((other) => other !== id);
      if (this.isOutbid(cell, each)) cell.claims = cell.claims.filter((other) => other !== id);
    }
    const cells = operations.map((each) => this.cell(at, each));
    const waits = cells.some(({ queued }) => queued.includes(id));
    const copies = cells.map(({ claims, version, value }) => (claims.includes(id) ? { version, value } : null));
    own.first[at] = waits ? 'waiting' : own.phase === 'first' ? copies : [];
    return isNew || hasGranted || !waits;
  }

  /** Both rounds in one request. The replica takes all of it or nothing. */
  private offer(at: number): boolean {
    const { own } = this;
    const operations = this.operations.slice(0, own.bases.length);
    const fits = (each: Operation, i: number): boolean => {
      const cell = this.cell(at, each);
      const lag = (own.bases[i] as Copy).version - cell.version;
      const isBase = lag === 0 || (lag > 0 && each.writes !== undefined) || this.setup.mutant === 'noCheck';
      return isBase && this.rivals(at, each).length === 0 && !this.isOutbid(cell, each);
    };
    const isTaken = at !== this.setup.refusing && operations.every(fits);
    own.second[at] = operations.map((each) => isTaken && this.accept(at, each));
    if (isTaken) for (const witnesses of own.witnesses) if (witnesses.length === 1) witnesses.push(at);
    return true;
  }

  private commit(at: number): boolean {
    const { own, setup } = this;
    const hasPeer = this.actor.style !== 'direct' || own.witnesses.every(({ length }) => length >= MAJORITY);
    if (!hasPeer && REPLICAS.some((other) => other !== at && own.second[other] === null)) return false;
    const commitOne = (i: number): boolean => {
      const each = this.operations[i] as Operation;
      const isHeld = this.cell(at, each).claims.includes(this.id) || setup.mutant === 'noCheck';
      const isAccepted = hasPeer && i < own.bases.length && isHeld && this.accept(at, each);
      this.release(at, false, [each]);
      return isAccepted;
    };
    // Keys with different replicas are written at different moments.
    const early = own.early[at];
    if (typeof early !== 'boolean') own.early[at] = commitOne(1);
    else own.second[at] = [commitOne(0), early];
    return true;
  }

  private release(at: number, promises: boolean, operations = this.operations): void {
    for (const each of operations) {
      const cell = this.cell(at, each);
      if (promises && each.writes !== undefined) cell.promise = Math.max(cell.promise, this.ballot);
      cell.claims = cell.claims.filter((id) => id !== this.id);
      cell.queued = cell.queued.filter((id) => id !== this.id);
    }
  }

  /** The other actors whose claims on the key exclude this access. */
  private rivals(at: number, operation: Operation, isWrite = operation.writes !== undefined): number[] {
    const { actors, mutant } = this.setup;
    const isExclusive = (id: number): boolean =>
      (actors[id] as Actor).operations.some(({ key, writes }) => key === operation.key && writes !== undefined);
    const excludes = (id: number): boolean => isExclusive(id) || (isWrite && mutant !== 'noSharedClaim');
    return this.cell(at, operation).claims.filter((id) => id !== this.id && excludes(id));
  }

  // --- the acceptor --------------------------------------------------------------------------------------------------

  private accept(at: number, operation: Operation): boolean {
    const cell = this.cell(at, operation);
    if (this.isOutbid(cell, operation)) return false;
    const { ballot } = this;
    const { writes: value } = operation;
    const builtOn = this.own.bases[this.operations.indexOf(operation)]?.version;
    if (value !== undefined) Object.assign(cell, { version: ballot, promise: ballot, value, builtOn });
    return true;
  }

  private isOutbid({ promise }: Cell, { writes }: Operation): boolean {
    return writes !== undefined && promise > this.ballot;
  }

  private cell(at: number, { key }: Operation): Cell {
    return this.state.cells[at]?.[key] as Cell;
  }
}
