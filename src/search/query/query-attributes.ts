/** Query attributes, such as `=> { $weight: 2; $slop: 1 }`, which modify the clause before them. */

import { parseNumber } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { QueryScanner } from './query-scanner.ts';
import type { Proximity, QueryNode, VectorQuery } from './query.ts';
import { SearchError } from './search-error.ts';

/** The name is in lower case. */
export type QueryAttribute = readonly [name: string, value: ByteText];

const VECTOR_EFFORT = ['ef_runtime', 'search_window_size'];

/** These tune the search of a graph, and are only checked. */
const VECTOR_TUNING = ['epsilon', 'batch_size', 'shard_k_ratio', 'search_buffer_capacity'];
const VECTOR_MODES: ReadonlyMap<string, RegExp> = new Map([
  ['hybrid_policy', /^(?:batches|adhoc_bf)$/i],
  ['use_search_history', /^(?:on|off|auto)$/i],
]);

/** Reads the attributes, if some follow. */
export function parseAttributes(scanner: QueryScanner): QueryAttribute[] {
  const attributes: QueryAttribute[] = [];
  scanner.peek();
  if (scanner.match(/=>\s*\{/y) === undefined) return attributes;
  while (!scanner.take('}')) {
    scanner.expect('$');
    const name = scanner.name().toLowerCase();
    scanner.expect(':');
    scanner.match(/\s*/y);
    attributes.push([name, scanner.match(/\.\d+/y) ?? scanner.value()]);
    if (scanner.peek() !== '}') scanner.expect(';');
  }
  return attributes;
}

function invalidValue([name, value]: QueryAttribute): SearchError {
  return new SearchError(`Invalid value (${value}) for \`${name}\``);
}

function numberOf(attribute: QueryAttribute, min: number): number {
  const number = parseNumber(attribute[1]);
  if (number === undefined || number < min || number === Infinity) throw invalidValue(attribute);
  return number;
}

function booleanOf(attribute: QueryAttribute): boolean {
  if (!/^(?:true|false|1|0)$/i.test(attribute[1])) throw invalidValue(attribute);
  return /^[t1]/i.test(attribute[1]);
}

export function withVectorAttribute<Query extends VectorQuery>(query: Query, attribute: QueryAttribute): Query {
  const [name, value] = attribute;
  if (name === 'yield_distance_as') return { ...query, distanceName: value };
  if (VECTOR_EFFORT.includes(name)) return { ...query, effort: numberOf(attribute, 0) };
  const modes = VECTOR_MODES.get(name);
  if (VECTOR_TUNING.includes(name)) numberOf(attribute, 0);
  else if (modes === undefined) throw new SearchError(`Invalid attribute ${name}`);
  else if (!modes.test(value)) throw invalidValue(attribute);
  return query;
}

export function withAttributes(clause: QueryNode, attributes: readonly QueryAttribute[]): QueryNode {
  let node = clause;
  let weight: number | undefined;
  for (const attribute of attributes) {
    const [name] = attribute;
    if (name === 'weight') weight = numberOf(attribute, 0);
    else if (name === 'slop') node = withProximity(node, { slop: slopOf(numberOf(attribute, -1)) });
    else if (name === 'inorder') node = withProximity(node, { isInOrder: booleanOf(attribute) });
    else if (name === 'phonetic') node = booleanOf(attribute) ? node : withoutSounds(node);
    else if (node.kind === 'vector-range') node = withVectorAttribute(node, attribute);
    else throw new SearchError(`Invalid attribute ${name}`);
  }
  return weight === undefined ? node : { kind: 'weight', weight, child: node };
}

/** A negative slop means that there is no limit. */
export function slopOf(slop: number): number {
  return slop < 0 ? Infinity : slop;
}

/** Only an intersection has a proximity. Other clauses are returned unchanged. */
export function withProximity(node: QueryNode, change: Partial<Proximity>): QueryNode {
  if (node.kind !== 'and') return node;
  const proximity = { slop: Infinity, isInOrder: false, ...node.proximity, ...change };
  const { kind, children } = node;
  return proximity.slop === Infinity && !proximity.isInOrder ? { kind, children } : { kind, children, proximity };
}

function withoutSounds(node: QueryNode): QueryNode {
  if (node.kind === 'text') {
    const { sound: _sound, ...rest } = node;
    return rest;
  }
  if ('children' in node) return { ...node, children: node.children.map(withoutSounds) };
  return 'child' in node ? { ...node, child: withoutSounds(node.child) } : node;
}
