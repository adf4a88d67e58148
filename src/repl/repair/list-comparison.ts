/**
 * Merges the sorted row lists of two replicas, page by page, and reports each row that one of them lacks or has in an
 * older version.
 *
 * ```
 * pages of side 0   a b c | d f …        Rows are compared as far as both pages reach.
 * pages of side 1   a c   | d e f …      Then the side whose page is used up is asked for its next one.
 * ```
 *
 * The lists are not snapshots, so a row that is written meanwhile may be reported too. The caller must check that the
 * replica still lacks the version before it acts.
 *
 * `ListComparison` is pure, and `compareLists` fetches its pages.
 *
 * Invariant: if both lists are sorted, each row is reported at most once, in the order of the names.
 */

import { assert } from '../../util/assert.ts';
import { type Clock, monotonicMs } from '../../env/env.ts';
import type { ListedRow, RowList } from '../replica/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';

export type Side = 0 | 1;

/**
 * A difference between two compared replicas: the one identified by `side` lacks `version` of `row`, which the other
 * one has.
 */
export interface Difference {
  readonly row: RowName;
  readonly version: Version;
  readonly side: Side;
  /** The version that the replica on `side` has instead, or `ZERO_VERSION` if that replica has no such row. */
  readonly has: Version;
}

interface Listed {
  rows: readonly ListedRow[];
  /** The index of the first row that has not been compared. */
  next: number;
  isComplete: boolean;
  /** The next page begins after this row. */
  after: RowName | undefined;
}

export class ListComparison {
  private readonly sides: readonly [Listed, Listed] = [newList(), newList()];

  /**
   * Which of the two replicas must supply their next page of rows. The array is empty when the comparison is complete.
   */
  get wanted(): Side[] {
    return ([0, 1] as const).filter((side) => {
      const { rows, next, isComplete } = this.sides[side];
      return next === rows.length && !isComplete;
    });
  }

  /** Returns the row after which the next page from the replica `side` must begin, or undefined for the first page. */
  after(side: Side): RowName | undefined {
    return this.sides[side].after;
  }

  /**
   * Adds the next page of rows from the replica `side`, which must be in `wanted`. Returns the differences that the
   * page reveals.
   */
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
  /**
   * Fetches from the replica `side` the page of rows that follows the row `after`. Resolves to undefined on failure.
   */
  page(side: Side, after: RowName | undefined): Promise<RowList | undefined>;
  found(difference: Difference): void;
  /**
   * Throttles the comparison. It is awaited after each round of page requests; `workedMs` is how long the round took.
   */
  pause(workedMs: number): Promise<void>;
}

/**
 * Compares two replicas' lists of rows to their ends. Returns false if a page could not be fetched. The differences
 * found up to that point have still been reported.
 */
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
