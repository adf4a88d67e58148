/**
 * Compares what two owners list of the same slots, page by page, and tells the rows of which one of them lacks the
 * newer version.
 *
 * ```
 * pages of one   a b c | d f …        a page is compared as far as both lists reach;
 * pages of other a c   | d e f …      then whichever was used up is asked for its next one
 * ```
 *
 * The lists are not of one moment, so a row that changes meanwhile may be told too: see whether the owner still lacks
 * that version before anything is done about it.
 *
 * `ListComparison` is pure; `compareLists` fetches its pages. Invariant: a row is told at most once, in the order of the names.
 */

import { assert } from '../../util/assert.ts';
import { type Clock, monotonicMs } from '../../env/env.ts';
import type { ListedRow, RowList } from '../owner/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';

export type Side = 0 | 1;

/** The owner `side` lacks this version of the row, which the other one has. */
export interface Difference {
  readonly row: RowName;
  readonly version: Version;
  readonly side: Side;
  /** What it has instead; zero: nothing. */
  readonly has: Version;
}

interface Listed {
  rows: readonly ListedRow[];
  /** Rows before this one are compared. */
  next: number;
  isComplete: boolean;
  /** Where the next page begins. */
  after: RowName | undefined;
}

export class ListComparison {
  private readonly sides: readonly [Listed, Listed] = [newList(), newList()];

  /** The owners whose next pages are wanted; none: everything is compared. */
  get wanted(): Side[] {
    return ([0, 1] as const).filter((side) => {
      const { rows, next, isComplete } = this.sides[side];
      return next === rows.length && !isComplete;
    });
  }

  /** Where the next page of this owner begins; undefined: at the start. */
  after(side: Side): RowName | undefined {
    return this.sides[side].after;
  }

  /** Takes the page that was wanted, and tells what can be told now. */
  take(side: Side, page: RowList): Difference[] {
    const list = this.sides[side];
    assert(list.next === list.rows.length, 'a new page must not replace rows that have not been compared');
    list.rows = page.rows;
    list.next = 0;
    list.isComplete = page.complete;
    list.after = page.rows.at(-1)?.name ?? list.after;
    return this.compare();
  }

  private compare(): Difference[] {
    const [one, other] = this.sides;
    const found: Difference[] = [];
    while (this.wanted.length === 0) {
      const a = one.rows[one.next];
      const b = other.rows[other.next];
      if (a === undefined && b === undefined) break;
      if (b === undefined || (a !== undefined && a.name < b.name)) {
        found.push({ row: (a as ListedRow).name, version: (a as ListedRow).version, side: 1, has: ZERO_VERSION });
        one.next++;
      } else if (a === undefined || b.name < a.name) {
        found.push({ row: b.name, version: b.version, side: 0, has: ZERO_VERSION });
        other.next++;
      } else {
        const order = compareVersions(a.version, b.version);
        if (order > 0) found.push({ row: a.name, version: a.version, side: 1, has: b.version });
        else if (order < 0) found.push({ row: a.name, version: b.version, side: 0, has: a.version });
        one.next++;
        other.next++;
      }
    }
    return found;
  }
}

function newList(): Listed {
  return { rows: [], next: 0, isComplete: false, after: undefined };
}

export interface ComparedLists {
  readonly clock: Clock;
  /** The owner's page that begins after this row; undefined: there is none to be had. */
  page(side: Side, after: RowName | undefined): Promise<RowList | undefined>;
  found(difference: Difference): void;
  /** Awaited after each request, which has taken so long. */
  pause(workedMs: number): Promise<void>;
}

/** Compares two lists to their ends. False: a page was missing; what differed until then was told. */
export async function compareLists(lists: ComparedLists): Promise<boolean> {
  const comparison = new ListComparison();
  for (let { wanted } = comparison; wanted.length > 0; { wanted } = comparison) {
    const beganMs = monotonicMs(lists.clock);
    const pages = await Promise.all(wanted.map((side) => lists.page(side, comparison.after(side))));
    for (const [at, page] of pages.entries()) {
      if (page === undefined) return false;
      for (const difference of comparison.take(wanted[at] as Side, page)) lists.found(difference);
    }
    await lists.pause(monotonicMs(lists.clock) - beganMs);
  }
  return true;
}
