/**
 * The parts of a collection that this node has fetched.
 *
 * Invariant: the pages ascend, and neither overlap nor touch.
 */

import type { CellPage, NamedElement } from './cell-questions.ts';
import { countWhile } from '../../util/arrays.ts';

export class KnownPages {
  private readonly pages: CellPage[] = [];

  add(page: CellPage): void {
    const { pages } = this;
    if (page.lower >= page.upper) return;
    const from = countWhile(pages, ({ upper }) => upper < page.lower);
    const to = countWhile(pages, ({ lower }) => lower <= page.upper);
    const first = from < to ? (pages[from] as CellPage) : page;
    const last = from < to ? (pages[to - 1] as CellPage) : page;
    const before = first.elements.slice(0, placeIn(first, page.lower));
    pages.splice(from, to - from, {
      lower: first.lower < page.lower ? first.lower : page.lower,
      upper: last.upper > page.upper ? last.upper : page.upper,
      elements: before.concat(page.elements, last.elements.slice(placeIn(last, page.upper))),
    });
  }

  /** Returns the page in which a scan from `bound` begins, or an empty one at `bound` if that part is unknown. */
  from(bound: string, reverse: boolean): CellPage {
    const page = this.pages[countWhile(this.pages, ({ upper }) => (reverse ? upper < bound : upper <= bound))];
    return page !== undefined && page.lower <= bound ? page : { lower: bound, upper: bound, elements: [] };
  }

  find(name: string): NamedElement | 'absent' | 'unknown' {
    const page = this.from(name, false);
    if (page.upper === name) return 'unknown';
    const element = page.elements[placeIn(page, name)];
    return element?.name === name ? element : 'absent';
  }
}

/** Returns the number of the page's elements before `bound`. */
export function placeIn({ elements }: CellPage, bound: string): number {
  return countWhile(elements, ({ name }) => name < bound);
}
