/**
 * For commands that do the same with each of their items, such as HDEL with its fields. With very many items, such a command
 * runs as a series of short ones on a draft of its collection (keyspace/cells/draft.ts).
 */

import { pushAll } from '../../util/arrays.ts';
import { type Draft, draftOf } from '../../keyspace/cells/draft.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { Args } from '../args.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { parseSafeInteger } from '../../util/integer-text.ts';
import { optionName, syntaxError } from '../options.ts';
import { ownBytes, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';

/** The arguments [first, end) are the items. */
export interface Items {
  readonly first: number;
  readonly end: number;
  /** Whether the argument before them is their number. */
  readonly isCounted?: boolean;
}

export interface Steps {
  /** The type of the collection in argument 1. */
  readonly type: RowType;
  /** The arguments of one item. */
  readonly width?: number;
  /** Returns undefined if the command cannot be split. By default, all arguments after the key are items. */
  readonly items?: (args: Args, width: number) => Items | undefined;
  /** How the replies of the steps make that of the command: their sum, their elements in one array, or the last. */
  readonly reply: 'sum' | 'each' | 'last';
}

export type Handler = (view: View, args: Args, context: Context) => Reply;

/** No command has more words than this around its items. */
const MAX_OPTION_WORDS = 12;

/** Returns the fields of a command's entry in the table. */
export function inSteps(steps: Steps, handler: Handler): { readonly spansTicks: true; readonly run: Handler } {
  const run: Handler = (view, args, context) =>
    (args.count > view.keyspace.mostAtOnce
      ? runLong(view, args, steps, (part) => handler(view, part, context))
      : undefined) ?? handler(view, args, context);
  return { spansTicks: true, run };
}

function runLong(view: View, args: Args, steps: Steps, runPart: (part: Args) => Reply): Reply | undefined {
  const { type, width = 1, items: itemsOf = from(2) } = steps;
  const items = view.maySpanTicks ? itemsOf(args, width) : undefined;
  if (items === undefined || (items.end - items.first) % width !== 0) return undefined;
  const row = rowAt(view, args, 1);
  if (row.live && row.type !== type) return undefined;
  const isLong = (): boolean =>
    (items.end - items.first) / width > view.mostInPlace(row.live ? view.elements(row).count : 0);
  return draftOf(view, row, isLong, (draft) => runParts(draft, args, { ...steps, width, items: itemsOf }, runPart))?.();
}

function* runParts(draft: Draft, args: Args, steps: Required<Steps>, runPart: (part: Args) => Reply): Sliced<Reply> {
  const { width } = steps;
  const { first, end, isCounted } = steps.items(args, width) as Items;
  const words = (start: number, past: number): Uint8Array[] =>
    Array.from({ length: past - start }, (_, i) => args.at(start + i));
  const [front, back] = [words(0, isCounted === true ? first - 1 : first), words(end, args.count)];
  const elements: Reply[] = [];
  let last: Reply = 0;
  for (let at = first; at < end;) {
    const { past, reply } = yield* draft.step((most) => {
      const count = Math.min(most, (end - at) / width);
      const part = Args.ofList([
        ...front,
        ...(isCounted === true ? [String(count)] : []),
        ...words(at, at + count * width),
        ...back,
      ]);
      // An invalid item must not pass for an option because it comes first.
      if (steps.items(part, width)?.first !== first) throw syntaxError();
      return { past: at + count * width, reply: ownBytes(runPart(part)) };
    });
    at = past;
    if (steps.reply === 'each') pushAll(elements, reply as Reply[]);
    else last = steps.reply === 'sum' ? (last as number) + (reply as number) : reply;
  }
  return steps.reply === 'each' ? elements : last;
}

/** The items are all arguments from this one on. */
export function from(first: number): (args: Args) => Items {
  return ({ count }) => ({ first, end: count });
}

/** The items follow any of these options, which follow the key. */
export function afterOptions(...names: readonly string[]): (args: Args) => Items {
  return (args) => {
    let first = 2;
    while (first < args.count && names.includes(optionName(args, first))) first++;
    return { first, end: args.count };
  };
}

/** The items follow a keyword at or after argument `start`, and their number. A command with one of the `unless` is not split. */
export function counted(keyword: string, start: number, ...unless: readonly string[]): NonNullable<Steps['items']> {
  return (args, width) => {
    let at = start;
    while (at < MAX_OPTION_WORDS && at + 1 < args.count && optionName(args, at) !== keyword) at++;
    if (at + 1 >= args.count || optionName(args, at) !== keyword) return undefined;
    const first = at + 2;
    const end =
      first + width * parseSafeInteger(args.bytes, args.starts[at + 1] as number, args.ends[at + 1] as number);
    if (!(end > first && end <= args.count && end + MAX_OPTION_WORDS >= args.count)) return undefined;
    for (let i = start; i < args.count; i = i === at ? end : i + 1)
      if (unless.includes(optionName(args, i))) return undefined;
    return { first, end, isCounted: true };
  };
}

/** The items are the arguments from `first` on that are `isItem`, and options follow them. */
export function whileItems(first: number, isItem: (args: Args, i: number) => boolean): (args: Args) => Items {
  return (args) => {
    let end = Math.max(first, args.count - MAX_OPTION_WORDS);
    while (end < args.count && isItem(args, end)) end++;
    return { first, end };
  };
}
