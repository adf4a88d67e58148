/**
 * Finds the prefixes that only a hash tag can help: transactions across replica sets use more keys with them than a group
 * may have. It is pure.
 */

import { KEY_AT, keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { bytesOf } from '../../util/bytes.ts';
import { prefixBeforeId } from '../../util/key-prefix.ts';
import { gatherLimits } from './limits.ts';
import type { Sample } from './sampler.ts';

/** The windows of one period. A finding rests on the current period and the one before, so on one or two minutes. */
const PERIOD_WINDOWS = 30;
const MAX_PREFIXES = 64;

export interface UntaggedPrefix {
  /** In latin1. */
  readonly prefix: string;
  /** One of its keys, by which access rules are judged. */
  readonly example: Uint8Array;
  readonly perSecond: number;
}

interface Tally {
  /** It stops growing once it shows that there are too many. */
  readonly rows: Set<RowName>;
  readonly firstWindow: number;
  count: number;
}

export class UntaggedPrefixes {
  private tallies = new Map<string, Tally>();
  private windows = 0;
  private before: readonly UntaggedPrefix[] = [];

  /** The busiest come first. */
  get found(): UntaggedPrefix[] {
    const all = new Map([...this.before, ...this.current()].map((each) => [each.prefix, each]));
    return [...all.values()].sort((a, b) => b.perSecond - a.perSecond);
  }

  /** Takes the samples of `elapsedMs` that cross replica sets, each of which stands for `weight` transactions. */
  add(crossing: readonly Sample[], weight: number, elapsedMs = gatherLimits.windowMs): void {
    if (this.windows >= PERIOD_WINDOWS) {
      this.before = this.current();
      this.tallies = new Map();
      this.windows = 0;
    }
    for (const { rows } of crossing) {
      const tallies = new Set<Tally>();
      for (const row of rows) {
        const tally = this.tallyOf(row);
        if (tally === undefined) continue;
        tallies.add(tally);
        if (tally.rows.size <= gatherLimits.maxGroupSlots) tally.rows.add(row);
      }
      for (const tally of tallies) tally.count += weight;
    }
    this.windows += elapsedMs / gatherLimits.windowMs;
    // Prefixes that occur only once must not keep a frequent one out.
    if (this.tallies.size < MAX_PREFIXES) return;
    for (const [prefix, { rows }] of this.tallies) if (rows.size === 1) this.tallies.delete(prefix);
  }

  private tallyOf(row: RowName): Tally | undefined {
    const prefix = prefixOf(row.slice(KEY_AT, -1));
    if (prefix === undefined) return undefined;
    if (!this.tallies.has(prefix) && this.tallies.size < MAX_PREFIXES)
      this.tallies.set(prefix, { rows: new Set(), firstWindow: this.windows, count: 0 });
    return this.tallies.get(prefix);
  }

  private current(): UntaggedPrefix[] {
    const { windowMs, windows, minPerSecond, maxGroupSlots } = gatherLimits;
    return [...this.tallies].flatMap(([prefix, { rows, firstWindow, count }]) => {
      // One burst is no finding.
      const perSecond = (1000 * count) / (Math.max(windows, this.windows - firstWindow) * windowMs);
      const [row = ''] = rows;
      if (rows.size <= maxGroupSlots || perSecond < minPerSecond) return [];
      return [{ prefix, example: keyOfHead(bytesOf(row)), perSecond }];
    });
  }
}

/** Returns undefined for a key that has a hash tag. */
export function prefixOf(key: string): string | undefined {
  return /\{[^}]+\}/.test(key) ? undefined : prefixBeforeId(key);
}
