/**
 * Libraries of Lua functions (FUNCTION LOAD), compiled by this node. Their source code is stored in a row of the
 * system database, so it is as durable, and in a cluster as shared, as any row:
 *
 * ```
 * each library: u32 BE length | code, which begins with its metadata: #!lua name=NAME
 * ```
 *
 * `follow` compiles what the row has; a library whose code has not changed stays as it is, with the state that its
 * functions keep.
 */

import { latin1, utf8 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { Env } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { CommandError } from '../../commands/errors.ts';
import type { LibraryFunction, LuaHost, TimedPath } from './lua-host.ts';
import { parseShebang } from './shebang.ts';

/** The row's key in the system database. */
export const FUNCTIONS_KEY: Uint8Array = utf8('functions');

export interface Library {
  readonly name: string;
  readonly code: Uint8Array;
  readonly functions: readonly LibraryFunction[];
}

/** The code of every library. Throws `Miss`. */
export function libraryCodes(view: View): Uint8Array[] {
  const row = view.row(FUNCTIONS_KEY, SYSTEM_DATABASE);
  return row.live ? decodeCodes(view.string(row)) : [];
}

/** Replaces the code of all libraries. Throws `Miss`. */
export function setLibraryCodes(view: View, codes: readonly Uint8Array[]): void {
  const row = view.row(FUNCTIONS_KEY, SYSTEM_DATABASE);
  if (codes.length === 0) {
    view.remove(row);
    return;
  }
  const writer = new ByteWriter();
  for (const code of codes) writer.block(code);
  view.setString(row, writer.finish(), 0);
}

/** Decodes the row's value. Throws `DamagedError`. */
export function decodeCodes(value: Uint8Array): Uint8Array[] {
  const reader = new ByteReader(value);
  const codes: Uint8Array[] = [];
  while (reader.left > 0) codes.push(reader.block());
  return codes;
}

/** The name in a library's metadata. Throws `CommandError`. */
export function libraryName(code: Uint8Array): string {
  const end = code.indexOf(0x0a);
  if (latin1(code.subarray(0, 2)) !== '#!') throw new CommandError('ERR Missing library metadata');
  const shebang = end < 0 ? undefined : parseShebang(code, end);
  if (shebang === undefined) throw new CommandError('ERR Invalid library metadata');
  let name: string | undefined;
  for (const word of shebang.options) {
    if (!/^name=/i.test(word)) throw new CommandError(`ERR Invalid metadata value given: ${word}`);
    if (name !== undefined)
      throw new CommandError('ERR Invalid metadata value, name argument was given multiple times');
    name = word.slice('name='.length);
  }
  if (name === undefined) throw new CommandError('ERR Library name was not given');
  if (!/^\w+$/.test(name)) {
    throw new CommandError(
      'ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long',
    );
  }
  if (shebang.engine.toLowerCase() !== 'lua') throw new CommandError(`ERR Engine '${shebang.engine}' not found`);
  return name;
}

export class FunctionLibraries {
  private readonly lua: () => LuaHost;
  private libraries = new Map<string, Library>();
  private functions = new Map<string, LibraryFunction>();
  /** Modification stamp of the row that was followed last. */
  private stamp = 0;

  constructor(lua: () => LuaHost) {
    this.lua = lua;
  }

  get libraryCount(): number {
    return this.libraries.size;
  }

  get count(): number {
    return this.functions.size;
  }

  /** Compiles what the row has when the node starts; it is read from disk if need be. */
  async load(keyspace: Keyspace, { clock, log }: Pick<Env, 'clock' | 'log'>): Promise<void> {
    for (;;) {
      const view = keyspace.newView();
      view.begin(0, clock.wallMs());
      try {
        this.followView(view);
        return;
      } catch (thrown) {
        if (thrown instanceof Miss) await thrown.load();
        else if (thrown instanceof CommandError) {
          log.error('failed to load a function library', { reason: thrown.message });
          return;
        } else throw thrown;
      }
    }
  }

  /** Names ignore case. */
  find(name: string): LibraryFunction | undefined {
    return this.functions.get(name.toLowerCase());
  }

  /** Returns the code of the function's library. */
  codeOf(name: string): Uint8Array | undefined {
    const wanted = this.find(name);
    for (const { functions, code } of this.libraries.values()) if (wanted && functions.includes(wanted)) return code;
    return undefined;
  }

  /** If rows belong to this node alone: follows the row as the view sees it. Throws `Miss`. */
  followView(view: View): void {
    const row = view.row(FUNCTIONS_KEY, SYSTEM_DATABASE);
    const stamp = row.live ? row.before.modifiedStamp : 0;
    if (!row.dirty && stamp === this.stamp) return;
    this.follow(libraryCodes(view), row.dirty ? -1 : stamp);
  }

  /** Compiles new libraries and forgets removed ones. `stamp`: the row's; if it has not changed, nothing is done. */
  follow(codes: readonly Uint8Array[], stamp: number): void {
    if (stamp === this.stamp && stamp >= 0) return;
    const before = this.libraries;
    this.libraries = new Map();
    for (const code of codes) {
      const name = libraryName(code);
      const known = before.get(name);
      if (known !== undefined && Buffer.compare(known.code, code) === 0) {
        this.libraries.set(name, known);
        before.delete(name);
      } else this.libraries.set(name, this.compile(name, code, true));
    }
    this.functions = new Map();
    for (const { functions } of this.libraries.values())
      for (const each of functions) this.functions.set(each.name.toLowerCase(), each);
    this.stamp = stamp;
  }

  /** Loads a library to see what it registers, and keeps nothing of it. Throws `CommandError`. */
  inspect(code: Uint8Array, isStored = true, path?: TimedPath): Library {
    return this.compile(libraryName(code), code, isStored, path);
  }

  private compile(name: string, code: Uint8Array, isStored: boolean, path?: TimedPath): Library {
    const end = code.indexOf(0x0a);
    // The metadata line is replaced by an empty one, so that line numbers in errors are right.
    const functions = this.lua().loadLibrary(code.subarray(end), isStored, path);
    if (functions.length === 0) throw new CommandError('ERR No functions registered');
    return { name, code: code.slice(), functions };
  }
}
