/** What the handlers of all sketches share: table entries, access to the key, arguments and replies. */

import type { Elements } from '../../keyspace/cells/elements.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import { offload } from '../../keyspace/rows/offload.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { budget, work } from '../../util/budget.ts';
import { clampToSafe, parseInt64 } from '../../util/integer-text.ts';
import type { Args } from '../args.ts';
import type { Command, CommandDoc, CommandFlag, Context } from '../command.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { noEvents } from '../events.ts';
import { requireFeature } from '../features.ts';
import { FIRST_KEY, rowAt } from '../key-row.ts';
import { numberedKeys } from '../numkeys.ts';
import { optionName } from '../options.ts';
import { BooleanReply, DecimalReply, DoubleReply, ErrorReply, MapReply, type Reply, SimpleString } from '../reply.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';

export const NOT_FOUND = 'ERR not found';
export const ITEM_EXISTS = 'ERR item exists';
export const UNKNOWN_ARGUMENT = 'Unknown argument received';

export const MAX_COUNTER = 0xffff_ffff;

/** The work of computing a position in a sketch and looking at it, once its piece is at hand. */
export const PROBE_COST = 30;

export const READS: readonly CommandFlag[] = ['readonly', 'module'];
export const READS_FAST: readonly CommandFlag[] = ['readonly', 'module', 'fast'];
export const WRITES: readonly CommandFlag[] = ['write', 'denyoom', 'module'];

/** The keys of a command that merges some sketches into another. */
export const MERGES = {
  keys: numberedKeys(2, true),
  keyFlags: ['RW update', 'RO access'],
  access: 'transaction',
  flags: [...WRITES, 'movablekeys'],
} as const satisfies Partial<Command>;

export type Handler = (view: View, args: Args, context: Context) => Reply;

interface Entry extends Pick<Command, 'name' | 'arity' | 'syntax' | 'flags' | 'keys' | 'keyFlags' | 'spansTicks'> {
  readonly access?: Command['access'];
  readonly summary: string;
  readonly complexity?: string;
  readonly run: Handler;
}

/** Completes the table entries of one type. As in Redis, they cause no keyspace events. */
export function sketchCommands(
  { category, ...doc }: Omit<CommandDoc, 'summary'> & { readonly category: string },
  entries: readonly Entry[],
): readonly Command[] {
  return entries.map(({ summary, complexity = doc.complexity, run, ...entry }) => ({
    keys: FIRST_KEY,
    categories: [category],
    ...(entry.flags.includes('write')
      ? { access: 'update', keyFlags: 'RW update', events: noEvents }
      : { access: 'read' }),
    ...entry,
    doc: { ...doc, summary, complexity },
    run(view, args, context) {
      if (offload.isBusy && entry.flags.includes('write')) offload.awaitJobOf(args.text(1));
      // The parameters of a sketch can make a short command arbitrarily expensive.
      return budget.within(work.REQUEST, undefined, () => run(view, args, context));
    },
  }));
}

export function refuse(message: string): never {
  throw new CommandError(message);
}

export function refuseArity(args: Args): never {
  refuse(wrongArity(args.text(0).toLowerCase()));
}

/** Makes the row a sketch whose array is all zeros. By default, a key that exists keeps its deadline. */
export function createSketch(
  view: View,
  row: Row,
  type: RowType,
  meta: Uint8Array,
  expiresAtMs = row.live ? row.expiresAtMs : 0,
): Elements {
  requireFeature(view, 'sketches');
  const elements = view.create(row, type, expiresAtMs);
  elements.meta = meta;
  return elements;
}

/** For the commands that treat a key of another type like a missing one. */
export function elementsIfOfType(view: View, args: Args, type: RowType): Elements | undefined {
  const row = rowAt(view, args, 1);
  return row.live && row.type === type ? view.elements(row) : undefined;
}

/** Argument i as an integer, clamped to the safe ones. Returns undefined if it is none, or is missing. */
export function integerAt(args: Args, i: number): number | undefined {
  const value = i < args.count ? parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number) : undefined;
  return value === undefined ? undefined : clampToSafe(value);
}

export function isWithin(value: number, min: number, max = Number.MAX_SAFE_INTEGER): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

export function checked(value: number | undefined, min: number, max: number, message: string): number {
  return value !== undefined && isWithin(value, min, max) ? value : refuse(message);
}

/** Argument i as a number above 0 and below 1. */
export function fractionAt(args: Args, i: number, message: string, outOfRange = message): number {
  const value = scoreAt(args, i, message);
  return value > 0 && value < 1 ? value : refuse(outOfRange);
}

/** Returns the index of an option. RedisBloom searches for the options that it knows, and ignores other words. */
export function findOption(args: Args, first: number, name: string): number | undefined {
  for (let i = first; i < args.count; i++) if (optionName(args, i) === name) return i;
  return undefined;
}

export function mapArguments<T>(args: Args, first: number, map: (i: number) => T, step = 1): T[] {
  const results: T[] = [];
  for (let i = first; i < args.count; i += step) results.push(map(i));
  return results;
}

export function itemsFrom(args: Args, first: number): Uint8Array[] {
  return mapArguments(args, first, (i) => args.at(i));
}

const YES = new BooleanReply(true);
const NO = new BooleanReply(false);

export function booleanReply(value: boolean): Reply {
  return value ? YES : NO;
}

/** Redis 8 prints the shortest text that parses to the same number. */
export function doubleReply(value: number): Reply {
  return Number.isFinite(value) ? new DecimalReply(String(value)) : new DoubleReply(value);
}

export function fieldsReply(fields: Readonly<Record<string, Reply>>): Reply {
  return new MapReply(Object.entries(fields).map(([name, value]) => [new SimpleString(name), value]));
}

/** The reply for an item that was not taken. Redis replicates such a command, and an error would stop a follower. */
export function itemError({ isReplayed }: Context, message: string): Reply {
  return isReplayed ? null : new ErrorReply(message);
}
