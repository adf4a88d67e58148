/**
 * Autocompletion: FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN. A dictionary is a sorted set whose scores are all 0, so
 * its members are in lexicographic order, and the suggestions with one prefix are one range. A member is
 *
 * ```
 * the text in lower case | 0x00 | the text | 0x00 | its weight in decimal | 0x00 | its payload
 * ```
 */

import { keyPastPrefix } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { parseNumber } from '../query/argument-reader.ts';
import { type ByteText, compareText, decodeText, encodeText, foldCase } from '../../util/byte-text.ts';
import { MAX_PATTERN_BYTES } from '../query/limits.ts';
import { matchesPattern } from '../query/patterns.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import type { Args } from '../../commands/args.ts';
import { commandsOf, docsOf, elementsToFill, isLarge, typedRowAt } from '../../commands/collections/collection-row.ts';
import { eachStepSliced } from '../../commands/collections/collection-steps.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { noEvents } from '../../commands/events.ts';
import { DecimalReply, type Reply } from '../../commands/reply.ts';
import { inOneGo, type Sliced } from '../../commands/sliced.ts';
import {
  lastingSortedSetAt,
  memberOfOrder,
  orderKey,
  type Scored,
  SortedSet,
  sortedSetAt,
} from '../../commands/sorted-sets/sorted-set-row.ts';

interface Suggestion {
  readonly folded: ByteText;
  readonly text: ByteText;
  readonly weight: number;
  /** Empty if there is none. */
  readonly payload: ByteText;
}

const DEFAULT_COUNT = 5;

/** The score of the suggestion that equals the prefix, as in Redis. */
const EXACT_SCORE = 2 ** 31;

function memberOf({ folded, text, weight, payload }: Suggestion): Uint8Array {
  return bytesOf([folded, text, weight, payload].join('\0'));
}

/** Returns undefined for a member that ZADD has added. */
function suggestionOf(member: Uint8Array): Suggestion | undefined {
  const [, folded = '', text = '', weightText = '', payload = ''] =
    /^([^\0]*)\0([^\0]*)\0([^\0]*)\0(.*)$/s.exec(latin1(member)) ?? [];
  const weight = parseNumber(weightText);
  return weight === undefined ? undefined : { folded, text, weight, payload };
}

function beginningWith(prefix: ByteText): TagRange {
  const lower = orderKey(0, bytesOf(prefix));
  return { lower, upper: keyPastPrefix(lower) as Uint8Array };
}

/** The text in argument 2. */
function textAt(args: Args): ByteText {
  const text = args.text(2);
  if (text.length <= MAX_PATTERN_BYTES && !text.includes('\0')) return text;
  throw new CommandError(`ERR a suggestion may have at most ${MAX_PATTERN_BYTES} bytes, none of which is 0`);
}

/** Unicode's full case folding, in which ß is ss, and a final sigma is like any other. */
function foldFully(text: ByteText): ByteText {
  const lower = foldCase(text);
  const decoded = decodeText(lower);
  if (decoded === lower || encodeText(decoded) !== lower) return lower;
  return encodeText(decoded.toUpperCase().toLowerCase().replaceAll('ς', 'σ'));
}

/** Release 9acbb08 stores a suggestion under its lower case. */
function storedForms(text: ByteText): ByteText[] {
  return [...new Set([foldFully(text), foldCase(text)])];
}

/** The member with this text, if the key in argument 1 has one. Throws `Miss`. */
function find(view: View, args: Args, text: ByteText): Scored | undefined {
  const set = sortedSetAt(view, args, 1);
  return storedForms(text).flatMap((folded) => set?.list(beginningWith(`${folded}\0${text}\0`), 1) ?? [])[0];
}

function add(view: View, args: Args): Reply {
  const text = textAt(args);
  let adds = false;
  let payload: ByteText | undefined;
  for (let i = 4; i < args.count; i++) {
    if (args.upper(i) === 'INCR') adds = true;
    else if (args.upper(i) === 'PAYLOAD' && i + 1 < args.count) payload = args.text(++i);
    else throw new CommandError(`Unknown argument \`${args.text(i)}\``);
  }
  const found = find(view, args, text);
  const before = found && suggestionOf(found.member);
  const weight = (parseNumber(args.text(3)) ?? NaN) + (adds ? (before?.weight ?? 0) : 0);
  if (!Number.isFinite(weight)) throw new CommandError('ERR invalid score');
  const set = new SortedSet(elementsToFill(view, args, 1, rowType.SORTED_SET));
  if (found !== undefined) set.drop(found);
  set.put(memberOf({ folded: foldFully(text), text, weight, payload: payload ?? before?.payload ?? '' }), 0);
  return set.count;
}

function remove(view: View, args: Args): Reply {
  const found = find(view, args, textAt(args));
  if (found === undefined) return 0;
  const row = typedRowAt(view, args, 1, rowType.SORTED_SET);
  new SortedSet(view.elements(row)).drop(found);
  view.removeIfEmpty(row);
  return 1;
}

/** Whether one edit turns the prefix into a beginning of the text. */
function beginsAlmostWith(text: ByteText, prefix: ByteText): boolean {
  const { length } = Array.from(decodeText(prefix));
  const characters = Array.from(decodeText(text));
  return [length - 1, length, length + 1].some((end) =>
    matchesPattern({ kind: 'fuzzy', text: prefix, distance: 1 }, encodeText(characters.slice(0, end).join(''))),
  );
}

/** Short completions score higher than long ones, and an edit divides the score by e². Undefined if it does not match. */
function scoreOf({ text, weight }: Suggestion, prefix: ByteText): number | undefined {
  const folded = foldFully(text);
  const isEdited = !folded.startsWith(prefix);
  if (isEdited && !beginsAlmostWith(folded, prefix)) return undefined;
  if (folded === prefix) return EXACT_SCORE;
  return (weight * (isEdited ? Math.exp(-2) : 1)) / Math.sqrt(1 + Math.abs(folded.length - prefix.length));
}

function* get(view: View, args: Args): Sliced<Reply> {
  const given = textAt(args);
  const prefix = foldFully(given);
  const flags = new Set<string>();
  let count = DEFAULT_COUNT;
  for (let i = 3; i < args.count; i++) {
    const option = args.upper(i);
    if (['FUZZY', 'WITHSCORES', 'WITHPAYLOADS'].includes(option)) flags.add(option);
    else if (option === 'MAX' && i + 1 < args.count && /^\d+$/.test(args.text(i + 1))) count = Number(args.text(++i));
    else throw new CommandError(`Unrecognized argument: ${args.text(i)}`);
  }
  const set = lastingSortedSetAt(view, args, 1);
  if (set === undefined) return [];

  const best: (Suggestion & { readonly score: number })[] = [];
  const trim = (): unknown => best.sort((a, b) => b.score - a.score || compareText(a.text, b.text)).splice(count);
  for (const start of flags.has('FUZZY') ? [''] : storedForms(given)) {
    yield* eachStepSliced(set.walk(beginningWith(start)), (key) => {
      const suggestion = suggestionOf(memberOfOrder(key));
      const score = suggestion && scoreOf(suggestion, prefix);
      if (suggestion !== undefined && score !== undefined && best.push({ ...suggestion, score }) > 2 * count) trim();
    });
  }
  trim();
  return best.flatMap(({ text, score, payload }) => [
    bytesOf(text),
    ...(flags.has('WITHSCORES') ? [new DecimalReply(String(score))] : []),
    ...(flags.has('WITHPAYLOADS') ? [payload === '' ? null : bytesOf(payload)] : []),
  ]);
}

const command = commandsOf('search');
const doc = docsOf('suggestion');

export const suggestionCommands: readonly Command[] = [
  command({
    name: 'ft.sugadd',
    arity: -4,
    syntax: 'key string score:d [INCR] [PAYLOAD payload]',
    flags: ['write', 'denyoom', 'module'],
    access: 'update',
    events: noEvents,
    doc: doc('Adds a suggestion to a dictionary for autocompletion.', '1.0.0', 'O(log N)'),
    run: add,
  }),
  command({
    name: 'ft.sugdel',
    arity: 3,
    syntax: 'key string',
    flags: ['write', 'module'],
    access: 'update',
    events: noEvents,
    doc: doc('Deletes a suggestion.', '1.0.0', 'O(log N)'),
    run: remove,
  }),
  command({
    name: 'ft.sugget',
    arity: -3,
    syntax: 'key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX count:i]',
    flags: ['readonly', 'module'],
    access: 'read',
    doc: doc(
      'Returns the best suggestions for a prefix.',
      '1.0.0',
      'O(N) for N suggestions with the prefix, or with FUZZY in all',
    ),
    run: (view, args) => inOneGo(get(view, args)),
    isLong: (view, args) => isLarge(view, args, 1, rowType.SORTED_SET),
    runSliced: get,
  }),
  command({
    name: 'ft.suglen',
    arity: 2,
    syntax: 'key',
    flags: ['readonly', 'module'],
    access: 'read',
    doc: doc('Returns the number of suggestions.', '1.0.0'),
    run: (view, args) => sortedSetAt(view, args, 1)?.count ?? 0,
  }),
];
