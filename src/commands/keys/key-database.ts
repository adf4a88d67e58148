/** Whole databases: DBSIZE FLUSHDB FLUSHALL SWAPDB RANDOMKEY. */

import { slotOf } from '../../schema/slot.ts';
import { DATABASE_LIMIT } from '../../keyspace/rows/keyspace.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import { boundAt, type KeyBound, type ScanOptions, scanStep } from '../../keyspace/rows/row-scan.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError, INDEX_OUT_OF_RANGE } from '../errors.ts';
import { int32Of, keyCommand, keyDoc } from '../key-row.ts';
import { optionName, syntaxError } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { dropIndexes } from './index-catalog.ts';
import { SLICE_CELLS } from './scan.ts';
import { growthBy, perRun, roundedUp, type ScriptQuery } from '../script-query.ts';
import type { Sliced } from '../sliced.ts';
import { SYNC } from '../syntax-words.ts';

type Walk = Sliced<Uint8Array | undefined>;

export const databaseCommands: readonly Command[] = [
  keyCommand({
    name: 'dbsize',
    arity: 1,
    tips: ['request_policy:all_shards', 'response_policy:agg_sum'],
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: { ...keyDoc('Returns the number of keys in the database.', '1.0.0'), group: 'server' },
    run: (view) => view.size(),
    inScript: ({ ask, writes }) => Math.max(0, Number(ask()) + growthBy(writes.all())),
  }),
  keyCommand({
    name: 'flushdb',
    arity: -1,
    syntax: SYNC,
    tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
    flags: ['write'],
    categories: ['keyspace', 'dangerous'],
    access: 'transaction',
    changesAllKeys: true,
    doc: { ...keyDoc('Deletes all keys of the database.', '1.0.0'), group: 'server' },
    run: flushDatabase,
  }),
  keyCommand({
    name: 'flushall',
    arity: -1,
    syntax: SYNC,
    tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
    flags: ['write'],
    categories: ['keyspace', 'dangerous'],
    access: 'transaction',
    changesAllKeys: true,
    doc: { ...keyDoc('Deletes all keys of all databases.', '1.0.0'), group: 'server' },
    run: flushAll,
  }),
  keyCommand({
    name: 'swapdb',
    arity: 3,
    syntax: 'index1:i index2:i',
    flags: ['write', 'fast'],
    categories: ['keyspace', 'dangerous'],
    access: 'transaction',
    changesAllKeys: true,
    needsUnsharedRows: true,
    doc: { ...keyDoc('Swaps two databases.', '4.0.0'), group: 'server' },
    run: swapDatabases,
  }),
  keyCommand({
    name: 'randomkey',
    arity: 1,
    tips: ['request_policy:all_shards', 'nondeterministic_output'],
    flags: ['readonly'],
    access: 'read',
    doc: keyDoc('Returns a random key of the database.', '1.0.0', 'O(N) for N keys in a slot'),
    runSliced: randomKey,
    inScript: randomKeyInScript,
  }),
];

/** ASYNC and SYNC are the same here: a flush writes a mark, and the space is freed in the background. */
function checkFlushOption(args: Args): void {
  if (args.count === 1) return;
  const name = args.count === 2 ? optionName(args, 1) : '';
  if (name !== 'ASYNC' && name !== 'SYNC') throw syntaxError();
}

/** A command on whole databases would change linked keys without telling the other centres. Throws `Miss`. */
export function refuseIfLinked({ keyspace }: View, command: string): void {
  if (!keyspace.features.isOn('linked') || keyspace.centre.current().peers.length === 0) return;
  throw new CommandError(`ERR ${command} is not allowed while this centre is linked with others; see KV.LINK LIST`);
}

function flushDatabase(view: View, args: Args): Reply {
  checkFlushOption(args);
  refuseIfLinked(view, 'FLUSHDB');
  if (view.database === INDEXED_DATABASE) dropIndexes(view);
  view.flush(view.database);
  return OK;
}

function flushAll(view: View, args: Args): Reply {
  checkFlushOption(args);
  refuseIfLinked(view, 'FLUSHALL');
  dropIndexes(view);
  for (let database = 0; database < DATABASE_LIMIT; database++) view.flush(database);
  return OK;
}

function swapDatabases(view: View, args: Args, { databases }: Context): Reply {
  const first = int32Of(args, 1);
  if (first === undefined) throw new CommandError('ERR invalid first DB index');
  const second = int32Of(args, 2);
  if (second === undefined) throw new CommandError('ERR invalid second DB index');
  if (first < 0 || first >= databases || second < 0 || second >= databases) throw new CommandError(INDEX_OUT_OF_RANGE);
  refuseIfLinked(view, 'SWAPDB');
  if (first !== second) view.swapDatabases(first, second);
  return OK;
}

/** Rows that RANDOMKEY walks over at most. */
const RANDOM_WALK_ROWS = 1000;

/** The same where other nodes list them, thousands at a time. */
const LISTED_WALK_ROWS = 250_000;

/** Bytes after the common prefix from which a random position between two keys is drawn: below 2^48, so exact. */
const DRAWN_BYTES = 6;

/** If the user may not see the key that was drawn, the reply is the next key that it may see. */
function* randomKey(view: View, _args: Args, context: Context): Sliced<Reply> {
  const isShown = (key: Uint8Array): boolean => context.mayList('randomkey', key);
  const drawn = yield* drawKey(view, context);
  if (drawn === undefined || isShown(drawn)) return drawn ?? null;
  const slot = slotOf(drawn, 0, drawn.length);
  const later = yield* rowAfter(view, { slot }, 0, isShown);
  return later ?? (slot === 0 ? undefined : yield* rowAfter(view, { endSlot: slot }, 0, isShown)) ?? null;
}

/** How often a script draws keys that it has deleted, before it takes the first other one. */
const MAX_DRAWS = 8;

const drawsOf = perRun(() => ({ count: 0 }));

function randomKeyInScript(query: ScriptQuery<Context>): Reply {
  const { context, writes, compute } = query;
  const isLeft = (key: Uint8Array): boolean => writes.find(key)?.live !== false;
  for (let draws = 0; draws < MAX_DRAWS; draws++) {
    const drawn = compute(`draw ${drawsOf(query, '').count++}`, randomKey) as Uint8Array | null;
    if (drawn !== null && isLeft(drawn)) return drawn;
    const own = writes.all().find(({ key, row }) => row.live && context.mayList('randomkey', key));
    if (own !== undefined || drawn === null) return own?.key ?? null;
  }
  const count = roundedUp(writes.all().length);
  const first = compute(`first ${count}`, function* (view, _args, asker) {
    const keys: Uint8Array[] = [];
    yield* rowAfter(view, {}, count, (key) => asker.mayList('randomkey', key) && keys.push(key) > 0);
    return keys;
  });
  return first.find(isLeft) ?? null;
}

/**
 * Draws the index of a row in the database, finds its slot by the counts, and walks to it: every key is equally
 * likely as long as no slot has more than RANDOM_WALK_ROWS keys. In a fuller slot the walk starts at a random
 * position between its first and last key.
 */
function* drawKey(view: View, { random }: Context): Walk {
  // A cluster then fetches the counts of all slots first. They give the size too, which saves up to three rounds.
  if (view.isGiven) view.slotOfRow(0);
  const size = view.size();
  if (size <= 0) return undefined;
  const { slot, row } = view.slotOfRow(Math.floor(random.next() * size));
  if (view.isGiven) {
    // The lists of other nodes begin at the first row only, but are long.
    const found = yield* rowAfter(view, { slot, endSlot: slot + 1 }, Math.min(row, LISTED_WALK_ROWS));
    if (found !== undefined) return found;
  } else if (row >= RANDOM_WALK_ROWS || view.sizeOfSlot(slot) > RANDOM_WALK_ROWS) {
    const lower = yield* randomPlace(view, slot, random.next());
    const found = yield* rowAfter(view, { slot, endSlot: slot + 1, ...lower }, row % RANDOM_WALK_ROWS);
    if (found !== undefined) return found;
  }
  return (yield* rowAfter(view, { slot }, row % RANDOM_WALK_ROWS)) ?? (yield* rowAfter(view, {}, 0));
}

/** The live row after `skip` others, or the last one of the walk. Returns undefined if there is none. */
function* rowAfter(view: View, options: ScanOptions, skip: number, counts?: (key: Uint8Array) => boolean): Walk {
  const rows = view.scan({ ...options, budget: SLICE_CELLS });
  try {
    let found: Uint8Array | undefined;
    for (let seen = 0; seen <= skip;) {
      const step = rows.next();
      if (step === scanStep.MISS) yield rows.load();
      else if (step === scanStep.PAUSE) yield undefined;
      else if (step === scanStep.ABSENT) break;
      else if (counts?.(rows.key) !== false) {
        found = rows.key;
        seen++;
      }
    }
    return found;
  } finally {
    rows.close();
  }
}

/** A bound at a random position between the first and last key of a slot; `random` in [0, 1). */
function* randomPlace(view: View, slot: number, random: number): Sliced<{ readonly lower?: KeyBound }> {
  const first = yield* rowAfter(view, { slot, endSlot: slot + 1 }, 0);
  const last = yield* rowAfter(view, { slot, endSlot: slot + 1, reverse: true }, 0);
  if (first === undefined || last === undefined) return {};
  let common = 0;
  while (common < first.length && first[common] === last[common]) common++;
  const low = numberAt(first, common);
  const drawn = Math.floor(low + random * (numberAt(last, common) - low));
  const key = new Uint8Array(common + DRAWN_BYTES);
  key.set(first.subarray(0, common));
  for (let i = 0; i < DRAWN_BYTES; i++) key[common + i] = Math.floor(drawn / 256 ** (DRAWN_BYTES - 1 - i));
  return { lower: boundAt(key, true) };
}

/** The DRAWN_BYTES bytes from `at` on as a number, padded with zeros. */
function numberAt(key: Uint8Array, at: number): number {
  let value = 0;
  for (let i = 0; i < DRAWN_BYTES; i++) value = value * 256 + (key[at + i] ?? 0);
  return value;
}
