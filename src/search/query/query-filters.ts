/** The clauses of a query that name one attribute of a type other than TEXT: tags, ranges, circles and vectors. */

import { bytesOf } from '../../util/bytes.ts';
import { parseNumber } from './argument-reader.ts';
import { type ByteText, foldCase } from '../../util/byte-text.ts';
import { type Attribute, attributeNamed, type IndexDefinition } from './definition.ts';
import { isOnMap, isUnit } from './geo.ts';
import { MAX_PATTERN_BYTES } from './limits.ts';
import { parseAttributes, withVectorAttribute } from './query-attributes.ts';
import type { QueryScanner } from './query-scanner.ts';
import type { Nearest, NumericNode, Pattern, QueryNode, VectorQuery } from './query.ts';
import { notSupported, SearchError } from './search-error.ts';
import { decodeVector, vectorBytes } from './vectors.ts';
import { unescapePunctuation } from './words.ts';

export const NOTHING: QueryNode = { kind: 'none' };

export const NEEDS_INDEXEMPTY = 'Use `INDEXEMPTY` in field creation in order to index and query for empty strings';

/** The name of an attribute in a query, and the position of its `@`. */
export interface Field {
  readonly name: ByteText;
  readonly at: number;
}

/** A part of a word in a tag: an escaped character, or some that need no escape. Most punctuation does not. */
const TAG_PART = /\\.|[^\\|{}* \t\r\n]+/sy;
const DOTTED_NAME = /\w+[.-][\w.-]+(?=:)/y;
const SPACES = /[ \t\r\n]*/y;
const SEPARATORS = /[ \t\r\n,]*/y;

type Range = Omit<NumericNode, 'kind' | 'attribute'>;
interface Bound {
  readonly value: number;
  readonly isExcluded: boolean;
}

export function affixPattern(text: ByteText, hasStarBefore: boolean, hasStarAfter: boolean): Pattern {
  if (hasStarBefore) return { kind: hasStarAfter ? 'infix' : 'suffix', text };
  return { kind: hasStarAfter ? 'prefix' : 'exact', text };
}

export class FilterParser {
  private readonly definition: IndexDefinition;
  private readonly scanner: QueryScanner;

  constructor(definition: IndexDefinition, scanner: QueryScanner) {
    this.definition = definition;
    this.scanner = scanner;
  }

  /** Reads `@name`. The dots and hyphens in the name of an attribute need no escape, since LangChain writes none. */
  field(): Field {
    const { scanner } = this;
    scanner.expect('@');
    const start = scanner.at;
    const dotted = scanner.match(DOTTED_NAME);
    if (dotted !== undefined && attributeNamed(this.definition, dotted) >= 0) return { at: start - 1, name: dotted };
    scanner.at = start;
    return { at: start - 1, name: scanner.name() };
  }

  /**
   * Returns the position of the attribute, or undefined if no document can match it. An unknown attribute, or one of
   * another type, is an error from dialect 2 on.
   */
  resolve({ name, at }: Field, type: Attribute['type']): number | undefined {
    const position = attributeNamed(this.definition, name);
    const attribute = this.definition.attributes[position];
    if (attribute?.type === type) return attribute.isIndexed ? position : undefined;
    if (this.scanner.dialect === 1) return undefined;
    return this.scanner.fail(attribute === undefined ? 'Unknown field' : `Expected a ${type} field`, at);
  }

  limited(pattern: Pattern): Pattern {
    if (pattern.text.length > MAX_PATTERN_BYTES) this.scanner.fail(`Pattern longer than ${MAX_PATTERN_BYTES} bytes`);
    return pattern;
  }

  /** Reads what follows `ismissing(`. */
  missing(): QueryNode {
    const { name, at } = this.field();
    this.scanner.expect(')');
    const attribute = attributeNamed(this.definition, name);
    if (attribute < 0) this.scanner.fail('Unknown field', at);
    if (this.definition.attributes[attribute]?.indexesMissing === true) return { kind: 'missing', attribute };
    throw new SearchError(`'ismissing' requires field '${name}' to be defined with 'INDEXMISSING'`);
  }

  /** Reads what follows `@name:{`. */
  tags(field: Field): QueryNode {
    const { scanner } = this;
    const position = this.resolve(field, 'TAG');
    const patterns: Pattern[] = [];
    do {
      scanner.countClauses();
      scanner.match(SPACES);
      patterns.push(this.tag());
      scanner.match(SPACES);
    } while (scanner.takeHere('|'));
    if (!scanner.takeHere('}')) scanner.fail();
    const attribute = this.definition.attributes[position ?? -1];
    if (position === undefined || attribute?.type !== 'TAG') return NOTHING;
    if (!attribute.indexesEmpty && patterns.some(({ text }) => text === '')) throw new SearchError(NEEDS_INDEXEMPTY);
    const fold = (pattern: Pattern): Pattern => ({ ...pattern, text: foldCase(pattern.text) });
    return { kind: 'tag', attribute: position, patterns: attribute.isCaseSensitive ? patterns : patterns.map(fold) };
  }

  /** Reads what follows `@name:({` in `@name:({a}|{b})`, which is how LangChain writes `@name:{a|b}`. */
  tagAlternatives(field: Field): QueryNode {
    const children = [this.tags(field)];
    while (!this.scanner.take(')')) {
      this.scanner.expect('|');
      this.scanner.expect('{');
      children.push(this.tags(field));
    }
    return { kind: 'or', children };
  }

  private tag(): Pattern {
    const { scanner } = this;
    const wildcard = scanner.wildcard();
    if (wildcard !== undefined) return this.limited({ kind: 'wildcard', text: wildcard });
    const hasStarBefore = scanner.takeHere('*');
    const isQuoted = scanner.dialect > 1 && /["']/.test(scanner.text.charAt(scanner.at));
    const text =
      isQuoted && scanner.closingQuote(scanner.at) > 0 ? unescapePunctuation(scanner.quoted()) : this.tagWords();
    return affixPattern(text, hasStarBefore, scanner.takeHere('*'));
  }

  /** The words of a tag are joined by single spaces. */
  private tagWords(): ByteText {
    const { scanner } = this;
    const words: ByteText[] = [];
    for (;;) {
      const word = scanner.parameter() ?? this.bareTag();
      if (word === undefined) return words.length > 0 ? words.join(' ') : scanner.fail();
      words.push(word);
      scanner.match(SPACES);
    }
  }

  private bareTag(): ByteText | undefined {
    const { scanner } = this;
    const start = scanner.at;
    while (scanner.match(TAG_PART) !== undefined);
    return scanner.at === start ? undefined : unescapePunctuation(scanner.text.slice(start, scanner.at));
  }

  /** Reads an operator such as `>=` and its number, if they follow `@name`. */
  comparison(field: Field): QueryNode | undefined {
    const { scanner } = this;
    const operator = scanner.dialect === 1 ? undefined : scanner.match(/\s*(?:[=!<>]=|[<>])\s*/y)?.trim();
    if (operator === undefined) return undefined;
    const value = scanner.number() ?? scanner.fail();
    const node = this.numeric(field, {
      min: operator.startsWith('<') ? -Infinity : value,
      max: operator.startsWith('>') ? Infinity : value,
      excludesMin: operator === '>',
      excludesMax: operator === '<',
    });
    return operator === '!=' ? { kind: 'not', child: node } : node;
  }

  /** Reads what follows `@name:[`. */
  brackets(field: Field): QueryNode {
    const { scanner } = this;
    scanner.match(SPACES);
    if (scanner.dialect > 1 && scanner.match(/vector_range\b/iy) !== undefined) return this.vectorRange(field);
    const shape = scanner.match(/(?:within|contains|intersects|disjoint)\b/iy);
    if (shape !== undefined) throw notSupported(`${shape.toUpperCase()} (GEOSHAPE)`);
    const first = this.bound() ?? scanner.fail();
    const second = this.bound();
    const radius = second && this.bound();
    if (second !== undefined && radius !== undefined) {
      const node = this.circle(field, [first.value, second.value, radius.value], scanner.value());
      scanner.expect(']');
      return node;
    }
    if (second === undefined && (scanner.dialect === 1 || first.isExcluded)) scanner.fail();
    if (!scanner.takeHere(']')) scanner.fail();
    return this.between(field, first, second ?? first);
  }

  private bound(): Bound | undefined {
    const { scanner } = this;
    scanner.match(SEPARATORS);
    const isExcluded = scanner.match(/\(\s*/y) !== undefined;
    const value = scanner.number();
    if (value === undefined) return isExcluded ? scanner.fail() : undefined;
    return { value, isExcluded };
  }

  private between(field: Field, min: Bound, max: Bound): QueryNode {
    return this.numeric(field, {
      min: min.value,
      max: max.value,
      excludesMin: min.isExcluded,
      excludesMax: max.isExcluded,
    });
  }

  private numeric(field: Field, range: Range): QueryNode {
    const attribute = this.resolve(field, 'NUMERIC');
    return attribute === undefined ? NOTHING : { kind: 'numeric', attribute, ...range };
  }

  private circle(
    field: Field,
    [longitude = NaN, latitude = NaN, radius = NaN]: readonly number[],
    word: ByteText,
  ): QueryNode {
    const attribute = this.resolve(field, 'GEO');
    const center = { longitude, latitude };
    const unit = word.toLowerCase();
    if (!isUnit(unit)) throw new SearchError('Invalid GeoFilter unit');
    if (!isOnMap(center)) throw new SearchError('Invalid GeoFilter lat/lon');
    if (!(radius > 0)) throw new SearchError('Invalid GeoFilter radius');
    return attribute === undefined ? NOTHING : { kind: 'geo', attribute, center, radius, unit };
  }

  /** The clause for the arguments of the option FILTER or GEOFILTER. */
  option([name = '', ...words]: readonly ByteText[]): QueryNode {
    const field = { name, at: 0 };
    const [min = '', max = '', , unit] = words;
    if (unit !== undefined) {
      const numbers = words.map((word) => parseNumber(word) ?? NaN);
      return this.circle(field, numbers, unit);
    }
    const boundOf = (word: ByteText, which: string): Bound => {
      const isExcluded = word.startsWith('(');
      const value = parseNumber(isExcluded ? word.slice(1) : word);
      if (value === undefined) throw new SearchError(`Bad ${which} range: ${word}`);
      return { value, isExcluded };
    };
    return this.between(field, boundOf(min, 'lower'), boundOf(max, 'upper'));
  }

  private vectorRange(field: Field): QueryNode {
    const { scanner } = this;
    scanner.match(SPACES);
    const radius = scanner.number() ?? scanner.fail();
    if (radius < 0) {
      throw new SearchError(
        `Error parsing vector similarity query: negative radius (${radius}) given in a range query`,
      );
    }
    const query = this.vector(field, undefined);
    scanner.expect(']');
    return { kind: 'vector-range', radius, ...query };
  }

  /** Reads what follows `=>[`, and the attributes after the bracket. */
  nearest(): Nearest {
    const { scanner } = this;
    if (scanner.match(/\s*knn\s+/iy) === undefined) scanner.fail();
    const start = scanner.at;
    const count = scanner.number();
    if (count === undefined || !Number.isSafeInteger(count) || count < 0) return scanner.fail('Syntax error', start);
    const field = this.field();
    let nearest: Nearest = { count, ...this.vector(field, `__${field.name}_score`) };
    while (!scanner.take(']')) {
      const option = scanner.word().toLowerCase();
      nearest = withVectorAttribute(nearest, [option === 'as' ? 'yield_distance_as' : option, scanner.value()]);
    }
    return parseAttributes(scanner).reduce(withVectorAttribute, nearest);
  }

  /** Reads the parameter that holds the vector. */
  private vector(field: Field, distanceName: ByteText | undefined): VectorQuery {
    const { scanner } = this;
    const position = this.resolve(field, 'VECTOR') ?? -1;
    const attribute = this.definition.attributes[position];
    if (!scanner.take('$') || attribute?.type !== 'VECTOR') return scanner.fail();
    const parameter = scanner.name();
    const blob = scanner.valueOf(parameter);
    if (blob.length !== vectorBytes(attribute)) {
      throw new SearchError(
        `Error parsing vector similarity query: query vector blob size (${blob.length}) does not match index's expected size (${vectorBytes(attribute)}).`,
      );
    }
    return { attribute: position, vector: decodeVector(attribute, bytesOf(blob)), parameter, distanceName };
  }
}
