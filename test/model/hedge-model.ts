/**
 * A model of a hedged write (docs/design/hedging.md) on three replicas, small enough to try every schedule. It shares no
 * code with the product. Three nodes propose on one register: the coordinator runs the forwarded write, a rival makes
 * another write, and the origin makes the fence. Any step may be delayed for ever, so the coordinator may be dead, paused
 * or not late at all. The origin then asks all nodes but any one for their edges.
 */

export type HedgeMutant = 'noExpiry' | 'earlyFence' | 'unchosenFence' | 'noRivalEdge' | 'trustsReceipt';

export interface HedgeSetup {
  /** The ballots of the coordinator, the rival and the origin, which run at the replicas 0, 1 and 2. */
  readonly ballots: readonly [number, number, number];
  readonly expiry: number;
  readonly mutant?: HedgeMutant;
}

const COORDINATOR = 0;
const RIVAL = 1;
const ORIGIN = 2;
const NODES = [COORDINATOR, RIVAL, ORIGIN];

/** A value is the list of the nodes whose writes it includes, one digit for each. */
interface Copy {
  readonly version: number;
  readonly value: string;
}

/** Sets of nodes are bit masks. */
interface Node {
  readonly copy: Copy;
  readonly promise: number;
  /** The nodes whose edges it knows. */
  readonly edges: number;
  readonly promisedBy: number;
  readonly best: Copy;
  readonly proposal: string | undefined;
  readonly acceptedBy: number;
}

type State = readonly Node[];

const has = (mask: number, node: number): boolean => (mask & (1 << node)) !== 0;
const isMajority = (mask: number): boolean => NODES.filter((node) => has(mask, node)).length >= 2;
const includesWrite = (value: string): boolean => value.includes(String(COORDINATOR));

function changed(state: State, node: number, change: (before: Node) => Partial<Node>): State {
  return state.map((each, i) => (i === node ? { ...each, ...change(each) } : each));
}

/** A connection keeps its order, so any message brings the edge that its sender has recorded before. */
function hear(state: State, from: number, to: number): State {
  return changed(state, to, ({ edges }) => ({ edges: edges | ((state[from] as Node).edges & (1 << from)) }));
}

function propose({ ballots, expiry, mutant }: HedgeSetup, state: State, node: number): State {
  const isValid = ballots[COORDINATOR] <= expiry || mutant === 'noExpiry';
  const writes = node === RIVAL || (node === COORDINATOR && isValid);
  const records = writes && !(node === RIVAL && mutant === 'noRivalEdge');
  return changed(state, node, ({ best, edges }) => ({
    proposal: writes ? best.value + node : best.value,
    edges: records ? edges | (1 << node) : edges,
    promisedBy: 0,
  }));
}

function* nextStates(setup: HedgeSetup, state: State): Generator<State> {
  for (const [node, { promisedBy, proposal, acceptedBy, best }] of state.entries()) {
    const ballot = setup.ballots[node] as number;
    if (proposal === undefined && isMajority(promisedBy)) yield propose(setup, state, node);
    for (const [at, { promise, copy }] of state.entries()) {
      if (promise > ballot) continue;
      if (proposal === undefined && !has(promisedBy, at)) {
        const promised = changed(hear(state, at, node), at, () => ({ promise: ballot }));
        const highest = copy.version > best.version ? copy : best;
        yield changed(promised, node, () => ({ promisedBy: promisedBy | (1 << at), best: highest }));
      } else if (proposal !== undefined && !has(acceptedBy, at)) {
        const stored = { promise: ballot, copy: { version: ballot, value: proposal } };
        const accepted = changed(hear(state, node, at), at, () => stored);
        yield changed(accepted, node, () => ({ acceptedBy: acceptedBy | (1 << at) }));
      }
    }
  }
}

/** Walks back from the fence's value. Returns whether the write has taken effect, or undefined at a gap. */
function walk(value: string, edges: number): boolean | undefined {
  for (const writer of Array.from(value, Number).toReversed()) {
    if (!has(edges, writer)) return undefined;
    if (writer === COORDINATOR) return true;
  }
  return false;
}

/** Checks what the origin would conclude now. Edges and acceptances only grow, so that covers earlier conclusions too. */
function violationOf({ ballots, expiry, mutant }: HedgeSetup, state: State): string | undefined {
  const { proposal, acceptedBy } = state[ORIGIN] as Node;
  if (proposal === undefined || (!isMajority(acceptedBy) && mutant !== 'unchosenFence')) return undefined;
  if (ballots[ORIGIN] <= expiry && mutant !== 'earlyFence') return undefined;
  for (const silent of [COORDINATOR, RIVAL]) {
    const edges = state.reduce((known, each, node) => (node === silent ? known : known | each.edges), 0);
    const isApplied = mutant === 'trustsReceipt' ? has(edges, COORDINATOR) : walk(proposal, edges);
    if (isApplied === undefined) return 'the outcome is unknown';
    for (const [node, each] of state.entries()) {
      if (!isMajority(each.acceptedBy)) continue;
      const isIn = includesWrite(each.proposal as string);
      if (isIn && !isApplied) return 'the write is made twice';
      if (!isIn && isApplied && (ballots[node] as number) >= ballots[ORIGIN]) return 'an acknowledged write is lost';
    }
  }
  return undefined;
}

export function searchHedges(setup: HedgeSetup): { readonly states: number; readonly violation: string | undefined } {
  const copy = { version: 0, value: '' };
  const first: Node = { copy, promise: 0, edges: 0, promisedBy: 0, best: copy, proposal: undefined, acceptedBy: 0 };
  const seen = new Set<string>();
  const open: State[] = [NODES.map(() => first)];
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    const violation = violationOf(setup, state);
    if (violation !== undefined) return { states: seen.size, violation };
    for (const next of nextStates(setup, state)) {
      const { size } = seen;
      if (seen.add(JSON.stringify(next.map((node): unknown[] => Object.values(node)))).size > size) open.push(next);
    }
  }
  return { states: seen.size, violation: undefined };
}
