/**
 * The query language. From dialect 2 on its grammar is:
 *
 * ```
 * query        = union ["=>[KNN" count field parameter {option value} "]" [attributes]]
 * union        = intersection {"|" intersection}
 * intersection = clause {clause}
 * clause       = ("-" | "~") clause | primary [attributes]
 * primary      = "(" union ")" | "*" | text | "ismissing(" field ")"
 *              | field {"|" name} ":" clause | field ":{" tag {"|" tag} "}" | field ":[" range "]" | field operator number
 * text         = ["*"] word ["*"] | "%" word "%" | "w'" pattern "'" | '"' {word} '"'
 * ```
 *
 * Dialect 1 has no parameters, vectors, operators or wildcard patterns, and groups differently. A run of plain words is
 * one clause, `|` binds more tightly than intersection, and `-` and `~` extend over the clauses that follow them.
 *
 * A stop word is no clause at all. The methods return undefined for it, and for a clause that consists of stop words.
 */

import { type ByteText, foldCase } from '../../util/byte-text.ts';
import { CHINESE, chineseWords } from './chinese.ts';
import { attributeNamed, type IndexDefinition } from './definition.ts';
import { soundOf, stemOf } from './languages.ts';
import { cost, MAX_QUERY_DEPTH, MAX_QUERY_WORDS } from './limits.ts';
import { parseAttributes, slopOf, withAttributes, withProximity } from './query-attributes.ts';
import { affixPattern, type Field, FilterParser, NEEDS_INDEXEMPTY, NOTHING } from './query-filters.ts';
import { QueryScanner } from './query-scanner.ts';
import type { Pattern, Query, QueryNode, TextNode } from './query.ts';
import { SearchError } from './search-error.ts';
import type { SearchRequest } from './search.ts';
import { synonymsOf } from './synonyms.ts';
import { forEachWord, stopWordsOf } from './words.ts';
import { budget } from '../../util/budget.ts';

type Clause = QueryNode | undefined;

const EVERYTHING: QueryNode = { kind: 'all' };
const MAX_FUZZY_DISTANCE = 3;

/** The characters at which an intersection ends. In dialect 1, those of `-` and `~` also end at some operators. */
const ENDS = ')|=';
const ENDS_OF_NEGATION = `${ENDS}-~"`;
const ENDS_OF_OPTIONAL = `${ENDS}~`;

/** Throws `SearchError`. A syntax error names its offset in bytes. */
export function parseQuery(definition: IndexDefinition, request: SearchRequest): Query {
  return budget.atOnce(() => {
    budget.spend(request.query.length * cost.QUERY_BYTE);
    return new QueryParser(definition, request).query();
  });
}

class QueryParser {
  private readonly definition: IndexDefinition;
  private readonly request: SearchRequest;
  private readonly scanner: QueryScanner;
  private readonly filters: FilterParser;
  private readonly isDialect1: boolean;
  /** The attributes in which a word without `@name:` is looked for. */
  private readonly allTexts: number[] = [];
  /** The attributes of the enclosing `@name:`. */
  private scope: readonly number[] | undefined;
  private depth = 0;
  private words = 0;

  constructor(definition: IndexDefinition, request: SearchRequest) {
    this.definition = definition;
    this.request = request;
    this.scanner = new QueryScanner(request);
    this.filters = new FilterParser(definition, this.scanner);
    this.isDialect1 = request.dialect === 1;
    definition.attributes.forEach(({ type, isIndexed, name }, i) => {
      if (type === 'TEXT' && isIndexed && request.inFields?.includes(name) !== false) this.allTexts.push(i);
    });
  }

  query(): Query {
    const { scanner, filters, request } = this;
    const isStar = request.query.trim() === '*';
    if (isStar) scanner.expect('*');
    const expression = isStar ? EVERYTHING : scanner.peek() === '' ? undefined : this.expression();
    scanner.peek();
    const nearest = !this.isDialect1 && scanner.match(/=>\s*\[/y) !== undefined ? filters.nearest() : undefined;
    if (scanner.peek() !== '') scanner.fail();
    const children = [expression ?? NOTHING, ...(request.filters ?? []).map((words) => filters.option(words))];
    return { root: children.length > 1 ? { kind: 'and', children } : (expression ?? NOTHING), nearest };
  }

  private expression(): Clause {
    if (this.isDialect1) return this.intersectionOfUnions(ENDS);
    return this.union(() => this.intersection(ENDS, () => this.clause()));
  }

  private intersectionOfUnions(ends: string): Clause {
    return this.intersection(ends, () => this.union(() => this.clause()));
  }

  private union(part: () => Clause): Clause {
    const parts = [part()];
    while (this.scanner.take('|')) parts.push(part());
    const children = parts.filter((child) => child !== undefined);
    return children.length > 1 ? { kind: 'or', children } : children[0];
  }

  private intersection(ends: string, part: () => Clause): Clause {
    const parts = [part()];
    // `includes` is true for the empty string at the end of the query.
    while (!ends.includes(this.scanner.peek())) parts.push(part());
    return this.allOf(parts);
  }

  private allOf(parts: readonly Clause[]): Clause {
    const children = parts.filter((child) => child !== undefined);
    if (children.length < 2) return children[0];
    const { slop = -1, isInOrder = false } = this.request;
    return withProximity({ kind: 'and', children }, { slop: slopOf(slop), isInOrder });
  }

  private clause(): Clause {
    const { scanner } = this;
    const first = scanner.peek();
    if (++this.depth > MAX_QUERY_DEPTH) scanner.fail(`More than ${MAX_QUERY_DEPTH} levels of nesting`);
    scanner.countClauses();
    let node: Clause;
    if ((first === '-' && !scanner.isAtWord) || first === '~') {
      scanner.expect(first);
      const ends = first === '-' ? ENDS_OF_NEGATION : ENDS_OF_OPTIONAL;
      const child = this.isDialect1 ? this.intersectionOfUnions(ends) : this.clause();
      node = child && { kind: first === '-' ? 'not' : 'optional', child };
    } else {
      node = this.primary(first);
      const attributes = parseAttributes(scanner);
      node &&= withAttributes(node, attributes);
    }
    this.depth--;
    return node;
  }

  private primary(first: string): Clause {
    const { scanner } = this;
    if (scanner.takeHere('(')) {
      const node = this.expression();
      scanner.expect(')');
      return node;
    }
    if (first === '@') return this.fieldClause();
    if (first === '"' || first === "'") return this.phrase();
    if (first === '%') return this.fuzzy();
    if (!this.isDialect1 && scanner.match(/ismissing\s*\((?=\s*@)/iy) !== undefined) return this.filters.missing();
    const wildcard = scanner.wildcard();
    if (wildcard !== undefined) return this.wildcard(wildcard);
    const start = scanner.at;
    const hasStarBefore = scanner.takeHere('*');
    const parameter = scanner.parameter();
    if (hasStarBefore && parameter === undefined && !scanner.isAtWord) {
      return this.isDialect1 || this.scope !== undefined ? scanner.fail('Syntax error', start) : EVERYTHING;
    }
    const word = foldCase(parameter ?? scanner.word());
    const pattern = affixPattern(word, hasStarBefore, scanner.takeHere('*'));
    if (pattern.kind !== 'exact') return this.text(pattern);
    return this.isDialect1 ? this.runOfWords(word) : this.wordsIn(word);
  }

  /** In dialect 1, reads the plain words that follow the first one. */
  private runOfWords(first: ByteText): Clause {
    const { scanner } = this;
    const parts = [this.wordsIn(first)];
    while (scanner.peek() !== '' && scanner.isAtWord) {
      const start = scanner.at;
      const word = scanner.word();
      if (scanner.takeHere('*')) {
        scanner.at = start;
        break;
      }
      parts.push(this.wordsIn(foldCase(word)));
    }
    return this.allOf(parts);
  }

  private fieldClause(): Clause {
    const { scanner, filters } = this;
    if (this.scope !== undefined && !this.isDialect1) scanner.fail();
    const field = filters.field();
    const comparison = filters.comparison(field);
    if (comparison !== undefined) return comparison;
    const fields: Field[] = [field];
    while (scanner.take('|')) {
      scanner.take('@');
      fields.push({ at: scanner.at, name: scanner.name() });
    }
    scanner.expect(':');
    if (fields.length === 1 && scanner.take('{')) return filters.tags(field);
    if (fields.length === 1 && scanner.match(/\(\s*\{/y) !== undefined) return filters.tagAlternatives(field);
    if (fields.length === 1 && scanner.take('[')) return filters.brackets(field);

    const named = new Set(fields.map(({ name }) => attributeNamed(this.definition, name)));
    const outer = this.scope;
    this.scope = this.allTexts.filter((i) => named.has(i));
    const node = this.isDialect1 ? this.union(() => this.clause()) : this.clause();
    this.scope = outer;
    // As in Redis, a syntax error in the clause is reported before a field of the wrong type.
    for (const each of fields) filters.resolve(each, 'TEXT');
    return node;
  }

  /** The words of a phrase are not stemmed. */
  private phrase(): Clause {
    const { scanner } = this;
    const start = scanner.at + 1;
    const text = scanner.quoted();
    if (text === '') return this.emptyText();
    if (!this.isDialect1 && /^w'.*'$/s.test(text)) return this.wildcard(text.slice(2, -1));
    const children: QueryNode[] = [];
    forEachWord(
      text,
      (word, offset) => {
        if (!this.isStopWord(word)) children.push(this.text({ kind: 'exact', text: word }));
        // Clients such as redis-om explain this error of Redis to their users.
        else if (this.isDialect1 && children.length === 0) scanner.fail('Syntax error', start + offset);
      },
      this.language,
    );
    if (children.length > 1) return { kind: 'and', children, proximity: { slop: 0, isInOrder: true } };
    const [only] = children;
    return only?.kind === 'text' && scanner.takeHere('*')
      ? this.text({ kind: 'prefix', text: only.pattern.text })
      : only;
  }

  private emptyText(): QueryNode {
    const node = this.text({ kind: 'exact', text: '' });
    if (node.attributes.some((i) => this.definition.attributes[i]?.indexesEmpty)) return node;
    throw new SearchError(NEEDS_INDEXEMPTY);
  }

  private fuzzy(): QueryNode {
    const { scanner } = this;
    let distance = 0;
    while (distance < MAX_FUZZY_DISTANCE && scanner.take('%')) distance++;
    const text = foldCase(scanner.value());
    for (let i = 0; i < distance; i++) scanner.expect('%');
    return this.text(this.filters.limited({ kind: 'fuzzy', text, distance }));
  }

  private wildcard(pattern: ByteText): QueryNode {
    return this.text(this.filters.limited({ kind: 'wildcard', text: foldCase(pattern) }));
  }

  private isStopWord(word: ByteText): boolean {
    return this.request.keepsStopWords !== true && stopWordsOf(this.definition).has(word);
  }

  private text(pattern: Pattern): TextNode {
    const attributes = this.scope ?? this.allTexts;
    if (++this.words > MAX_QUERY_WORDS) this.scanner.fail(`More than ${MAX_QUERY_WORDS} words`);
    this.scanner.countClauses(attributes.length);
    return { kind: 'text', attributes, isScoped: this.scope !== undefined, pattern };
  }

  private get language(): string {
    return this.request.language ?? this.definition.language;
  }

  /** As in Redis, Chinese text without spaces matches any of its words. */
  private wordsIn(text: ByteText): Clause {
    if (this.language !== CHINESE || this.request.isVerbatim === true) return this.word(text);
    const children = [...chineseWords(text, 0, text.length)].flatMap(
      ([start, end]) => this.word(text.slice(start, end)) ?? [],
    );
    return children.length > 1 ? { kind: 'or', children } : children[0];
  }

  /** A plain word also matches its synonyms, the words with its stem, and those that sound like it. */
  private word(word: ByteText): Clause {
    const { definition, request } = this;
    if (this.isStopWord(word)) return undefined;
    if (word === '') return this.emptyText();
    const plain = this.text({ kind: 'exact', text: word });
    if (request.isVerbatim === true) return plain;
    const attributes = plain.attributes.map((i) => definition.attributes[i]).filter((each) => each?.type === 'TEXT');
    const sound = attributes.some(({ phonetic }) => phonetic !== undefined) ? soundOf(word) : undefined;
    const node: TextNode = {
      ...plain,
      ...(attributes.some(({ isStemmed }) => isStemmed) && {
        stem: stemOf(word, this.language),
      }),
      ...(sound !== undefined && { sound }),
    };
    const children = [node];
    for (const text of synonymsOf(definition, word)) children.push(this.text({ kind: 'exact', text }));
    return children.length > 1 ? { kind: 'or', children } : node;
  }
}
