/**
 * The command table: finds commands by name from the bytes of a request, without creating a string.
 *
 * Open addressing over a hash of the case-folded name. Folding sets bit 5, which maps letters to lower case; other
 * characters may collide, which the comparison that follows sorts out.
 */

import { assert } from '../util/assert.ts';
import type { Args } from './args.ts';
import { type Command, type CommandRow, isWrite, type KeyFinder, type KeyRange } from './command.ts';

/** Length of the longest command name. */
const MAX_NAME_LENGTH = 32;

/** All rows have the same fields in the same order: V8 reads those of objects that differ by a search. */
const EVERY_FIELD: Readonly<Record<keyof Command, undefined>> = {
  name: undefined,
  arity: undefined,
  flags: undefined,
  keys: undefined,
  access: undefined,
  systemRow: undefined,
  runs: undefined,
  isNeverQueued: undefined,
  inPipeline: undefined,
  isForSubscribers: undefined,
  selectsDatabase: undefined,
  marksClient: undefined,
  slotAt: undefined,
  needsUnsharedRows: undefined,
  meetsOtherRows: undefined,
  followsReferences: undefined,
  looksAtOldValue: undefined,
  readOnlyForm: undefined,
  isUnseen: undefined,
  siblings: undefined,
  eachPairAs: undefined,
  isPlainWithTwo: undefined,
  needsAllKeys: undefined,
  changesAllKeys: undefined,
  changesPrefixAt: undefined,
  categories: undefined,
  doc: undefined,
  syntax: undefined,
  keyFlags: undefined,
  keyFlagsOf: undefined,
  showsValues: undefined,
  tips: undefined,
  tellsMisses: undefined,
  events: undefined,
  isLong: undefined,
  spansTicks: undefined,
  byKey: undefined,
  run: undefined,
  runSliced: undefined,
  inScript: undefined,
  blocks: undefined,
  unwrap: undefined,
  subcommands: undefined,
};

export class CommandTable<C> {
  readonly rows: readonly Command<C>[];
  private readonly byName = new Map<string, Command<C>>();
  private readonly subcommands = new Map<Command<C>, CommandTable<C>>();
  private readonly slots: (Command<C> | undefined)[];
  private readonly names: Uint8Array[] = [];
  private readonly mask: number;

  /** `container`: the name of the command that these are subcommands of. Throws if a row lacks a fact. */
  constructor(rows: readonly Command<C>[], container?: string) {
    let size = 16;
    while (size < rows.length * 4) size *= 2;
    this.mask = size - 1;
    this.slots = Array.from({ length: size });
    this.rows = rows.map((row) => {
      checkRow(row, container);
      return this.add(row);
    });
  }

  /** The row with this lower-case name. */
  get(name: string): Command<C> | undefined {
    return this.byName.get(name);
  }

  /** The row named by bytes[start, end) in any case. */
  find(bytes: Uint8Array, start: number, end: number): Command<C> | undefined {
    if (end - start > MAX_NAME_LENGTH) return undefined;
    for (let at = hashName(bytes, start, end) & this.mask; ; at = (at + 1) & this.mask) {
      const row = this.slots[at];
      if (row === undefined) return undefined;
      if (isName(this.names[at] as Uint8Array, bytes, start, end)) return row;
    }
  }

  /** The command in these arguments, or its subcommand if it is a container. `undefined`: there is none. */
  resolve(args: Args): Command<C> | undefined {
    const row = this.find(args.bytes, args.starts[0] as number, args.ends[0] as number);
    if (row === undefined || row.subcommands === undefined || args.count < 2) return row;
    return this.subcommand(row, args);
  }

  /** The subcommand in argument 1. Requires: a container, and at least two arguments. */
  subcommand(container: Command<C>, args: Args): Command<C> | undefined {
    return this.subcommands.get(container)?.find(args.bytes, args.starts[1] as number, args.ends[1] as number);
  }

  private add(given: Command<C>): Command<C> {
    assert(!this.byName.has(given.name), `the command ${given.name} must be defined only once`);
    const inner = given.subcommands && new CommandTable(given.subcommands, given.name);
    const row = { ...EVERY_FIELD, ...given, subcommands: inner?.rows } as Command<C>;
    this.byName.set(row.name, row);
    if (inner !== undefined) this.subcommands.set(row, inner);
    const name = Buffer.from(row.name);
    let at = hashName(name, 0, name.length) & this.mask;
    while (this.slots[at] !== undefined) at = (at + 1) & this.mask;
    this.slots[at] = row;
    this.names[at] = name;
    return row;
  }
}

/** What a row must say is missed at the start, not when a client asks for it. */
function checkRow(row: CommandRow & { readonly subcommands?: unknown }, container: string | undefined): void {
  const { name, arity, access, flags, keys, events, runs, syntax, subcommands } = row;
  assert(name === name.toLowerCase(), `the command name ${name} must be in lower case`);
  // What runs other commands writes if they do; MIGRATE deletes rows without a view of them.
  const viewsKeys = keys !== undefined && runs === undefined && access !== 'none';
  assert(!viewsKeys || flags.includes('write') === isWrite(row), `${name} must have the write flag if it writes keys`);
  const writesKeys = flags.includes('write') && keys !== undefined;
  assert(!writesKeys || events !== undefined, `${name} writes keys, so it must declare its keyspace events`);
  const takesWords = arity !== (container === undefined ? 1 : 2) && subcommands === undefined;
  assert(!takesWords || syntax !== undefined, `${name} takes arguments, so it must declare their syntax`);
}

/** Indexes of the arguments that are keys. */
export function keyIndexes(command: CommandRow, args: Args): readonly number[] {
  const keys = command.keys;
  if (keys === undefined) return [];
  if (isFinder(keys)) return keys.find(args);
  const last = keys.last < 0 ? args.count + keys.last : keys.last;
  const indexes: number[] = [];
  for (let i = keys.first; i <= last && i < args.count; i += keys.step) indexes.push(i);
  return indexes;
}

/** Like the first of `keyIndexes`. It allocates nothing if the keys have fixed places. */
export function firstKeyIndex({ keys }: CommandRow, args: Args): number | undefined {
  if (keys === undefined) return undefined;
  if (isFinder(keys)) return keys.find(args)[0];
  return keys.first < args.count ? keys.first : undefined;
}

function isFinder(keys: KeyRange | KeyFinder): keys is KeyFinder {
  return 'find' in keys;
}

function hashName(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0;
  for (let i = start; i < end; i++) hash = (Math.imul(hash, 31) + ((bytes[i] as number) | 0x20)) | 0;
  return hash ^ (hash >>> 7);
}

function isName(name: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (name.length !== end - start) return false;
  for (let i = 0; i < name.length; i++) {
    const byte = bytes[start + i] as number;
    const lower = byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte;
    if (lower !== name[i]) return false;
  }
  return true;
}
