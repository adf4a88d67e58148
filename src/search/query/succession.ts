/** What an index that was built for one definition can answer about another. FT.ALTER and FT.SYNUPDATE make such pairs. */

import type { IndexDefinition } from './definition.ts';
import type { QueryNode } from './query.ts';
import type { Search } from './search.ts';

interface Signature {
  readonly rest: string;
  readonly attributes: readonly string[];
}

const signatures = new WeakMap<IndexDefinition, Signature>();

function signatureOf(definition: IndexDefinition): Signature {
  let signature = signatures.get(definition);
  if (signature === undefined) {
    // Synonyms expand queries, and leave the documents as they are.
    const { synonyms: _synonyms, attributes, ...rest } = definition;
    signature = { rest: JSON.stringify(rest), attributes: attributes.map((attribute) => JSON.stringify(attribute)) };
    signatures.set(definition, signature);
  }
  return signature;
}

/** Returns how many attributes `wanted` adds to `built`, or undefined if their documents differ in more than those. */
export function addedAttributes(built: IndexDefinition, wanted: IndexDefinition): number | undefined {
  if (built === wanted) return 0;
  if (built.name !== wanted.name) return undefined;
  const [before, after] = [signatureOf(built), signatureOf(wanted)];
  if (before.rest !== after.rest || before.attributes.some((text, i) => text !== after.attributes[i])) return undefined;
  const added = wanted.attributes.slice(built.attributes.length);
  // A name in the FILTER changes its meaning when an attribute takes it.
  return added.some(({ name }) => wanted.filter?.includes(name) === true) ? undefined : added.length;
}

/** With `candidates`, the index finds every match, but only the rows tell which ones are matches, and how they sort. */
export type Fitness = 'exact' | 'candidates' | 'none';

export function fitnessOf(built: IndexDefinition, { definition, root, nearest, order, isRanked }: Search): Fitness {
  const added = addedAttributes(built, definition);
  if (added === 0) return 'exact';
  const known = built.attributes.length;
  if (added === undefined || !usesOnly(root, known) || (nearest?.attribute ?? 0) >= known) return 'none';
  if (order.by === 'attribute' && order.attribute >= known) return 'candidates';
  // Any other value may not fit its attribute, which removes the document. A text adds to the length in a score.
  const isHarmless = definition.attributes
    .slice(known)
    .every(({ type }) => type === 'TAG' || (type === 'TEXT' && !isRanked));
  return definition.on === 'hash' && isHarmless ? 'exact' : 'candidates';
}

/** Whether the query looks only at the first `count` attributes. */
function usesOnly(node: QueryNode, count: number): boolean {
  if ('children' in node) return node.children.every((child) => usesOnly(child, count));
  if ('child' in node) return usesOnly(node.child, count);
  if ('attributes' in node) return node.attributes.every((attribute) => attribute < count);
  return !('attribute' in node) || node.attribute < count;
}
