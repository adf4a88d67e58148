/**
 * A model of chained batches (docs/design/batches.md) on three nodes with one key each. It shares no code with the product.
 * One step is one message at one node. The commands behind a cut run alone, one after another.
 */

import { hasOrder } from './order.ts';

export interface ChainActor {
  /** Each operation returns the previous value of its key, which is also the number of its node. */
  readonly operations: readonly { readonly key: number; readonly writes?: string }[];
  /** The nodes that its chain visits, in order. If there are none, all operations run alone. */
  readonly path: readonly number[];
}

export type ChainMutant = 'noClaim' | 'noSharedClaim' | 'ignoresCut' | 'waits' | 'noExpiry' | 'repeatsOvertaken';

export interface ChainSetup {
  readonly actors: readonly ChainActor[];
  /** How often a node may decline an operation, or give up waiting for an answer, as it also does by a restart. */
  readonly faults: number;
  readonly mutant?: ChainMutant;
}

interface Progress {
  /** For each node of the path: what it is doing, or the answer that it has given. */
  hops: ('unreached' | 'holding' | 'unknown' | 'answered')[];
  /** The cut that each node has passed on, and the one that the last has decided. */
  cuts: number[];
  cut: number;
  /** What the operations have found in the chain, and the keys that are fenced against it. */
  found: (string | null)[];
  fenced: number[];
  /** What the client was told: a value, null for UNCERTAIN, or false for NOQUORUM. Null while the chain runs. */
  told: (string | null | false)[] | null;
}

interface State {
  /** Every value that each key has had. */
  values: string[][];
  actors: Progress[];
  faults: number;
}

class Moves {
  private readonly setup: ChainSetup;
  private readonly state: State;
  private readonly actor: ChainActor;
  private readonly own: Progress;

  constructor(setup: ChainSetup, state: State, id: number) {
    this.setup = setup;
    this.state = state;
    this.actor = setup.actors[id] as ChainActor;
    this.own = state.actors[id] as Progress;
  }

  /** The request arrives at a node. */
  arrive(hop: number, declines: boolean): boolean {
    const { own, actor, setup } = this;
    if (own.cuts.length !== hop || (declines && this.state.faults-- === 0)) return false;
    const node = actor.path[hop] as number;
    const isLate = own.fenced.includes(node) && setup.mutant !== 'noExpiry';
    const blocked = actor.operations.findIndex(
      ({ key }, i) => key === node && (declines || isLate || this.isBlocked(i)),
    );
    if (blocked >= 0 && setup.mutant === 'waits') return false;
    if (blocked >= 0) own.cut = Math.min(own.cut, blocked);
    own.cuts.push(own.cut);
    own.hops[hop] = 'holding';
    this.runPart(hop, own.cut, false);
    if (hop < actor.path.length - 1) return true;
    this.runPart(hop, own.cut, true);
    own.hops[hop] = 'answered';
    return true;
  }

  /** A node gets its answer, or gives up. */
  finish(hop: number, givesUp: boolean): boolean {
    const { own } = this;
    const answer = givesUp && this.state.faults-- > 0 ? 'unknown' : givesUp ? undefined : own.hops[hop + 1];
    if (own.hops[hop] !== 'holding' || (answer !== 'answered' && answer !== 'unknown')) return false;
    const cut = this.setup.mutant === 'ignoresCut' ? (own.cuts[hop] as number) : own.cut;
    if (answer === 'answered') this.runPart(hop, cut, true);
    own.hops[hop] = answer;
    return true;
  }

  /** The client's node answers the chain, fences one of its keys, or runs the next operation alone. */
  proceed(): boolean {
    const { own, actor } = this;
    if (own.told !== null) {
      const i = own.told.length;
      return i < actor.operations.length && !this.isBlocked(i, true) && own.told.push(this.run(i)) > 0;
    }
    if (own.hops[0] === 'unknown') return this.resolve();
    own.told = own.found.slice(0, own.cut);
    return own.hops[0] === 'answered';
  }

  private resolve(): boolean {
    const { own } = this;
    const { operations } = this.actor;
    const open = operations.findIndex(({ key, writes }) => writes !== undefined && !own.fenced.includes(key));
    if (open >= 0) return !this.isBlocked(open, true) && own.fenced.push(operations[open]?.key as number) > 0;
    const told = operations.map(({ key, writes }) =>
      writes && this.state.values[key]?.includes(writes) ? null : false,
    );
    own.told = this.setup.mutant === 'repeatsOvertaken' ? [] : told.slice(0, told.lastIndexOf(null) + 1);
    return true;
  }

  private runPart(hop: number, cut: number, isWrite: boolean): void {
    for (const [i, { key, writes }] of this.actor.operations.slice(0, cut).entries())
      if (key === this.actor.path[hop] && (writes !== undefined) === isWrite) this.own.found[i] = this.run(i);
  }

  private run(i: number): string {
    const { key, writes } = this.actor.operations[i] as ChainActor['operations'][number];
    const values = this.state.values[key] as string[];
    const before = values.at(-1) ?? '';
    if (writes !== undefined) values.push(writes);
    return before;
  }

  /** Whether a claim excludes the operation. One that runs alone also waits for what is left of its own chain. */
  private isBlocked(i: number, isAlone = false): boolean {
    const { actors, mutant } = this.setup;
    const { key, writes } = this.actor.operations[i] as ChainActor['operations'][number];
    const excludesShared = writes !== undefined && mutant !== 'noSharedClaim';
    return actors.some(({ operations, path }, id) => {
      const other = this.state.actors[id] as Progress;
      const hop = path.indexOf(key);
      if (mutant === 'noClaim' || (other === this.own && !isAlone) || other.hops[hop] !== 'holding') return false;
      return operations
        .slice(0, other.cuts[hop])
        .some((each) => each.key === key && (excludesShared || each.writes !== undefined));
    });
  }
}

/** Visits every state. Requires: an actor uses each key at most once, and all written values differ. */
export function searchChains(setup: ChainSetup): { readonly states: number; readonly violation?: string } {
  const actors = setup.actors.map(({ operations, path }): Progress => ({
    hops: path.map(() => 'unreached'),
    cuts: [],
    cut: operations.length,
    found: operations.map(() => null),
    fenced: [],
    told: path.length === 0 ? [] : null,
  }));
  const steps = setup.actors.flatMap(({ path }, id) => [
    (state: State) => new Moves(setup, state, id).proceed(),
    ...path.flatMap((_, hop) =>
      [false, true].flatMap((isFault) => [
        (state: State) => new Moves(setup, state, id).arrive(hop, isFault),
        (state: State) => new Moves(setup, state, id).finish(hop, isFault),
      ]),
    ),
  ]);
  const seen = new Set([JSON.stringify({ values: [[], [], []], actors, faults: setup.faults })]);
  for (const text of seen) {
    const taken = steps.filter((step) => {
      const state = JSON.parse(text) as State;
      return step(state) && seen.add(JSON.stringify(state));
    });
    const violation = taken.length === 0 ? violationIn(setup, JSON.parse(text) as State) : undefined;
    if (violation !== undefined) return { states: seen.size, violation: `${violation}: ${text}` };
  }
  return { states: seen.size };
}

function violationIn({ actors }: ChainSetup, state: State): string | undefined {
  if (actors.some(({ operations }, id) => state.actors[id]?.told?.length !== operations.length)) return 'deadlock';
  if (state.values.some((values) => new Set(values).size < values.length)) return 'a write was made twice';
  const lines = actors.flatMap(({ operations }, id) => {
    const all = operations.flatMap((each, i) => {
      const result = state.actors[id]?.told?.[i] ?? null;
      return result === false ? [] : [{ ...each, result }];
    });
    return [
      all.filter(({ result }) => result !== null),
      ...all.filter(({ result }) => result === null).map((each) => [each]),
    ];
  });
  return hasOrder(lines, ['', '', '']) ? undefined : 'no order explains the replies';
}
