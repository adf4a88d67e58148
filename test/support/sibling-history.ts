/**
 * A workload for keys with siblings, and its checker. Clients read and write at `one` and `available` through any node,
 * and carry their contexts from node to node. No value is written twice, and each write records the values that its
 * client had seen. The checker knows nothing of dots or vectors. After all faults are healed:
 *
 * - An acknowledged value is there, unless a write that may have happened has seen it.
 * - A value is gone if an acknowledged write has seen it, or if its own write was refused.
 */

import type { Prng } from '../sim/prng.ts';

/** Sends one command to a node. Resolves to its RESP2 reply, to an `Error`, or to undefined if no reply came. */
export type Ask = (node: number, words: readonly string[]) => Promise<unknown>;

type Outcome = 'acknowledged' | 'unknown' | 'refused';

interface Write {
  /** Undefined for KV.DEL. */
  readonly value: string | undefined;
  readonly seen: readonly string[];
  outcome: Outcome;
}

/** A causal context, and the values that its holder has seen. */
export interface Versions {
  readonly context: string;
  readonly values: readonly string[];
}

const NOTHING_READ: Versions = { context: '', values: [] };

/** Parses the reply of KV.GET. Returns undefined for an error or a missing reply. */
export function versionsOf(reply: unknown): Versions | undefined {
  if (!Array.isArray(reply)) return undefined;
  const [, context, , values] = reply as [string, string, string, string[]];
  return { context, values };
}

export class SiblingHistory {
  readonly counts: Record<Outcome, number> = { acknowledged: 0, unknown: 0, refused: 0 };
  /** The errors that clients got. At these levels there should be none. */
  readonly errors: string[] = [];
  readonly keys: readonly string[];
  private readonly writes = new Map<string, Write[]>();
  private readonly ask: Ask;
  private readonly nodes: number;
  private written = 0;

  constructor(options: { keys: readonly string[]; nodes: number; ask: Ask }) {
    this.keys = options.keys;
    this.nodes = options.nodes;
    this.ask = options.ask;
    for (const key of this.keys) this.writes.set(key, []);
  }

  /** One visit of a client to a key: usually a read, and then up to three writes that each build on the last. */
  async visit(random: Prng): Promise<void> {
    const key = random.pick(this.keys);
    const level = random.pick(['one', 'available']);
    let node = random.below(this.nodes);
    const ask = (...words: string[]): Promise<unknown> => this.noted(this.ask(node, ['KV.WITH', level, ...words]));
    let known = random.chance(0.8) ? versionsOf(await ask('KV.GET', key)) : NOTHING_READ;
    for (let left = 1 + random.below(3); left > 0 && known !== undefined; left--) {
      if (random.chance(0.4)) node = random.below(this.nodes);
      const value = random.chance(0.7) ? `v${++this.written}` : undefined;
      const write: Write = { value, seen: known.values, outcome: 'unknown' };
      this.writes.get(key)?.push(write);
      const reply: unknown = await (value === undefined
        ? ask('KV.DEL', key, known.context)
        : ask('KV.SET', key, known.context, value));
      write.outcome = outcomeOf(reply);
      this.counts[write.outcome]++;
      known = value !== undefined && typeof reply === 'string' ? { context: reply, values: [value] } : undefined;
    }
  }

  /** Returns what is wrong with a key's final values. */
  judge(key: string, values: readonly string[]): string[] {
    const writes = this.writes.get(key) ?? [];
    const seenBy = (outcome: Outcome): Set<string> =>
      new Set(writes.filter((write) => write.outcome === outcome).flatMap(({ seen }) => seen));
    const [superseded, perhapsSuperseded] = [seenBy('acknowledged'), seenBy('unknown')];
    const wrong = new Set(values).size === values.length ? [] : [`${key} has a value twice: ${values.join(' ')}`];
    for (const { value, outcome } of writes) {
      if (value === undefined) continue;
      const mustBeGone = superseded.has(value) || outcome === 'refused';
      const mustBeThere = outcome === 'acknowledged' && !mustBeGone && !perhapsSuperseded.has(value);
      if (mustBeGone && values.includes(value)) wrong.push(`${key} has ${value}, which should be gone`);
      if (mustBeThere && !values.includes(value)) wrong.push(`${key} has lost ${value}`);
    }
    return wrong;
  }

  private async noted(asked: Promise<unknown>): Promise<unknown> {
    const reply = await asked;
    if (reply instanceof Error) this.errors.push(reply.message);
    return reply;
  }
}

function outcomeOf(reply: unknown): Outcome {
  if (reply instanceof Error) return reply.message.startsWith('UNCERTAIN') ? 'unknown' : 'refused';
  return reply === undefined ? 'unknown' : 'acknowledged';
}
