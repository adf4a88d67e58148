/** Describes how this replica would run a search, for FT.EXPLAIN. */

import { unreachable } from '../../util/assert.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { IndexDefinition, Attribute } from '../query/definition.ts';
import { candidatesOf } from '../query/plan.ts';
import type { Search } from '../query/search.ts';
import { MISSING, numberOfTerm, SOUND, STEM } from '../query/term-format.ts';
import { isApproximate } from '../query/vectors.ts';
import type { Candidates, Plan, Term } from '../query/term.ts';
import { scoredTerms } from './entries/entry-rankers.ts';
import { sortedRangeOf } from './entries/sorted-walk.ts';
import type { StoredIndex } from './stored-index.ts';
import { isStored } from './segments/columns.ts';
import type { Choice } from './index-choice.ts';

export function describePlan({ index, isExact }: Choice, search: Search): string[] {
  if (search.keys !== undefined) return [`READ the ${search.keys.size} keys of INKEYS`];
  if (index === undefined || index.frontier === 0) return ['SCAN all slots, since none is built yet'];
  const candidates = candidatesOf(search);
  const lines = linesOf(search.definition, candidates.plan, '');
  if (!isExact) lines.push('READ each candidate, since the index lacks the new attributes yet');
  else lines.push(index.segments === undefined ? rankingOf(index, search, candidates) : rankingInSegments(search));
  if (index.pending.size > 0) lines.push(`READ ${index.pending.size} keys whose entries are pending`);
  let unbuilt = 0;
  for (let slot = 0; slot < SLOT_COUNT; slot++) if (!index.isBuilt(slot)) unbuilt++;
  if (unbuilt > 0) lines.push(`SCAN ${unbuilt} slots that are not built yet`);
  return lines;
}

function linesOf(definition: IndexDefinition, plan: Plan, indent: string): string[] {
  const nested = (title: string, children: readonly Plan[]): string[] => [
    indent + title,
    ...children.flatMap((child) => linesOf(definition, child, `${indent}  `)),
  ];
  switch (plan.kind) {
    case 'all':
      return [`${indent}ENTRIES of all documents`];
    case 'none':
      return [`${indent}NOTHING`];
    case 'term':
      return [`${indent}ENTRIES of @${definition.attributes[plan.attribute]?.name}${termText(definition, plan)}`];
    case 'range': {
      const filter = plan.accepts === undefined ? '' : ', filtered by value';
      return [`${indent}RANGE of entries of @${definition.attributes[plan.attribute]?.name}${filter}`];
    }
    case 'and':
      return nested('INTERSECT', plan.children);
    case 'or':
      return nested('UNION', plan.children);
    case 'not':
      return nested('EXCLUDE', [plan.child]);
    default:
      return unreachable(plan);
  }
}

function termText({ attributes }: IndexDefinition, { attribute, value }: Term): string {
  const type = attributes[attribute]?.type;
  if (value === MISSING) return ' where it is missing';
  if (type === 'VECTOR') return '';
  if (type === 'NUMERIC') return ` = ${numberOfTerm(value)}`;
  const relation = value.startsWith(STEM) ? 'with the stem' : value.startsWith(SOUND) ? 'with the sound' : '=';
  return ` ${relation} ${JSON.stringify(value.slice(1))}`;
}

function rankingOf(index: StoredIndex, search: Search, { plan, isExact }: Candidates): string {
  const { by } = search.order;
  if (!isExact) return 'READ each candidate, to check and rank it';
  if (by === 'key') return 'RANK by key, without reading the candidates';
  if (search.nearest !== undefined) return 'RANK by the exact distance of the vectors in the entries';
  if (by === 'score' && scoredTerms(search) !== undefined) return 'RANK by score, from the word counts in the entries';
  if (sortedRangeOf(search, plan, index) === undefined) return 'READ each candidate, to rank it';
  return 'RANK in the order of the entries of the sort attribute, or READ the candidates if they are few';
}

function rankingInSegments({ order, definition, nearest }: Search): string {
  if (order.by === 'key') return 'RANK by key, without reading the candidates';
  if (order.by === 'score') return 'RANK by score, from the word counts in the entries';
  if (nearest !== undefined && isApproximate(definition.attributes[nearest.attribute]))
    return 'RANK by the exact distance of the most promising vectors in the nearest partitions';
  if (order.by === 'distance') return 'RANK by the exact distance of the vectors in the entries';
  return isStored(definition.attributes[order.attribute] as Attribute)
    ? 'RANK by the stored values of the sort attribute'
    : 'READ each candidate, to rank it';
}
