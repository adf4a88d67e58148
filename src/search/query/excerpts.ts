/** HIGHLIGHT and SUMMARIZE: shows where the words of a query occur in a text. */

import type { ByteText } from '../../util/byte-text.ts';
import { scoredNodes } from './compile.ts';
import { matchesWord } from './occurrences.ts';
import type { Search } from './search.ts';
import { forEachWord } from './words.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

export interface Highlight {
  /** Empty for all TEXT attributes. */
  readonly fields: readonly ByteText[];
  readonly open: ByteText;
  readonly close: ByteText;
}

export interface Summary {
  /** Empty for all TEXT attributes. */
  readonly fields: readonly ByteText[];
  readonly fragments: number;
  /** The number of words in a fragment. */
  readonly length: number;
  readonly separator: ByteText;
}

export interface Excerpts {
  readonly highlight: Highlight | undefined;
  readonly summary: Summary | undefined;
}

interface Token {
  readonly start: number;
  readonly end: number;
  readonly isMatch: boolean;
}

/** Returns the text of a field as the reply shows it. Only TEXT attributes change. */
export function excerptOf(search: Search, options: Excerpts, source: ByteText, text: ByteText): ByteText {
  const { attributes, language } = search.definition;
  const position = attributes.findIndex(
    ({ type, name, identifier }) => type === 'TEXT' && (name === source || identifier === source),
  );
  const attribute = attributes[position];
  if (attribute?.type !== 'TEXT') return text;
  const applies = <Option extends Highlight | Summary>(option: Option | undefined): Option | undefined =>
    option?.fields.length === 0 || option?.fields.includes(attribute.name) === true ? option : undefined;
  const [highlight, summary] = [applies(options.highlight), applies(options.summary)];
  if (highlight === undefined && summary === undefined) return text;

  const scored = scoredNodes(search.root);
  budget.spend(scored.length * cost.VALUE);
  const nodes = scored.flatMap((node) => (node.kind === 'text' && node.attributes.includes(position) ? [node] : []));
  const tokens: Token[] = [];
  forEachWord(
    text,
    (word, start, end) => {
      tokens.push({ start, end, isMatch: nodes.some((node) => matchesWord(node, attribute, word, language)) });
    },
    search.request.language ?? language,
  );
  if (summary === undefined) return marked(text, { start: 0, end: text.length }, tokens, highlight);
  return fragmentsOf(tokens, summary)
    .map((fragment) => {
      const span = { start: fragment[0]?.start ?? 0, end: fragment.at(-1)?.end ?? 0 };
      return marked(text, span, fragment, highlight).replaceAll(/[ \t\r\n]+/g, ' ') + summary.separator;
    })
    .join('');
}

/** The first fragments around matches, which do not overlap. Without a match, the beginning of the text. */
function fragmentsOf(tokens: readonly Token[], { fragments, length }: Summary): Token[][] {
  const found: Token[][] = [];
  for (let i = 0, end = 0; i < tokens.length && found.length < fragments; i++) {
    if (i < end || tokens[i]?.isMatch !== true) continue;
    const start = Math.max(end, i - Math.floor(length / 2));
    end = start + length;
    found.push(tokens.slice(start, end));
  }
  return found.length > 0 || tokens.length === 0 ? found : [tokens.slice(0, length)];
}

function marked(
  text: ByteText,
  span: Pick<Token, 'start' | 'end'>,
  tokens: readonly Token[],
  highlight: Highlight | undefined,
): ByteText {
  let result = '';
  let at = span.start;
  for (const { start, end, isMatch } of tokens) {
    if (!isMatch || highlight === undefined) continue;
    budget.spend(cost.WORD + highlight.open.length + highlight.close.length);
    result += text.slice(at, start) + highlight.open + text.slice(start, end) + highlight.close;
    at = end;
  }
  budget.allocate(2 * result.length);
  return result + text.slice(at, span.end);
}
