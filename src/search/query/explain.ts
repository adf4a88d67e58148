/** The text of FT.EXPLAIN, in the notation of Redis. */

import { unreachable } from '../../util/assert.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from './definition.ts';
import type { AndNode, Pattern, QueryNode, TextNode, VectorQuery } from './query.ts';
import type { Search } from './search.ts';

export function explain({ definition, root, nearest }: Search): ByteText[] {
  const lines = linesOf(definition, root);
  if (nearest === undefined) return lines;
  const what = `{K=${nearest.count} nearest vectors ${vectorText(definition, nearest)}}`;
  return root.kind === 'all' ? [`VECTOR ${what}`] : block('VECTOR', lines, ` => ${what}`);
}

function block(title: string, lines: readonly ByteText[], suffix = ''): ByteText[] {
  return [`${title} {`, ...lines.map((line) => `  ${line}`), `}${suffix}`];
}

function decimal(value: number): string {
  return Number.isFinite(value) ? value.toFixed(6) : value > 0 ? 'inf' : '-inf';
}

function nameOf(definition: IndexDefinition, attribute: number): ByteText {
  return definition.attributes[attribute]?.name ?? '';
}

function linesOf(definition: IndexDefinition, node: QueryNode): ByteText[] {
  const below = (children: readonly QueryNode[]): ByteText[] => children.flatMap((child) => linesOf(definition, child));
  const name = 'attribute' in node ? nameOf(definition, node.attribute) : '';
  switch (node.kind) {
    case 'all':
      return ['<WILDCARD>'];
    case 'none':
      return ['<empty>'];
    case 'and':
      return intersectionLines(node, below(node.children));
    case 'or':
      return block('UNION', below(node.children));
    case 'not':
      return block('NOT', below([node.child]));
    case 'optional':
      return block('OPTIONAL', below([node.child]));
    case 'weight': {
      const lines = below([node.child]);
      const last = lines.pop() ?? '';
      return [...lines, `${last} => { $weight: ${node.weight}; }`];
    }
    case 'missing':
      return [`ISMISSING{${name}}`];
    case 'tag':
      return block(`TAG:@${name}`, node.patterns.map(patternText));
    case 'numeric': {
      const [above, under] = [node.excludesMin, node.excludesMax].map((isExcluded) => (isExcluded ? '<' : '<='));
      return [`NUMERIC {${decimal(node.min)} ${above} @${name} ${under} ${decimal(node.max)}}`];
    }
    case 'geo': {
      const { center, radius, unit } = node;
      return [`GEO ${name}:{${decimal(center.longitude)},${decimal(center.latitude)} --> ${decimal(radius)} ${unit}}`];
    }
    case 'text':
      return textLines(definition, node);
    case 'vector-range':
      return [`VECTOR {Vectors that are within ${node.radius} distance radius ${vectorText(definition, node)}}`];
    default:
      return unreachable(node);
  }
}

function intersectionLines({ proximity }: AndNode, lines: readonly ByteText[]): ByteText[] {
  if (proximity === undefined) return block('INTERSECT', lines);
  const { slop, isInOrder } = proximity;
  if (slop === 0 && isInOrder) return block('EXACT', lines);
  return block('INTERSECT', lines, ` => {${slop === Infinity ? '' : ` $slop: ${slop};`} $inorder: ${isInOrder}; }`);
}

function patternText(pattern: Pattern): ByteText {
  const { text } = pattern;
  switch (pattern.kind) {
    case 'exact':
      return text === '' ? '""' : text;
    case 'prefix':
      return `PREFIX{${text}*}`;
    case 'suffix':
      return `SUFFIX{*${text}}`;
    case 'infix':
      return `INFIX{*${text}*}`;
    case 'wildcard':
      return `WILDCARD{${text}}`;
    case 'fuzzy':
      return `FUZZY{${text}}`;
    default:
      return unreachable(pattern);
  }
}

function textLines(definition: IndexDefinition, { attributes, isScoped, pattern, stem, sound }: TextNode): ByteText[] {
  const scope = isScoped ? `@${attributes.map((i) => nameOf(definition, i)).join('|') || 'NULL'}:` : '';
  const expansions = [stem && `+${stem}`, stem === pattern.text ? undefined : stem, sound && `<${sound}`];
  const expanded = expansions.filter((text) => text !== undefined).map((text) => `${scope}${text}(expanded)`);
  const word = scope + patternText(pattern);
  return expanded.length === 0 ? [word] : block(`${scope}UNION`, [word, ...expanded]);
}

function vectorText(definition: IndexDefinition, { attribute, parameter, distanceName }: VectorQuery): ByteText {
  const yields = distanceName === undefined ? '' : `, yields distance as \`${distanceName}\``;
  return `to \`$${parameter}\` in vector index associated with field @${nameOf(definition, attribute)}${yields}`;
}
