/** Translates a query into a plan over terms. */

import { unreachable } from '../../util/assert.ts';
import type { IndexDefinition } from './definition.ts';
import { extentOf, isInCircle } from './geo.ts';
import { fixedPrefixOf, matchesPattern } from './patterns.ts';
import type { GeoNode, NumericNode, Pattern, QueryNode, TextNode, VectorRangeNode } from './query.ts';
import type { Search } from './search.ts';
import {
  afterPrefix,
  bandOf,
  mayBeCut,
  meridianTerm,
  MISSING,
  numberTerm,
  pointOfTerm,
  SOUND,
  STEM,
  textTerm,
  VALUE,
} from './term-format.ts';
import type { Candidates, Plan } from './term.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { cost } from './limits.ts';

const ALL: Plan = { kind: 'all' };
const NONE: Plan = { kind: 'none' };

/** A circle that spans more bands is read as one range, with all longitudes. */
const MAX_BANDS = 32;

/** The plan does not consider INKEYS. */
export function candidatesOf(search: Search): Candidates {
  return withNearest(search, planOf(search.definition, search.root));
}

/** Like `candidatesOf`, but yields whenever other clients should run. */
export function* candidatesInSlices(search: Search): Generator<undefined, Candidates> {
  return withNearest(search, yield* planInSlices(search.definition, search.root, new Pacer()));
}

function* planInSlices(definition: IndexDefinition, node: QueryNode, pacer: Pacer): Generator<undefined, Candidates> {
  if (node.kind !== 'or' && (node.kind !== 'and' || node.proximity !== undefined)) return planOf(definition, node);
  const parts: Candidates[] = [];
  for (const child of node.children) {
    parts.push(yield* planInSlices(definition, child, pacer));
    budget.spend(cost.PLANNED_CLAUSE);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return combine(node.kind, parts);
}

function withNearest({ nearest }: Search, filter: Candidates): Candidates {
  if (nearest === undefined) return filter;
  return combine('and', [filter, exact({ kind: 'term', attribute: nearest.attribute, value: VALUE })]);
}

export function planOf(definition: IndexDefinition, node: QueryNode): Candidates {
  const plansOf = (nodes: readonly QueryNode[]): Candidates[] => nodes.map((child) => planOf(definition, child));
  switch (node.kind) {
    case 'all':
    case 'optional':
      return exact(ALL);
    case 'none':
      return exact(NONE);
    case 'and': {
      const all = combine('and', plansOf(node.children));
      // Entries have no positions.
      return node.proximity === undefined ? all : { plan: all.plan, isExact: false };
    }
    case 'or':
      return combine('or', plansOf(node.children));
    case 'not': {
      const { plan, isExact } = planOf(definition, node.child);
      if (!isExact) return { plan: ALL, isExact };
      return exact(plan.kind === 'all' ? NONE : plan.kind === 'none' ? ALL : { kind: 'not', child: plan });
    }
    case 'weight':
      return planOf(definition, node.child);
    case 'missing':
      return exact({ kind: 'term', attribute: node.attribute, value: MISSING });
    case 'tag':
      return combine(
        'or',
        node.patterns.map((pattern) => patternPlan(node.attribute, pattern)),
      );
    case 'numeric':
      return exact(numericPlan(node));
    case 'geo':
      return geoPlan(node);
    case 'text':
      return textPlan(definition, node);
    case 'vector-range':
      return { plan: { kind: 'term', attribute: node.attribute, value: VALUE }, isExact: false };
    default:
      return unreachable(node);
  }
}

function exact(plan: Plan): Candidates {
  return { plan, isExact: true };
}

/** Flattens nested plans of the same kind, and removes `all` and `none`. */
function combine(kind: 'and' | 'or', parts: readonly Candidates[]): Candidates {
  const [neutral, decisive] = kind === 'and' ? [ALL, NONE] : [NONE, ALL];
  const isExact = parts.every((part) => part.isExact);
  const children = parts.flatMap(({ plan }) => (plan.kind === kind ? plan.children : plan === neutral ? [] : [plan]));
  if (children.includes(decisive)) return { plan: decisive, isExact };
  return { plan: children.length > 1 ? { kind, children } : (children[0] ?? neutral), isExact };
}

function termPlan(attribute: number, value: string): Candidates {
  return { plan: { kind: 'term', attribute, value }, isExact: !mayBeCut(value) };
}

function patternPlan(attribute: number, pattern: Pattern): Candidates {
  const from = textTerm(VALUE, fixedPrefixOf(pattern));
  if (pattern.kind === 'exact') return termPlan(attribute, from);
  const range = { kind: 'range', attribute, from, to: afterPrefix(from) } as const;
  if (pattern.kind === 'prefix') return { plan: range, isExact: !mayBeCut(from) };
  const accepts = (value: string): boolean => mayBeCut(value) || matchesPattern(pattern, value.slice(VALUE.length));
  return { plan: { ...range, accepts }, isExact: false };
}

function textPlan(definition: IndexDefinition, { attributes, pattern, stem, sound }: TextNode): Candidates {
  const parts: Candidates[] = [];
  for (const i of attributes) {
    const attribute = definition.attributes[i];
    if (attribute?.type !== 'TEXT') continue;
    parts.push(patternPlan(i, pattern));
    if (stem !== undefined && attribute.isStemmed) {
      parts.push(termPlan(i, textTerm(STEM, stem)));
      if (stem !== pattern.text) parts.push(termPlan(i, textTerm(VALUE, stem)));
    }
    if (sound !== undefined && attribute.phonetic !== undefined) parts.push(termPlan(i, textTerm(SOUND, sound)));
  }
  return combine('or', parts);
}

function numericPlan({ attribute, min, max, excludesMin, excludesMax }: NumericNode): Plan {
  if (min === max && !excludesMin && !excludesMax) return { kind: 'term', attribute, value: numberTerm(min) };
  if (min >= max) return NONE;
  const from = excludesMin ? afterPrefix(numberTerm(min)) : numberTerm(min);
  const to = excludesMax ? numberTerm(max) : afterPrefix(numberTerm(max));
  return { kind: 'range', attribute, from, to };
}

function geoPlan(circle: GeoNode): Candidates {
  const { attribute, center } = circle;
  const extent = extentOf(circle);
  const [south, north] = [bandOf(center.latitude - extent.latitude), bandOf(center.latitude + extent.latitude)];
  const [west, east] = [center.longitude - extent.longitude, center.longitude + extent.longitude];
  const accepts = (value: string): boolean => isInCircle(circle, pointOfTerm(value));
  const range = (from: string, last: string): Candidates =>
    exact({ kind: 'range', attribute, from, to: afterPrefix(last), accepts });
  if (north - south >= MAX_BANDS || west < -180 || east > 180) {
    return range(meridianTerm(south, -180), meridianTerm(north, 180));
  }
  const bands = Array.from({ length: north - south + 1 }, (_, i) => south + i);
  return combine(
    'or',
    bands.map((band) => range(meridianTerm(band, west), meridianTerm(band, east))),
  );
}

/** A range of vectors that every match lies in, if the query has one. */
export function requiredVectorRange(node: QueryNode): VectorRangeNode | undefined {
  if (node.kind === 'vector-range') return node;
  if (node.kind === 'weight') return requiredVectorRange(node.child);
  return node.kind === 'and' ? node.children.map(requiredVectorRange).find((range) => range !== undefined) : undefined;
}
