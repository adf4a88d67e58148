/** The exact distances between a query's vector and those of a part's documents. */

import type { VectorAttribute } from '../../query/definition.ts';
import type { VectorQuery } from '../../query/query.ts';
import { distanceBetween } from '../../query/vectors.ts';
import type { Sliced } from '../../../keyspace/rows/reading.ts';
import type { Docs } from './docs.ts';
import type { PartView } from './part-view.ts';

/** Returns the distance of each document's nearest vector, or NaN if it has none. */
export function* distancesIn(view: PartView, docs: Docs, query: VectorQuery): Sliced<Float64Array> {
  const attribute = view.part.definition.attributes[query.attribute] as VectorAttribute;
  const distances = new Float64Array(docs.length).fill(NaN);
  yield* view.vectors(query.attribute, docs, (place, vector) => {
    const distance = distanceBetween(attribute, query.vector, vector);
    if (!((distances[place] as number) <= distance)) distances[place] = distance;
  });
  return distances;
}
