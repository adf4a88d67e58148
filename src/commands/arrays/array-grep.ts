/** ARGREP. Values and patterns are compared as Latin-1 text, which has one character for each byte. */

import { budget } from '../../util/budget.ts';
import { bytesOf, copyOf, latin1 } from '../../util/bytes.ts';
import { globMatchesInTime } from '../../util/glob.ts';
import { compileRegex, regexFinds } from '../../util/regex.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { arrayCommand, arrayDoc, indexAt, indexReply, limitAt, rangeHandlers, type RangeRead } from './array-row.ts';
import { indexIn } from './sparse-array.ts';

/** The limits of Redis. */
const MAX_PREDICATES = 250;
const MAX_REGEX_BYTES = 2048;

/** The work of a predicate, besides one unit for each byte. */
const PREDICATE_COST = 100;

const KINDS = new Set(['EXACT', 'MATCH', 'GLOB', 'RE']);

export const grepCommand: Command = arrayCommand({
  name: 'argrep',
  syntax:
    'key start end (EXACT string|MATCH string|GLOB pattern|RE pattern)... [AND|OR] [LIMIT limit:i] [WITHVALUES] [NOCASE]',
  arity: -6,
  doc: arrayDoc('Returns the indexes of the elements that match.', 'O(N) for N elements in the range'),
  ...rangeHandlers(grep),
});

type Predicate = (text: string) => boolean;

/** Returns undefined for the array's last index. */
function boundAt(args: Args, i: number): bigint | undefined {
  const sign = args.length(i) === 1 ? args.text(i) : '';
  if (sign === '+') return undefined;
  return sign === '-' ? 0n : indexAt(args, i);
}

function optionsOf(args: Args) {
  const terms: { kind: string; pattern: string }[] = [];
  const options = { terms, limit: Infinity, needsAll: false, withValues: false, ignoresCase: false };
  for (let i = 4; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'AND' || name === 'OR') options.needsAll = name === 'AND';
    else if (name === 'WITHVALUES') options.withValues = true;
    else if (name === 'NOCASE') options.ignoresCase = true;
    else if (++i === args.count) throw syntaxError();
    else if (name === 'LIMIT') options.limit = limitAt(args, i);
    else if (!KINDS.has(name)) throw syntaxError();
    else if (terms.length === MAX_PREDICATES)
      throw new CommandError(`ERR too many predicates, maximum is ${MAX_PREDICATES}`);
    else if (name === 'RE' && args.length(i) > MAX_REGEX_BYTES)
      throw new CommandError(`ERR regular expression is too long, maximum is ${MAX_REGEX_BYTES} bytes`);
    else terms.push({ kind: name, pattern: latin1(args.at(i)) });
  }
  if (terms.length === 0) throw syntaxError();
  return options;
}

function grep(args: Args): RangeRead {
  const [first, last] = [boundAt(args, 2), boundAt(args, 3)];
  const { terms, limit, needsAll, withValues, ignoresCase } = optionsOf(args);
  const folded = (text: string): string =>
    ignoresCase ? text.replaceAll(/[A-Z]+/g, (upper) => upper.toLowerCase()) : text;
  const predicates = budget.atOnce(() =>
    terms.map(({ kind, pattern }) =>
      kind === 'RE' ? regexPredicate(pattern, ignoresCase) : textPredicate(kind, folded(pattern)),
    ),
  );
  const matches = (value: Uint8Array): boolean => {
    const text = folded(latin1(value));
    const holds = (predicate: Predicate): boolean => {
      budget.spend(PREDICATE_COST + text.length);
      return predicate(text);
    };
    return budget.atOnce(() => (needsAll ? predicates.every(holds) : predicates.some(holds)));
  };
  return {
    work: () => Infinity,
    *read(array) {
      const found: Reply[] = [];
      yield* array.eachSliced({ first: first ?? array.length - 1n, last: last ?? array.length - 1n }, (key, value) => {
        if (!matches(value)) return true;
        budget.step();
        const index = indexReply(indexIn(key));
        return found.push(withValues ? [index, copyOf(value)] : index) < limit;
      });
      return found;
    },
    absent: () => [],
  };
}

function textPredicate(kind: string, pattern: string): Predicate {
  if (kind === 'EXACT') return (text) => text === pattern;
  if (kind === 'MATCH') return (text) => text.includes(pattern);
  const glob = bytesOf(pattern);
  return (text) => globMatchesInTime(glob, bytesOf(text));
}

function regexPredicate(pattern: string, ignoresCase: boolean): Predicate {
  if (pattern === '') throw new CommandError('ERR regular expression is empty');
  const escaped = (pattern.match(/\\./gs) ?? []).join('');
  if (/[1-9]/.test(escaped)) throw new CommandError('ERR regular expression backreferences are not supported');
  // For Redis these are the ends of a word, and RE2 would take them literally.
  if (/[<>]/.test(escaped))
    throw new CommandError(String.raw`ERR invalid regular expression: use \b instead of \< and \>`);
  const regex = compileRegex(`(?s${ignoresCase ? 'i' : ''})${pattern}`);
  if (regex === undefined) throw new CommandError('ERR invalid regular expression: it does not have the syntax of RE2');
  return (text) => regexFinds(regex, text);
}
