/** The FILTER of FT.CREATE: an expression of FT.AGGREGATE that decides which keys are indexed. */

import { compileExpression, type Expression } from '../aggregate/expression.ts';
import { isTrue } from '../aggregate/value.ts';
import { parseNumber } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { attributeNamed, type IndexDefinition } from './definition.ts';
import { SearchError } from './search-error.ts';

const KEY = '__key';

export class IndexFilter {
  private readonly expression: Expression;
  /** For each property except the key, the field or path that holds it. */
  private readonly sources = new Map<ByteText, { readonly identifier: ByteText; readonly isNumeric: boolean }>();

  /** Throws `SearchError`. */
  constructor(definition: IndexDefinition, text: ByteText) {
    this.expression = compileExpression(text, undefined, true);
    for (const name of this.expression.properties) {
      const attribute = definition.attributes[attributeNamed(definition, name)];
      const source = { identifier: attribute?.identifier ?? name, isNumeric: attribute?.type === 'NUMERIC' };
      if (name !== KEY) this.sources.set(name, source);
    }
  }

  get identifiers(): ByteText[] {
    return [...this.sources.values()].map(({ identifier }) => identifier);
  }

  /** A key for which the expression fails is not indexed. The write of that key must not fail. */
  accepts(key: ByteText, read: (identifier: ByteText) => ByteText | undefined): boolean {
    const get = (name: ByteText): ByteText | number | undefined => {
      const source = this.sources.get(name);
      if (source === undefined) return key;
      const text = read(source.identifier);
      return text !== undefined && source.isNumeric ? (parseNumber(text) ?? text) : text;
    };
    try {
      return isTrue(this.expression.evaluate({ get }));
    } catch (error) {
      if (error instanceof SearchError) return false;
      throw error;
    }
  }
}

const filters = new WeakMap<IndexDefinition, IndexFilter>();

/** Throws `SearchError` if the expression is invalid. */
export function filterOf(definition: IndexDefinition): IndexFilter | undefined {
  if (definition.filter === undefined) return undefined;
  let filter = filters.get(definition);
  if (filter === undefined) filters.set(definition, (filter = new IndexFilter(definition, definition.filter)));
  return filter;
}
