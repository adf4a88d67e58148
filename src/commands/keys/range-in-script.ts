/** KV.RANGE in a script of a cluster (script-query.ts): merges the keys of the replicas with those that the script has written. */

import { containsRange, hasKey, type KeyRange, rangeAfter } from '../../keyspace/order/key-range.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import { countWhile } from '../../util/arrays.ts';
import { bytesOf, copyOf, latin1 } from '../../util/bytes.ts';
import { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import type { Reply } from '../reply.ts';
import { perRun, type ScriptQuery } from '../script-query.ts';
import {
  endOf,
  keyRangeOf,
  rangeCommands,
  rangeEntries,
  type RangeEntry,
  type RangeOptions,
  rangeOptions,
  rangeReply,
} from './range.ts';

/** Values may be large, so a query reads no more of them ahead than the script has had already, and at most so many. */
const MAX_KEYS_AHEAD = 65_536;

export const keyRangeCommands: readonly Command[] = rangeCommands.map((command) => ({
  ...command,
  inScript: rangeInScript,
}));

/** The first entries of a range at the replicas. A script that pages through the range stays within it. */
interface Known {
  readonly range: KeyRange;
  entries: readonly RangeEntry[];
  /** The part of the range behind the entries, unless that is known to be empty. */
  rest: KeyRange | undefined;
}

const lastKnown = perRun((): { known?: Known } => ({}));

function rangeInScript(query: ScriptQuery<Context>): Reply {
  const { view, args, context } = query;
  const [min, max, options] = [endOf(args, 1), endOf(args, 2), rangeOptions(args)];
  const { limit, reverse, withValues } = options;
  if (limit === 0 || min.infinite > 0 || max.infinite < 0) return [];
  const range = keyRangeOf(min, max);
  const stored = unchangedEntries(query, range, options);
  const nextSeen = view.seenInOrder(range, reverse);
  const entries: RangeEntry[] = [];
  let row = nextSeen();
  while (entries.length < limit) {
    const entry = stored.next().value;
    for (; row !== undefined && entries.length < limit; row = nextSeen()) {
      const key = keyText(row.head, row.headLength);
      if (entry !== undefined && key < latin1(entry[0]) === reverse) break;
      if (!row.dirty || !row.live || !context.mayRead('kv.range', bytesOf(key))) continue;
      entries.push([bytesOf(key), withValues && row.type === rowType.STRING ? copyOf(view.string(row)) : null]);
    }
    if (entry === undefined || entries.length === limit) break;
    entries.push(entry);
  }
  return rangeReply(entries, options, context);
}

function* unchangedEntries(
  query: ScriptQuery<Context>,
  range: KeyRange,
  options: RangeOptions,
): Generator<RangeEntry, undefined> {
  const { reverse, withValues } = options;
  const last = lastKnown(query, JSON.stringify([reverse, withValues, reverse ? range.from : range.to]));
  if (last.known === undefined || !continues(last.known, range)) last.known = { range, entries: [], rest: range };
  const { known } = last;
  for (let at = countWhile(known.entries, ([key]) => !hasKey(range, latin1(key))); ; at++) {
    while (at === known.entries.length && known.rest !== undefined) fetchMore(query, known, known.rest, options);
    const entry = known.entries[at];
    if (entry === undefined) return undefined;
    if (query.writes.find(entry[0]) === undefined) yield entry;
  }
}

/** Whether the range begins among the known entries, or right behind them. Requires: both have the same far end. */
function continues(known: Known, range: KeyRange): boolean {
  return containsRange(known.range, range) && (known.rest === undefined || containsRange(range, known.rest));
}

function fetchMore({ compute }: ScriptQuery<Context>, known: Known, rest: KeyRange, options: RangeOptions): void {
  const limit = Math.max(options.limit, Math.min(known.entries.length, MAX_KEYS_AHEAD));
  const ends = Args.of(bytesOf(`[${rest.from}`), rest.to === undefined ? '+' : bytesOf(`(${rest.to}`));
  const [entries, lastKey] = compute(JSON.stringify([rest, limit]), (view, _args, context) =>
    rangeEntries(view, [endOf(ends, 0), endOf(ends, 1)], { ...options, limit }, context),
  );
  known.entries = known.entries.concat(entries);
  known.rest = lastKey && rangeAfter(rest, latin1(lastKey), options.reverse);
}
