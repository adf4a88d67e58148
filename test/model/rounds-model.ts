/**
 * A model of a lease's rounds (docs/design/lease.md) on three replicas, small enough to try every schedule. It shares no
 * code with the product. The leaseholder runs two rounds, each with a parcel that another replica has relayed. At any
 * time a third party may revoke the lease, after which the origin sends again what the closed journal does not show.
 * Any step may be delayed for ever. A value is the number of rounds that it includes.
 */

export type RoundMutant =
  | 'repliesBeforeChosen'
  | 'tellsBeforeOwnVote'
  | 'learnerSkipsVote'
  | 'appliesAtOnce'
  | 'keepsUnchosen'
  | 'readsPastPending'
  | 'closesWithoutRepeating';

const HOLDER = 0;
const ORIGIN = 1;
const MAJORITIES = [0b011, 0b101, 0b110];
/** The ballot of a round is its number. The revoker has the next two. */
const ROUNDS = 2;
const REPEAT = 3;
const CLOSE = 4;

/** `last` is 0 if the state has no entry. */
interface Journal {
  readonly ballot: number;
  readonly chosen: number;
  readonly last: number;
}

interface Replica {
  readonly promise: number;
  readonly journal: Journal;
  readonly rows: number;
}

/** Sets of replicas are bit masks. */
interface State {
  readonly replicas: readonly Replica[];
  /** By ballot. */
  readonly proposals: readonly (Journal | undefined)[];
  readonly votes: readonly number[];
  readonly promisedBy: number;
  readonly best: Journal;
  /** The most that a client has been told, by a reply or a read. */
  readonly told: number;
}

const has = (mask: number, node: number): boolean => (mask & (1 << node)) !== 0;
const isMajority = (mask = 0): boolean => MAJORITIES.some((each) => (mask & each) === each);

function changed(state: State, at: number, change: Partial<Replica>): State {
  return { ...state, replicas: state.replicas.with(at, { ...(state.replicas[at] as Replica), ...change }) };
}

function proposed(state: State, journal: Journal): State {
  const isUsed = state.proposals[journal.ballot] !== undefined;
  return isUsed ? state : { ...state, proposals: state.proposals.with(journal.ballot, journal) };
}

function accepted(state: State, at: number, next: Journal, mutant?: RoundMutant): State {
  const { journal, rows } = state.replicas[at] as Replica;
  const applied = journal.last <= next.chosen || mutant === 'keepsUnchosen' ? journal.last : 0;
  const early = at === HOLDER && mutant === 'appliesAtOnce' ? next.last : 0;
  const votes = state.votes.with(next.ballot, (state.votes[next.ballot] as number) | (1 << at));
  return changed({ ...state, votes }, at, {
    promise: next.ballot,
    journal: next,
    rows: Math.max(rows, applied, early),
  });
}

/** What each majority would answer now. A replica with a pending entry makes a read wait. */
function readable({ replicas }: State, mutant?: RoundMutant): number[] {
  return MAJORITIES.map((mask) => replicas.filter((_, at) => has(mask, at)))
    .filter((asked) => mutant === 'readsPastPending' || asked.every(({ journal, rows }) => journal.last <= rows))
    .map((asked) => Math.max(...asked.map(({ rows }) => rows)));
}

function* roundSteps(state: State, round: number, mutant?: RoundMutant): Generator<State> {
  const votes = state.votes[round] as number;
  if (state.replicas[HOLDER]?.rows === round - 1)
    yield proposed(state, { ballot: round, chosen: round - 1, last: round });
  if (state.proposals[round] === undefined) return;
  const isSent = has(votes, HOLDER) || mutant === 'tellsBeforeOwnVote';
  const isLearned = isSent && (has(votes, ORIGIN) || mutant === 'learnerSkipsVote');
  if (isLearned || isMajority(votes) || mutant === 'repliesBeforeChosen')
    yield { ...state, told: Math.max(state.told, round) };
  if (!isMajority(votes)) return;
  for (const [at, { journal }] of state.replicas.entries())
    if (journal.ballot === round) yield changed(state, at, { rows: round });
}

function* revocationSteps(state: State, mutant?: RoundMutant): Generator<State> {
  const { promisedBy, best, votes } = state;
  if (isMajority(promisedBy)) {
    yield proposed(state, { ...best, ballot: REPEAT });
    if (isMajority(votes[REPEAT]) || mutant === 'closesWithoutRepeating')
      yield proposed(state, { ballot: CLOSE, chosen: best.last, last: 0 });
    return;
  }
  for (const [at, { journal }] of state.replicas.entries()) {
    const found = { promisedBy: promisedBy | (1 << at), best: journal.ballot > best.ballot ? journal : best };
    yield changed({ ...state, ...found }, at, { promise: REPEAT });
  }
}

function* nextStates(state: State, mutant?: RoundMutant): Generator<State> {
  for (let round = 1; round <= ROUNDS; round++) yield* roundSteps(state, round, mutant);
  yield* revocationSteps(state, mutant);
  for (const next of state.proposals) {
    for (const [at, { promise, journal }] of state.replicas.entries())
      if (next !== undefined && next.ballot >= promise && next.ballot > journal.ballot)
        yield accepted(state, at, next, mutant);
  }
  for (const value of readable(state, mutant)) yield { ...state, told: Math.max(state.told, value) };
}

function violationOf(state: State, mutant?: RoundMutant): string | undefined {
  const values = readable(state, mutant);
  if (values.some((value) => value < state.told)) return 'a read misses what a client has been told';
  if (!isMajority(state.votes[CLOSE])) return undefined;
  const { chosen } = state.proposals[CLOSE] as Journal;
  if (Math.max(state.told, ...values) > chosen) return 'a parcel takes effect twice';
  return values.some((value) => value < chosen) ? 'a read misses a parcel whose receipt was found' : undefined;
}

export function searchRounds(mutant?: RoundMutant): {
  readonly states: number;
  readonly violation: string | undefined;
} {
  const best = { ballot: 0, chosen: 0, last: 0 };
  const replicas = MAJORITIES.map(() => ({ promise: 0, journal: best, rows: 0 }));
  const votes = Array.from({ length: CLOSE + 1 }, () => 0);
  const open: State[] = [{ replicas, proposals: votes.map(() => undefined), votes, promisedBy: 0, best, told: 0 }];
  const seen = new Set<string>();
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    const violation = violationOf(state, mutant);
    if (violation !== undefined) return { states: seen.size, violation };
    for (const next of nextStates(state, mutant)) {
      const { size } = seen;
      if (seen.add(JSON.stringify(next)).size > size) open.push(next);
    }
  }
  return { states: seen.size, violation: undefined };
}
