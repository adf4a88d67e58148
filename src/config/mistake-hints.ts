/** What a mistake in a configuration file probably is, as the end of its error. */

import { nearestName } from './nearest-name.ts';

/** Blanks and marks that look like nothing, or like an ordinary blank: copied from a web page or a document. */
const UNSEEN = /[\u00a0\u00ad\u2000-\u200f\u2028\u2029\u202f\u205f\u2060\u3000\ufeff]/;
const TYPOGRAPHIC_QUOTE = /^[\u201c\u201d\u201e\u2018\u2019\u00ab]/;

/** Describes a character in these words that is invisible or looks like another. Returns undefined if there is none. */
export function oddCharacter(words: readonly string[]): string | undefined {
  const unseen = UNSEEN.exec(words.join(' '))?.[0];
  if (unseen !== undefined) {
    const code = unseen.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
    return `the line contains an invisible character (U+${code}): retype it`;
  }
  const quote = words.map((word) => TYPOGRAPHIC_QUOTE.exec(word)?.[0]).find((found) => found !== undefined);
  return quote === undefined ? undefined : `${quote} is treated as part of the value: use " for quotes`;
}

/** Returns the error text for an unknown directive, with a suggestion if possible. */
export function unknownDirective(name: string, known: readonly string[]): string {
  const unknown = `unknown directive '${name}'`;
  const odd = oddCharacter([name]);
  if (odd !== undefined) return `${unknown}; ${odd}`;
  const [, before, after] = /^([a-z][a-z0-9_-]*)[=:](.*)$/.exec(name) ?? [];
  if (before !== undefined && known.includes(before)) {
    return `${unknown}: separate name and value with a space, as in "${before} ${after === '' ? 'value' : after}"`;
  }
  if (/^(?:;|\/\/|--)/.test(name)) return `${unknown}: a comment begins with #`;
  const near = nearestName(name, known);
  return near === undefined
    ? `${unknown}: neither Redis nor Valkey has it; delete the line, or see --help directives`
    : `${unknown}: did you mean '${near}'?`;
}
