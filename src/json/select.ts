/** Finds the values that a path matches. The order and the meaning of slices are those of RFC 9535. */

import { unreachable } from '../util/assert.ts';
import { compare, Patterns } from './compare.ts';
import { cost, MAX_PATH_VISITS } from './limits.ts';
import type { Condition, JsonPath, Operand, Selector, Slice, Step } from './path.ts';
import { isArray, isObject, type Json, JsonError } from './value.ts';
import { budget } from '../util/budget.ts';

/** A value and its place in the document. */
export interface Match {
  readonly value: Json;
  /** The array or object that contains the value. Undefined for the root. */
  readonly parent: Match | undefined;
  /** The index or key of the value in its parent. */
  readonly key: number | string;
}

/** Returns all matches, also for a legacy path. A union may match a value twice. Throws `JsonError` at a limit. */
export function locate(document: Json, { steps }: Pick<JsonPath, 'steps'>): Match[] {
  return new Selection(document).follow(document, steps);
}

/** Like `locate`, but returns only the values. */
export function select(document: Json, path: JsonPath): Json[] {
  return locate(document, path).map(({ value }) => value);
}

/** Like `select` for each path. The paths share one limit on their work. */
export function selectEach(document: Json, paths: readonly JsonPath[]): Json[][] {
  const selection = new Selection(document);
  return paths.map(({ steps }) => selection.follow(document, steps).map(({ value }) => value));
}

class Selection {
  private readonly root: Json;
  private patterns: Patterns | undefined = undefined;
  private visits = 0;

  constructor(root: Json) {
    this.root = root;
  }

  follow(start: Json, steps: readonly Step[]): Match[] {
    let matches: Match[] = [{ value: start, parent: undefined, key: '' }];
    for (const step of steps) {
      budget.spend(cost.VISIT + matches.length * cost.COMPARED);
      const next: Match[] = [];
      for (const match of matches) this.step(match, step, next);
      matches = next;
    }
    return matches;
  }

  private step(from: Match, step: Step, found: Match[]): void {
    if (typeof from.value !== 'object') return;
    for (const selector of step.selectors) this.apply(from, selector, found);
    if (step.isRecursive) this.eachChild(from, (child) => this.step(child, step, found));
  }

  private apply(parent: Match, selector: Selector, found: Match[]): void {
    this.visit();
    const container = parent.value;
    switch (selector.kind) {
      case 'name': {
        budget.spend(selector.name.length >> 2);
        const value = isObject(container) ? container.get(selector.name) : undefined;
        if (value !== undefined) found.push({ value, parent, key: selector.name });
        return;
      }
      case 'index': {
        if (!isArray(container)) return;
        const key = selector.index < 0 ? container.length + selector.index : selector.index;
        const value = container[key];
        if (value !== undefined) found.push({ value, parent, key });
        return;
      }
      case 'slice':
        if (!isArray(container)) return;
        for (const key of indexesOf(selector, container.length)) {
          this.visit();
          found.push({ value: container[key] as Json, parent, key });
        }
        return;
      case 'all':
        this.eachChild(parent, (child) => found.push(child));
        return;
      case 'filter':
        this.eachChild(parent, (child) => {
          if (this.holds(selector.condition, child.value)) found.push(child);
        });
    }
  }

  private eachChild(parent: Match, use: (child: Match) => void): void {
    const container = parent.value;
    if (!isArray(container) && !isObject(container)) return;
    container.forEach((value: Json, key: number | string) => {
      this.visit();
      use({ value, parent, key });
    });
  }

  private holds(condition: Condition, current: Json): boolean {
    switch (condition.kind) {
      case 'or':
        return condition.conditions.some((each) => this.holds(each, current));
      case 'and':
        return condition.conditions.every((each) => this.holds(each, current));
      case 'not':
        budget.spend(cost.COMPARED);
        return !this.holds(condition.condition, current);
      case 'exists': {
        const { operand } = condition;
        const values = this.valuesOf(operand, current);
        return operand.kind === 'literal' ? operand.value !== false : values.length > 0;
      }
      case 'compare':
        return this.compares(condition, current);
      default:
        return unreachable(condition);
    }
  }

  /** An operand may have any number of values. A comparison holds if it does for some pair, and `!=` negates `==`. */
  private compares({ operator, left, right }: Condition & { kind: 'compare' }, current: Json): boolean {
    const others = this.valuesOf(right, current);
    const holds = this.valuesOf(left, current).some((a) =>
      others.some((b) => {
        this.visit();
        if (operator === '=~') return (this.patterns ??= new Patterns()).matches(a, b);
        return compare(a, operator === '!=' ? '==' : operator, b);
      }),
    );
    return operator === '!=' ? !holds : holds;
  }

  private valuesOf(operand: Operand, current: Json): Json[] {
    this.visit();
    if (operand.kind === 'literal') return [operand.value];
    return this.follow(operand.kind === 'root' ? this.root : current, operand.steps).map(({ value }) => value);
  }

  private visit(): void {
    budget.spend(cost.VISIT);
    if (++this.visits > MAX_PATH_VISITS) throw new JsonError(`a JSON path may visit at most ${MAX_PATH_VISITS} values`);
  }
}

function* indexesOf({ start, end, stride }: Slice, length: number): Generator<number> {
  const [lowest, highest] = stride > 0 ? [0, length] : [-1, length - 1];
  const bound = (index: number | undefined, otherwise: number): number =>
    index === undefined ? otherwise : Math.min(Math.max(index < 0 ? length + index : index, lowest), highest);
  if (stride > 0) for (let i = bound(start, lowest); i < bound(end, highest); i += stride) yield i;
  if (stride < 0) for (let i = bound(start, highest); i > bound(end, lowest); i += stride) yield i;
}
