/** Runs the cases on one shape, in every way and at every size. */

import type { Case } from './cases.ts';
import { combine } from './meter.ts';
import { type Breach, breachesOf, type Costs, isAboutGrowth, type Size, SIZES } from './rules.ts';
import { isRead, keysIn, Scene, type WalkedShape, type Way } from './scene.ts';

export const SHAPES: Readonly<Record<string, WalkedShape>> = {
  '1': { nodes: 1, replicas: 1 },
  '3': { nodes: 3, replicas: 3 },
  leased: { nodes: 3, replicas: 3, isLeased: true },
  '5': { nodes: 5, replicas: 3 },
  s2: { nodes: 2, replicas: 1 },
};

/**
 * A first use and a periodic job only add to the counts, so the cost of a case is the least of its runs. They end once
 * the rules are met, or after this many.
 */
const MAX_RUNS = 3;

/** Subtracting the writer's share can make a count too low, so the medium keys run once more without it, and the higher counts hold. */
const BASELINE_RUNS = 2;

export interface Outcome {
  readonly sample: Case;
  /** Such as `5 multi+writer`. */
  readonly where: string;
  readonly costs: Costs;
  readonly breaches: readonly Breach[];
}

function waysOf(sample: Case): Way[] {
  const ways: Way[] = [{ wrapper: 'plain', hasWriter: false }];
  const keys = keysIn(sample.line);
  const hasWriter = keys.some((key) => !key.startsWith('@new')) || (keys.length === 0 && isRead(sample));
  if (hasWriter) ways.push({ wrapper: 'plain', hasWriter });
  if (keys.length === 0 || /^(?:watch|kv\.)/.test(sample.entry.name)) return ways;
  ways.push({ wrapper: 'multi', hasWriter: hasWriter && isRead(sample) });
  if (isRead(sample) && !sample.entry.flags.some((flag) => flag === 'noscript' || flag === 'may_replicate'))
    ways.push({ wrapper: 'script', hasWriter });
  return ways;
}

export class Walk {
  private readonly name: string;
  private readonly shape: WalkedShape;
  /** Whether the breaches of an outcome are expected, so that further runs would be wasted. */
  private readonly isExpected: (outcome: Outcome) => boolean;
  private readonly scenes: Partial<Record<Size, Scene>> = {};
  /** A script reaches its keys as MULTI does, so only the first read of the same keys runs in both. */
  private readonly scripted = new Set<string>();

  constructor(name: string, shape: WalkedShape, isExpected: Walk['isExpected']) {
    this.name = name;
    this.shape = shape;
    this.isExpected = isExpected;
  }

  async visit(sample: Case): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    const keys = keysIn(sample.line).join();
    for (const way of waysOf(sample)) {
      if (way.wrapper === 'script') {
        if (this.scripted.has(keys)) continue;
        this.scripted.add(keys);
      }
      outcomes.push(await this.measure(sample, way));
    }
    // A small key would soon outgrow its single record.
    if (!isRead(sample)) this.scenes.small?.discardKeysOf(sample);
    return outcomes;
  }

  private async measure(sample: Case, way: Way): Promise<Outcome> {
    const where = `${this.name} ${way.wrapper}${way.hasWriter ? '+writer' : ''}`;
    const isContended = way.hasWriter && (way.wrapper !== 'plain' || keysIn(sample.line).length !== 1);
    const costs: Costs = {};
    const runs = { small: 0, medium: 0, large: 0 };
    for (let size: Size = 'large'; ;) {
      const scene = (this.scenes[size] ??= await Scene.open(this.shape, SIZES[size]));
      const cost = await scene.costOf(
        sample,
        size === 'medium' && runs.medium > 0 ? { ...way, hasWriter: false } : way,
      );
      costs[size] = combine(cost, costs[size] ?? cost, size === 'medium' ? Math.max : Math.min);
      runs[size]++;
      const breaches = breachesOf(costs, { isLinear: sample.isLinear, isRead: isRead(sample), isContended });
      const outcome = { sample, where, costs, breaches };
      const open = this.isExpected(outcome) ? [] : breaches;
      const next = nextSize(sample, open, runs);
      if (next === undefined) return outcome;
      size = next;
    }
  }
}

/** Returns the size that must run next. Smaller keys are left out where their counts cannot change the verdict. */
function nextSize(sample: Case, breaches: readonly Breach[], runs: Readonly<Record<Size, number>>): Size | undefined {
  const mayGrow = breaches.some(isAboutGrowth);
  if (runs.small === 0 && (mayGrow || isRead(sample))) return 'small';
  if (runs.medium === 0 && mayGrow) return 'medium';
  return (
    breaches.find(({ size }) => runs[size] < MAX_RUNS)?.size ??
    (mayGrow && runs.medium < BASELINE_RUNS ? 'medium' : undefined)
  );
}
