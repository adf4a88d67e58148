/**
 * The library `cjson` (Lua CJSON 2.1, kyne.com.au/~mark/software/lua-cjson-manual.html): a table with the keys 1, 2, …
 * is an array, an empty one an object. Its settings last, as in Redis, until a script changes them again.
 */

import { argumentError, calling, integer, library, single, text } from './arguments.ts';
import { JsonReader, type JsonSettings } from './json-reader.ts';
import { formatG, numberText } from './number-text.ts';
import { fail, isTrue, typeName } from './operators.ts';
import { run, spend } from './run-state.ts';
import { LuaFunction, LuaTable, type LuaValue, NULL_POINTER, type Results } from './values.ts';

/** Deepest nesting. */
const MAX_DEPTH = 1000;

const MAX_DIGITS = 14;

/** A longer array than SPARSE_SAFE is refused if fewer than 1 in SPARSE_RATIO of its slots are used. */
const SPARSE_RATIO = 2;
const SPARSE_SAFE = 10;

const MAX_INT = 2 ** 31 - 1;

const SHORT_ESCAPES: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '/': '\\/',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
};

/** Characters that JSON, or Lua CJSON, does not take as they are. */
const NEEDS_ESCAPE = /["\\/]|[^ -~\x80-\xff]/;
const ESCAPED = new RegExp(NEEDS_ESCAPE, 'g');

function quoted(value: string): string {
  if (!NEEDS_ESCAPE.test(value)) return `"${value}"`;
  const escape = (char: string): string =>
    SHORT_ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return `"${value.replaceAll(ESCAPED, escape)}"`;
}

class Encoder {
  private readonly settings: JsonSettings;
  private made = '';

  constructor(settings: JsonSettings) {
    this.settings = settings;
  }

  encode(value: LuaValue): string {
    this.add(value, 0);
    if (this.made.length > 4096) run.watch.take(this.made.length);
    return this.made;
  }

  private refuse(value: LuaValue, why: string): never {
    return fail(`Cannot serialise ${typeName(value)}: ${why}`, run.site);
  }

  private add(value: LuaValue, depth: number): void {
    if (typeof value === 'string') {
      if (value.length > 4096) run.watch.take(value.length);
      this.made += quoted(value);
    } else if (typeof value === 'number') this.made += this.number(value);
    else if (value instanceof LuaTable) this.table(value, depth + 1);
    else if (value === undefined || value === NULL_POINTER) this.made += 'null';
    else if (typeof value === 'boolean') this.made += value ? 'true' : 'false';
    else this.refuse(value, 'type not supported');
  }

  private number(value: number): string {
    if ((value | 0) === value && value !== 0) return `${value}`;
    const { digits, encodeInvalid } = this.settings;
    if (!Number.isFinite(value)) {
      if (encodeInvalid === 'off') this.refuse(value, 'must not be NaN or Inf');
      if (encodeInvalid === 'null') return 'null';
      if (Number.isNaN(value)) return 'nan';
    }
    return digits === MAX_DIGITS ? numberText(value) : formatG(value, digits);
  }

  private table(table: LuaTable, depth: number): void {
    if (depth > this.settings.encodeDepth) fail(`Cannot serialise, excessive nesting (${depth})`, run.site);
    if ((run.fuel -= 8) < 0) run.look();
    const length = this.arrayLength(table);
    if (length > 0) {
      let separator = '[';
      for (let i = 1; i <= length; i++) {
        this.made += separator;
        this.add(table.get(i), depth);
        separator = ',';
      }
      this.made += ']';
      return;
    }
    let separator = '{';
    for (let at = table.after(0); at !== 0; at = table.after(at)) {
      const key = table.keyAt(at);
      this.made += separator;
      if (typeof key === 'string') this.made += `${quoted(key)}:`;
      else if (typeof key === 'number') this.made += `"${this.number(key)}":`;
      else this.refuse(key, 'table key must be a number or string');
      this.add(table.valueAt(at), depth);
      separator = ',';
    }
    this.made += separator === '{' ? '{}' : '}';
  }

  /** 0: not an array. */
  private arrayLength(table: LuaTable): number {
    let most = 0;
    let count = 0;
    for (let at = table.after(0); at !== 0; at = table.after(at)) {
      const key = table.keyAt(at);
      if (typeof key !== 'number' || !(key >= 1) || !Number.isInteger(key)) return 0;
      if (key > most) most = key;
      count++;
    }
    const { sparseRatio, sparseSafe, sparseConverts } = this.settings;
    if (sparseRatio > 0 && most > count * sparseRatio && most > sparseSafe) {
      if (!sparseConverts) this.refuse(table, 'excessively sparse array');
      return 0;
    }
    return most;
  }
}

export function cjsonLibrary(): LuaTable {
  const settings: JsonSettings = {
    encodeDepth: MAX_DEPTH,
    decodeDepth: MAX_DEPTH,
    digits: MAX_DIGITS,
    sparseConverts: false,
    sparseRatio: SPARSE_RATIO,
    sparseSafe: SPARSE_SAFE,
    encodeInvalid: 'off',
    decodeInvalid: true,
    keepBuffer: true,
  };
  const one = (args: readonly LuaValue[], most = 1): LuaValue => {
    if (args.length > most) argumentError(most + 1, 'found too many arguments');
    return args[0];
  };
  const setNumber = (value: LuaValue, i: number, least: number, most: number): number => {
    const given = integer(value, i, i);
    return given < least || given > most ? argumentError(i, `expected integer between ${least} and ${most}`) : given;
  };
  const numeric = (name: 'encodeDepth' | 'decodeDepth' | 'digits', most: number): LuaFunction =>
    single((...args) => {
      const value = one(args);
      if (value !== undefined) settings[name] = setNumber(value, 1, 1, most);
      return settings[name];
    });
  const flag = (name: 'decodeInvalid' | 'keepBuffer'): LuaFunction =>
    single((...args) => {
      const value = one(args);
      if (value !== undefined) settings[name] = isSwitchedOn(value);
      return settings[name];
    });
  return library({
    _NAME: 'cjson',
    _VERSION: '2.1.0',
    decode: single((...args) => {
      if (args.length !== 1) argumentError(1, 'expected 1 argument');
      const json = text(args[0], 1, 1);
      spend(json.length);
      return new JsonReader(json, settings).read();
    }),
    decode_invalid_numbers: flag('decodeInvalid'),
    decode_max_depth: numeric('decodeDepth', MAX_INT),
    encode: single((...args) => {
      if (args.length !== 1) argumentError(1, 'expected 1 argument');
      return new Encoder(settings).encode(args[0]);
    }),
    encode_invalid_numbers: single((...args): Results => {
      const value = one(args);
      if (value === 'null') settings.encodeInvalid = 'null';
      else if (value !== undefined) settings.encodeInvalid = isSwitchedOn(value) ? 'on' : 'off';
      return settings.encodeInvalid === 'null' ? 'null' : settings.encodeInvalid === 'on';
    }),
    encode_keep_buffer: flag('keepBuffer'),
    encode_max_depth: numeric('encodeDepth', MAX_INT),
    encode_number_precision: numeric('digits', MAX_DIGITS),
    encode_sparse_array: new LuaFunction((...args) => {
      one(args, 3);
      if (args[0] !== undefined) settings.sparseConverts = isSwitchedOn(args[0]);
      if (args[1] !== undefined) settings.sparseRatio = setNumber(args[1], 2, 0, MAX_INT);
      if (args[2] !== undefined) settings.sparseSafe = setNumber(args[2], 3, 0, MAX_INT);
      return [settings.sparseConverts, settings.sparseRatio, settings.sparseSafe];
    }),
    new: calling(() => cjsonLibrary()),
    null: NULL_POINTER,
  });
}

/** Settings take booleans, and 'on' and 'off'. */
function isSwitchedOn(value: LuaValue): boolean {
  if (typeof value !== 'string') return isTrue(value);
  return value === 'on' || (value !== 'off' && argumentError(1, `invalid option '${value}'`));
}
